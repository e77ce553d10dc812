//! Remembers the starts of a peer that ran beside its known start. They come from copies of its directory.

use super::KnownPeers;
use super::hello::Hello;
use crate::identity::boot_history::Boot;

const MAX_COPIES: usize = 8;

impl KnownPeers {
    pub(crate) fn start_of(&self, peer: &str) -> Option<Boot> {
        self.file().peers.get(peer)?.start
    }

    /// Returns the known start of `peer`, if accepting `hello` would replace it.
    pub(crate) fn start_replaced_by(&self, peer: &str, hello: &Hello) -> Option<Boot> {
        let file = self.file();
        let known = file.peers.get(peer).filter(|known| known.incarnation == hello.incarnation && !known.removed)?;
        let is_acceptable = file.cluster.is_some() && known.missing_start(hello).is_none();
        known.start.filter(|start| is_acceptable && *start != hello.starts.latest())
    }

    /// Rejects `start` and its successors until the operator vouches for `peer`. The copy lacks the later votes and entries of the
    /// original, so it must not take over when the original stops.
    pub(crate) fn record_copy(&self, peer: &str, start: Boot) {
        self.store_or_keep("a copy", |file| {
            if let Some(known) = file.peers.get_mut(peer) {
                known.copies.truncate(MAX_COPIES - 1);
                known.copies.insert(0, start);
            }
        });
    }
}
