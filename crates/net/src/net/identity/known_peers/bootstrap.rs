//! Decides when a new node may join the protocol, by the rules of [`founding`].

use std::collections::{BTreeMap, BTreeSet};

use super::hello::Hello;
use super::peer_rejected::PeerRejected;
use super::peers_file::PeersFile;
use super::refusals::Refusals;
use crate::net::identity::random_id::RandomId;
use netbelt_machines::defaults::MAX_KNOWN;
use netbelt_machines::founding::{self, Word};

/// The state of a new node that waits for its peers.
#[derive(Debug)]
pub(super) struct Bootstrap {
    /// Peers that must vouch for this node, by confirming that they know its incarnation.
    peers: BTreeSet<String>,
    /// Addresses of further peers that must vouch, but whose names are not known yet.
    unnamed: BTreeSet<String>,
    /// True if the operator confirms that none of the peers has data.
    they_have_no_data: bool,
    /// The latest status of each peer, and of any other node that has data.
    heard: BTreeMap<String, Heard>,
    /// The write error that prevented the founding from completing.
    trouble: Option<String>,
}

/// The result of the latest contact with a peer during the founding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    Nothing,
    /// The peer runs an older version, which does not report whether it has data.
    NoWord,
    /// The peer is new too, and does not know this node yet. It will vouch at the next contact.
    NotYet,
    /// The peer vouches for this node. Holds the peer's incarnation.
    Vouched(RandomId),
    /// The peer has data. Holds the peer's cluster id, if known.
    HasData(Option<RandomId>),
}

impl Heard {
    pub(super) fn from(hello: &Hello, own: RandomId) -> Self {
        match founding::word(own.0, &hello.introduction()) {
            Word::Vouched => Self::Vouched(hello.incarnation),
            Word::NotYet => Self::NotYet,
            Word::HasData if hello.has_begun.is_none() && hello.cluster.is_none() => Self::NoWord,
            Word::HasData => Self::HasData(hello.cluster),
        }
    }
}

impl Bootstrap {
    pub(super) const fn new(peers: BTreeSet<String>, they_have_no_data: bool) -> Self {
        Self { peers, unnamed: BTreeSet::new(), they_have_no_data, heard: BTreeMap::new(), trouble: None }
    }

    /// Sets the addresses of further peers whose names are not known yet.
    pub(super) fn also_waits_for(&mut self, unnamed: BTreeSet<String>) {
        self.unnamed = unnamed;
    }

    /// Sets the full list of peers, once all their names are known.
    pub(super) fn are_named(&mut self, peers: BTreeSet<String>) {
        self.unnamed.clear();
        self.peers = peers;
    }

    /// Records the latest status of `peer`. A node that is not in `peers` is recorded only if it has data.
    pub(super) fn note(&mut self, peer: &str, heard: Heard) {
        let is_peer = self.peers.contains(peer);
        if is_peer || (matches!(heard, Heard::HasData(_)) && self.heard.len() < MAX_KNOWN) {
            self.heard.insert(peer.to_owned(), heard);
        }
    }

    /// Returns true if `peer` has vouched or reported data. This status stays valid if the peer becomes unreachable.
    pub(super) fn has_heard(&self, peer: &str) -> bool {
        matches!(self.heard.get(peer), Some(Heard::Vouched(_) | Heard::HasData(_)))
    }

    /// Returns the peers that need not vouch, because the operator confirms that they have no data.
    pub(super) fn unheard(&self) -> BTreeSet<String> {
        self.peers.iter().filter(|peer| self.is_unheard(peer)).cloned().collect()
    }

    /// Records the error that prevented the founding from completing.
    pub(super) fn fail(&mut self, why: String) {
        self.trouble = Some(why);
    }

    /// Returns true if `peer` is unreachable or too old to vouch, and the operator confirms that it has no data.
    fn is_unheard(&self, peer: &str) -> bool {
        self.they_have_no_data && matches!(self.heard.get(peer), Some(Heard::Nothing | Heard::NoWord))
    }

    /// Returns true if all required peers have vouched and no node has reported data.
    pub(super) fn may_begin(&self, file: &PeersFile) -> bool {
        let vouched = |peer: &String| match self.heard.get(peer) {
            Some(Heard::Vouched(incarnation)) => Some(incarnation.0),
            Some(Heard::Nothing | Heard::NoWord | Heard::NotYet | Heard::HasData(_)) | None => None,
        };
        let known = |peer: &String| file.peers.get(peer).map(|known| known.incarnation.0);
        let needed = self.peers.iter().filter(|peer| !self.is_unheard(peer));
        let has_data = self.heard.values().any(|heard| matches!(heard, Heard::HasData(_)));
        !has_data && self.unnamed.is_empty() && founding::may_begin(needed.map(|peer| (known(peer), vouched(peer))))
    }

    /// Returns a message that explains what node `me` is waiting for.
    pub(super) fn waits_for(&self, me: &str, refusals: &Refusals) -> String {
        let Self { peers, heard, trouble, .. } = self;
        if let Some(trouble) = trouble {
            return trouble.clone();
        }
        let with_data = heard.iter().find_map(|(peer, heard)| match heard {
            Heard::HasData(cluster) => Some((peer, *cluster)),
            Heard::Nothing | Heard::NoWord | Heard::NotYet | Heard::Vouched(_) => None,
        });
        if let Some((peer, cluster)) = with_data {
            let said = refusals.of_this().get(peer).cloned();
            let why = || PeerRejected::Emptied { me: peer.clone(), peer: me.to_owned(), cluster }.to_string();
            return format!("refused by {peer}: {}", said.unwrap_or_else(why));
        }
        let mut is_mistaken = false;
        let missing = peers.iter().filter_map(|peer| {
            let what = match heard.get(peer) {
                Some(Heard::Vouched(_)) => return None,
                Some(Heard::NotYet) => "is about to start".to_owned(),
                Some(Heard::NoWord) => "has an older version, which cannot confirm that it is new".to_owned(),
                Some(Heard::Nothing | Heard::HasData(_)) | None => match refusals.of_this().get(peer) {
                    Some(why) => {
                        is_mistaken = true;
                        format!("answers: {why}")
                    }
                    None => "does not answer".to_owned(),
                },
            };
            Some(format!("{peer} ({what})"))
        });
        let unnamed = self.unnamed.iter().map(|addr| format!("the node at {addr} (has not reported its name)"));
        let missing: Vec<_> = missing.chain(unnamed).collect();
        let waits = format!("{me} has a new, empty data directory and waits for {}", missing.join(", "));
        // If a peer rejects this node, the configuration needs fixing, so omit the advice on starting without that peer.
        if is_mistaken {
            waits
        } else {
            format!("{waits}. Start these nodes; if that is impossible, see docs/nodes.md, 'The first start'")
        }
    }
}
