//! Reads jobs from the input and submits them to the pool. Also determines the total number of jobs, if possible.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use indicatif::ProgressBar;
use tokio::runtime::Handle;

use crate::pool::inputs::{Count, Input, Inputs};
use crate::pool::joblog::Seen;
use crate::pool::template::Template;
use crate::pool::{Jobs, quote};
use crate::threads;

use super::bar::set_total;
use super::intake::Intake;
use super::job::{Job, Work};

pub(super) struct Reader {
    pub(super) jobs: Jobs<Job>,
    pub(super) inputs: Inputs,
    pub(super) seen: Option<Seen>,
    pub(super) work: Arc<Work>,
    pub(super) intake: Arc<Intake>,
    pub(super) bar: ProgressBar,
    pub(super) runtime: Handle,
    /// Whether to warn about an input value that ends with a carriage return. Set to false after the first warning.
    pub(super) warns_of_returns: bool,
}

impl Reader {
    pub(super) fn run(&mut self) {
        for number in 1.. {
            match self.inputs.next() {
                None => break,
                Some(Ok(input)) if self.should_skip(&input, number) => {
                    self.intake.skipped.fetch_add(1, Ordering::Relaxed);
                    self.bar.inc(1);
                }
                Some(Ok(input)) => {
                    self.check_line_end(&input, number);
                    if self.runtime.block_on(self.jobs.submit(Job { number, input, run: None, stdin: None })).is_err() {
                        return; // the pool has stopped
                    }
                    self.intake.submitted.fetch_add(1, Ordering::Relaxed);
                }
                Some(Err(error)) => {
                    self.intake.fail(error.to_string());
                    break;
                }
            }
        }
        set_total(&self.bar, self.intake.read(), &self.intake, &self.work);
    }

    fn should_skip(&mut self, input: &Input, number: u64) -> bool {
        let (Some(seen), Input::Values(values)) = (&mut self.seen, input) else { return false };
        let known = is_logged(seen, &self.work.template, values, number);
        self.intake.skipped_failed.store(seen.failed(), Ordering::Relaxed);
        known
    }

    fn check_line_end(&mut self, input: &Input, number: u64) {
        if self.warns_of_returns
            && matches!(input, Input::Values(values) if values.iter().any(|value| value.ends_with(b"\r")))
        {
            self.warns_of_returns = false;
            self.work.print_notice(&format!(
                "job {number} ends with a carriage return, which the command gets, too (remove them with tr -d '\\r')"
            ));
        }
    }
}

/// Returns true if the job log already contains this job's command. Recognises the entries of both `worker-pool` and GNU parallel.
pub(super) fn is_logged(seen: &mut Seen, template: &Template, values: &[Vec<u8>], number: u64) -> bool {
    template.identity(values, number).is_ok_and(|command| seen.take(&quote::line(&command)))
        || template.inlined(values, number).is_some_and(|script| seen.take(&script))
}

/// Determines the total number of jobs, if the input allows it. The progress bar and `--halt` percentages need this total.
pub(super) fn count_ahead(count: Count, bar: &ProgressBar, intake: &Arc<Intake>, work: &Arc<Work>) {
    let (bar, intake, on_thread) = (bar.clone(), Arc::clone(intake), Arc::clone(work));
    let counting = move || count.jobs().into_iter().for_each(|jobs| set_total(&bar, jobs, &intake, &on_thread));
    if work.halt.is_percentage() {
        return counting(); // count on this thread, because a `--halt` percentage needs the total before any job fails
    }
    if let Err(error) = threads::spawn("count", counting) {
        tracing::debug!("cannot count the jobs in advance: {error}");
    }
}

/// Returns true if stdin is `/dev/null` or was closed. The standard library replaces a closed stdin with `/dev/null`.
pub(super) fn stdin_is_null() -> bool {
    let stdin = rustix::fs::fstat(io::stdin());
    stdin.is_ok_and(|stdin| fs::metadata("/dev/null").is_ok_and(|null| stdin.st_rdev == null.rdev()))
}
