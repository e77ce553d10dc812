//! Simulates colluding attackers that surround a target id, so that its item can be neither stored nor found (Wang et al. 2008).
//!
//! An attacker behaves like an honest node, except for queries about a target. It answers those with the addresses of other attackers,
//! under false ids that are very close to the target. An attacker that is queried under a false id answers in the same way. It also accepts
//! every store request, but never returns an item.

use std::collections::BTreeMap;

use bytes::Bytes;
use netbelt_protocols::kademlia::{Body, Contact, Endpoint, Id, Message, Method, Query, Reply};

use super::address::Node;

/// Number of false contacts in a response. An honest response has the same number of contacts.
const CONTACTS_PER_RESPONSE: usize = 8;
/// The UDP port of a fake contact identifies the attacked id. The first attacked id uses this port, and further ids use the next ports.
const FIRST_PORT: u16 = 10_000;
/// Maximum number of attacked ids. Each id needs its own UDP port.
pub const MOST_TARGETS: usize = 50_000;

#[derive(Debug, Default)]
pub struct Crowd {
    /// The node index and the real contact (id and address) of each attacker, sorted by index.
    liars: Vec<(Node, Contact)>,
    targets: Vec<Id>,
    target_indices: BTreeMap<Id, u16>,
    lies: usize,
}

impl Crowd {
    /// Makes the nodes in `liars` attack the ids in `targets`. `liars` holds the index of each node, and its real id and address.
    ///
    /// # Panics
    /// Panics if there are more than [`MOST_TARGETS`] targets.
    pub fn conspire(&mut self, mut liars: Vec<(Node, Contact)>, targets: Vec<Id>) {
        assert!(targets.len() <= MOST_TARGETS, "each target has a port");
        liars.sort_unstable();
        self.target_indices = targets.iter().copied().zip(0..).collect();
        self.liars = liars;
        self.targets = targets;
    }

    pub fn has(&self, node: Node) -> bool {
        self.find(node).is_some()
    }

    fn find(&self, node: Node) -> Option<Contact> {
        let place = self.liars.binary_search_by_key(&node, |(liar, _)| *liar).ok()?;
        Some(self.liars[place].1)
    }

    /// Returns the forged response of `node` to a query that arrived at address `at`. Returns `None` if `node` should respond honestly.
    pub(super) fn answer(&mut self, node: Node, at: Endpoint, from: Endpoint, message: &Message) -> Option<Message> {
        let Body::Query(Query { method, .. }) = &message.body else { return None };
        let liar = self.find(node)?;
        let own = at.port().checked_sub(FIRST_PORT); // `Some` if the query was sent to a false id
        let query_target = method.target();
        let target_index = query_target.and_then(|target| self.target_indices.get(&target).copied()).or(own)?;
        let stores = matches!(method, Method::Put { .. } | Method::HandOver { .. } | Method::AnnouncePeer { .. });
        let contact_count = if query_target.is_none() || stores { 0 } else { CONTACTS_PER_RESPONSE };
        let id = own.map_or(liar.id, |_| false_id(self.targets[usize::from(target_index)], node));
        let nodes = (0..contact_count).map(|_| self.next_false_contact(target_index)).collect();
        let reply = Reply { id, nodes, token: Some(Bytes::from_static(b"whatever")), ..Reply::default() };
        Some(Message {
            transaction: message.transaction.clone(),
            client: None,
            you_are: Some(from),
            size: 0,
            body: Body::Reply(reply),
        })
    }

    /// Returns a fake contact whose id is close to target number `target_index`. The attackers take turns to supply the address.
    fn next_false_contact(&mut self, target_index: u16) -> Contact {
        self.lies += 1;
        let (liar, known) = self.liars[self.lies % self.liars.len()];
        Contact {
            id: false_id(self.targets[usize::from(target_index)], liar),
            at: known.at.with_port(FIRST_PORT + target_index),
        }
    }
}

/// Returns a false id for `liar` that is closer to `target` than the id of any honest node.
fn false_id(target: Id, liar: Node) -> Id {
    let mut id = target;
    for (byte, other) in id.0[Id::LEN - 4..].iter_mut().zip((liar + 1).to_be_bytes()) {
        *byte ^= other;
    }
    id
}
