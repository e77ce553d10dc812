//! Tells the caller what a run does.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::merge::RelPath;

pub(crate) enum Step<'a> {
    /// A change has left for the backup. `bytes` is `None` for a deletion.
    Sent { path: &'a RelPath, bytes: Option<u64> },
    /// What the present round has still to read.
    Left { files: u64, bytes: u64 },
}

/// Any thread may call it.
pub(crate) type Observer<'a> = &'a (dyn Fn(Step<'_>) + Sync);

pub(super) struct Progress<'a> {
    observer: Option<Observer<'a>>,
    files: AtomicU64,
    bytes: AtomicU64,
}

impl<'a> Progress<'a> {
    pub(super) fn new(observer: Option<Observer<'a>>, files: u64, bytes: u64) -> Self {
        let progress = Self { observer, files: files.into(), bytes: bytes.into() };
        progress.report(Step::Left { files, bytes });
        progress
    }

    fn report(&self, step: Step<'_>) {
        if let Some(observer) = self.observer {
            observer(step);
        }
    }

    pub(super) fn sent(&self, path: &RelPath, bytes: Option<u64>) {
        self.report(Step::Sent { path, bytes });
    }

    pub(super) fn advance(&self, files: u64, bytes: u64) {
        let take = |left: &AtomicU64, done: u64| {
            left.update(Ordering::Relaxed, Ordering::Relaxed, |left| left.saturating_sub(done)).saturating_sub(done)
        };
        self.report(Step::Left { files: take(&self.files, files), bytes: take(&self.bytes, bytes) });
    }
}
