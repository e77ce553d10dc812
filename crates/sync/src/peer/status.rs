//! The synchronisation status of a directory, as it crosses the control socket.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_base::helpers::counted;
use netbelt_base::release::is_too_old;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::always_true::AlwaysTrue;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncStatus {
    /// For each connected peer, whether it has the same files on its disk.
    pub peers: BTreeMap<String, bool>,
    /// Connected peers with which the synchronisation cannot finish, because some files cannot be synchronised and all other work is done.
    pub lacking: BTreeSet<String>,
    /// Connected peers whose changes this device rejects, because it has given them only read-only access.
    pub refused: BTreeSet<String>,
    /// True if the event log records all local changes, and all logged changes are applied. Files that cannot be synchronised do not count.
    pub settled: bool,
    /// Paths that cannot be synchronised, as JSON objects with the path and the reason. Those with `"harmless":true` fail no command.
    pub skipped: Vec<Value>,
    /// Connected peers that ignore this device's changes, because they have given this device only read-only access.
    pub ignoring: BTreeSet<String>,
    /// The files that remain to be downloaded.
    pub left: Amount,
    /// Directories that are scanned at intervals, because they cannot be watched.
    pub unwatched: Vec<String>,
    /// The first paths whose changes are delayed, as JSON objects with the path and the reason.
    pub waiting: Vec<Value>,
    /// Connected peers that have exchanged all changes from before the last `wait` or `once`, while files keep changing.
    pub caught_up: BTreeSet<String>,
    /// Those of `lacking` that are stuck with the changes from before that call, although this directory may not be `settled`.
    pub stuck: BTreeSet<String>,
    /// The release of the process. 0.8.0 omits it.
    pub(super) release: Option<String>,
    #[serde(skip_deserializing)]
    pub(super) records_runs: AlwaysTrue,
    /// Always written as true. Without a `release`, it distinguishes 0.8.0 from older processes.
    pub(super) keeps_attributes: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Amount {
    pub files: u64,
    pub bytes: u64,
}

/// Returns the entry of [`SyncStatus::skipped`] for the deletions that wait for a confirmation.
pub fn held_deletions(files: usize) -> Value {
    let why = format!(
        "to confirm their deletion, repeat once with --yes-delete {files}, or beside run, use sync-peer wait DIR --yes-delete; to keep them, undo a new ignore rule, or run sync-peer restore DIR . [--with BACKUP]"
    );
    json!({ "path": counted(files as u64, "file"), "why": why })
}

/// Receives the work that is left.
pub type Progress = std::sync::Arc<dyn Fn(Amount) + Send + Sync>;

impl Amount {
    pub const fn add_file(&mut self, size: u64) {
        (self.files, self.bytes) = (self.files + 1, self.bytes.saturating_add(size));
    }
}

impl std::fmt::Display for Amount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, {}", counted(self.files, "file"), counted(self.bytes, "byte"))
    }
}

impl SyncStatus {
    pub(super) fn of_this_release() -> Self {
        Self { release: Some(env!("CARGO_PKG_VERSION").to_owned()), keeps_attributes: true, ..Self::default() }
    }

    /// Returns true if the process is too old to serve a caller of `--with`.
    pub(super) fn is_of_old_release(&self) -> bool {
        self.release.as_deref().map_or(!self.keeps_attributes, is_too_old)
    }

    pub fn is_in_step(&self, peer: &str) -> bool {
        self.peers.get(peer) == Some(&true)
    }

    /// Returns `peers`, or all connected peers if that list is empty.
    pub fn named_or_connected<'a>(&'a self, peers: &'a [String]) -> Vec<&'a String> {
        if peers.is_empty() { self.peers.keys().collect() } else { peers.iter().collect() }
    }

    /// Returns true if a connected peer is in sync, at least with the changes from before the last `wait` or `once`.
    pub fn has_reached_any(&self) -> bool {
        self.peers.keys().any(|peer| self.has_reached(peer))
    }

    pub fn has_reached(&self, peer: &str) -> bool {
        (self.settled && self.is_in_step(peer)) || self.caught_up.contains(peer)
    }

    fn is_stuck(&self, peer: &str) -> bool {
        (self.settled && self.lacking.contains(peer)) || self.stuck.contains(peer)
    }

    /// Returns true if the synchronisation is stuck with every connected peer. Returns false without peers.
    pub(super) fn are_all_blocked(&self) -> bool {
        !self.peers.is_empty() && self.peers.keys().all(|peer| self.is_stuck(peer))
    }

    /// Returns true if the synchronisation is stuck with one of the named or connected peers, and the others are stuck or in sync.
    pub fn is_blocked(&self, peers: &[String]) -> bool {
        let peers = self.named_or_connected(peers);
        peers.iter().any(|peer| self.is_stuck(peer))
            && peers.iter().all(|peer| self.is_stuck(peer) || self.has_reached(peer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_process_is_recognised_without_requiring_the_constant_fields() {
        for (json, is_old) in [
            (r#"{"records_runs":true}"#, true),
            (r#"{"records_runs":true,"keeps_attributes":true}"#, false),
            (r#"{"release":"0.10.0"}"#, false),
        ] {
            assert_eq!(serde_json::from_str::<SyncStatus>(json).unwrap().is_of_old_release(), is_old, "{json}");
        }
    }
}
