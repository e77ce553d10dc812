//! A node under watch: its machine, what must hold for every node at every step, and what a bad one says.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::kademlia::{
    Body, Command, Config, Contact, Endpoint, Event, Family, Id, Kademlia, Message, Method, Query, Reply, StoredItem,
    Timer,
};
use crate::protocol::{Effect, Effects, Input, NoRecord, Protocol, Time};

/// What an answer of the largest size counts in a node's budget.
const FULL: u64 = 1472;

/// How a node behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Manner {
    /// As it should.
    #[default]
    Honest,
    /// It asks, and answers nobody (BEP 43).
    ReadOnly,
    /// It answers with values that nobody has signed, and names nodes that nobody has seen.
    Liar,
}

/// A machine, and what it has been told.
pub struct Witness {
    machine: Kademlia,
    manner: Manner,
    /// Questions that nobody has answered yet.
    asked: BTreeSet<(Endpoint, Bytes)>,
    /// Who has answered a question, and under which id.
    heard: BTreeSet<Contact>,
    /// Bytes of answers to each address in this second.
    answered: (u64, BTreeMap<Endpoint, u64>),
    rng: ChaCha8Rng,
}

impl Witness {
    /// A node that starts.
    pub fn new(manner: Manner, config: Config) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(config.seed),
            machine: Kademlia::new(config),
            manner,
            asked: BTreeSet::new(),
            heard: BTreeSet::new(),
            answered: (0, BTreeMap::new()),
        }
    }

    /// Gives the node an item from its disk.
    pub fn restore(&mut self, stored: &StoredItem) {
        assert!(self.machine.restore(stored), "a node has no room for an item that it had before its restart");
    }

    /// The machine itself.
    pub const fn machine(&self) -> &Kademlia {
        &self.machine
    }

    /// That of an item which it keeps.
    fn version(&self, target: Id) -> Option<i64> {
        self.machine.item(Family::V4, target)?.seq()
    }

    fn on_message(&mut self, from: Endpoint, message: &Message) {
        match &message.body {
            Body::Reply(Reply { id, .. }) => {
                if self.asked.remove(&(from, message.transaction.clone())) {
                    self.heard.insert(Contact { id: *id, at: from });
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
                self.asked.insert((to, message.transaction.clone()));
                return;
            }
            Body::Reply(reply) if self.manner == Manner::Liar => lie(&mut self.rng, reply),
            Body::Reply(_) | Body::Error(_) => {}
        }
        assert!(self.manner != Manner::ReadOnly, "a read-only node answers {to}");
        let second = now.since_epoch().as_secs();
        if self.answered.0 != second {
            self.answered = (second, BTreeMap::new());
        }
        if self.manner == Manner::Honest && !to.is_local() {
            let bytes = self.answered.1.entry(to).or_default();
            *bytes += message.encoded_len() as u64;
            let most = FULL * u64::from(self.machine.config().limits.replies_per_source);
            assert!(*bytes <= most, "{to} gets {bytes} bytes of answers in one second, but the limit is {most}");
        }
    }

    /// What must hold for every node at any time.
    fn check(&self) {
        let stranger = self.machine.contacts().find(|contact| !self.heard.contains(contact));
        assert!(stranger.is_none(), "{stranger:?} is in a routing table, but has never answered");
        let ((items, _), most) = (self.machine.kept(), self.machine.config().limits.items);
        assert!(items <= most, "a node keeps {items} items, but the limit is {most}");
    }
}

/// Says something else: a value that nobody has signed, a node where nobody is.
fn lie(rng: &mut ChaCha8Rng, reply: &mut Reply) {
    if let Some(item) = &mut reply.item {
        item.value = Bytes::from_static(b"4:lies");
    }
    for contact in reply.nodes.iter_mut().step_by(2) {
        let mut id = Id::default();
        rng.fill_bytes(&mut id.0);
        let port = 1 + (rng.next_u64() % 1000) as u16; // nodes have higher ones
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
        let put = match &input {
            Input::Received {
                message:
                    Message {
                        body:
                            Body::Query(Query { method: Method::Put { item, .. } | Method::HandOver { item, .. }, .. }),
                        ..
                    },
                ..
            } => Some((item.target(), self.version(item.target()))),
            _ => None,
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
            self.machine.items_since(0).take_while(|_| is_full).map(|stored| stored.item.target()).collect();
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
