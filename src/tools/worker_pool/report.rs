//! Prints, logs and counts the results of jobs, and determines the exit code.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use indicatif::{ProgressBar, ProgressDrawTarget};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, interval_at};

use crate::command::escape::harmless;
use crate::command::measure::rounded_seconds;
use crate::command::stdio;
use crate::command::{Failure, Kind, Output};
use crate::pool::capture::{Capture, Lines, Spilled};
use crate::pool::joblog::{Entry, Error as LogError, Joblog, LOCAL_HOST};
use crate::pool::{Done, Results, quote};
use crate::threads;
use crate::tools::counted;

use super::ending::{JobError, Status};
use super::event::JobEvent;
use super::intake::Intake;
use super::job::{Finished, Work};
use super::result_files::ResultFiles;
use super::text::{TextFormat, describe, shorten};

/// Delay before the progress bar appears, so that short runs show no bar.
const BAR_AFTER: Duration = Duration::from_millis(500);
/// Interval between redraws of the progress bar.
const BAR_TICK: Duration = Duration::from_millis(100);

/// Maximum number of lost jobs that the summary lists. A job is lost if its connection fails before its result arrives.
const MAX_LISTED_LOST: usize = 1000;

/// Prints the results of jobs as they arrive.
pub(super) struct Printer {
    pub(super) output: Output,
    pub(super) quiet: bool,
    pub(super) format: TextFormat,
    /// True if a job can have several input values, such as the columns of a line.
    pub(super) has_multiple_values: bool,
    /// Output lines of running jobs, with `--line-buffer`.
    pub(super) lines: mpsc::Receiver<Lines>,
    pub(super) work: Arc<Work>,
    pub(super) intake: Arc<Intake>,
    pub(super) joblog: Option<Joblog>,
    /// The files that get the output of jobs, with `--results`.
    pub(super) results: Option<ResultFiles>,
    pub(super) bar: ProgressBar,
    pub(super) shows_bar: bool,
    /// Notified when a signal requests a progress report.
    pub(super) interval: Arc<Notify>,
    pub(super) started: Instant,
    pub(super) tally: Tally,
    /// Ids of the jobs whose connection failed before their result arrived.
    pub(super) lost: BTreeSet<u64>,
}

/// Counts of finished jobs, by status.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Tally {
    /// Number of finished jobs, whatever their status.
    pub(super) jobs: u64,
    pub(super) ok: u64,
    failed: u64,
    timeout: u64,
    cancelled: u64,
    /// Jobs whose connection failed before their result arrived. `None` without remote hosts (`-S`).
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
}

/// The printer after its last result, and whether all results were printed.
pub(super) type Printed = (Printer, Result<(), Failure>);

impl Printer {
    /// Starts the thread that prints `results`. The thread is never joined, because it can block indefinitely on stdout.
    pub(super) fn start(self, results: Results<Option<Finished>>) -> Result<oneshot::Receiver<Printed>, Failure> {
        let ((sender, printed), runtime) = (oneshot::channel(), Handle::current());
        threads::spawn("printer", move || drop(sender.send(runtime.block_on(self.run(results)))))
            .map_err(|error| Failure::local(format!("cannot start the thread that prints results: {error}")))?;
        Ok(printed)
    }

    /// Prints results until all jobs have finished. If printing or logging fails, cancels the remaining jobs.
    async fn run(mut self, mut results: Results<Option<Finished>>) -> Printed {
        let mut outcome = Ok(());
        let interval = Arc::clone(&self.interval);
        let mut tick = interval_at(Instant::now() + BAR_AFTER, BAR_TICK);
        loop {
            let printed = tokio::select! {
                done = results.next() => match done {
                    Some(Done { result: Some(job), .. }) if outcome.is_ok() && self.is_stdout_open() => {
                        self.flush_lines().and_then(|()| self.print(job))
                    }
                    Some(_) => Ok(()),
                    None => break,
                },
                Some(lines) = self.lines.recv() => {
                    if outcome.is_ok() && self.is_stdout_open() { self.print_lines(&lines) } else { Ok(()) }
                }
                () = interval.notified() => self.print_interval(),
                _ = tick.tick(), if self.shows_bar => {
                    if !self.work.bar_shown.swap(true, Ordering::Relaxed) {
                        self.bar.set_draw_target(ProgressDrawTarget::stderr());
                    }
                    self.bar.tick();
                    Ok(())
                }
            };
            if let (Err(failure), true) = (printed, outcome.is_ok()) {
                self.work.cancel_all();
                outcome = Err(failure);
            }
        }
        self.bar.finish_and_clear();
        self.work.bar_shown.store(false, Ordering::Relaxed);
        (self, outcome)
    }

    fn is_stdout_open(&self) -> bool {
        !self.work.is_stdout_closed.load(Ordering::Relaxed)
    }

    /// Prints all queued output lines, so that a job's output appears before its result.
    fn flush_lines(&mut self) -> Result<(), Failure> {
        for _ in 0..self.lines.len() {
            if let Ok(lines) = self.lines.try_recv() {
                self.print_lines(&lines)?;
            }
        }
        Ok(())
    }

    fn print_lines(&self, Lines { job, is_stderr, text }: &Lines) -> Result<(), Failure> {
        self.bar.suspend(|| {
            if *is_stderr {
                let _ = self.format.write(job, text, &mut stdio::stderr()); // a failure of stderr cannot be reported
                return Ok(());
            }
            self.output.write_with(|to| self.format.write(job, text, to))
        })
    }

    /// Prints a job's result, then adds the job to the job log. A crash between these steps loses no output, because `--resume` reruns
    /// every job that is not in the log.
    fn print(&mut self, mut job: Finished) -> Result<(), Failure> {
        self.tally.add(job.ending.status);
        if job.ending.status == Status::Lost && self.lost.len() < MAX_LISTED_LOST {
            self.lost.insert(job.number);
        }
        let printed = job.ending.output.take();
        let entry = self.joblog.is_some().then(|| self.entry(&job, printed.as_ref())).flatten();
        if let Some(files) =
            self.results.as_ref().filter(|_| job.attempts > 0 && job.ending.status != Status::Cancelled)
        {
            files.write(&job, printed.as_ref())?;
        }
        let printed = printed.filter(|_| self.results.is_none() || self.output.is_json());
        // While the progress bar is visible, each job's output must end with a newline, or the bar overwrites its last line. Decide this
        // before calling `bar.suspend`, because `bar.is_hidden` would deadlock inside that call.
        let finish_lines = self.format.finish_lines || !self.bar.is_hidden() && io::stdout().is_terminal();
        let bar = self.bar.clone();
        bar.suspend(|| {
            if self.output.is_json() {
                self.print_json(&job, printed)
            } else {
                self.print_text(&job, printed, finish_lines)
            }
        })?;
        self.update_bar();
        if let (Some(log), Some(entry)) = (&mut self.joblog, entry) {
            let logged = bar.suspend(|| log.append_for(job.host.as_deref().unwrap_or(LOCAL_HOST), &entry));
            logged.map_err(|error| match error {
                LogError::Io { path, error }
                    if path.as_os_str() == "-" && error.kind() == io::ErrorKind::BrokenPipe =>
                {
                    Failure::new(Kind::ClosedPipe, "")
                }
                error => Failure::local(error.to_string()),
            })?;
        }
        match job.ending.error {
            Some(job_error @ JobError::Output(_)) => Err(Failure::local(format!("job {}: {job_error}", job.number))),
            _ => Ok(()),
        }
    }

    fn print_text(
        &self,
        job: &Finished,
        printed: Option<(Capture, Capture)>,
        finish_lines: bool,
    ) -> Result<(), Failure> {
        let (form, input) = (TextFormat { finish_lines, ..self.format }, job.input());
        if let Some((stdout, stderr)) = printed {
            // With `--first`, the stdout of unsuccessful jobs is not printed.
            if stdout.bytes() > 0 && (!self.work.first || job.ending.status == Status::Ok) {
                self.output.write_with(|to| form.copy(&input, &stdout, to))?;
            }
            let _ = form.copy(&input, &stderr, &mut stdio::stderr()); // a failure of stderr cannot be reported
        }
        if !self.quiet {
            let mut stderr = stdio::stderr();
            let is_local_error = matches!(job.ending.error, Some(JobError::Output(_)));
            let print_message = |what: String| {
                let host = job
                    .host
                    .as_deref()
                    .filter(|host| *host != LOCAL_HOST && !is_local_error)
                    .map(|host| format!(" on {host}"));
                let (number, host, what) =
                    (job.id().unwrap_or_else(|| job.number.to_string()), host.unwrap_or_default(), harmless(&what));
                let input = if job.values.is_empty() { String::new() } else { format!(" ({})", shorten(&input)) };
                stderr.write_all(format!("worker-pool: job {number}{input}{host}: {what}\n").as_bytes())
            };
            let _ = describe(job, self.work.limits.timeout, self.work.has_winner.load(Ordering::Relaxed))
                .into_iter()
                .try_for_each(print_message);
        }
        Ok(())
    }

    fn print_json(&self, job: &Finished, printed: Option<(Capture, Capture)>) -> Result<(), Failure> {
        self.output.result(&JobEvent::new(job, printed.as_ref(), self.has_multiple_values), String::new)?;
        // Keep the temporary output files, because the JSON event refers to them by path.
        for capture in printed.into_iter().flat_map(|(stdout, stderr)| [stdout, stderr]) {
            if let Some(Spilled::Named(file)) = capture.into_file() {
                file.keep().map_err(|error| Failure::local(format!("cannot keep a job's output: {error}")))?;
            }
        }
        Ok(())
    }

    /// Returns the job log entry for `job`. A cancelled job gets no entry, so that `--resume` repeats it.
    fn entry(&self, job: &Finished, printed: Option<&(Capture, Capture)>) -> Option<Entry<Vec<u8>>> {
        let command = self.work.template.identity(&job.values, job.number).ok()?;
        let (exit, signal) = match job.ending.status {
            Status::Cancelled => return None,
            Status::Timeout => (-1, 15), // the values that GNU parallel logs
            Status::Lost => (255, 0),    // the exit code of ssh
            Status::Ok | Status::Failed => (job.ending.exit.unwrap_or(0), job.ending.signal.unwrap_or(0)),
        };
        if matches!(job.ending.error, Some(JobError::TooLong(_) | JobError::Output(_) | JobError::Template(_))) {
            return None;
        }
        Some(Entry {
            number: job.number,
            started: job.started.duration_since(UNIX_EPOCH).unwrap_or_default(),
            took: job.took,
            received: printed.map_or(0, |(stdout, _)| stdout.bytes()),
            exit: exit.into(),
            signal: signal.into(),
            command: quote::for_joblog(&command),
        })
    }

    fn print_interval(&self) -> Result<(), Failure> {
        #[derive(Serialize)]
        struct Interval {
            event: &'static str,
            #[serde(flatten)]
            tally: Tally,
            running: u64,
            seconds: f64,
        }
        let running = self.work.running.load(Ordering::Relaxed);
        let interval = Interval { event: "interval", tally: self.tally, running, seconds: self.seconds() };
        if self.output.is_json() {
            return self.output.result(&interval, String::new);
        }
        // Print to stderr, because stdout is reserved for the jobs' output.
        let text = format!("worker-pool: {} in {:.1} s, {running} running", self.tally, interval.seconds);
        self.bar.suspend(|| drop(writeln!(stdio::stderr(), "{text}")));
        Ok(())
    }

    fn seconds(&self) -> f64 {
        rounded_seconds(self.started.elapsed().as_secs_f64())
    }

    fn update_bar(&self) {
        self.bar.inc(1);
        let bad = self.tally.failed + self.tally.timeout + self.tally.lost.unwrap_or(0);
        if bad > 0 {
            self.bar.set_message(format!(", {bad} failed"));
        }
    }

    /// Lists the jobs and the remote hosts that were lost through connection failures. The text is appended to the summary line.
    fn losses(&self) -> String {
        let mut text = String::new();
        if !self.lost.is_empty() {
            let numbers: Vec<_> = self.lost.iter().map(u64::to_string).collect();
            let more = if self.tally.lost > Some(MAX_LISTED_LOST as u64) { " and more" } else { "" };
            text += &format!("; lost jobs: {}{more}", numbers.join(", "));
        }
        if let Some(hosts) = self.work.hosts.as_ref().map(|hosts| hosts.lost()).filter(|hosts| !hosts.is_empty()) {
            text += &format!("; lost hosts: {}", Vec::from_iter(hosts).join(", "));
        }
        if self.work.has_no_hosts.load(Ordering::Relaxed) {
            text += "; no host is left for the remaining jobs";
        }
        text
    }

    /// Returns true if no job has finished and none was skipped.
    pub(super) fn saw_no_jobs(&self) -> bool {
        self.tally.jobs == 0 && self.intake.skipped.load(Ordering::Relaxed) == 0
    }

    /// Prints the summary, and returns the result that determines the exit code. If both an error and a signal occurred, returns the error.
    pub(super) fn conclude(&self, outcome: Result<(), Failure>, signal: Option<u8>) -> Result<(), Failure> {
        #[derive(Serialize)]
        struct Summary {
            event: &'static str,
            #[serde(flatten)]
            tally: Tally,
            skipped: u64,
            not_started: u64,
            seconds: f64,
            halted: bool,
            interrupted: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            lost_jobs: Option<BTreeSet<u64>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            lost_hosts: Option<BTreeSet<String>>,
        }
        let signal = signal.or_else(|| self.work.is_interrupted.load(Ordering::Relaxed).then_some(2));
        let skipped = self.intake.skipped.load(Ordering::Relaxed);
        let summary = Summary {
            event: "summary",
            tally: self.tally,
            skipped,
            not_started: self.intake.submitted.load(Ordering::Relaxed).saturating_sub(self.tally.jobs),
            seconds: self.seconds(),
            halted: self.work.halted.load(Ordering::Relaxed),
            interrupted: signal.is_some(),
            lost_jobs: self.work.hosts.is_some().then(|| self.lost.clone()),
            lost_hosts: self.work.hosts.as_ref().map(|hosts| hosts.lost()),
        };
        let closed = matches!(&outcome, Err(failure) if failure.kind == Kind::ClosedPipe);
        if self.output.is_json() && !closed {
            self.output.result(&summary, String::new)?;
        }
        outcome?;
        if let Some(failure) = self.intake.failure() {
            return Err(failure);
        }
        if let Some(why) = self.work.spawn_state.exhausted.get() {
            let left = summary.not_started;
            return Err(Failure::local(format!("{why}; {}, {left} not started", self.tally)));
        }
        if skipped > 0 && !self.quiet && !self.output.is_json() {
            let failed = match self.intake.skipped_failed.load(Ordering::Relaxed) {
                0 => String::new(),
                failed => format!("; {failed} of them had failed (use --resume-failed to run those again)"),
            };
            let _ = writeln!(
                stdio::stderr(),
                "worker-pool: skipped {} that the job log contains{failed}",
                counted(skipped, "job")
            );
        }
        // With `--json`, omit the message, because the summary event has the same information.
        let fail =
            |kind, text: String| Err(Failure::new(kind, if self.output.is_json() { String::new() } else { text }));
        let left = match summary.not_started {
            0 => String::new(),
            left => format!(", {left} not started"),
        } + &self.losses();
        if let Some(signal) = signal {
            return fail(Kind::Interrupted { signal }, format!("interrupted: {}{left}", self.tally));
        }
        if self.work.first {
            return match self.work.has_winner.load(Ordering::Relaxed) {
                true => Ok(()),
                false => fail(Kind::No, format!("no job succeeded: {}{}", self.tally, self.losses())),
            };
        }
        match self.tally.ok == self.tally.jobs && !self.work.has_no_hosts.load(Ordering::Relaxed) {
            true => Ok(()),
            false => fail(Kind::No, format!("{}{left}", self.tally)),
        }
    }
}

impl Tally {
    pub(super) fn new(has_hosts: bool) -> Self {
        Self { lost: has_hosts.then_some(0), ..Self::default() }
    }

    pub(super) fn add(&mut self, status: Status) {
        self.jobs += 1;
        *match status {
            Status::Ok => &mut self.ok,
            Status::Failed => &mut self.failed,
            Status::Timeout => &mut self.timeout,
            Status::Cancelled => &mut self.cancelled,
            Status::Lost => self.lost.get_or_insert(0),
        } += 1;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} jobs succeeded", self.ok, self.jobs)?;
        let lost = self.lost.unwrap_or(0);
        for (count, name) in
            [(self.failed, "failed"), (self.timeout, "timed out"), (self.cancelled, "cancelled"), (lost, "lost")]
        {
            if count > 0 {
                write!(f, ", {count} {name}")?;
            }
        }
        Ok(())
    }
}
