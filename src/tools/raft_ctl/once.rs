//! `raft-ctl once`: of the callers that start in the same round, one runs the job.
//!
//! A round is the minute in which its caller has started, by the caller's clock. Cron fires by that clock, so skew does not matter. The
//! callers queue for the lock `once/NAME`, whose value is the holder's round. The key of that name has the [`Record`].

use std::cell::Cell;
use std::ffi::OsString;
use std::time::Duration;

use netbelt_base::escape::escaped;
use netbelt_base::helpers::{timestamp, unix_time};
use netbelt_cli::{Code, Failure, Kind, OrFail, Output, args};
use netbelt_client::{Client, Error, Field, Lock, LockOptions, Op, Relation, Txn};
use tokio::time::{Instant, sleep};

use super::holder::{self, Job, Reporter};
use super::record::{Record, Round, Run, Status};
use crate::guard::once::{Children, Signals};
use crate::tools::guard::check_program;
use crate::tools::remedies::of_client;

const MINUTE: u64 = 60;
const MAX_NAME_BYTES: usize = 200;
/// Pause before a request is repeated, and between two looks at the lock's holder.
const PAUSE: Duration = Duration::from_millis(500);
/// A longer time between two answers of the store counts as an outage. The client hides many of them by its own retries.
const MAX_SILENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    0 3 * * * raft-ctl once backup -- ./backup.sh      # in each crontab\n  \
    raft-ctl once report --window 1h -- ./report       # an inexact daily timer\n  \
    raft-ctl get once/backup | jq .exit                # the last run\n\n\
    CMD gets the variables of raft-ctl lock, such as $RAFT_LOCK_TOKEN. If it exits by\n\
    itself, its children keep running.\n\n\
    Exit codes: that of CMD, 0 another caller has run it, 1 the job of another\n\
    round still runs or this round is too old, 3 no node or no leader answers,\n\
    124 lock lost")]
pub(super) struct Options {
    /// Name of the job. Its keys are under once/NAME, or for DIR/NAME under DIR/once/NAME
    #[arg(value_parser = name)]
    name: String,
    /// Length of a round, from the start of the runner's minute; it must be shorter than the time between two runs
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = window)]
    window: u64,
    /// Give up after this time in which no caller of this round has held the lock, or in which a finished job cannot be recorded
    #[arg(long, short, value_name = "DURATION", default_value = "1m", value_parser = args::duration)]
    wait: Duration,
    /// Time until a waiting caller replaces a runner that has died. CMD survives an outage of about half this time
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = holder::ttl)]
    ttl: Duration,
    /// Command to run
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

fn name(text: &str) -> Result<String, String> {
    let (dir, job) = text.split_at(text.rfind('/').map_or(0, |slash| slash + 1));
    if job.is_empty() || text.len() > MAX_NAME_BYTES {
        return Err(format!("a name has 1 to {MAX_NAME_BYTES} bytes, and does not end with a slash"));
    }
    Ok(format!("{dir}once/{job}"))
}

/// Parses whole seconds.
fn window(text: &str) -> Result<u64, String> {
    let window = args::duration(text)?;
    (window.subsec_nanos() == 0).then_some(window.as_secs()).ok_or_else(|| "it must be whole seconds".to_owned())
}

struct Caller<'a> {
    client: &'a Client,
    options: &'a Options,
    /// Seconds since 1970.
    round: u64,
    last_answer: Cell<Instant>,
    has_seen_outage: Cell<bool>,
}

enum Turn {
    Ours(Box<Lock>),
    /// The job of this round has run.
    Done,
    /// The job of this round may have run.
    Forgotten,
    /// The wait has ended without the lock.
    Late,
}

pub(super) async fn run(client: &Client, options: &Options, quiet: bool, output: &Output) -> Result<(), Failure> {
    let now = unix_time().as_secs();
    let round = now - now % options.window.min(MINUTE);
    let caller =
        Caller { client, options, round, last_answer: Cell::new(Instant::now()), has_seen_outage: Cell::new(false) };
    let mut signals = Signals::install().or_local(|| "cannot handle signals")?;
    check_program(&options.command[0])?;
    let reporter = Reporter::start(&options.name, &output.beside(quiet))?;
    let result = match caller.wait_for_turn(&mut signals).await {
        Ok(Some(lock)) => {
            reporter.print("acquired", &holder::fields(&lock), "");
            let code = caller.run_and_record(&lock, &mut signals, &reporter).await;
            holder::release(lock, code, ". Another caller of this round runs the job again", &reporter).await
        }
        Ok(None) => {
            reporter.print("skipped", &[], "");
            Ok(())
        }
        Err(failure) => Err(failure),
    };
    reporter.finish().await;
    result
}

/// Returns true if the request can succeed later.
fn is_outage(error: &Error) -> bool {
    let has_no_answer = matches!(
        error,
        Error::Connection(_) | Error::Silent(..) | Error::Unavailable(_) | Error::Unanswered(_) | Error::Undecided(_)
    );
    has_no_answer && !error.is_key_mismatch()
}

async fn unless_stopped<T>(signals: &mut Signals, work: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::select! {
        result = work => Ok(result),
        signal = signals.next() => Err(Failure::new(Kind::Interrupted { signal: signal.as_raw() as u8 }, "interrupted")),
    }
}

impl Caller<'_> {
    /// Returns the lock, or `None` if the job of this round has run.
    async fn wait_for_turn(&self, signals: &mut Signals) -> Result<Option<Lock>, Failure> {
        let name = escaped(&self.options.name);
        let mut last_seen = Instant::now();
        loop {
            match self.contend(signals, &mut last_seen).await? {
                Ok(Turn::Ours(lock)) => return Ok(Some(*lock)),
                Ok(Turn::Done) => return Ok(None),
                Ok(Turn::Forgotten) => {
                    let why =
                        format!("the job did not run here: {name} has only later rounds, so this one may have run");
                    return Err(Failure::new(Kind::No, why).remedy(". Compare the clocks of the machines"));
                }
                Ok(Turn::Late) => {
                    let wait = humantime::format_duration(self.options.wait);
                    let why = format!("this round has not got the lock {name} within {wait}, so the job did not run");
                    let remedy = format!(". raft-ctl lock {name} --show prints the holder");
                    return Err(Failure::new(Kind::No, why).remedy(remedy).code(Code::Locked));
                }
                Err(error) if is_outage(&error) && last_seen.elapsed() < self.options.wait => {
                    unless_stopped(signals, sleep(PAUSE)).await?;
                }
                Err(error) => return Err(of_client(error).context("the job did not run")),
            }
        }
    }

    /// Queues for the lock once, unless the record decides. The outer error is a signal.
    async fn contend(&self, signals: &mut Signals, last_seen: &mut Instant) -> Result<Result<Turn, Error>, Failure> {
        if let Some(decided) = unless_stopped(signals, self.recorded_turn()).await?.transpose() {
            return Ok(decided);
        }
        let mut settings = LockOptions::default();
        settings.ttl = self.options.ttl;
        settings.value = self.round.to_string().into();
        let mut stopped = Ok(());
        let stop = async { stopped = unless_stopped(signals, self.outlast_round(last_seen)).await };
        let queued = self.client.lock_unless(&self.options.name, &settings, stop, |_| ()).await;
        stopped?;
        let lock = match queued {
            Ok(Some(lock)) => lock,
            Ok(None) => {
                let recorded = unless_stopped(signals, self.recorded_turn()).await?;
                return Ok(recorded.map(|turn| turn.unwrap_or(Turn::Late)));
            }
            Err(error) => return Ok(Err(error)),
        };
        let decided = match unless_stopped(signals, self.prepare()).await {
            Ok(Ok(None)) => return Ok(Ok(Turn::Ours(Box::new(lock)))),
            Ok(Ok(Some(turn))) => Ok(Ok(turn)),
            Ok(Err(error)) => Ok(Err(error)),
            Err(signal) => Err(signal),
        };
        drop(lock.release().await); // after an error, it ends with its lease
        decided
    }

    /// Checks the record again under the lock. Returns `None` if the job can start.
    async fn prepare(&self) -> Result<Option<Turn>, Error> {
        // A runner that has lost its lock in an outage may have finished. Its current request can hang, and it then sends another.
        let head_start = self.client.timeout + 2 * PAUSE;
        let start = Instant::now();
        loop {
            let is_last_look = start.elapsed() >= head_start;
            if let Some(turn) = self.recorded_turn().await? {
                return Ok(Some(turn));
            }
            if is_last_look || !self.has_seen_outage.get() {
                break;
            }
            sleep(PAUSE).await;
        }
        // Without room for its record, every caller would run the job.
        let name = self.options.name.as_str();
        let empty = Op::put(name, Record::default().to_bytes());
        self.client.txn(&Txn::new().when(name, Relation::Equal, Field::Exists(false)).then(empty)).await?;
        Ok(None)
    }

    /// Returns `None` if the job of this round has not run.
    async fn recorded_turn(&self) -> Result<Option<Turn>, Error> {
        let (record, _) = self.read_record().await?;
        self.note_answer();
        Ok(match record.status(self.round()) {
            Status::Due => None,
            Status::Done => Some(Turn::Done),
            Status::Forgotten => Some(Turn::Forgotten),
        })
    }

    /// Returns the record and its version, which is 0 if the key does not exist.
    async fn read_record(&self) -> Result<(Record, u64), Error> {
        let Some(item) = self.client.get(&self.options.name).await? else { return Ok((Record::default(), 0)) };
        let foreign = |_| {
            Error::Rejected(409, format!("the key {} has other data: choose another name", escaped(&self.options.name)))
        };
        Ok((Record::parse(&item.value).map_err(foreign)?, item.version))
    }

    fn note_answer(&self) {
        if self.last_answer.replace(Instant::now()).elapsed() > MAX_SILENCE {
            self.has_seen_outage.set(true);
        }
    }

    fn round(&self) -> Round {
        Round { start: self.round, window: self.options.window, now: unix_time().as_secs() }
    }

    /// Returns once no caller of this round has held the lock for `--wait`, so that late rounds do not pile up.
    async fn outlast_round(&self, last_seen: &mut Instant) {
        while last_seen.elapsed() < self.options.wait {
            sleep(PAUSE).await;
            let Ok(contenders) = self.client.contenders(&self.options.name).await else { continue };
            self.note_answer();
            let round = || str::from_utf8(contenders.first()?.value.as_deref()?).ok()?.parse::<u64>().ok();
            if round().is_some_and(|round| round.abs_diff(self.round) < self.options.window) {
                *last_seen = Instant::now();
            }
        }
    }

    /// Returns the exit code of the job, or `None` if the lock was lost before the job had finished.
    async fn run_and_record(
        &self,
        lock: &Lock,
        signals: &mut Signals,
        reporter: &Reporter<'_>,
    ) -> Result<Option<u8>, Failure> {
        let job = Job { command: &self.options.command, ttl: self.options.ttl, grace: None, children: Children::Stay };
        let start = timestamp();
        let Some(code) = holder::run_command(lock, job, signals, reporter).await? else { return Ok(None) };
        if signals.has_stopped {
            let why = "the job was interrupted, so another caller of this round runs it again";
            return Err(Failure::new(Kind::Command { code: if code == 0 { 143 } else { code } }, why));
        }
        let run = Run {
            host: Some(rustix::system::uname().nodename().to_string_lossy().into_owned()),
            token: Some(lock.token()),
            start: Some(start),
            end: Some(timestamp()),
            exit: Some(code),
        };
        let context = format!("the job has exited with {code}, but cannot be recorded, so it may run again");
        self.record(&run, signals).await.map_err(|failure| failure.context(context))?;
        Ok(Some(code))
    }

    /// Adds `run` to the record, also if the lock is lost. A signal ends only the pauses, so that a request can still succeed.
    async fn record(&self, run: &Run, signals: &mut Signals) -> Result<(), Failure> {
        let start = Instant::now();
        // While the lock lasts, no other caller can repeat the job.
        let limit = self.options.wait.max(self.options.ttl);
        loop {
            let failure = match self.try_to_record(run).await {
                Ok(true) => return Ok(()),
                Ok(false) => Failure::new(Kind::Deadline, "other callers keep changing the record"),
                Err(error) if is_outage(&error) => of_client(error),
                Err(error) => return Err(of_client(error)),
            };
            if start.elapsed() >= limit {
                return Err(failure);
            }
            if let Err(interrupted) = unless_stopped(signals, sleep(PAUSE)).await
                && signals.has_stopped
            {
                return Err(interrupted);
            }
        }
    }

    /// Returns false if another caller has changed the record meanwhile.
    async fn try_to_record(&self, run: &Run) -> Result<bool, Error> {
        let name = self.options.name.as_str();
        let (mut record, version) = self.read_record().await?;
        record.add(self.round(), run);
        let write =
            Txn::new().when(name, Relation::Equal, Field::Version(version)).then(Op::put(name, record.to_bytes()));
        Ok(self.client.txn(&write).await?.succeeded)
    }
}
