//! Counts the failed runs of the command, also across the exits of the node that they cause.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use tokio::sync::watch;

/// A run of this length clears the count. It is long enough for a service that gives up after a connection timeout.
pub(super) const HEALTHY_RUN_TIME: Duration = Duration::from_mins(1);
/// The length of this sparse file is the count. It needs no data block, because a full disk may be the cause of the failures.
const FILE: &str = "failed-runs";

/// The number of failed runs in a row.
pub(super) struct Failures {
    count: u64,
    limit: u64,
    warning: watch::Sender<Option<String>>,
}

impl Failures {
    /// Removes the count of the previous process from `dir`, and continues it.
    pub(super) fn take_from(dir: &Path, restarts: bool) -> Self {
        let path = dir.join(FILE);
        let count = fs::metadata(&path).and_then(|file| fs::remove_file(&path).map(|()| file.len())).unwrap_or(0);
        // Without `--restart`, each further attempt interrupts the command of a healthy node.
        let failures = Self { count, limit: if restarts { 3 } else { 2 }, warning: watch::Sender::new(None) };
        failures.publish();
        failures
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

    pub(super) fn warning(&self) -> watch::Receiver<Option<String>> {
        self.warning.subscribe()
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
                "the command has failed {} times in a row, so this node leads only if no other node runs it. Fix the command, and restart this node",
                self.count
            )
        });
        self.warning.send_replace(warning.inspect(|warning| tracing::warn!("{warning}")));
    }
}
