//! Wraps a DHT node to check its invariants at every step and, optionally, to make the node lie.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netbelt_protocols::kademlia::{
    Body, Command, Config, Contact, Endpoint, Event, Family, Id, Kademlia, Message, Method, Reply, StoredItem, Timer,
};
use netbelt_protocols::protocol::{Effect, Effects, Input, NoRecord, Protocol};
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

/// Size of the largest response in bytes. Used to convert the rate limit from responses to bytes.
const MAX_RESPONSE_BYTES: u64 = 1472;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Manner {
    /// The node follows the protocol.
    #[default]
    Honest,
    /// The node sends queries but never responds (BEP 43).
    ReadOnly,
    /// The node responds with forged values and with contacts that do not exist.
    Liar,
}

/// A DHT node that records its traffic in order to check its invariants.
#[derive(Clone)]
pub struct Witness {
    machine: Kademlia,
    manner: Manner,
    /// Address and transaction id of each query that has no response yet.
    pending_queries: BTreeSet<(Endpoint, Bytes)>,
    /// The contacts that have responded to a query of this node.
    responders: BTreeSet<Contact>,
    /// The current second of simulated time, and the bytes of responses sent to each address during that second.
    response_bytes: (u64, BTreeMap<Endpoint, u64>),
    rng: ChaCha8Rng,
}

impl Witness {
    pub fn new(manner: Manner, config: Config) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(config.seed),
            machine: Kademlia::new(config),
            manner,
            pending_queries: BTreeSet::new(),
            responders: BTreeSet::new(),
            response_bytes: (0, BTreeMap::new()),
        }
    }

    /// Restores an item that the node had saved before its restart.
    pub fn restore(&mut self, stored: &StoredItem) {
        assert!(self.machine.restore(stored), "a node has no room for an item that it had before its restart");
    }

    pub const fn machine(&self) -> &Kademlia {
        &self.machine
    }

    /// Returns the sequence number of the stored mutable item `target`.
    fn version(&self, target: Id) -> Option<i64> {
        self.machine.item(Family::V4, target)?.seq()
    }

    fn on_message(&mut self, from: Endpoint, message: &Message) {
        match &message.body {
            Body::Reply(Reply { id, .. }) => {
                if self.pending_queries.remove(&(from, message.transaction.clone())) {
                    self.responders.insert(Contact { id: *id, at: from });
                }
            }
            Body::Error(_) => {}
            Body::Query(_) | Body::Bad(_) => {
                assert!(
                    self.manner != Manner::ReadOnly,
                    "{from} queries a read-only node, which no other node should know"
                );
            }
        }
    }

    fn on_send(&mut self, now: Time, to: Endpoint, message: &mut Message) {
        match &mut message.body {
            Body::Query(_) | Body::Bad(_) => {
                self.pending_queries.insert((to, message.transaction.clone()));
                return;
            }
            Body::Reply(reply) if self.manner == Manner::Liar => lie(&mut self.rng, reply),
            Body::Reply(_) | Body::Error(_) => {}
        }
        assert!(self.manner != Manner::ReadOnly, "a read-only node answers {to}");
        let second = now.since_epoch().as_secs();
        if self.response_bytes.0 != second {
            self.response_bytes = (second, BTreeMap::new());
        }
        if self.manner == Manner::Honest && !to.is_local() {
            let bytes = self.response_bytes.1.entry(to).or_default();
            *bytes += message.encoded_len() as u64;
            let most = MAX_RESPONSE_BYTES * u64::from(self.machine.config().limits.replies_per_source);
            assert!(*bytes <= most, "{to} gets {bytes} bytes of answers in one second, but the limit is {most}");
        }
    }

    /// Asserts that the routing table holds only nodes that have responded, and that the item limit is respected.
    fn check(&self) {
        let stranger = self.machine.contacts().find(|contact| !self.responders.contains(contact));
        assert!(stranger.is_none(), "{stranger:?} is in a routing table, but has never answered");
        let (items, _) = self.machine.kept();
        let most = self.machine.config().limits.items;
        assert!(items <= most, "a node keeps {items} items, but the limit is {most}");
    }
}

/// Corrupts a response: forges the value and replaces every second contact with one that does not exist.
fn lie(rng: &mut ChaCha8Rng, reply: &mut Reply) {
    if let Some(item) = &mut reply.item {
        item.value = Bytes::from_static(b"4:lies");
    }
    for contact in reply.nodes.iter_mut().step_by(2) {
        let mut id = Id::default();
        rng.fill_bytes(&mut id.0);
        let port = 1 + (rng.next_u64() % 1000) as u16; // real nodes use a higher port
        *contact = Contact { id, at: contact.at.with_port(port) };
    }
}

impl Protocol for Witness {
    type Peer = Endpoint;
    type Message = Message;
    type Command = Command;
    type Timer = Timer;
    type Record = NoRecord;
    type Event = Event;

    fn step(&mut self, now: Time, input: Input<Self>, out: &mut Effects<Self>) {
        let put = if let Input::Received { message, .. } = &input
            && let Body::Query(query) = &message.body
            && let Method::Put { item, .. } | Method::HandOver { item, .. } = &query.method
        {
            Some((item.target(), self.version(item.target())))
        } else {
            None
        };
        let input = match input {
            Input::Started => Input::Started,
            Input::Received { from, message } => {
                self.on_message(from, &message);
                Input::Received { from, message }
            }
            Input::Elapsed(timer) => Input::Elapsed(timer),
            Input::Requested(command) => Input::Requested(command),
            Input::Synced { took, more } => Input::Synced { took, more },
        };
        let is_full = put.is_some() && self.machine.kept().0 == self.machine.config().limits.items;
        let targets: Vec<_> =
            if is_full { self.machine.items_since(0).map(|stored| stored.item.target()).collect() } else { Vec::new() };
        let mut effects = Effects::new();
        self.machine.step(now, input, &mut effects);
        for effect in effects.drain() {
            match effect {
                Effect::Persist(record) => match record {},
                Effect::Send { to, mut message } => {
                    self.on_send(now, to, &mut message);
                    out.send(to, message);
                }
                Effect::Meanwhile { to, message } => out.meanwhile(to, message),
                Effect::SetTimer(timer, length) => out.set_timer(timer, length),
                Effect::CancelTimer(timer) => out.cancel_timer(timer),
                Effect::Emit(event) => out.emit(event),
                Effect::EmitAtOnce(event) => out.emit_at_once(event),
            }
        }
        if let Some((target, before)) = put {
            let has_all = targets.iter().all(|other| self.machine.item(Family::V4, *other).is_some());
            assert!(has_all, "a node drops other items to store {target}");
            let after = self.version(target);
            assert!(after.is_none() || after >= before, "{target} goes back from version {before:?} to {after:?}");
        }
        self.check();
    }
}
