//! What nodes say to each other (KRPC: BEPs 5, 32, 42, 43 and 44), typed; `krpc` has the bytes.

use bytes::Bytes;

use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::item::Item;

/// A message: a query, what answers one, or an error that does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The asker's name for the query, which the answer repeats: `t`.
    pub transaction: Bytes,
    /// Which program speaks, and its version: `v`. netbelt sends `nb` and two bytes.
    pub client: Option<[u8; 4]>,
    /// In an answer, where the asker is as the one who answers sees it: `ip` (BEP 42).
    pub you_are: Option<Endpoint>,
    /// How many bytes it came as; 0 before it has been sent.
    pub size: u16,
    /// What it says.
    pub body: Body,
}

impl Message {
    /// The program and the version that netbelt sends.
    pub(super) const CLIENT: [u8; 4] = *b"nb\0\x01";
    /// What earlier releases of netbelt send. The letters belong to Net::BitTorrent.
    pub(super) const OLD_CLIENT: [u8; 4] = *b"NB\0\x01";
    /// The size that a datagram should not exceed (BEP 32). Only an item that needs more may exceed it.
    pub(super) const MOST_BYTES: usize = 1024;

    /// A message from this program.
    pub(super) const fn new(transaction: Bytes, body: Body) -> Self {
        Self { transaction, client: Some(Self::CLIENT), you_are: None, size: 0, body }
    }

    /// Returns true if a release of netbelt has sent the message.
    pub(super) fn is_from_netbelt(&self) -> bool {
        self.client.is_some_and(|client| client[..2] == Self::CLIENT[..2] || client == Self::OLD_CLIENT)
    }
}

/// What a message says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Asks something.
    Query(Query),
    /// Answers a query.
    Reply(Reply),
    /// Answers a query that was refused.
    Error(Refusal),
    /// A query with a missing or bad argument, and the refusal that it deserves: it can be read as far as its transaction.
    Bad(Refusal),
}

/// Why a query is refused: a code of BEP 5 or BEP 44, and a text for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Which kind; of others any number may come.
    pub code: i64,
    /// Why, in words.
    pub text: String,
}

impl Default for Refusal {
    fn default() -> Self {
        Self::new(Self::GENERIC, "")
    }
}

impl Refusal {
    /// Anything else.
    pub const GENERIC: i64 = 201;
    /// The node has trouble.
    pub const SERVER: i64 = 202;
    /// A malformed packet, invalid arguments, or a bad token.
    pub const PROTOCOL: i64 = 203;
    /// No such query.
    pub const UNKNOWN_METHOD: i64 = 204;
    /// `v` is too big.
    pub const TOO_BIG: i64 = 205;
    /// The signature is not of this key and these bytes.
    pub const BAD_SIGNATURE: i64 = 206;
    /// `salt` is too big.
    pub const SALT_TOO_BIG: i64 = 207;
    /// The item has changed: `cas` is not its sequence number.
    pub const CAS_MISMATCH: i64 = 301;
    /// A newer item is there.
    pub const SEQ_TOO_OLD: i64 = 302;

    /// A refusal of this kind.
    pub fn new(code: i64, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

/// A question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// Who asks.
    pub id: Id,
    /// Who asks answers no queries itself, and wants to be in no table: `ro` (BEP 43).
    pub read_only: bool,
    /// Of which networks nodes are wanted: `want` (BEP 32). With neither, of the one over which it came.
    pub want: Want,
    /// What is asked.
    pub method: Method,
}

/// Of which networks nodes are wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Want {
    /// `n4`.
    pub v4: bool,
    /// `n6`.
    pub v6: bool,
}

impl Want {
    /// Whether nodes of this network are wanted by a query that came over `came`.
    pub fn wants(self, family: Family, came: Family) -> bool {
        match (self, family) {
            (Self { v4: false, v6: false }, _) => family == came,
            (_, Family::V4) => self.v4,
            (_, Family::V6) => self.v6,
        }
    }
}

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    /// Are you there?
    Ping,
    /// Who is closest to this id?
    FindNode {
        /// The id.
        target: Id,
    },
    /// Who has this torrent?
    GetPeers {
        /// The torrent.
        info_hash: Id,
    },
    /// I have this torrent.
    AnnouncePeer {
        /// The torrent.
        info_hash: Id,
        /// Where it is served; None is the port that the query comes from (`implied_port`).
        port: Option<u16>,
        /// From the answer to `get_peers`.
        token: Bytes,
    },
    /// An `announce_peer` with `implied_port` that also names the source port, for programs that ignore `implied_port` or reject port 0.
    /// It is decoded as [`Method::AnnouncePeer`] without a port.
    AnnounceSourcePort {
        /// The torrent.
        info_hash: Id,
        /// The port from which the query is sent.
        port: u16,
        /// From the answer to `get_peers`.
        token: Bytes,
    },
    /// What is stored here?
    Get {
        /// The item's name.
        target: Id,
        /// A mutable item is wanted only if it is newer than this.
        seq: Option<i64>,
    },
    /// Store this.
    Put {
        /// From the answer to `get`.
        token: Bytes,
        /// What to store.
        item: Item,
        /// Only in place of the item with this sequence number.
        cas: Option<i64>,
    },
    /// A `put` by a node that has the item. Its argument `ttl` is an extension of netbelt, which other programs ignore.
    HandOver {
        /// From the answer to `get`.
        token: Bytes,
        /// What to store.
        item: Item,
        /// The remaining lifetime of the item: `ttl`.
        seconds: u32,
    },
    /// A query of a later time. One that names something can be answered as `find_node`.
    Unknown {
        /// Its `target` or `info_hash`.
        target: Option<Id>,
    },
}

impl Method {
    /// Returns the id that the query is about.
    pub fn target(&self) -> Option<Id> {
        match self {
            Self::Ping => None,
            Self::FindNode { target } | Self::Get { target, .. } => Some(*target),
            Self::GetPeers { info_hash }
            | Self::AnnouncePeer { info_hash, .. }
            | Self::AnnounceSourcePort { info_hash, .. } => Some(*info_hash),
            Self::Put { item, .. } | Self::HandOver { item, .. } => Some(item.target()),
            Self::Unknown { target } => *target,
        }
    }

    /// Its name on the wire.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Ping => "ping",
            Self::FindNode { .. } => "find_node",
            Self::GetPeers { .. } => "get_peers",
            Self::AnnouncePeer { .. } | Self::AnnounceSourcePort { .. } => "announce_peer",
            Self::Get { .. } => "get",
            Self::Put { .. } | Self::HandOver { .. } => "put",
            Self::Unknown { .. } => "unknown",
        }
    }
}

/// An answer. Each method has its fields; others may say anything.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Reply {
    /// Who answers.
    pub id: Id,
    /// The closest nodes that it knows, of both networks: `nodes`, `nodes6`.
    pub nodes: Vec<Contact>,
    /// With this something may be stored: `token`.
    pub token: Option<Bytes>,
    /// Who has the torrent: `values`.
    pub peers: Vec<Endpoint>,
    /// The item, as it came: nobody has verified it. A mutable one has no salt, which who asks knows.
    pub item: Option<Item>,
    /// The version of the item that is kept; alone when it is not newer than the one that was asked for.
    pub seq: Option<i64>,
}

impl Reply {
    /// More nodes than that nobody has to tell: twice eight of each network.
    const MOST_NODES: usize = 32;

    /// Those of its nodes that can be somebody's: who is far away knows nothing of this node's own network.
    pub(super) fn plausible(&self, from: Endpoint) -> impl Iterator<Item = Contact> {
        let nodes = self.nodes.iter().take(Self::MOST_NODES).copied();
        nodes.filter(move |node| node.at.can_be_asked() && (from.is_local() || !node.at.is_local()))
    }
}

/// A node and where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Contact {
    /// Its name.
    pub id: Id,
    /// Where it is.
    pub at: Endpoint,
}
