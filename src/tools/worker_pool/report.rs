//! What is printed, logged and counted, and the exit code.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use indicatif::{ProgressBar, ProgressDrawTarget};
use serde::Serialize;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, interval_at};

use crate::cli::escape::harmless;
use crate::cli::measure::rounded_seconds;
use crate::cli::stdio;
use crate::cli::{Failure, Kind, Output};
use crate::pool::capture::{Capture, Lines, Spilled};
use crate::pool::joblog::{Entry, Joblog, LOCAL_HOST};
use crate::pool::{Done, Results, quote};
use crate::tools::counted;

use super::ending::{Status, Trouble};
use super::event::JobEvent;
use super::intake::Intake;
use super::job::{Finished, Work};
use super::text::{Form, describe, shorten};

/// A run that is over sooner needs no progress bar.
const BAR_AFTER: Duration = Duration::from_millis(500);
/// How often it is drawn anew.
const BAR_TICK: Duration = Duration::from_millis(100);

/// The summary names at most so many lost jobs.
const LOST_NAMED: usize = 1000;

/// Prints results as they come.
pub(super) struct Printer {
    pub(super) output: Output,
    pub(super) quiet: bool,
    pub(super) form: Form,
    /// Whether jobs may have several values.
    pub(super) several: bool,
    /// Output of jobs that still run.
    pub(super) lines: mpsc::Receiver<Lines>,
    pub(super) work: Arc<Work>,
    pub(super) intake: Arc<Intake>,
    pub(super) joblog: Option<Joblog>,
    pub(super) bar: ProgressBar,
    /// Whether the bar is to be shown.
    pub(super) live: bool,
    /// Asks how far it is.
    pub(super) interval: Arc<Notify>,
    pub(super) started: Instant,
    pub(super) tally: Tally,
    /// Numbers of the jobs that were lost with their hosts.
    pub(super) lost: BTreeSet<u64>,
}

/// How many jobs came out how.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Tally {
    /// All that are over.
    jobs: u64,
    ok: u64,
    failed: u64,
    timeout: u64,
    cancelled: u64,
    /// Counted only with `-S`.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
}

impl Printer {
    /// Prints until all is done. What cannot be printed or logged ends the jobs.
    pub(super) async fn run(mut self, mut results: Results<Option<Finished>>) -> (Self, Result<(), Failure>) {
        let mut outcome = Ok(());
        let interval = Arc::clone(&self.interval);
        let mut tick = interval_at(Instant::now() + BAR_AFTER, BAR_TICK);
        loop {
            let printed = tokio::select! {
                done = results.next() => match done {
                    Some(Done { result: Some(job), .. }) if outcome.is_ok() && self.is_read() => {
                        self.print_lines_before().and_then(|()| self.print(job))
                    }
                    Some(_) => Ok(()),
                    None => break,
                },
                Some(lines) = self.lines.recv() => {
                    if outcome.is_ok() && self.is_read() { self.print_lines(&lines) } else { Ok(()) }
                }
                () = interval.notified() => self.print_interval(),
                _ = tick.tick(), if self.live => {
                    if !self.work.bar_shown.swap(true, Ordering::Relaxed) {
                        self.bar.set_draw_target(ProgressDrawTarget::stderr());
                    }
                    self.bar.tick();
                    Ok(())
                }
            };
            if let (Err(failure), true) = (printed, outcome.is_ok()) {
                self.work.end();
                outcome = Err(failure);
            }
        }
        self.bar.finish_and_clear();
        self.work.bar_shown.store(false, Ordering::Relaxed);
        (self, outcome)
    }

    fn is_read(&self) -> bool {
        !self.work.unread.load(Ordering::Relaxed)
    }

    /// Prints what has come while jobs run: all that a job has printed before its end is there before its result.
    fn print_lines_before(&mut self) -> Result<(), Failure> {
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
                let _ = self.form.write(job, text, &mut stdio::stderr()); // with stderr closed there is nobody to tell
                return Ok(());
            }
            self.output.write_with(|to| self.form.write(job, text, to))
        })
    }

    /// Prints first and logs then: whoever is killed in between does the job again, and no output is lost.
    fn print(&mut self, mut job: Finished) -> Result<(), Failure> {
        self.tally.add(job.ending.status);
        if job.ending.status == Status::Lost && self.lost.len() < LOST_NAMED {
            self.lost.insert(job.number);
        }
        let printed = job.ending.printed.take();
        let entry = self.joblog.is_some().then(|| self.entry(&job, printed.as_ref())).flatten();
        // The bar would take the rest of an unfinished line for its own. (Asked within `suspend`, it would not answer.)
        let finish_lines = self.form.finish_lines || !self.bar.is_hidden() && io::stdout().is_terminal();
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
            log.append_for(job.host.as_deref().unwrap_or(LOCAL_HOST), &entry)
                .map_err(|error| Failure::local(error.to_string()))?;
        }
        match job.ending.trouble {
            Some(trouble @ Trouble::Output(_)) => Err(Failure::local(format!("job {}: {trouble}", job.number))),
            _ => Ok(()),
        }
    }

    fn print_text(
        &self,
        job: &Finished,
        printed: Option<(Capture, Capture)>,
        finish_lines: bool,
    ) -> Result<(), Failure> {
        let (form, input) = (Form { finish_lines, ..self.form }, job.input());
        if let Some((stdout, stderr)) = printed {
            // Whoever asked for the first success wants its output alone.
            if stdout.bytes() > 0 && (!self.work.first || job.ending.status == Status::Ok) {
                self.output.write_with(|to| form.copy(&input, &stdout, to))?;
            }
            let _ = form.copy(&input, &stderr, &mut stdio::stderr()); // with stderr closed there is nobody to tell
        }
        if !self.quiet {
            let mut stderr = stdio::stderr();
            let is_own_trouble = matches!(job.ending.trouble, Some(Trouble::Output(_)));
            let say = |what: String| {
                let host = job
                    .host
                    .as_deref()
                    .filter(|host| *host != LOCAL_HOST && !is_own_trouble)
                    .map(|host| format!(" on {host}"));
                let (number, host, what) = (job.number, host.unwrap_or_default(), harmless(&what));
                stderr.write_all(format!("worker-pool: job {number} ({}){host}: {what}\n", shorten(&input)).as_bytes())
            };
            let _ = describe(job, self.work.limits.timeout, self.work.won.load(Ordering::Relaxed))
                .into_iter()
                .try_for_each(say);
        }
        Ok(())
    }

    fn print_json(&self, job: &Finished, printed: Option<(Capture, Capture)>) -> Result<(), Failure> {
        self.output.result(&JobEvent::new(job, printed.as_ref(), self.several), String::new)?;
        // Only now is there a line that names the files.
        for capture in printed.into_iter().flat_map(|(stdout, stderr)| [stdout, stderr]) {
            if let Some(Spilled::Named(file)) = capture.into_file() {
                file.keep().map_err(|error| Failure::local(format!("cannot keep a job's output: {error}")))?;
            }
        }
        Ok(())
    }

    /// The line in the job log: none for a job that was cancelled, so that it is run by the next run.
    fn entry(&self, job: &Finished, printed: Option<&(Capture, Capture)>) -> Option<Entry<Vec<u8>>> {
        let command = self.work.template.identity(&job.values, job.number).ok()?;
        let (exit, signal) = match job.ending.status {
            Status::Cancelled => return None,
            Status::Timeout => (-1, 15), // as GNU parallel has it
            Status::Lost => (255, 0),    // the exit code of ssh
            Status::Ok | Status::Failed => (job.ending.exit.unwrap_or(0), job.ending.signal.unwrap_or(0)),
        };
        if matches!(job.ending.trouble, Some(Trouble::TooLong(_) | Trouble::Output(_))) {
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
        // Stdout belongs to the jobs.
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

    /// Returns the end of the last line, which names the lost jobs and hosts.
    fn losses(&self) -> String {
        let mut text = String::new();
        if !self.lost.is_empty() {
            let numbers: Vec<_> = self.lost.iter().map(u64::to_string).collect();
            let more = if self.tally.lost > Some(LOST_NAMED as u64) { " and more" } else { "" };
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

    /// Whether stdin was empty.
    pub(super) fn saw_no_jobs(&self) -> bool {
        self.tally.jobs == 0 && self.intake.skipped.load(Ordering::Relaxed) == 0
    }

    /// Ends the output, and tells the exit code: what went wrong on this machine comes first, then the signal.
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
        let signal = signal.or_else(|| self.work.typed.load(Ordering::Relaxed).then_some(2));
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
        if let Some(why) = self.work.places.exhausted.get() {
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
        // For programs the summary has said it.
        let say =
            |kind, text: String| Err(Failure::new(kind, if self.output.is_json() { String::new() } else { text }));
        let left = match summary.not_started {
            0 => String::new(),
            left => format!(", {left} not started"),
        } + &self.losses();
        if let Some(signal) = signal {
            return say(Kind::Interrupted { signal }, format!("interrupted: {}{left}", self.tally));
        }
        if self.work.first {
            return match self.work.won.load(Ordering::Relaxed) {
                true => Ok(()),
                false => say(Kind::No, format!("no job succeeded: {}{}", self.tally, self.losses())),
            };
        }
        match self.tally.ok == self.tally.jobs && !self.work.has_no_hosts.load(Ordering::Relaxed) {
            true => Ok(()),
            false => say(Kind::No, format!("{}{left}", self.tally)),
        }
    }
}

impl Tally {
    pub(super) fn new(has_hosts: bool) -> Self {
        Self { lost: has_hosts.then_some(0), ..Self::default() }
    }

    fn add(&mut self, status: Status) {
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
