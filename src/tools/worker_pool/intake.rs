//! Counters through which other threads can see how many jobs have been read from the input.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::command::Failure;

/// The job reader's counters, and its error if reading failed.
#[derive(Debug, Default)]
pub(super) struct Intake {
    pub(super) submitted: AtomicU64,
    pub(super) skipped: AtomicU64,
    /// Number of jobs that failed in the earlier run and that `--resume` has skipped in this run.
    pub(super) skipped_failed: AtomicU64,
    failure: Mutex<Option<String>>,
}

impl Intake {
    pub(super) fn read(&self) -> u64 {
        self.submitted.load(Ordering::Relaxed) + self.skipped.load(Ordering::Relaxed)
    }

    /// Returns the error that stopped the reader, if any.
    pub(super) fn failure(&self) -> Option<Failure> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone().map(Failure::local)
    }
    pub(super) fn fail(&self, why: String) {
        *self.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(why);
    }
}
