//! Counts the failed runs of the command, also across the exits of the node that they cause.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use netbelt_node::bully::api::ServiceState;
use sha2::{Digest, Sha256};
use tokio::sync::watch;

/// A run of this length clears the count. It is long enough for a service that gives up after a connection timeout.
pub(super) const HEALTHY_RUN_TIME: Duration = Duration::from_mins(1);
/// The length of this sparse file is the count. It needs no data block, because a full disk may be the cause of the failures.
const FILE: &str = "failed-runs";
/// The name of a second file continues with a hash of the command. 0.4.0 writes none.
const COMMAND_PREFIX: &str = "failed-command-";

/// The number of failed runs in a row.
pub(super) struct Failures {
    count: u64,
    limit: u64,
    /// True if a failed check, and not the count, has made this node a standby.
    is_ended_by_check: bool,
    command_file: String,
    status: watch::Sender<ServiceState>,
}

impl Failures {
    pub(super) fn new(command: &[OsString], restarts: bool, status: watch::Sender<ServiceState>) -> Self {
        let hash = Sha256::digest(command.join("\0".as_ref()).as_encoded_bytes());
        let hash = u64::from_be_bytes(*hash.first_chunk().expect("a SHA-256 hash has 32 bytes"));
        Self {
            count: 0,
            // Without `--restart`, each attempt takes a restart of the node.
            limit: if restarts { 3 } else { 2 },
            is_ended_by_check: false,
            command_file: format!("{COMMAND_PREFIX}{hash:016x}"),
            status,
        }
    }

    /// Removes the count of the previous process from `dir`, and continues it unless the command has changed.
    pub(super) fn take_from(&mut self, dir: &Path) {
        let take = |name: &str| {
            let path = dir.join(name);
            fs::metadata(&path).and_then(|file| fs::remove_file(&path).map(|()| file.len())).unwrap_or(0)
        };
        self.count = take(FILE);
        take(&self.command_file);
        let names =
            fs::read_dir(dir).into_iter().flatten().filter_map(|file| file.ok()?.file_name().into_string().ok());
        for other_command in names.filter(|name| name.starts_with(COMMAND_PREFIX)) {
            take(&other_command);
            self.count = 0;
        }
        self.publish();
    }

    /// Leaves the count in `dir` for the next process.
    pub(super) fn store_in(&self, dir: &Path) {
        let store = || {
            fs::create_dir_all(dir)?;
            File::create(dir.join(FILE))?.set_len(self.count)?;
            File::create(dir.join(&self.command_file)).map(drop)
        };
        if self.count > 0
            && let Err(error) = store()
        {
            tracing::warn!(
                "cannot record the failure of the command in {}: {error}. Choose a writable --data-dir, or this node tries again at each start",
                dir.display()
            );
        }
    }

    pub(super) const fn keeps_failing(&self) -> bool {
        self.count >= self.limit
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.count > 0
    }

    pub(super) fn set_check_failure(&self, why: Option<String>) {
        self.status.send_modify(|status| status.check_failure = why);
    }

    /// Makes this node a standby at once, because the command has failed its check.
    pub(super) fn add_failed_check(&mut self) {
        self.count = self.limit.max(self.count + 1);
        self.is_ended_by_check = true;
        self.publish();
    }

    pub(super) fn add(&mut self) {
        self.count += 1;
        self.is_ended_by_check = false;
        self.publish();
    }

    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.publish();
    }

    pub(super) fn pardon(&mut self) {
        tracing::info!(
            "cleared the failed runs of this node: the command failed on a peer too, and works on the leader"
        );
        self.count = 0;
        self.set_check_failure(None);
        self.publish();
    }

    fn publish(&self) {
        // The first healthy run of a leader shows whether the cause was shared. An earlier restart may interrupt that run for nothing.
        let warning = self.keeps_failing().then(|| {
            let what = match &self.status.borrow().check_failure {
                Some(why) if self.is_ended_by_check => format!("its check ({why})"),
                Some(_) | None => format!("in its last {} runs", self.count),
            };
            format!(
                "the command has failed {what} here, so this node leads only if no other node runs it. Fix the cause, and restart this node if the warning outlasts a minute in which the command works"
            )
        });
        let warning = warning.inspect(|warning| tracing::warn!("{warning}"));
        self.status.send_modify(|status| {
            status.failed_runs = Some(self.count);
            status.standby_warning = warning;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the count with which `next` starts, after `sh a b` has failed.
    fn restarted(next: &[&str]) -> u64 {
        let failures_of = |words: &[&str]| {
            Failures::new(&words.iter().map(Into::into).collect::<Vec<_>>(), false, watch::Sender::default())
        };
        let dir = tempfile::tempdir().unwrap();
        let mut before = failures_of(&["sh", "a", "b"]);
        before.add();
        before.store_in(dir.path());
        let mut after = failures_of(next);
        after.take_from(dir.path());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        after.count
    }

    #[test]
    fn stored_failures_count_only_for_same_command() {
        assert_eq!(restarted(&["sh", "a", "b"]), 1);
        assert_eq!(restarted(&["sh", "a b"]), 0);
    }
}
