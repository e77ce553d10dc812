//! Reads jobs from the input and submits them to the pool. Also determines the total number of jobs, if possible.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use indicatif::ProgressBar;
use tokio::runtime::Handle;

use crate::pool::Jobs;
use crate::pool::inputs::Count;
use crate::threads;

use super::bar::set_total;
use super::feed::{Feed, Next};
use super::intake::Intake;
use super::job::{Job, Work};

pub(super) struct Reader {
    pub(super) jobs: Jobs<Job>,
    pub(super) feed: Feed,
    pub(super) work: Arc<Work>,
    pub(super) intake: Arc<Intake>,
    pub(super) bar: ProgressBar,
    pub(super) runtime: Handle,
}

impl Reader {
    pub(super) fn run(&mut self) {
        while let Some(next) = self.feed.next(&|warning| self.work.print_notice(warning)) {
            match next {
                Ok(Next::Skip) => {
                    self.intake.skipped.fetch_add(1, Ordering::Relaxed);
                    self.intake.skipped_failed.store(self.feed.skipped_failed(), Ordering::Relaxed);
                    self.bar.inc(1);
                }
                Ok(Next::Run(job)) => {
                    if self.runtime.block_on(self.jobs.submit(job)).is_err() {
                        return; // the pool has stopped
                    }
                    self.intake.submitted.fetch_add(1, Ordering::Relaxed);
                }
                Err(why) => {
                    self.intake.fail(why);
                    break;
                }
            }
        }
        set_total(&self.bar, self.intake.read(), &self.intake, &self.work);
    }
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
