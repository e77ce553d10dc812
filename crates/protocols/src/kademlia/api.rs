//! The commands that the application sends to a node, and the events that the node reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::item::Item;
use super::message::Contact;

/// Identifies a request. The application chooses the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

#[derive(Clone, Debug)]
pub enum Command {
    /// Joins the network through the nodes at these addresses.
    Bootstrap(Vec<Endpoint>),
    /// Searches the network. The result is reported as [`Event::Found`].
    Search {
        id: RequestId,
        search: Search,
        /// After this timeout, the search ends with its partial result.
        timeout: Duration,
        /// If true, each response or timeout is reported as [`Event::Answered`].
        trace: bool,
    },
    /// Stores data on the nodes that a search has found. The result is reported as [`Event::Stored`].
    Store {
        id: RequestId,
        what: Store,
        /// The nodes that should store the data, taken from [`Found::places`] of the preceding search.
        places: Vec<Place>,
        /// After this timeout, the request ends with the responses received so far.
        timeout: Duration,
    },
}

/// The kind of search and its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    /// Finds the nodes closest to an id.
    Nodes(Id),
    /// Finds an item (the newest version, if it is mutable) and the nodes that should store it.
    Item {
        target: Id,
        /// The salt of a mutable item, which is needed to verify the signature.
        salt: Bytes,
        /// If true, the search ends at the first copy of an immutable item. Has no effect on a mutable item, because a newer version may
        /// exist.
        first: bool,
    },
    /// Finds the nodes that should store an item, without fetching it. For a new item, this needs fewer queries than [`Search::Item`].
    Places {
        target: Id,
        /// Number of nodes to find, from 1 to 24.
        count: usize,
    },
    /// Finds the peers of a torrent, and the nodes that should receive announcements for it.
    Peers(Id),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    Item {
        item: Item,
        /// Compare-and-swap: if set, the item only replaces a version with this sequence number.
        cas: Option<i64>,
    },
    /// An announcement that this host is a peer of a torrent.
    Peer {
        info_hash: Id,
        /// The port that serves the torrent. `None` means the UDP port of this node.
        port: Option<u16>,
    },
}

/// A node that returned a write token in a search, and can therefore store data for the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub contact: Contact,
    /// The write token that the node requires.
    pub token: Bytes,
    /// Sequence number and value of the item that the node returned, if any. The sequence number of an immutable item is 0.
    pub has: Option<(i64, Bytes)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Found {
    /// The closest nodes that returned a write token, closest first. Usually eight, but more if an attacker has placed nodes near the
    /// target.
    pub places: Vec<Place>,
    /// The closest nodes that responded, closest first, including nodes that returned no write token.
    pub closest: Vec<Contact>,
    /// The newest item that passed verification.
    pub item: Option<Item>,
    /// Number of nodes that returned `item` ([`count_nodes`]).
    pub copies: usize,
    /// Number of responses with an item that failed verification.
    pub forged: usize,
    /// The peers of the torrent, without duplicates.
    pub peers: Vec<Endpoint>,
    /// Number of nodes that responded.
    pub answered: usize,
    /// Number of nodes that timed out or returned an error.
    pub silent: usize,
    /// Number of nodes that timed out although they are close to the target. They may have the item, or a newer version of it.
    pub silent_closest: usize,
    /// Number of hops from this node to the closest node that responded.
    pub hops: u32,
    /// True if the search timed out before it was complete.
    pub is_late: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Number of nodes that hold the data ([`count_nodes`]). For an item, a node counts only if it returned the item after the write.
    pub copies: usize,
    /// The number of nodes that confirmed the write, but then did not return the item.
    pub missing: usize,
    /// Number of nodes that rejected the write, by error code.
    pub refused: BTreeMap<i64, usize>,
    /// Number of nodes that did not respond.
    pub silent: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The node has joined a network: its routing table was empty and has gained nodes.
    Bootstrapped {
        family: Family,
        /// Number of nodes in the routing table.
        nodes: usize,
    },
    /// The routing table for this address family is empty. The application should provide bootstrap addresses.
    Alone { family: Family },
    /// A search has ended, with or without a result.
    Found { id: RequestId, found: Box<Found> },
    /// A store request has ended, successfully or not.
    Stored { id: RequestId, stored: Stored },
    /// A query got a response or timed out. Reported only for searches with `trace` set.
    Answered { id: RequestId, hop: Box<Hop> },
    /// The node has received a query.
    Queried { from: Endpoint, method: &'static str },
    /// The node has stored a new item or a new torrent peer.
    Kept {
        /// The id of the item, or the info hash of the torrent.
        target: Id,
        from: Endpoint,
        /// The sequence number, if the item is mutable.
        seq: Option<i64>,
    },
    /// The node has rejected an item because a storage limit was reached.
    Full { target: Id, from: Endpoint },
    /// The node has deleted an item that was not renewed in time.
    Expired { target: Id },
    /// The node has chosen a new id, because its old id did not match its public IP address (BEP 42).
    Renamed {
        /// The public address of this node. The port is 0.
        endpoint: Endpoint,
        /// The new id.
        id: Id,
    },
}

/// One query of a search with its outcome. Reported only for searches with `trace` set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// Address of the queried node.
    pub at: Endpoint,
    /// Id of the queried node. `None` if only the address was known and the node did not respond.
    pub id: Option<Id>,
    /// Distance of the node from the target ([`Distance::bits`](super::id::Distance::bits)).
    pub distance: Option<u32>,
    /// Number of hops that led to the node.
    pub depth: u32,
    /// Time from the start of the search until the query was sent.
    pub asked: Duration,
    /// Round-trip time, or `None` if the query timed out.
    pub took: Option<Duration>,
    /// Software name and version of the queried node.
    pub client: Option<[u8; 4]>,
    /// Number of nodes listed in the response.
    pub nodes: usize,
    /// True if the response contained the requested item, or listed new peers of the requested torrent.
    pub has: bool,
}

/// Returns a lower bound for the number of distinct nodes among these contacts. One node may have unrelated ids for IPv4 and IPv6. To avoid
/// counting it twice, this function counts IPv4 and IPv6 contacts separately and returns the larger count.
pub fn count_nodes(contacts: impl IntoIterator<Item = Contact>) -> usize {
    let nodes: BTreeSet<_> = contacts.into_iter().map(|contact| (contact.at.family(), contact.id)).collect();
    let v4 = nodes.iter().filter(|(family, _)| *family == Family::V4).count();
    v4.max(nodes.len() - v4)
}
