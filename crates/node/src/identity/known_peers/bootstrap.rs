//! Decides when a node of a new cluster may start to vote and replicate, by the rules of [`founding`].

use std::collections::{BTreeMap, BTreeSet};

use netbelt_protocols::founding::{self, Verdict};

use super::hello::Hello;
use super::peer_rejected::{Membership, PeerRejected};
use super::peers_file::PeersFile;
use super::refusals::Rejections;
use crate::identity::random_id::RandomId;
use crate::net::setting_names::SettingNames;

/// Maximum number of peer names that a node remembers. This is far more than a cluster has, but limits the damage that a client with
/// made-up names can do.
pub(super) const MAX_KNOWN_PEERS: usize = 1000;

/// The state of a new node that waits for its peers.
#[derive(Debug)]
pub(super) struct Bootstrap {
    /// Peers that must confirm the id of this node's data directory before this node may take part in the cluster.
    peers: BTreeSet<String>,
    /// Addresses of peers whose names are not known yet. This node must wait for these peers too.
    unnamed: BTreeSet<String>,
    /// True if the operator confirms that none of the peers has data.
    peers_have_no_data: bool,
    /// The result of the latest contact with each peer. A node outside the peer list has an entry only if it reported that it has data.
    statuses: BTreeMap<String, PeerStatus>,
    /// The disk write error that prevented this node from starting in the new cluster.
    error: Option<String>,
    /// Why the node waits, for messages.
    state: &'static str,
}

/// The result of the latest contact with a peer while a new node waits for its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerStatus {
    Unreachable,
    /// The peer has no data either, but has not yet confirmed the id of this node's data directory. The next contact will confirm the id.
    NotYet,
    /// The peer has confirmed the id of this node's data directory. Holds the id of the peer's own data directory.
    Vouched(RandomId),
    /// The peer has data. Holds the peer's cluster id, if known.
    HasData(Option<RandomId>),
}

impl PeerStatus {
    pub(super) fn from(hello: &Hello, own: RandomId) -> Self {
        match founding::verdict(own.0, &hello.introduction()) {
            Verdict::Vouched => Self::Vouched(hello.incarnation),
            Verdict::NotYet => Self::NotYet,
            Verdict::HasData => Self::HasData(hello.cluster),
        }
    }
}

impl Bootstrap {
    pub(super) const fn new(peers: BTreeSet<String>, peers_have_no_data: bool) -> Self {
        Self {
            peers,
            unnamed: BTreeSet::new(),
            peers_have_no_data,
            statuses: BTreeMap::new(),
            error: None,
            state: "has a new, empty data directory",
        }
    }

    pub(super) const fn set_restored(&mut self) {
        self.state = "was restored from a backup";
    }

    pub(super) const fn set_changed_list(&mut self) {
        self.state = "has a changed list of nodes";
    }

    /// Returns true if this node and the peers that it waits for are a majority.
    pub(super) fn has_majority(&self) -> bool {
        2 * self.exempt_peers().len() <= self.peers.len()
    }

    /// Sets the addresses of the peers whose names are not known yet.
    pub(super) fn set_unnamed(&mut self, unnamed: BTreeSet<String>) {
        self.unnamed = unnamed;
    }

    /// Sets the full list of peers, once all their names are known.
    pub(super) fn set_peer_names(&mut self, peers: BTreeSet<String>) {
        self.unnamed.clear();
        self.peers = peers;
    }

    /// Records the result of the latest contact with `peer`. Ignores a node outside the peer list, unless that node has data.
    pub(super) fn record_status(&mut self, peer: &str, status: PeerStatus) {
        let is_peer = self.peers.contains(peer);
        if is_peer || (matches!(status, PeerStatus::HasData(_)) && self.statuses.len() < MAX_KNOWN_PEERS) {
            self.statuses.insert(peer.to_owned(), status);
        }
    }

    /// Returns true if `peer` has confirmed the id of this node's data directory, or has reported that it has data itself. Both results
    /// remain valid if the peer becomes unreachable later.
    pub(super) fn has_definite_status(&self, peer: &str) -> bool {
        matches!(self.statuses.get(peer), Some(PeerStatus::Vouched(_) | PeerStatus::HasData(_)))
    }

    /// Returns the peers that are unreachable, provided that the operator has confirmed that no peer has data. This
    /// node need not wait for these peers.
    pub(super) fn exempt_peers(&self) -> BTreeSet<String> {
        self.peers.iter().filter(|peer| self.is_exempt(peer)).cloned().collect()
    }

    /// Records the error that prevented this node from starting in the new cluster.
    pub(super) fn fail(&mut self, why: String) {
        self.error = Some(why);
    }

    /// Returns true if `peer` is unreachable, and the operator has confirmed that the peer has no data.
    fn is_exempt(&self, peer: &str) -> bool {
        self.peers_have_no_data && matches!(self.statuses.get(peer), Some(PeerStatus::Unreachable))
    }

    /// Returns true if this node may start. No node may have reported that it has data, and each peer must have confirmed the id of this
    /// node's data directory. The peers in `exempt_peers` need not confirm it.
    pub(super) fn may_begin(&self, file: &PeersFile) -> bool {
        let vouched = |peer: &String| match self.statuses.get(peer) {
            Some(PeerStatus::Vouched(incarnation)) => Some(incarnation.0),
            Some(PeerStatus::Unreachable | PeerStatus::NotYet | PeerStatus::HasData(_)) | None => None,
        };
        let known = |peer: &String| file.peers.get(peer).map(|known| known.incarnation.0);
        let needed = self.peers.iter().filter(|peer| file.wiped || !self.is_exempt(peer));
        let has_data = self.statuses.values().any(|status| matches!(status, PeerStatus::HasData(_)));
        !has_data && self.unnamed.is_empty() && founding::may_begin(needed.map(|peer| (known(peer), vouched(peer))))
    }

    /// Returns a message that explains what node `me` is waiting for.
    pub(super) fn waits_for(&self, me: &str, names: &SettingNames, refusals: &Rejections) -> String {
        let Self { peers, statuses, error, state, .. } = self;
        if let Some(error) = error {
            return error.clone();
        }
        let with_data = statuses.iter().find_map(|(peer, status)| match status {
            PeerStatus::HasData(cluster) => Some((peer, *cluster)),
            PeerStatus::Unreachable | PeerStatus::NotYet | PeerStatus::Vouched(_) => None,
        });
        if let Some((peer, cluster)) = with_data {
            let rejection = refusals.received().get(peer).cloned();
            let emptied = PeerRejected::Emptied { me: peer.clone(), peer: me.to_owned(), cluster };
            let why = || emptied.message(names, Membership::Changing);
            return format!("refused by {peer}: {}", rejection.unwrap_or_else(why));
        }
        let mut is_rejected = false;
        let missing = peers.iter().filter_map(|peer| {
            let what = match statuses.get(peer) {
                Some(PeerStatus::Vouched(_)) => return None,
                Some(PeerStatus::NotYet) => "is about to start".to_owned(),
                Some(PeerStatus::Unreachable | PeerStatus::HasData(_)) | None => match refusals.received().get(peer) {
                    Some(why) => {
                        is_rejected = true;
                        format!("answers: {why}")
                    }
                    None => "does not answer".to_owned(),
                },
            };
            Some(format!("{peer} ({what})"))
        });
        let unnamed = self.unnamed.iter().map(|addr| format!("the node at {addr} (has not reported its name)"));
        let missing: Vec<_> = missing.chain(unnamed).collect();
        let message = format!("{me} {state} and waits for {}", missing.join(", "));
        // The advice on starting without a peer would be wrong if a peer has rejected this node. A rejection means a wrong configuration.
        if is_rejected {
            message
        } else {
            format!(
                "{message}. Start these nodes; if that is impossible, see docs/operation.md, 'The first start'{}",
                names.first_start
            )
        }
    }
}
