//! Counts the failed runs of the command, also across the exits of the node that they cause.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use netbelt_node::http::bully::FailedRuns;
use tokio::sync::watch;

/// A run of this length clears the count. It is long enough for a service that gives up after a connection timeout.
pub(super) const HEALTHY_RUN_TIME: Duration = Duration::from_mins(1);
/// The length of this sparse file is the count. It needs no data block, because a full disk may be the cause of the failures.
const FILE: &str = "failed-runs";

/// The number of failed runs in a row.
pub(super) struct Failures {
    count: u64,
    limit: u64,
    status: watch::Sender<FailedRuns>,
}

impl Failures {
    pub(super) fn new(restarts: bool) -> Self {
        // Without `--restart`, each further attempt interrupts the command of a healthy node.
        Self { count: 0, limit: if restarts { 3 } else { 2 }, status: watch::Sender::default() }
    }

    /// Removes the count of the previous process from `dir`, and continues it.
    pub(super) fn take_from(&mut self, dir: &Path) {
        let path = dir.join(FILE);
        self.count = fs::metadata(&path).and_then(|file| fs::remove_file(&path).map(|()| file.len())).unwrap_or(0);
        self.publish();
    }

    /// Leaves the count in `dir` for the next process.
    pub(super) fn store_in(&self, dir: &Path) {
        let path = dir.join(FILE);
        if self.count > 0
            && let Err(error) = fs::create_dir_all(dir).and_then(|()| File::create(&path)?.set_len(self.count))
        {
            tracing::warn!(
                "cannot record the failure of the command in {}: {error}. Choose a writable --data-dir, or this node takes over at each start",
                path.display()
            );
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<FailedRuns> {
        self.status.subscribe()
    }

    pub(super) const fn keeps_failing(&self) -> bool {
        self.count >= self.limit
    }

    pub(super) fn add(&mut self) {
        self.count += 1;
        self.publish();
    }

    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.publish();
    }

    fn publish(&self) {
        let warning = self.keeps_failing().then(|| {
            format!(
                "the command has failed in its last {} runs here, so this node leads only if no other node runs it. Once the cause is gone, restart this node while it is running",
                self.count
            )
        });
        let warning = warning.inspect(|warning| tracing::warn!("{warning}"));
        self.status.send_replace(FailedRuns { count: Some(self.count), warning });
    }
}
