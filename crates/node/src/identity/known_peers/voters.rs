//! What a node of bully-elect stores to survive lost directories and changed lists of nodes.
//!
//! Such a node has no data besides its vote, and its state machine withholds that vote until it is safe. Its peers can therefore accept
//! an empty directory at once.

use std::collections::BTreeSet;

use super::{Hello, KnownPeers, Membership, PeerRejected};

impl KnownPeers {
    /// Returns true if `hello` shows an empty directory that may take the place of `peer`.
    ///
    /// A known peer must first have answered a dial. That keeps a process at another address from displacing the peer, and has shown the
    /// peer that it was wiped.
    pub(super) fn readmits_at_once(&self, peer: &str, hello: &Hello, is_known: bool) -> bool {
        let has_answered = || self.found_empty.lock().get(peer) == Some(&hello.incarnation);
        self.membership == Membership::Fixed && !hello.has_begun && (!is_known || has_answered())
    }

    /// Makes a node with votes wait until all `peers` of its changed list have accepted it.
    #[must_use]
    pub(crate) fn waiting_for_changed_list(self, peers: BTreeSet<String>) -> Self {
        let known = self.waiting_for(peers, false);
        if let Some(bootstrap) = known.bootstrap.lock().as_mut() {
            bootstrap.set_changed_list();
        }
        known
    }

    /// Returns true if the operator has declared that `peer` has no data, and it has not connected since.
    pub(crate) fn is_declared_empty(&self, peer: &str) -> bool {
        self.file().awaited.contains(peer)
    }

    pub(crate) fn doubted_term(&self) -> u64 {
        self.file().doubted_term.unwrap_or(0)
    }

    pub(crate) fn set_doubted_term(&self, term: u64) -> Result<(), PeerRejected> {
        self.persist(&mut self.file(), "its term", |file| file.doubted_term = Some(term))
    }

    /// Records that `peer` takes part in the elections with its current directory.
    pub(crate) fn record_voter(&self, peer: &str) -> Result<(), PeerRejected> {
        let mut file = self.file();
        let current = file.peers.get(peer).map(|known| known.incarnation);
        match current.filter(|current| file.voters.get(peer) != Some(current)) {
            Some(current) => self.persist(&mut file, peer, |file| {
                file.voters.insert(peer.to_owned(), current);
            }),
            None => Ok(()),
        }
    }

    /// Calls [`Self::record_voter`] unless `peer` has a record.
    pub(crate) fn assume_voter(&self, peer: &str) -> Result<(), PeerRejected> {
        let has_record = self.file().voters.contains_key(peer);
        if has_record { Ok(()) } else { self.record_voter(peer) }
    }

    /// Returns true if `peer` has another directory than the one with which it last took part.
    pub(crate) fn has_lost_votes(&self, peer: &str) -> bool {
        let file = self.file();
        file.voters.get(peer).zip(file.peers.get(peer)).is_some_and(|(voter, known)| *voter != known.incarnation)
    }
}
