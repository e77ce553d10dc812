//! Whether a node may serve its own copy of the data, which the first leader after a start can contradict.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio_util::sync::{CancellationToken, DropGuard};

#[derive(Debug, Default)]
pub(crate) struct FirstContact {
    ended: CancellationToken,
    is_contradicted: AtomicBool,
}

impl FirstContact {
    /// Stale reads and watches wait until the result is dropped.
    pub(crate) fn hold(&self) -> DropGuard {
        self.ended.clone().drop_guard()
    }

    /// Calls `halt` before the waiting reads continue.
    pub(crate) fn contradict(&self, halt: impl FnOnce()) {
        self.is_contradicted.store(true, Ordering::Relaxed);
        halt();
        self.ended.cancel();
    }

    pub(crate) fn is_contradicted(&self) -> bool {
        self.is_contradicted.load(Ordering::Relaxed)
    }

    pub(crate) async fn wait(&self, timeout: Duration) {
        if !self.ended.is_cancelled() {
            drop(tokio::time::timeout(timeout, self.ended.cancelled()).await);
        }
    }
}
