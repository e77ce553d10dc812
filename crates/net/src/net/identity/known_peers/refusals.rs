//! Tracks rejections between this node and its peers. Each rejection is logged once, and shown in the node's health while it lasts.

use std::collections::BTreeMap;

use super::peer_rejected::PeerRejected;
use netbelt_machines::defaults::MAX_TURNED_AWAY;

/// The latest rejection or disconnection message for each peer.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// Messages from peers that currently reject this node.
    of_this: BTreeMap<String, String>,
    /// Messages to peers that this node currently rejects.
    of_others: BTreeMap<String, String>,
    /// Messages to members that were rejected because their data directory is empty.
    emptied: BTreeMap<String, String>,
    /// The last logged reason for disconnecting each peer.
    hung_up: BTreeMap<String, String>,
}

impl Refusals {
    /// Clears this node's rejection of `peer`.
    pub(super) fn takes(&mut self, peer: &str) {
        self.of_others.remove(peer);
        self.emptied.remove(peer);
    }

    /// Records why `peer` rejects this node. `None` clears the rejection.
    pub(super) fn refused_by(&mut self, peer: &str, why: Option<&str>) {
        match why {
            Some(why) => _ = self.of_this.insert(peer.to_owned(), why.to_owned()),
            None => _ = self.of_this.remove(peer),
        }
    }

    /// Returns the peers that reject this node, with their messages.
    pub(super) const fn of_this(&self) -> &BTreeMap<String, String> {
        &self.of_this
    }

    /// Returns the peers that this node rejects, with the messages.
    pub(super) const fn of_others(&self) -> &BTreeMap<String, String> {
        &self.of_others
    }

    /// Returns the first rejection of this node, or else the first rejection of a member that lost its data.
    pub(super) fn first(&self) -> Option<String> {
        let of_this = self.of_this.iter().next().map(|(peer, why)| format!("refused by {peer}: {why}"));
        of_this.or_else(|| self.emptied.iter().next().map(|(peer, why)| format!("refused {peer}: {why}")))
    }

    /// Records that this node rejects `peer`. Logs `text` only once, because rejected peers keep retrying.
    pub(super) fn turn_away(&mut self, peer: &str, why: &PeerRejected, text: String) {
        if is_news(&mut self.of_others, peer, &text) {
            tracing::warn!("refused {peer}: {text}");
        }
        if matches!(why, PeerRejected::Emptied { .. }) {
            self.emptied.insert(peer.to_owned(), text);
        }
    }

    /// Logs that this node disconnected `peer`. A repeated reason is logged only if the connection had been stable (`was_stable`).
    pub(super) fn hung_up(&mut self, peer: &str, why: &str, was_there: bool) {
        if was_there {
            self.hung_up.remove(peer);
        }
        if is_news(&mut self.hung_up, peer, why) {
            tracing::info!("disconnected {peer}: {why}");
        }
    }
}

/// Stores `message` for `name`, and returns true if it is new and should be logged. The number of names is limited, so that a client with
/// invented names cannot flood the log.
fn is_news(said: &mut BTreeMap<String, String>, name: &str, what: &str) -> bool {
    if said.get(name).is_some_and(|last| last == what) {
        return false;
    }
    if said.len() >= MAX_TURNED_AWAY && !said.contains_key(name) {
        return false;
    }
    said.insert(name.to_owned(), what.to_owned());
    if said.len() == MAX_TURNED_AWAY {
        tracing::warn!("refused {MAX_TURNED_AWAY} names, and will not log further ones");
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_not_logged_and_number_of_names_is_limited() {
        let mut said = BTreeMap::new();
        assert!(is_news(&mut said, "n2", "no") && !is_news(&mut said, "n2", "no") && is_news(&mut said, "n2", "never"));
        let told = (0..2 * MAX_TURNED_AWAY).filter(|number| is_news(&mut said, &format!("x{number}"), "no")).count();
        assert_eq!((told, said.len()), (MAX_TURNED_AWAY - 1, MAX_TURNED_AWAY));
        assert!(is_news(&mut said, "n2", "no"), "a name that is known is told of all the same");
    }
}
