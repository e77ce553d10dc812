//! Runs one job with its retries, and stops the other jobs if `--halt` or `--first` requires it.

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::Write;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tokio::sync::{Mutex, Notify, mpsc};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::command::escape::harmless;
use crate::command::events::Events;
use crate::command::stdio;
use crate::pool::capture::{Lines, Live};
use crate::pool::functions::Functions;
use crate::pool::groups::Groups;
use crate::pool::inputs::Input;
use crate::pool::process::{self, Cancel, Extras, Limits, Running, Streams};
use crate::pool::template::Template;

use super::ending::{AttemptResult, JobError, LACKS_PROGRAM, MAX_SUSPECTS, Status};
use super::halt::Halt;
use super::remote::hosts::{Hosts, Slot};
use super::remote::link::Link;
use super::workers::{Throttle, WorkersFile};

/// Maximum delay before a job is retried. The limit ensures that a job resumes soon after a service that it needs has recovered.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// If a command cannot start because of a process or file limit, and no other job is running, the pool retries for this long. Unrelated
/// processes may exit and free resources in this time.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(5);
/// Range of the exponential backoff between attempts to start a job after hitting a process or file limit.
pub(crate) const START_PAUSE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Job {
    /// Position in the input, starting at 1.
    pub(super) number: u64,
    pub(super) input: Input,
    /// The run to which the job belongs, if it comes from a queue.
    pub(super) run: Option<String>,
    /// The input of each attempt. Only a local job can have one.
    pub(super) stdin: Option<Bytes>,
}

/// Settings and state that all jobs of the pool share.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) template: Template,
    pub(super) functions: Functions,
    /// The machines that run the jobs, with `-S`.
    pub(super) hosts: Option<Arc<Hosts>>,
    /// Thread that writes messages to stderr, so that a blocked stderr cannot delay heartbeats. Used only with remote hosts (`-S`).
    pub(super) notices: Option<Events>,
    pub(super) limits: Limits,
    pub(super) retries: u32,
    pub(super) backoff: Duration,
    pub(super) halt: Halt,
    pub(super) failed: AtomicU64,
    /// Total number of jobs, set as soon as it is known.
    pub(super) total: OnceLock<u64>,
    /// Enforces `--delay` between the starts of commands.
    pub(super) throttle: Option<Throttle>,
    /// The file that sets the number of workers, with `--workers FILE`.
    pub(super) workers_file: Option<WorkersFile>,
    pub(super) output_mode: OutputMode,
    /// True with `--first`: the first successful job cancels all others.
    pub(super) first: bool,
    /// When this token is cancelled, no new jobs start.
    pub(super) stop: CancellationToken,
    /// Terminates the running jobs.
    pub(super) cancel: Cancel,
    pub(super) running: AtomicU64,
    pub(super) groups: Arc<Groups>,
    /// Random prefix of a value that the pool puts in each job's environment, so that it can find the job's processes later.
    pub(super) mark: String,
    pub(super) spawn_state: SpawnState,
    /// True if only errors are printed to stderr.
    pub(super) quiet: bool,
    pub(super) halted: AtomicBool,
    pub(super) has_winner: AtomicBool,
    /// True if the pool stopped because all hosts were down.
    pub(super) has_no_hosts: AtomicBool,
    /// True if Ctrl-C killed a job that uses the terminal. The pool receives the same SIGINT, but might start another job before it handles
    /// the signal. So the pool stops as soon as it sees the killed job.
    pub(super) is_interrupted: AtomicBool,
    /// True if the reader of stdout has closed the pipe.
    pub(super) is_stdout_closed: AtomicBool,
    /// True while the progress bar is visible.
    pub(super) bar_shown: AtomicBool,
}

/// Destination of the jobs' output.
#[derive(Debug)]
pub(super) enum OutputMode {
    /// Output is buffered until the job finishes.
    Collected,
    /// Output is sent to this channel line by line.
    Live(mpsc::Sender<Lines>),
    /// Jobs write directly to the terminal.
    Terminal,
}

/// State for spawning local commands, and for retrying when the system is out of processes or files.
#[derive(Debug, Default)]
pub(super) struct SpawnState {
    /// Number of spawn attempts so far. This counter makes the marker in each command's environment unique.
    commands: AtomicU64,
    /// Signals that the first command has started. Cancelling this token is the signal, and stops nothing.
    pub(super) one_started: CancellationToken,
    /// Lets only one job at a time retry its start while the system is out of processes or files.
    retry_lock: Mutex<()>,
    /// Notified when a command exits and frees its resources.
    command_exited: Notify,
    /// True once the pool has warned that jobs must wait for resources.
    has_warned: AtomicBool,
    /// Error message, set if the pool stopped because no command could be spawned.
    pub(super) exhausted: OnceLock<String>,
}

#[derive(Debug)]
pub(super) struct Finished {
    pub(super) number: u64,
    /// The run to which the job belongs, if it comes from a queue.
    pub(super) run: Option<String>,
    pub(super) worker: usize,
    pub(super) values: Vec<Vec<u8>>,
    /// The host of the last attempt, with `-S`.
    pub(super) host: Option<Arc<str>>,
    pub(super) attempts: u32,
    pub(super) started: SystemTime,
    pub(super) took: Duration,
    /// The result of the last attempt.
    pub(super) ending: AttemptResult,
}

impl Finished {
    /// Returns the id of a job from a queue, which is the same for each attempt.
    pub(super) fn id(&self) -> Option<String> {
        self.run.as_ref().map(|run| format!("{run}:{}", self.number))
    }

    /// Returns the job's values, joined with spaces and not quoted.
    pub(super) fn input(&self) -> Cow<'_, [u8]> {
        match self.values.as_slice() {
            [one] => Cow::Borrowed(one),
            values => Cow::Owned(values.join(&b' ')),
        }
    }
}

/// The start time of an attempt, and the result of spawning its command.
type Attempt = (Start, Result<Running, process::Error>);
type Start = (SystemTime, Instant);

#[expect(clippy::disallowed_methods, reason = "the job log tells when a job was started")]
fn now() -> SystemTime {
    SystemTime::now()
}

/// Returns the variables that GNU parallel gives to a job.
pub(super) fn variables(number: u64, worker: usize) -> Vec<(OsString, OsString)> {
    vec![("PARALLEL_SEQ".into(), number.to_string().into()), ("PARALLEL_JOBSLOT".into(), worker.to_string().into())]
}

impl Work {
    /// Runs a job, including its retries. Returns `None` if the job was never started.
    pub(super) async fn run(&self, worker: usize, job: Job) -> Option<Finished> {
        self.running.fetch_add(1, Ordering::Relaxed);
        let mut start_time = Instant::now();
        let mut finished = Finished {
            number: job.number,
            run: job.run.clone(),
            worker,
            values: Vec::new(),
            host: None,
            attempts: 0,
            started: now(),
            took: Duration::ZERO,
            ending: AttemptResult::new(Status::Failed, None),
        };
        let extras = Extras { variables: variables(job.number, worker), id: finished.id(), stdin: job.stdin.clone() };
        match self.command(&mut finished, job) {
            Ok(command) => start_time = self.run_with_retries(&command, &extras, &mut finished).await,
            Err(error) => finished.ending.error = Some(error),
        }
        finished.took = start_time.elapsed();
        self.running.fetch_sub(1, Ordering::Relaxed);
        if let Some(Err(wrong)) = self.workers_file.as_ref().map(WorkersFile::reload) {
            self.print_notice(&wrong);
        }
        if finished.attempts == 0 && finished.ending.error.is_none() {
            return None;
        }
        self.apply_stop_rules(&mut finished.ending);
        Some(finished)
    }

    fn command(&self, finished: &mut Finished, job: Job) -> Result<Vec<OsString>, JobError> {
        match job.input {
            Input::Values(values) => {
                finished.values = values;
                Ok(self.template.build(&finished.values, finished.number, finished.worker)?)
            }
            Input::TooLong(beginning) => {
                finished.values = vec![beginning];
                Err(JobError::TooLong(finished.number))
            }
        }
    }

    /// Runs `command` until it succeeds or the retries are used up. Returns the start time of the first attempt.
    ///
    /// A job occupies its worker even while it waits for a retry. If all jobs fail, the pool therefore slows down instead of queueing ever
    /// more retries.
    async fn run_with_retries(&self, command: &[OsString], extras: &Extras, finished: &mut Finished) -> Instant {
        let (mut backoff, mut start_time) = (self.backoff, Instant::now());
        let streams = match &self.output_mode {
            OutputMode::Collected => Streams::Collected,
            OutputMode::Live(to) => Streams::Live(Live { job: finished.input().into(), to: to.clone() }),
            OutputMode::Terminal => Streams::Terminal,
        };
        loop {
            let Some((at, ending)) = self.attempt(command, extras, &streams, finished).await else { return start_time };
            if finished.attempts == 0 {
                (finished.started, start_time) = at;
            }
            if matches!(streams, Streams::Terminal) && (ending.signal == Some(2) || ending.exit == Some(130)) {
                self.is_interrupted.store(true, Ordering::Relaxed);
                self.stop.cancel();
            }
            // Do not retry a remote command whose output could not be stored, because the command may still be running.
            let may_still_run = self.hosts.is_some() && matches!(ending.error, Some(JobError::Output(_)));
            let again = !may_still_run
                && matches!(ending.status, Status::Failed | Status::Timeout | Status::Lost)
                && finished.attempts < self.retries;
            (finished.attempts, finished.ending) = (finished.attempts.saturating_add(1), ending);
            if !again || self.stop.run_until_cancelled(sleep(backoff)).await.is_none() {
                return start_time;
            }
            tracing::debug!("job {} failed, attempt {} follows", finished.number, finished.attempts + 1);
            backoff = backoff.saturating_mul(2).min(MAX_BACKOFF.max(self.backoff));
        }
    }

    /// Runs `command` once, and records in `finished` which host ran it. Returns `None` if the pool stops first.
    ///
    /// If a host cannot start the command, the next host tries it. So it does after the exit code 126 or 127 from a host that has had no
    /// success. The attempt fails if no host is left to try.
    async fn attempt(
        &self,
        command: &[OsString],
        extras: &Extras,
        streams: &Streams,
        finished: &mut Finished,
    ) -> Option<(Start, AttemptResult)> {
        let mut unable = Vec::new();
        loop {
            let slot = match &self.hosts {
                Some(hosts) => Some(self.slot(hosts, finished.host.as_deref(), &unable).await?),
                None => None,
            };
            if let Some(pace) = &self.throttle {
                self.stop.run_until_cancelled(pace.wait()).await?;
            }
            let link = slot.as_ref().and_then(|slot| slot.link.as_ref());
            // The connection to the host may have closed while the job waited for `--delay`.
            if link.is_some_and(|link| !link.is_open()) {
                continue;
            }
            let (at, ending) = self.attempt_on(link, command, extras, streams, finished).await?;
            let Some(slot) = slot else { return Some((at, ending)) };
            self.judge_hosts(&slot, &ending, &unable);
            let may_be_host = ending.is_unstarted() || ending.lacks_program() && !slot.has_succeeded();
            if !(may_be_host && slot.has_alternative(&mut unable)) {
                finished.host = Some(Arc::clone(&slot.host));
                return Some((at, ending));
            }
        }
    }

    async fn attempt_on(
        &self,
        link: Option<&Link>,
        command: &[OsString],
        extras: &Extras,
        streams: &Streams,
        finished: &Finished,
    ) -> Option<(Start, AttemptResult)> {
        let in_bash = self.functions.resolve(command, self.template.is_script(), link.is_some());
        let command = in_bash.as_deref().unwrap_or(command);
        let Some(link) = link else { return self.attempt_locally(command, extras, streams).await };
        self.spawn_state.one_started.cancel();
        let printed = (streams.capture(self.limits.spill, false), streams.capture(self.limits.spill, true));
        Some(((now(), Instant::now()), link.run(finished.number, finished.worker, command, printed).await))
    }

    /// Stops using a host that cannot run the program of the jobs. The exit codes 126 and 127 of the hosts in `unable` count against them
    /// only if the job has then succeeded elsewhere.
    fn judge_hosts(&self, slot: &Slot<'_>, ending: &AttemptResult, unable: &[usize]) {
        let blame = |index, weight, why: &str| {
            if !self.template.lets_job_choose_program()
                && let Some(host) = slot.hosts.blame(index, weight)
            {
                self.print_notice(&format!("{host}: {}; the other hosts get the jobs", harmless(why)));
            }
        };
        if ending.status == Status::Ok {
            slot.note_success();
            for index in unable {
                blame(*index, 1, LACKS_PROGRAM);
            }
        } else if let Some(error) = ending.error.as_ref().filter(|_| ending.is_unstarted()) {
            blame(slot.index, MAX_SUSPECTS, &error.to_string());
        }
    }

    /// Waits for a free slot on a host. Stops the pool if all hosts are down.
    async fn slot<'a>(&self, hosts: &'a Hosts, last: Option<&str>, unable: &[usize]) -> Option<Slot<'a>> {
        let slot = self.stop.run_until_cancelled(hosts.slot(last, unable)).await?;
        if slot.is_none() {
            self.has_no_hosts.store(true, Ordering::Relaxed);
            self.stop.cancel();
        }
        slot
    }

    async fn attempt_locally(
        &self,
        command: &[OsString],
        extras: &Extras,
        streams: &Streams,
    ) -> Option<(Start, AttemptResult)> {
        let (at, started) = self.start(command, extras, streams).await?;
        let running = match started {
            Ok(running) => running,
            Err(error) => return Some((at, error.into())),
        };
        let outcome = running.until_over(&self.limits, &self.cancel).await;
        self.spawn_state.command_exited.notify_one();
        Some((at, outcome.into()))
    }

    /// Spawns `command`, and retries while the system is out of processes or files. Returns `None` if the pool stops first. Stops the pool
    /// if the shortage persists although no other job is running.
    async fn start(&self, command: &[OsString], extras: &Extras, streams: &Streams) -> Option<Attempt> {
        let shortage = |tried: &Attempt| tried.1.as_ref().is_err_and(process::Error::is_shortage);
        let tried = self.try_start(command, extras, streams);
        if !shortage(&tried) {
            return Some(tried);
        }
        let _turn = self.stop.run_until_cancelled(self.spawn_state.retry_lock.lock()).await?;
        let (mut pause, mut alone_since) = (*START_PAUSE.start(), None);
        loop {
            let tried = self.try_start(command, extras, streams);
            let Err(error) = &tried.1 else { return Some(tried) };
            if !error.is_shortage() {
                return Some(tried);
            }
            if self.groups.count() > 0 {
                alone_since = None;
                if !self.spawn_state.has_warned.swap(true, Ordering::Relaxed) {
                    self.print_notice(&format!(
                        "{error}; new jobs wait until others have ended (see ulimit -u and ulimit -n)"
                    ));
                }
            } else if alone_since.get_or_insert_with(Instant::now).elapsed() > START_TIMEOUT {
                let waited = humantime::format_duration(START_TIMEOUT);
                let why = format!(
                    "{error}; this lasted {waited} although no other job was running (raise the limit with ulimit -u or \
                     ulimit -n)"
                );
                let _ = self.spawn_state.exhausted.set(why); // keep only the first error
                self.stop.cancel();
            }
            let again = async {
                tokio::select! {
                    () = self.spawn_state.command_exited.notified() => {}
                    () = sleep(pause) => {}
                }
            };
            self.stop.run_until_cancelled(again).await?;
            pause = (pause * 2).min(*START_PAUSE.end());
        }
    }

    fn try_start(&self, command: &[OsString], extras: &Extras, streams: &Streams) -> Attempt {
        let at = (now(), Instant::now());
        let mark = format!("{}-{}", self.mark, self.spawn_state.commands.fetch_add(1, Ordering::Relaxed));
        let started = process::start_with(command, mark, extras, streams, &self.limits, &self.groups);
        if started.is_ok() {
            self.spawn_state.one_started.cancel();
        }
        (at, started)
    }

    fn apply_stop_rules(&self, ending: &mut AttemptResult) {
        match ending.status {
            Status::Ok if self.first => {
                if self.has_winner.swap(true, Ordering::Relaxed) {
                    ending.status = Status::Cancelled; // another job succeeded first
                }
                self.cancel_all();
            }
            Status::Failed | Status::Timeout if self.count_failure() => {
                self.halted.store(true, Ordering::Relaxed);
                self.stop.cancel();
                if matches!(self.halt, Halt::After { now: true, .. }) {
                    self.cancel_all();
                }
            }
            // Stop the pool, because later jobs could not store their output either.
            _ if matches!(ending.error, Some(JobError::Output(_))) => self.stop.cancel(),
            Status::Ok | Status::Failed | Status::Timeout | Status::Cancelled | Status::Lost => {}
        }
    }

    /// Counts a failure. Returns true if the `--halt` threshold is reached.
    fn count_failure(&self) -> bool {
        let failed = self.failed.fetch_add(1, Ordering::Relaxed) + 1;
        match self.halt {
            Halt::Never => false,
            Halt::After { failures, .. } => failures.are_reached(failed, self.total.get().copied()),
        }
    }

    /// Prints a message to stderr, overwriting the line of the progress bar. The bar is redrawn below the message.
    ///
    /// Does not lock the progress bar, because the thread that prints job output holds that lock while stdout is blocked.
    pub(super) fn print_notice(&self, what: &str) {
        if self.quiet {
            tracing::debug!("{what}");
        } else {
            let over_bar = if self.bar_shown.load(Ordering::Relaxed) { "\r\x1b[2K" } else { "" };
            match &self.notices {
                Some(notices) => notices.put(format!("{over_bar}worker-pool: {what}")),
                None => drop(stdio::stderr().write_all(format!("{over_bar}worker-pool: {what}\n").as_bytes())),
            }
        }
    }

    /// Stops starting jobs, and terminates the running jobs.
    pub(super) fn cancel_all(&self) {
        self.stop.cancel();
        self.cancel.end.cancel();
    }
}
