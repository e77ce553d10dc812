//! Nodes that lie together: they crowd the place of what somebody looks for, so that it is neither stored nor found (Wang et al. 2008).
//!
//! Each joins as everybody does, and answers as everybody does, but for what the crowd is after. Asked for that, it names others of
//! the crowd, by ids right beside the target; asked under such an id, they do the same, take whatever is to be stored, and have nothing.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::address::Node;
use crate::kademlia::{Body, Contact, Endpoint, Id, Message, Method, Query, Reply};

/// How many false nodes an answer names: as many as a true one does.
const NAMED: usize = 8;
/// The crowd's port for its first target; those of the others follow.
const FIRST_PORT: u16 = 10_000;
/// A crowd is after so many targets at the most: each has a port.
pub const MOST_TARGETS: usize = 50_000;

/// The liars, and what they are after.
#[derive(Debug, Default)]
pub struct Crowd {
    /// In order.
    liars: Vec<(Node, Contact)>,
    targets: Vec<Id>,
    places: BTreeMap<Id, u16>,
    lies: usize,
}

impl Crowd {
    /// Nodes, each with its true id and address, lie about these targets from now on.
    ///
    /// # Panics
    /// There are not more than [`MOST_TARGETS`].
    pub fn conspire(&mut self, mut liars: Vec<(Node, Contact)>, targets: Vec<Id>) {
        assert!(targets.len() <= MOST_TARGETS, "each target has a port");
        liars.sort_unstable();
        self.places = targets.iter().copied().zip(0..).collect();
        (self.liars, self.targets) = (liars, targets);
    }

    /// Whether this node is one of them.
    pub fn has(&self, node: Node) -> bool {
        self.find(node).is_some()
    }

    fn find(&self, node: Node) -> Option<Contact> {
        let place = self.liars.binary_search_by_key(&node, |(liar, _)| *liar).ok()?;
        Some(self.liars[place].1)
    }

    /// What a node answers that was asked at `at`, if it lies.
    pub(super) fn answer(&mut self, node: Node, at: Endpoint, from: Endpoint, message: &Message) -> Option<Message> {
        let Body::Query(Query { method, .. }) = &message.body else { return None };
        let liar = self.find(node)?;
        let own = at.port().checked_sub(FIRST_PORT); // it was asked under a false id
        let asked = method.target();
        let place = asked.and_then(|target| self.places.get(&target).copied()).or(own)?;
        let stores = matches!(method, Method::Put { .. } | Method::HandOver { .. } | Method::AnnouncePeer { .. });
        let names = if asked.is_none() || stores { 0 } else { NAMED };
        let id = own.map_or(liar.id, |_| beside(self.targets[usize::from(place)], node));
        let nodes = (0..names).map(|_| self.name(place)).collect();
        let reply = Reply { id, nodes, token: Some(Bytes::from_static(b"whatever")), ..Reply::default() };
        Some(Message {
            transaction: message.transaction.clone(),
            client: None,
            you_are: Some(from),
            size: 0,
            body: Body::Reply(reply),
        })
    }

    /// The next of the crowd, by its id beside this target.
    fn name(&mut self, place: u16) -> Contact {
        self.lies += 1;
        let (liar, known) = self.liars[self.lies % self.liars.len()];
        Contact { id: beside(self.targets[usize::from(place)], liar), at: known.at.with_port(FIRST_PORT + place) }
    }
}

/// An id that no honest node could come closer with.
fn beside(target: Id, liar: Node) -> Id {
    let mut id = target;
    for (byte, other) in id.0[Id::LEN - 4..].iter_mut().zip((liar + 1).to_be_bytes()) {
        *byte ^= other;
    }
    id
}
