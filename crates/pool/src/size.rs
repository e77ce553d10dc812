//! Changes the number of active workers while a pool runs.

use std::sync::Arc;

use tokio::sync::watch;

/// The number of active workers in a pool. If this number is N, workers 1 to N run jobs and the other workers wait.
#[derive(Clone, Debug)]
pub struct Size(Arc<watch::Sender<usize>>);

/// Special pool size that signals a shutdown. It activates all workers, so that they can exit. Once set, the size never changes again.
const ALL: usize = usize::MAX;

impl Size {
    /// Activates workers 1 to `workers`.
    pub fn new(workers: usize) -> Self {
        Self(Arc::new(watch::Sender::new(workers)))
    }

    /// Changes the number of active workers. A deactivated worker finishes its current job.
    pub fn set(&self, workers: usize) {
        self.0.send_if_modified(|now| *now != ALL && std::mem::replace(now, workers) != workers);
    }

    pub(super) fn gate_for(&self, worker: usize) -> WorkerGate {
        WorkerGate { worker, size: self.0.subscribe(), all: self.clone() }
    }
}

/// Blocks a worker while its number is above the pool size. Each worker drops its gate when it exits. The drop wakes all blocked workers,
/// so that they can exit too.
pub(super) struct WorkerGate {
    worker: usize,
    size: watch::Receiver<usize>,
    all: Size,
}

impl WorkerGate {
    /// Runs `operation` while the worker is active. Deactivation cancels the operation, and reactivation restarts it.
    pub(super) async fn run_while_active<T, F: Future<Output = T>>(&mut self, operation: impl Fn() -> F) -> T {
        let worker = self.worker;
        loop {
            // This cannot fail, because `self.all` keeps the sender alive.
            let _ = self.size.wait_for(|size| worker <= *size).await;
            tokio::select! {
                biased;
                _ = self.size.wait_for(|size| worker > *size) => {}
                done = operation() => return done,
            }
        }
    }
}

impl Drop for WorkerGate {
    fn drop(&mut self) {
        self.all.0.send_if_modified(|now| std::mem::replace(now, ALL) != ALL); // only the first drop wakes the other workers
    }
}
