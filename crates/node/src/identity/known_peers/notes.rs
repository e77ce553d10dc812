//! The parts of `peers.json` without which a node can run, so that a full disk keeps them only in memory.

use std::collections::BTreeMap;
use std::path::Path;

use super::KnownPeers;
use super::peers_file::PeersFile;
use crate::net::member_addrs::StoredAddrs;

/// Returns the addresses in `dir`, or none if the file is damaged.
pub(crate) fn addrs_in(dir: &Path) -> BTreeMap<String, StoredAddrs> {
    PeersFile::read(dir).unwrap_or_default().addrs
}

impl KnownPeers {
    pub(crate) fn client_urls(&self, peer: &str) -> Vec<String> {
        self.file().urls.get(peer).cloned().unwrap_or_default()
    }

    /// Stores the client URLs of an accepted `peer`, for the time when it is down.
    pub(crate) fn set_client_urls(&self, peer: &str, urls: &[String]) {
        if self.client_urls(peer) != urls {
            self.store_or_keep("the client URLs", |file| drop(file.urls.insert(peer.to_owned(), urls.to_vec())));
        }
    }

    pub(crate) fn addrs(&self) -> BTreeMap<String, StoredAddrs> {
        self.file().addrs.clone()
    }

    pub(crate) fn set_addrs(&self, mut addrs: BTreeMap<String, StoredAddrs>) {
        addrs.retain(|_, stored| *stored != StoredAddrs::default());
        if self.file().addrs == addrs {
            return;
        }
        self.store_or_keep("the addresses", |file| {
            // A clone that first ran with the addresses of the original has taken its own peers for copies.
            let is_new = |name: &str| addrs.get(name).is_some_and(|new| new.is_redirected(file.addrs.get(name)));
            for (_, peer) in file.peers.iter_mut().filter(|(name, _)| is_new(name)) {
                peer.copies.clear();
            }
            file.addrs.clone_from(&addrs);
        });
    }

    /// Returns a number above the request ids of all earlier starts.
    pub(crate) fn request_bound(&self) -> u64 {
        self.file().requests.unwrap_or(0)
    }

    pub(crate) fn set_request_bound(&self, bound: u64) {
        self.store_or_keep("the request ids", |file| file.requests = Some(bound));
    }

    pub(super) fn store_or_keep(&self, what: &str, change: impl Fn(&mut PeersFile)) {
        let mut file = self.file();
        if let Err(why) = self.persist(&mut file, what, &change) {
            tracing::debug!("{why}");
            change(&mut file);
        }
    }
}
