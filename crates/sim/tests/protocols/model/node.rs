//! One node of the Raft model. It runs the real state machine with a simulated disk, timers and application.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::protocol::{Effect, Effects, Input, Protocol};
use netbelt_protocols::raft::{
    Change, Command, Config, Event, Message, Raft, Record, Recovered, Recovery, RoleName, Ticket, Timer,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use crate::model::application::{self, Applied};

/// A node and the hash of its state. Cluster states share unchanged nodes, so a step copies and hashes only one node.
#[derive(Clone, Debug)]
pub(crate) struct ModelNode {
    pub(crate) raft: Raft,
    /// Entries that the application has applied or restored from a snapshot.
    pub(crate) applied: Vec<Applied>,
    /// The contents of each snapshot in progress, by recipient. A snapshot for the node's own disk is stored under the node's own id.
    views: BTreeMap<NodeId, Vec<Applied>>,
    /// Snapshot chunks received from a leader.
    received_chunks: Vec<Bytes>,
    pub(crate) timers: BTreeSet<Timer>,
    /// Unsynced records, each followed by the outputs that must wait until that record is synced.
    waiting: Vec<Waiting>,
    disk: Disk,
    /// If true, the node sends the optional messages that bypass a pending disk write (`Effect::Meanwhile`). If false, it drops them.
    sends_meanwhile: bool,
    /// Hash of the node's configuration. This is needed because hashing the `raft` field covers no setting except the node's name.
    config_hash: u64,
    pub(crate) fingerprint: u64,
}

/// The durable state, which survives a crash.
#[derive(Clone, Debug)]
struct Disk {
    recovery: Recovery,
    /// The records of a snapshot that is still being written, and any other records written since that snapshot started.
    unfinished_snapshot: Vec<Record>,
    chunks: Vec<Bytes>,
    /// The Raft state that the node would have after a restart.
    raft: Raft,
    applied: Vec<Applied>,
}

/// A record or output that is queued until a disk sync.
#[derive(Clone, Debug, Hash)]
enum Waiting {
    Record(Record),
    Output(Output),
}

/// An effect that is visible outside the node.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Output {
    Send(NodeId, Message),
    /// All entries that the application has applied so far.
    Committed(Vec<Applied>),
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum NodeEvent {
    Elapsed(Time, Timer),
    Received {
        now: Time,
        from: NodeId,
        message: Message,
    },
    Proposed(u8),
    Changed(Change),
    Transferred(NodeId),
    /// The application starts a snapshot, or finishes the snapshot in progress.
    Snapshot,
    /// The next record has become durable.
    Synced,
    /// The node loses its unsynced records and restarts.
    Crashed,
}

/// The new state of a node after an event, and the node's outputs.
pub(crate) type Step = (Arc<ModelNode>, Arc<[Output]>);

thread_local! {
    /// Cache of step results, keyed by the node's hash and the event's hash. These two inputs fully determine the result.
    static STEP_CACHE: RefCell<HashMap<(u64, u64), Step>> = RefCell::default();
}

impl ModelNode {
    /// Creates a node that has just started from a disk with `records`.
    pub(crate) fn new(config: Config, sends_meanwhile: bool, records: Vec<Record>) -> Arc<Self> {
        let recovery = Recovery::new(config.initial.clone());
        let settings = fingerprint(&format!("{config:?}"));
        let raft = Raft::recover(config, []).expect("the model's configuration works");
        let disk = Disk {
            recovery,
            unfinished_snapshot: Vec::new(),
            chunks: Vec::new(),
            raft: raft.clone(),
            applied: Vec::new(),
        };
        let waiting = records.into_iter().map(Waiting::Record).collect();
        let mut node = Self {
            raft,
            applied: Vec::new(),
            views: BTreeMap::new(),
            received_chunks: Vec::new(),
            timers: BTreeSet::new(),
            waiting,
            disk,
            sends_meanwhile,
            config_hash: settings,
            fingerprint: 0,
        };
        while !node.waiting.is_empty() {
            node.sync(&mut Vec::new());
        }
        let (node, outputs) = node.compute(NodeEvent::Crashed);
        assert!(outputs.is_empty(), "nobody speaks before its first election timeout");
        node
    }

    /// Returns the Raft state that the node would have after a restart.
    pub(crate) const fn durable(&self) -> &Raft {
        &self.disk.raft
    }

    /// Returns true if a record is waiting to be synced.
    pub(crate) const fn is_writing(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns true if the node has received part of a snapshot from a leader.
    pub(crate) const fn is_receiving(&self) -> bool {
        !self.received_chunks.is_empty()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raft.role() == RoleName::Leader
    }

    /// Returns true if the application can start a snapshot or finish the snapshot in progress.
    pub(crate) fn may_snapshot(&self) -> bool {
        self.views.contains_key(&self.id()) || self.raft.last_applied() > self.raft.snapshot().index
    }

    fn id(&self) -> NodeId {
        self.raft.config().id
    }

    /// Returns the node's new state and outputs after `event`, from the cache if possible.
    pub(crate) fn after(&self, event: &NodeEvent) -> Step {
        let key = (self.fingerprint, fingerprint(event));
        if let Some(known) = STEP_CACHE.with_borrow(|known| known.get(&key).cloned()) {
            return known;
        }
        let step = self.compute(event.clone());
        STEP_CACHE.with_borrow_mut(|known| known.insert(key, step.clone()));
        step
    }

    fn compute(&self, event: NodeEvent) -> Step {
        let mut node = self.clone();
        let mut outputs = Vec::new();
        let ticket = Ticket(0);
        let requested = |command| (Time::ZERO, Input::Requested(command));
        let (now, input) = match event {
            NodeEvent::Elapsed(now, timer) => {
                node.timers.remove(&timer);
                (now, Input::Elapsed(timer))
            }
            NodeEvent::Received { now, from, message } => (now, Input::Received { from, message }),
            NodeEvent::Proposed(value) => requested(Command::Propose { ticket, command: Bytes::from(vec![value]) }),
            NodeEvent::Changed(change) => requested(Command::Change { ticket, change }),
            NodeEvent::Transferred(to) => requested(Command::Transfer { ticket, to: Some(to) }),
            NodeEvent::Snapshot => {
                node.snapshot(&mut outputs);
                return node.finish_step(outputs);
            }
            NodeEvent::Synced => {
                node.sync(&mut outputs);
                return node.finish_step(outputs);
            }
            NodeEvent::Crashed => {
                node = Self {
                    raft: self.disk.raft.clone(),
                    applied: self.disk.applied.clone(),
                    views: BTreeMap::new(),
                    received_chunks: Vec::new(),
                    timers: BTreeSet::new(),
                    waiting: Vec::new(),
                    disk: self.disk.clone(),
                    sends_meanwhile: self.sends_meanwhile,
                    config_hash: self.config_hash,
                    fingerprint: 0,
                };
                (Time::ZERO, Input::Started)
            }
        };
        node.step(now, input, &mut outputs);
        node.finish_step(outputs)
    }

    /// Updates the node's hash, and returns the node together with `outputs`. For the disk, the hash does not cover the individual records.
    /// It covers the state that the node would recover from them.
    fn finish_step(mut self, outputs: Vec<Output>) -> Step {
        let disk =
            (self.disk.raft.hard_state(), self.disk.raft.log(), &self.disk.applied, &self.disk.unfinished_snapshot);
        let application = (&self.applied, &self.views, &self.received_chunks);
        self.fingerprint = fingerprint(&(self.config_hash, &self.raft, application, disk, &self.waiting, &self.timers));
        (Arc::new(self), outputs.into())
    }

    fn step(&mut self, now: Time, input: Input<Raft>, outputs: &mut Vec<Output>) {
        let mut inputs = vec![input];
        let mut effects = Effects::new();
        while let Some(input) = inputs.pop() {
            self.raft.step(now, input, &mut effects);
            self.run_effects(&mut effects, outputs, &mut inputs);
            // The flush timer is set to zero, so it fires as soon as all queued inputs have been processed.
            if inputs.is_empty() && self.timers.remove(&Timer::Flush) {
                inputs.push(Input::Elapsed(Timer::Flush));
            }
        }
    }

    fn run_effects(&mut self, effects: &mut Effects<Raft>, outputs: &mut Vec<Output>, inputs: &mut Vec<Input<Raft>>) {
        for effect in effects.drain() {
            let output = match effect {
                Effect::Persist(record) => {
                    self.waiting.push(Waiting::Record(record));
                    continue;
                }
                Effect::SetTimer(timer, length) => {
                    assert!(timer != Timer::Flush || *length.end() == Duration::ZERO, "a flush does not wait");
                    self.timers.insert(timer);
                    continue;
                }
                Effect::CancelTimer(timer) => {
                    self.timers.remove(&timer);
                    continue;
                }
                Effect::Meanwhile { to, message } => {
                    if !self.waiting.is_empty() && self.sends_meanwhile {
                        outputs.push(Output::Send(to, message));
                    }
                    continue;
                }
                Effect::Send { to, message } => Output::Send(to, message),
                Effect::Emit(event) | Effect::EmitAtOnce(event) => {
                    if !self.handle_event(event, inputs) {
                        continue;
                    }
                    Output::Committed(self.applied.clone())
                }
            };
            if self.waiting.is_empty() {
                outputs.push(output);
            } else {
                self.waiting.push(Waiting::Output(output));
            }
        }
    }

    /// Passes `event` to the application. Returns true if the application applied entries or restored a snapshot.
    fn handle_event(&mut self, event: Event, inputs: &mut Vec<Input<Raft>>) -> bool {
        match event {
            Event::Committed(entries) => {
                self.applied.extend(entries.iter().map(Applied::of));
                return true;
            }
            Event::ChunkWanted { to, number } => {
                if number == 0 {
                    self.views.insert(to, self.applied.clone());
                }
                let (data, done) = application::snapshot_chunk(&self.views[&to], number);
                inputs.push(Input::Requested(Command::OfferChunk { to, number, data, done }));
            }
            Event::ChunksUnwanted { to } => drop(self.views.remove(&to)),
            Event::Chunk { number, data } => {
                if number == 0 {
                    self.received_chunks.clear();
                }
                self.received_chunks.push(data);
            }
            Event::Restored { .. } => {
                self.applied = application::restore(&std::mem::take(&mut self.received_chunks));
                return true;
            }
            Event::Proposed { .. }
            | Event::ReadReady { .. }
            | Event::Dropped { .. }
            | Event::Refused { .. }
            | Event::SteppedDown { .. }
            | Event::ConfigurationChanged(_)
            | Event::RoleChanged { .. } => {}
        }
        false
    }

    /// Starts a snapshot, or finishes it if one is in progress. A snapshot takes two calls, so that other events can happen in between.
    fn snapshot(&mut self, outputs: &mut Vec<Output>) {
        let id = self.id();
        let commands = match self.views.remove(&id) {
            None => {
                let view = self.applied.clone();
                let first = application::snapshot_chunk(&view, 0).0;
                self.views.insert(id, view);
                [Command::BeginSnapshot, Command::SnapshotChunk(first)]
            }
            Some(view) => [Command::SnapshotChunk(application::snapshot_chunk(&view, 1).0), Command::EndSnapshot],
        };
        for command in commands {
            self.step(Time::ZERO, Input::Requested(command), outputs);
        }
    }

    fn sync(&mut self, outputs: &mut Vec<Output>) {
        let mut waiting = std::mem::take(&mut self.waiting).into_iter().peekable();
        if let Some(Waiting::Record(record)) = waiting.next() {
            self.disk.write(record, self.raft.config());
        }
        while let Some(Waiting::Output(output)) = waiting.next_if(|next| matches!(next, Waiting::Output(_))) {
            outputs.push(output);
        }
        self.waiting = waiting.collect();
    }
}

impl Disk {
    fn write(&mut self, record: Record, config: &Config) {
        if !self.unfinished_snapshot.is_empty() {
            self.unfinished_snapshot.push(record.clone());
        }
        match self.recovery.push(record.clone()) {
            Recovered::Nothing => {}
            Recovered::Begun => {
                self.unfinished_snapshot = vec![record];
                self.chunks.clear();
            }
            Recovered::Chunk(data) => self.chunks.push(data),
            Recovered::Whole => {
                self.unfinished_snapshot.clear();
                self.applied = application::restore(&std::mem::take(&mut self.chunks));
            }
        }
        self.raft = Raft::recovered(config.clone(), self.recovery.clone()).expect("the records are a whole log");
    }
}

pub(crate) fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
