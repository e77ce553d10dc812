//! Tracks rejections between this node and its peers. Each rejection is logged once, and appears in health checks while it lasts.

use std::collections::{BTreeMap, BTreeSet};

use super::peer_rejected::PeerRejected;

/// Maximum number of rejected nodes that are remembered. Rejected nodes keep retrying, and remembering them avoids repeated log lines.
const MAX_REJECTED_NAMES: usize = 1000;

/// The latest rejection or disconnection message for each peer.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// Messages from peers that currently reject this node.
    received: BTreeMap<String, String>,
    /// The peers in `received` that have removed this node from the cluster.
    removed_by: BTreeSet<String>,
    /// Messages to peers that this node currently rejects.
    sent: BTreeMap<String, String>,
    /// The subset of `sent` for members that are rejected because their data directories are empty.
    emptied: BTreeMap<String, String>,
    /// The last logged reason for disconnecting each peer.
    disconnects: BTreeMap<String, String>,
}

impl Rejections {
    /// Clears this node's rejection of `peer`.
    pub(super) fn accept(&mut self, peer: &str) {
        self.sent.remove(peer);
        self.emptied.remove(peer);
    }

    /// Records why `peer` rejects this node. `None` clears the rejection.
    pub(super) fn set_rejected_by(&mut self, peer: &str, why: Option<&str>) {
        self.removed_by.remove(peer);
        match why {
            Some(why) => _ = self.received.insert(peer.to_owned(), why.to_owned()),
            None => _ = self.received.remove(peer),
        }
    }

    pub(super) fn set_removed_by(&mut self, peer: &str) {
        self.removed_by.insert(peer.to_owned());
    }

    pub(super) fn forget_removal(&mut self) {
        self.removed_by.clear();
    }

    pub(super) fn removal(&self) -> Option<String> {
        let peer = self.removed_by.first()?;
        Some(format!("refused by {peer}: {}", self.received.get(peer)?))
    }

    pub(super) const fn received(&self) -> &BTreeMap<String, String> {
        &self.received
    }

    pub(super) const fn sent(&self) -> &BTreeMap<String, String> {
        &self.sent
    }

    /// Returns one current rejection message. Prefers a message from a peer that rejects this node. The second choice is a message that
    /// this node sent to reject a member with an empty data directory.
    pub(super) fn first(&self) -> Option<String> {
        let of_this = self.received.iter().next().map(|(peer, why)| format!("refused by {peer}: {why}"));
        of_this.or_else(|| self.emptied.iter().next().map(|(peer, why)| format!("refused {peer}: {why}")))
    }

    /// Records that this node rejects `peer`. Logs `text` only once, because rejected peers keep retrying.
    pub(super) fn reject(&mut self, peer: &str, why: &PeerRejected, text: String) {
        if record_if_new(&mut self.sent, peer, &text) {
            tracing::warn!("refused {peer}: {text}");
        }
        if matches!(why, PeerRejected::Emptied { .. }) {
            self.emptied.insert(peer.to_owned(), text);
        }
    }

    /// Logs why this node disconnected `peer`. If the reason is the same as last time, logs it only if `was_stable` is true.
    pub(super) fn log_disconnect(&mut self, peer: &str, why: &str, was_stable: bool) {
        if was_stable {
            self.disconnects.remove(peer);
        }
        if record_if_new(&mut self.disconnects, peer, why) {
            tracing::info!("disconnected {peer}: {why}");
        }
    }
}

/// Stores `message` for `name`, and returns true if the message is new and should be logged. The number of names is limited, so that a
/// client with made-up names cannot flood the log.
fn record_if_new(logged: &mut BTreeMap<String, String>, name: &str, message: &str) -> bool {
    if logged.get(name).is_some_and(|last| last == message) {
        return false;
    }
    if logged.len() >= MAX_REJECTED_NAMES && !logged.contains_key(name) {
        return false;
    }
    logged.insert(name.to_owned(), message.to_owned());
    if logged.len() == MAX_REJECTED_NAMES {
        tracing::warn!("refused {MAX_REJECTED_NAMES} names, and will not log further ones");
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_peers_cannot_flood_log_output() {
        let mut logged = BTreeMap::new();
        assert!(
            record_if_new(&mut logged, "n2", "no")
                && !record_if_new(&mut logged, "n2", "no")
                && record_if_new(&mut logged, "n2", "never")
        );
        let new_names = (0..2 * MAX_REJECTED_NAMES)
            .filter(|number| record_if_new(&mut logged, &format!("x{number}"), "no"))
            .count();
        assert_eq!((new_names, logged.len()), (MAX_REJECTED_NAMES - 1, MAX_REJECTED_NAMES));
        assert!(record_if_new(&mut logged, "n2", "no"), "a full table must still report known names");
    }
}
