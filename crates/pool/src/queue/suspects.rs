//! Decides whether the exit codes 126 and 127 are the fault of the jobs or of the worker. Only a success shows that the worker is sound.

use std::time::Duration;

use tokio::time::Instant;

use super::records::QueuedJob;
use super::result::Outcome;
use crate::runner::ending::MAX_SUSPECTS;

/// Number of suspects at which a worker stops although the queue has other jobs. It bounds the memory for their results.
const MAX_KEPT: usize = 100;
/// If a worker has had no new job for this long, the queue has none that could succeed.
const IDLE_TIME: Duration = Duration::from_secs(2);

/// The jobs that have exited with 126 or 127 before the worker's first success.
pub(super) struct Suspects {
    jobs: Vec<(QueuedJob, Outcome)>,
    pub(super) has_succeeded: bool,
    running: usize,
    last_end: Instant,
}

impl Suspects {
    pub(super) fn new() -> Self {
        Self { jobs: Vec::new(), has_succeeded: false, running: 0, last_end: Instant::now() }
    }

    pub(super) const fn note_start(&mut self) {
        self.running += 1;
    }

    pub(super) fn note_end(&mut self) {
        self.running -= 1;
        self.last_end = Instant::now();
    }

    pub(super) fn add(&mut self, job: QueuedJob, outcome: Outcome) {
        self.jobs.push((job, outcome));
    }

    pub(super) fn contains(&self, job: &QueuedJob) -> bool {
        self.jobs.iter().any(|(suspect, _)| suspect == job)
    }

    /// Removes the outcome of `job`, if a success has shown that the job was at fault.
    pub(super) fn take_failure(&mut self, job: &QueuedJob) -> Option<Outcome> {
        if !self.has_succeeded {
            return None;
        }
        let at = self.jobs.iter().position(|(suspect, _)| suspect == job)?;
        Some(self.jobs.swap_remove(at).1)
    }

    /// Returns the reason, if the worker counts as broken.
    pub(super) fn why_broken(&self) -> Option<String> {
        let is_idle = self.running == 0 && self.last_end.elapsed() >= IDLE_TIME;
        let count = self.jobs.len();
        let limit = if is_idle { MAX_SUSPECTS as usize } else { MAX_KEPT };
        (!self.has_succeeded && count >= limit).then(|| {
            format!("{count} jobs exited with 126 or 127 and none succeeded, so a program is missing or not executable")
        })
    }
}
