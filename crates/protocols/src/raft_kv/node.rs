//! The released node and its recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use super::convert;
use super::types::{Answer, Command, Event, Message, Query};
use crate::kv::command::DecodeError;
use crate::kv::request::Reply;
use crate::kv::{Changes, KeyValue, SnapshotError, State, Store, StoreNode};
use crate::node_id::NodeId;
use crate::protocol::{Audience, Effect, Effects, Input, Observation, Protocol, Report, Time};
use crate::raft::{Config, Configuration, Index, Raft, Record};
use crate::replicated::{self as typed, Application, Counters, RecoverError, Replay, RequestId, Timer};

/// A Raft node together with the key-value state that it replicates.
#[derive(Debug)]
pub struct RaftKv {
    node: StoreNode,
    effects: Effects<StoreNode>,
    staged: BTreeMap<RequestId, typed::Ask<KeyValue>>,
    /// The staged requests that have started.
    started: BTreeSet<RequestId>,
}

impl RaftKv {
    #[doc(hidden)]
    pub const fn new(node: StoreNode) -> Self {
        Self { node, effects: Effects::new(), staged: BTreeMap::new(), started: BTreeSet::new() }
    }

    /// Recovers a node from all its records.
    pub fn recover(
        config: Config,
        snapshot_every: u64,
        records: impl IntoIterator<Item = Record> + Clone,
    ) -> Result<Self, RecoverError> {
        StoreNode::recover(config, snapshot_every, records).map(Self::new)
    }

    /// Makes the next command with this `id` run `ask`, which need not have a released form. Converting the event restores the reply.
    #[doc(hidden)]
    pub fn stage(&mut self, id: RequestId, ask: typed::Ask<KeyValue>) {
        self.staged.insert(id, ask);
    }

    /// Limits the number of client sessions. All nodes of a cluster must always use the same limit.
    #[must_use]
    pub fn remembering(self, clients: usize) -> Self {
        Self { node: self.node.remembering(clients), ..self }
    }

    pub const fn raft(&self) -> &Raft {
        self.node.raft()
    }

    pub const fn state(&self) -> &State {
        self.node.state()
    }

    pub const fn store(&self) -> &Store {
        self.node.store()
    }

    /// Returns the recent changes of the store. Changes newer than the last [`Event::Changed`] may not be durable.
    pub const fn changes(&self) -> &Changes {
        self.node.changes()
    }

    pub const fn counters(&self) -> Counters {
        self.node.counters()
    }

    pub fn requests_in_hand(&self) -> usize {
        self.node.requests_in_hand()
    }

    /// Runs a query without waiting for the disk. Returns `None` if the result may depend on a change that is not durable yet. `announced`
    /// is the latest durable version, as reported by [`Event::Changed`].
    pub fn read_durable(&self, query: &Query, announced: u64) -> Option<Answer> {
        let since = self.changes().steps_after(announced).ok();
        let has_changed = match query {
            _ if self.store().version() == announced => false,
            Query::Get { key } => since.is_none_or(|mut since| since.any(|change| change.key() == key)),
            Query::List { prefix, .. } => {
                since.is_none_or(|mut since| since.any(|change| change.key().starts_with(prefix)))
            }
            Query::Version => true,
        };
        (!has_changed).then(|| convert::answer(self.node.application().read(&convert::read(query.clone()))))
    }

    /// Applies all entries up to `through`, even uncommitted ones, and returns the resulting state.
    pub fn into_state(self, through: Index) -> Result<State, DecodeError> {
        self.node.into_state(through)
    }

    fn pass_on_effects(&mut self, out: &mut Effects<Self>) {
        for effect in self.effects.drain() {
            match effect {
                Effect::Persist(record) => out.persist(record),
                Effect::Send { to, message } => out.send(to, message.into()),
                Effect::Meanwhile { to, message } => out.meanwhile(to, message.into()),
                Effect::SetTimer(timer, length) => out.set_timer(timer, length),
                Effect::CancelTimer(timer) => out.cancel_timer(timer),
                Effect::Emit(event) => out.emit(released(event, &mut self.started)),
                Effect::EmitAtOnce(event) => out.emit_at_once(released(event, &mut self.started)),
            }
        }
    }
}

fn released(event: typed::Event<Reply>, started: &mut BTreeSet<RequestId>) -> Event {
    let was_staged = matches!(&event, typed::Event::Answered { id, .. } if started.remove(id));
    convert::event(event, |reply| if was_staged { Answer::Written(reply.as_sent()) } else { convert::answer(reply) })
}

impl Protocol for RaftKv {
    type Peer = NodeId;
    type Message = Message;
    type Command = Command;
    type Timer = Timer;
    type Record = Record;
    type Event = Event;

    fn step(&mut self, now: Time, input: Input<Self>, out: &mut Effects<Self>) {
        let input = match input {
            Input::Started => Input::Started,
            Input::Received { from, message } => Input::Received { from, message: message.into() },
            Input::Elapsed(timer) => Input::Elapsed(timer),
            Input::Synced { took, more } => Input::Synced { took, more },
            Input::Requested(Command { id, ask, timeout }) => {
                let staged = self.staged.remove(&id).inspect(|_| _ = self.started.insert(id));
                Input::Requested(typed::Command { id, ask: staged.unwrap_or_else(|| convert::ask(ask)), timeout })
            }
        };
        self.node.step(now, input, &mut self.effects);
        self.pass_on_effects(out);
    }

    fn record_bytes(record: &Record) -> usize {
        StoreNode::record_bytes(record)
    }

    fn observe(&mut self, now: Time, observation: Observation<NodeId>, out: &mut Effects<Self>) {
        self.node.observe(now, observation, &mut self.effects);
        self.pass_on_effects(out);
    }

    fn audience(&self) -> Audience<NodeId> {
        self.node.audience()
    }

    fn pulse_report(&self, now: Time) -> Option<Report> {
        self.node.pulse_report(now)
    }

    fn is_urgent(message: &Message) -> bool {
        matches!(message, Message::Raft(message) if Raft::is_urgent(message))
    }
}

/// Lets the released functions that take a `&RaftKv` take any replicated node.
#[doc(hidden)]
impl Deref for RaftKv {
    type Target = StoreNode;

    fn deref(&self) -> &StoreNode {
        &self.node
    }
}

#[doc(hidden)]
impl DerefMut for RaftKv {
    fn deref_mut(&mut self) -> &mut StoreNode {
        &mut self.node
    }
}

/// Rebuilds a node by replaying its records, as [`Replay`] describes.
#[derive(Debug)]
pub struct Recovery(Replay<KeyValue>);

impl Recovery {
    pub fn new(initial: Configuration) -> Self {
        Self(Replay::new(initial))
    }

    pub fn keeping(initial: Configuration, snapshot: usize) -> Self {
        Self(Replay::keeping(initial, snapshot))
    }

    pub fn push(&mut self, record: Record) -> Result<(), SnapshotError> {
        self.0.push(record)
    }

    pub fn lacks(&self) -> Option<usize> {
        self.0.lacks()
    }

    pub fn finish(self, config: Config, snapshot_every: u64) -> Result<RaftKv, RecoverError> {
        self.0.finish(config, snapshot_every).map(RaftKv::new)
    }
}
