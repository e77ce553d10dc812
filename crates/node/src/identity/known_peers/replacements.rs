//! Replaces the stored directories of the peers of `replica-node`: after a wipe, and after a change of the nodes.

use std::collections::BTreeMap;

use super::peers_file::Peer;
use super::{Hello, KnownPeers, PeerRejected};
use crate::identity::random_id::RandomId;

const fn peer_with(incarnation: RandomId) -> Peer {
    Peer { incarnation, start: None, removed: false, met_early: false, copies: Vec::new() }
}

impl KnownPeers {
    /// Records whether the node at the listed address of `peer` has an empty directory that this node rejects.
    pub(crate) fn record_dialled(&self, peer: &str, hello: &Hello) {
        let is_rejected = {
            let file = self.file();
            file.peers.get(peer).map_or(!file.awaited.contains(peer), |known| known.incarnation != hello.incarnation)
        };
        let mut found = self.found_empty.lock();
        let earlier = found.remove(peer);
        if is_rejected && !hello.has_begun && !self.is_new() {
            found.insert(peer.to_owned(), hello.incarnation);
            if earlier != Some(hello.incarnation) {
                self.has_found_empty.notify_one();
            }
        }
    }

    /// Waits until [`Self::found_empty`] has a new directory. Only one task may call this.
    pub(crate) async fn until_found_empty(&self) {
        self.has_found_empty.notified().await;
    }

    pub(crate) fn found_empty(&self) -> BTreeMap<String, RandomId> {
        self.found_empty.lock().clone()
    }

    /// Accepts only this directory of `peer` from now on.
    pub(crate) fn readmit(&self, peer: &str, incarnation: RandomId) -> Result<(), PeerRejected> {
        self.found_empty.lock().remove(peer);
        self.remember(&mut self.file(), peer.to_owned(), peer_with(incarnation))
    }

    /// Accepts only these `directories` from now on. A directory that stays keeps its known start, which reveals a copy.
    pub(crate) fn set_directories(&self, directories: &BTreeMap<String, RandomId>) -> Result<(), PeerRejected> {
        self.persist(&mut self.file(), "the nodes", |file| {
            file.peers.retain(|name, known| directories.get(name) == Some(&known.incarnation));
            for (name, incarnation) in directories {
                file.peers.entry(name.clone()).or_insert(peer_with(*incarnation));
            }
            file.awaited.clear();
            file.begun = true;
        })
    }

    pub(crate) fn was_lossless(&self) -> bool {
        self.file().lossless
    }

    pub(crate) fn set_lossless(&self, is_lossless: bool) -> Result<(), PeerRejected> {
        let mut file = self.file();
        if file.lossless == is_lossless {
            return Ok(());
        }
        self.persist(&mut file, "its mode", |file| file.lossless = is_lossless)
    }

    /// Returns true if the node has last run with votes and with peers. Without votes, it [forgets](Self::forget) them.
    pub(crate) fn has_voted(&self) -> bool {
        let file = self.file();
        !file.peers.is_empty() || !file.awaited.is_empty()
    }
}
