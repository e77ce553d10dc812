//! `raft-ctl once`: of the callers that start in the same round, one runs the job.
//!
//! A round is the minute in which its caller has started, by the caller's clock. Cron fires by that clock, so skew does not matter. The
//! callers queue for the lock `once/NAME`, whose value is the holder's round. The key of that name has the last finished run.

use std::ffi::OsString;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::holder::{self, Reporter};
use crate::command::escape::escaped;
use crate::command::{Code, Failure, Kind, OrFail, Output, args};
use crate::pool::guard::once::Signals;
use crate::pool::shutdown::SIGNAL_DELAY;
use crate::tools::guard::check_program;
use crate::tools::remedies::of_client;
use netbelt_base::helpers::{timestamp, unix_time};
use netbelt_client::{Client, Error, Field, Lock, LockOptions, Op, Relation, Txn};

const MINUTE: u64 = 60;
/// A later recorded round is ignored, so that one wrong clock cannot stop the job for ever.
const MAX_SKEW: u64 = 3600;
/// Every record has this length, because a full store still lets a value be replaced by one of its size.
const RECORD_BYTES: usize = 512;
const MAX_NAME_BYTES: usize = 200;
/// Pause before a request is repeated, and between two looks at the lock's holder.
const PAUSE: Duration = Duration::from_millis(500);
/// Time in which a signal that has already arrived is received.
const PENDING_SIGNAL: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    0 3 * * * raft-ctl once backup -- ./backup.sh      # in each crontab\n  \
    raft-ctl once report --window 1h -- ./report       # an inexact daily timer\n  \
    raft-ctl get once/backup | jq .exit                # the last run\n\n\
    CMD gets the variables of raft-ctl lock, such as $RAFT_LOCK_TOKEN.\n\n\
    Exit codes: that of CMD, 0 another caller has run it, 1 the job of another\n\
    round still runs, 3 no node or no leader answers, 124 lock lost")]
pub(super) struct Options {
    /// Name of the job
    #[arg(value_parser = name)]
    name: String,
    /// Length of a round, from the start of the runner's minute; it must be shorter than the time between two runs
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = window)]
    window: u64,
    /// Give up after this time in which no caller of this round has held the lock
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
    let is_valid = (1..=MAX_NAME_BYTES).contains(&text.len()) && !text.contains('/');
    is_valid
        .then(|| format!("once/{text}"))
        .ok_or_else(|| format!("a name has 1 to {MAX_NAME_BYTES} bytes, and no slash"))
}

/// Parses whole seconds.
fn window(text: &str) -> Result<u64, String> {
    let window = args::duration(text)?;
    (window.subsec_nanos() == 0).then_some(window.as_secs()).ok_or_else(|| "it must be whole seconds".to_owned())
}

/// The last finished run. Before the first one, the round is 0, and the other fields are null.
#[derive(Debug, Default, Deserialize, Serialize)]
struct Record {
    /// Seconds since 1970.
    round: u64,
    host: Option<String>,
    token: Option<u64>,
    start: Option<String>,
    end: Option<String>,
    exit: Option<u8>,
}

impl Record {
    fn put(&self, key: &str) -> Op {
        let mut bytes = serde_json::to_vec(self).expect("a record is JSON");
        bytes.resize(RECORD_BYTES.max(bytes.len()), b' ');
        Op::put(key, bytes)
    }

    /// Returns true if this run has done the work of `round`.
    const fn covers(&self, round: u64, window: u64, now: u64) -> bool {
        round < self.round.saturating_add(window) && self.round < now.saturating_add(window).saturating_add(MAX_SKEW)
    }
}

struct Caller<'a> {
    client: &'a Client,
    options: &'a Options,
    round: u64,
}

pub(super) async fn run(client: &Client, options: &Options, quiet: bool, output: &Output) -> Result<(), Failure> {
    let now = unix_time().as_secs();
    let caller = Caller { client, options, round: now - now % options.window.min(MINUTE) };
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
const fn is_outage(error: &Error) -> bool {
    matches!(
        error,
        Error::Connection(_) | Error::Silent(..) | Error::Unavailable(_) | Error::Unanswered(_) | Error::Undecided(_)
    )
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
        let mut last_seen = Instant::now();
        loop {
            let attempt = match unless_stopped(signals, self.is_done()).await? {
                Ok(true) => Ok(Turn::Done),
                Ok(false) => {
                    let mut stopped = Ok(());
                    let stop = async { stopped = unless_stopped(signals, self.outlast_round(&mut last_seen)).await };
                    let attempt = self.contend(stop).await;
                    stopped.map(|()| attempt)?
                }
                Err(error) => Err(error),
            };
            match attempt {
                Ok(Turn::Ours(lock)) => return Ok(Some(*lock)),
                Ok(Turn::Done) => return Ok(None),
                Ok(Turn::Late) => {
                    let (name, wait) = (escaped(&self.options.name), humantime::format_duration(self.options.wait));
                    let why = format!("this round has not got the lock {name} within {wait}, so the job did not run");
                    let remedy = format!(". raft-ctl lock {name} --show prints the holder");
                    return Err(Failure::new(Kind::No, why).remedy(remedy).code(Code::Locked));
                }
                Err(error)
                    if is_outage(&error) && !error.is_key_mismatch() && last_seen.elapsed() < self.options.wait =>
                {
                    unless_stopped(signals, sleep(PAUSE)).await?;
                }
                Err(error) => return Err(of_client(error).context("the job did not run")),
            }
        }
    }

    async fn contend(&self, stop: impl Future<Output = ()>) -> Result<Turn, Error> {
        let Self { client, options: Options { name, ttl, .. }, round } = self;
        let mut settings = LockOptions::default();
        (settings.ttl, settings.value) = (*ttl, round.to_string().into());
        let Some(lock) = client.lock_unless(name, &settings, stop, |_| ()).await? else {
            return Ok(if self.is_done().await? { Turn::Done } else { Turn::Late });
        };
        let prepared = async {
            if self.is_done().await? {
                return Ok(false);
            }
            // Without room for its record, every caller would run the job.
            let create =
                Txn::new().when(name.as_str(), Relation::Equal, Field::Exists(false)).then(Record::default().put(name));
            client.txn(&create).await.map(|_| true)
        };
        match prepared.await {
            Ok(true) => Ok(Turn::Ours(Box::new(lock))),
            other => {
                drop(lock.release().await); // after an error, it ends with its lease
                other.map(|_| Turn::Done)
            }
        }
    }

    async fn is_done(&self) -> Result<bool, Error> {
        let Some(item) = self.client.get(&self.options.name).await? else { return Ok(false) };
        let foreign = |_| {
            Error::Rejected(409, format!("the key {} has other data: choose another name", escaped(&self.options.name)))
        };
        let record: Record = serde_json::from_slice(&item.value).map_err(foreign)?;
        Ok(record.covers(self.round, self.options.window, unix_time().as_secs()))
    }

    /// Returns once no caller of this round has held the lock for `--wait`, so that late rounds do not pile up.
    async fn outlast_round(&self, last_seen: &mut Instant) {
        while last_seen.elapsed() < self.options.wait {
            sleep(PAUSE).await;
            let contenders = self.client.contenders(&self.options.name).await.unwrap_or_default();
            let round = || str::from_utf8(contenders.first()?.value.as_deref()?).ok()?.parse::<u64>().ok();
            if round().is_some_and(|round| round.abs_diff(self.round) < self.options.window) {
                *last_seen = Instant::now();
            }
        }
    }

    /// Returns the exit code of the job, or `None` if the lock was lost before the run was recorded.
    async fn run_and_record(
        &self,
        lock: &Lock,
        signals: &mut Signals,
        reporter: &Reporter<'_>,
    ) -> Result<Option<u8>, Failure> {
        let Options { name, ttl, command, .. } = self.options;
        let start = timestamp();
        let Some(code) = holder::run_command(lock, command, *ttl, None, signals, reporter).await? else {
            return Ok(None);
        };
        // A shutdown signals the job and this process in any order.
        let delay = if matches!(code, 129..=131 | 143) { SIGNAL_DELAY } else { PENDING_SIGNAL };
        if !signals.has_stopped {
            let _ = timeout(delay, signals.next()).await; // it sets `has_stopped`
        }
        if signals.has_stopped {
            let why = "the job was interrupted, so another caller of this round runs it again";
            return Err(Failure::new(Kind::Command { code: if code == 0 { 143 } else { code } }, why));
        }
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let record = Record {
            round: self.round,
            host: Some(host),
            token: Some(lock.token()),
            start: Some(start),
            end: Some(timestamp()),
            exit: Some(code),
        };
        let fenced = Txn::new().when(lock.key(), Relation::Equal, Field::Created(lock.token())).then(record.put(name));
        let write = async {
            loop {
                match self.client.txn(&fenced).await {
                    Err(error) if is_outage(&error) => sleep(PAUSE).await,
                    decided => return decided,
                }
            }
        };
        tokio::select! {
            biased;
            written = write => match written {
                Ok(result) => Ok(result.succeeded.then_some(code)),
                Err(error) => Err(of_client(error).context("the job has run, but cannot be recorded, so it may run again")),
            },
            () = lock.lost() => Ok(None),
        }
    }
}

enum Turn {
    Ours(Box<Lock>),
    /// The job of this round has run.
    Done,
    /// The wait has ended without the lock.
    Late,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_covers_earlier_rounds_and_its_window_unless_its_clock_was_wrong() {
        let covers = |round, window| Record { round: 6000, ..Record::default() }.covers(round, window, round);
        assert!(covers(6000, 60) && covers(5940, 60) && covers(2400, 60) && covers(6540, 600));
        assert!(!covers(6060, 60) && !covers(6600, 600) && !covers(2340, 60));
    }
}
