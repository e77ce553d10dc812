//! The synchronisation status of a directory, for the subcommands `status`, `wait`, `once` and `top`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::paths::display_path;
use crate::command::{Failure, Kind};

#[derive(Clone, Debug, Default)]
pub(super) struct SyncStatus {
    /// For each connected peer, whether it has the same files on its disk.
    pub(super) peers: BTreeMap<String, bool>,
    /// Connected peers with which the synchronisation cannot finish, because some files cannot be synchronised and all other work is done.
    pub(super) blocked: BTreeSet<String>,
    /// Connected peers whose changes this device rejects, because it has given them only read-only access.
    pub(super) refused: BTreeSet<String>,
    /// Connected peers that ignore this device's changes, because they have given this device only read-only access.
    pub(super) ignoring: BTreeSet<String>,
    /// True if the event log records all local changes, and all logged changes are applied. Files that cannot be synchronised do not count.
    pub(super) is_settled: bool,
    /// Paths that cannot be synchronised, as JSON objects with the path and the reason.
    pub(super) skipped: Vec<Value>,
    /// Number of files and of bytes that remain to be downloaded.
    pub(super) remaining: (usize, u64),
    /// Directories that are scanned at intervals, because they cannot be watched.
    pub(super) unwatched: Vec<String>,
}

impl SyncStatus {
    /// Returns true if no local work remains and all `peers` are in sync. If `peers` is empty, at least one peer must be connected, and all
    /// connected peers must be in sync.
    pub(super) fn are_in_sync(&self, peers: &BTreeSet<String>) -> bool {
        let all_named = peers.iter().all(|peer| self.peers.get(peer) == Some(&true));
        let all_here = !self.peers.is_empty() && self.peers.values().all(|is_in_step| *is_in_step);
        self.is_settled && if peers.is_empty() { all_here } else { all_named }
    }

    /// Returns true if no local work remains and the synchronisation is stuck with every connected peer. Returns false without peers.
    pub(super) fn are_all_blocked(&self) -> bool {
        self.is_settled && !self.peers.is_empty() && self.peers.keys().all(|peer| self.blocked.contains(peer))
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "peers": self.peers, "lacking": self.blocked, "refused": self.refused, "settled": self.is_settled, "skipped": self.skipped,
            "ignoring": self.ignoring, "left": { "files": self.remaining.0, "bytes": self.remaining.1 }, "unwatched": self.unwatched,
        })
    }
}

/// Fails with exit code 1 if the given status lists files that cannot be synchronised. The error gives the reason for each file.
pub(super) fn fail_if_skipped(now: &Value) -> Result<(), Failure> {
    let all = now["skipped"].as_array().into_iter().flatten();
    let lines: Vec<_> =
        all.map(|one| format!("  {}: {}", display_path(one), one["why"].as_str().unwrap_or_default())).collect();
    if lines.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Kind::No, format!("some files could not be synchronised:\n{}", lines.join("\n"))))
}

/// Returns true if the synchronisation with `peers` cannot finish. This means that no local work remains, at least one of the peers has
/// files that cannot be synchronised, and the other peers are in sync. If `peers` is empty, all connected peers are checked.
pub(super) fn is_blocked(now: &Value, peers: &[String]) -> bool {
    let lacking: BTreeSet<_> = now["lacking"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let connected = now["peers"].as_object().into_iter().flat_map(serde_json::Map::keys);
    let peers: Vec<_> = if peers.is_empty() { connected.collect() } else { peers.iter().collect() };
    now["settled"] == true
        && peers.iter().any(|peer| lacking.contains(peer.as_str()))
        && peers.iter().all(|peer| lacking.contains(peer.as_str()) || now["peers"][peer.as_str()] == true)
}
