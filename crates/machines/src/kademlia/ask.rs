//! What the application asks of a node, and what it is told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::item::Item;
use super::message::Contact;

/// The application's name for what it asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// What the local application wants.
#[derive(Clone, Debug)]
pub enum Command {
    /// Nodes may be here, through which others are found.
    Bootstrap(Vec<Endpoint>),
    /// Searches the network; [`Event::Found`] ends it.
    Search {
        /// The name of this request.
        id: RequestId,
        /// What is looked for.
        search: Search,
        /// After so long it ends with what it has.
        timeout: Duration,
        /// Whether each answer is told ([`Event::Answered`]).
        trace: bool,
    },
    /// Gives something to nodes that a search has found; [`Event::Stored`] ends it.
    Store {
        /// The name of this request.
        id: RequestId,
        /// What to store.
        what: Store,
        /// Where: [`Found::places`] of the search for it.
        places: Vec<Place>,
        /// After so long it ends with what has been answered.
        timeout: Duration,
    },
    /// Nobody waits for that any more: it ends, and nothing is told.
    Cancel(RequestId),
}

/// What is looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    /// The nodes closest to an id.
    Nodes(Id),
    /// An item, the newest if it is mutable, and where it would be stored.
    Item {
        /// Its name.
        target: Id,
        /// Of a mutable one, its salt: without it nobody can verify it.
        salt: Bytes,
        /// If true, the first copy of an immutable item ends the search. A mutable item never does, because a newer version may exist.
        first: bool,
    },
    /// Only the nodes on which to store an item. This needs fewer queries than [`Search::Item`] if the item does not exist yet.
    Places {
        /// The id of the item.
        target: Id,
        /// The number of nodes, from 1 to 24.
        count: usize,
    },
    /// Who has a torrent, and where to announce it.
    Peers(Id),
}

/// What is to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    /// An item.
    Item {
        /// The item.
        item: Item,
        /// Only in place of the one with this sequence number.
        cas: Option<i64>,
    },
    /// This host has a torrent.
    Peer {
        /// The torrent.
        info_hash: Id,
        /// Where it is served; None is the node's own port.
        port: Option<u16>,
    },
}

/// A node that would store what was looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The node.
    pub contact: Contact,
    /// What it wants to see.
    pub token: Bytes,
    /// The version that it has of the item, and the item's value: a node that refuses the same again has it.
    pub has: Option<(i64, Bytes)>,
}

/// What a search has come to.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Found {
    /// Nodes that answered and would store it, closest first: eight, or more where somebody crowds the place.
    pub places: Vec<Place>,
    /// The closest nodes that answered, closest first, whether they would store something or not.
    pub closest: Vec<Contact>,
    /// The newest genuine item.
    pub item: Option<Item>,
    /// The number of nodes that have returned this item ([`count_nodes`]).
    pub copies: usize,
    /// How many have shown one that is not genuine.
    pub forged: usize,
    /// Who has the torrent, each once.
    pub peers: Vec<Endpoint>,
    /// How many nodes have answered.
    pub answered: usize,
    /// How many have not.
    pub silent: usize,
    /// The number of silent nodes that are close enough to have the item, or a newer version of it.
    pub silent_closest: usize,
    /// How many nodes stood between this one and the closest that answered.
    pub hops: u32,
    /// Its time was up before it was at its end.
    pub is_late: bool,
}

/// What has become of something that was to be stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The number of nodes that have it ([`count_nodes`]). An item counts only if the node has returned it after the write.
    pub copies: usize,
    /// The number of nodes that confirmed the write, but then did not return the item.
    pub missing: usize,
    /// How many have refused it, by the code of their refusal.
    pub refused: BTreeMap<i64, usize>,
    /// How many have not answered.
    pub silent: usize,
}

/// What the local application is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// This node knows others now, which it did not.
    Bootstrapped {
        /// In which network.
        family: Family,
        /// How many.
        nodes: usize,
    },
    /// Nobody is known any more, or none yet: addresses to ask are wanted.
    Alone {
        /// In which network.
        family: Family,
    },
    /// A search has ended.
    Found {
        /// Which.
        id: RequestId,
        /// What it has come to.
        found: Box<Found>,
    },
    /// What was to be stored is, or is not.
    Stored {
        /// Which request.
        id: RequestId,
        /// Where, and where not.
        stored: Stored,
    },
    /// A node has answered in a search that is traced, or has not.
    Answered {
        /// Which search.
        id: RequestId,
        /// What it said.
        hop: Box<Hop>,
    },
    /// Somebody has asked something.
    Queried {
        /// Who.
        from: Endpoint,
        /// What: the name of the method.
        method: &'static str,
    },
    /// An item, or a peer of a torrent, is kept here now.
    Kept {
        /// Its name.
        target: Id,
        /// Whose.
        from: Endpoint,
        /// Its version, if it is mutable.
        seq: Option<i64>,
    },
    /// The node has rejected an item because of a limit of its store.
    Full {
        /// The id of the item.
        target: Id,
        /// The sender.
        from: Endpoint,
    },
    /// An item is kept no more: nobody has renewed it.
    Expired {
        /// Its name.
        target: Id,
    },
    /// The world sees this node at another address, and so it has another id (BEP 42).
    Renamed {
        /// The address.
        endpoint: Endpoint,
        /// The id.
        id: Id,
    },
}

/// One question of a search, and its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// Whom: of one that is known by its address alone, and has not answered, there is no id.
    pub at: Endpoint,
    /// Its id.
    pub id: Option<Id>,
    /// How far from what is looked for ([`Distance::bits`](super::id::Distance::bits)).
    pub distance: Option<u32>,
    /// How many nodes had to be asked, one after the other, to hear of it.
    pub depth: u32,
    /// When it was asked, after the search began.
    pub asked: Duration,
    /// How long it took to answer; None when it has not.
    pub took: Option<Duration>,
    /// Its program.
    pub client: Option<[u8; 4]>,
    /// How many nodes it told of.
    pub nodes: usize,
    /// Whether it had what is looked for.
    pub has: bool,
}

/// Returns the number of different nodes among these contacts, or a lower number. A node may have different ids in the IPv4 network and in the
/// IPv6 network, and no message links these ids. Therefore only the network with more of the contacts counts.
pub fn count_nodes(contacts: impl IntoIterator<Item = Contact>) -> usize {
    let nodes: BTreeSet<_> = contacts.into_iter().map(|contact| (contact.at.family(), contact.id)).collect();
    let v4 = nodes.iter().filter(|(family, _)| *family == Family::V4).count();
    v4.max(nodes.len() - v4)
}
