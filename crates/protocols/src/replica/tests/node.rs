//! Test helpers that feed messages and requests to one replica.

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::super::{
    Answer, Append, Ask, Base, Body, Chunk, Command, Config, Entry, Epoch, Event, Message, Offset, Payload, Position,
    Record, Replica, RequestError, RequestId, Term, Timer,
};
use crate::kv::command::{EncodedRequest, Operation, SessionRequest};
use crate::kv::state::State;
use crate::protocol::Input;
use crate::protocol::testing::{Bench, StepEffects};

pub(super) fn n(number: usize) -> NodeId {
    NodeId::numbered(number)
}

pub(super) fn epoch(term: u64) -> Epoch {
    Epoch { term: Term(term), history: term }
}

pub(super) fn at(term: u64, offset: u64) -> Position {
    Position { epoch: epoch(term), offset: Offset(offset) }
}

pub(super) fn request(key: &str, value: &str) -> EncodedRequest {
    let key = key.to_owned().into();
    let value = value.to_owned().into();
    SessionRequest::once(Operation::Set { key, value, condition: None }).encode()
}

/// Returns entries for `offsets`. Offset 1 is a `Begin` entry, and each other entry sets `key` to the entry's offset.
pub(super) fn entries(term: u64, offsets: std::ops::RangeInclusive<u64>, key: &str) -> Vec<Entry> {
    let payload = |offset: u64| match offset {
        1 => Payload::Begin,
        _ => Payload::Write(request(key, &offset.to_string()).into_bytes()),
    };
    offsets.map(|offset| Entry { position: at(term, offset), payload: payload(offset) }).collect()
}

/// Returns the configuration of node `id` in a cluster of three nodes.
pub(super) fn config(id: usize) -> Config {
    Config::new(n(id), 0, (1..=3).filter(|other| *other != id).map(n))
}

pub(super) type TestNode = Bench<Replica>;

impl TestNode {
    pub(super) fn new(config: Config) -> Self {
        Self::restarted(config, Vec::new())
    }

    pub(super) fn restarted(config: Config, records: Vec<Record>) -> Self {
        let machine = Replica::recover(config, records.iter().cloned()).expect("its own records");
        Self { records, ..Self::start(machine) }
    }

    pub(super) fn receive(&mut self, from: usize, term: u64, body: Body) -> StepEffects<Replica> {
        self.step(Input::Received { from: n(from), message: Message { term: Term(term), body } })
    }

    pub(super) fn ask(&mut self, id: u64, ask: Ask) -> StepEffects<Replica> {
        let timeout = std::time::Duration::from_secs(5);
        self.step(Input::Requested(Command::Ask { id: RequestId(id), ask, timeout }))
    }

    /// Sends a write request to the leader, and flushes the write to the log.
    pub(super) fn write(&mut self, id: u64, key: &str, value: &str) -> StepEffects<Replica> {
        self.ask(id, Ask::Write { request: request(key, value), term: None });
        self.fire(Timer::Flush)
    }

    /// Delivers an `Append` message to this node. `from` is the sending leader. The message has the epoch of its last entry.
    pub(super) fn append(
        &mut self,
        from: usize,
        prev: Position,
        entries: Vec<Entry>,
        commit: u64,
    ) -> StepEffects<Replica> {
        let last = entries.last().map_or(prev, |entry| entry.position);
        self.append_in_epoch(from, last.epoch, prev, entries, commit)
    }

    pub(super) fn append_in_epoch(
        &mut self,
        from: usize,
        epoch: Epoch,
        prev: Position,
        entries: Vec<Entry>,
        commit: u64,
    ) -> StepEffects<Replica> {
        let last = entries.last().map_or(prev, |entry| entry.position).offset;
        let sent = self.now;
        let append = Append { epoch, sent, prev, entries, commit: Offset(commit), last, bytes: 0 };
        self.receive(from, epoch.term.0, Body::Append(append))
    }

    /// Delivers a message in which a follower acknowledges all entries up to `matched`, without delay. `from` is that follower.
    pub(super) fn appended(&mut self, from: usize, matched: u64) -> StepEffects<Replica> {
        self.appended_late(from, matched, self.now)
    }

    /// Like `appended`, but the acknowledgement may be delayed. `sent` is the time at which the leader sent the acknowledged message.
    pub(super) fn appended_late(&mut self, from: usize, matched: u64, sent: Time) -> StepEffects<Replica> {
        let Some((epoch, _)) = self.machine.log().histories().last().copied() else { panic!("it leads") };
        self.receive(from, epoch.term.0, Body::Appended { epoch, sent, matched: Offset(matched) })
    }

    /// Delivers one snapshot chunk to this node. The sender is node 1, the leader of term 1. `last` is the last offset in the sender's log.
    pub(super) fn chunk(
        &mut self,
        base: Position,
        last: u64,
        number: u64,
        data: Bytes,
        done: bool,
    ) -> StepEffects<Replica> {
        let base = Base { at: base, bytes: 0, histories: vec![(epoch(1), Offset(1))], ..Base::default() };
        let chunk =
            Chunk { epoch: epoch(1), sent: self.now, base, later: Vec::new(), last: Offset(last), number, data, done };
        self.receive(1, 1, Body::Chunk(chunk))
    }

    /// Delivers a snapshot to this node, but skips the first chunk. The snapshot maps `key` to `value`.
    pub(super) fn rest_of_copy(&mut self, base: Position, last: u64, key: &str, value: &str) -> StepEffects<Replica> {
        let mut effects = StepEffects::default();
        for (number, data) in state_chunks(key, value).into_iter().chain([Bytes::new()]).enumerate().skip(1) {
            let done = data.is_empty();
            effects = self.chunk(base, last, number as u64, data, done);
        }
        effects
    }

    pub(super) fn value(&self, key: &str) -> Option<String> {
        let found = self.machine.store().get(key.as_bytes())?;
        Some(String::from_utf8_lossy(&found.value).into_owned())
    }
}

/// Returns the chunks of a state in which `key` has `value`.
pub(super) fn state_chunks(key: &str, value: &str) -> Vec<Bytes> {
    let mut state = State::default();
    let request = SessionRequest::decode(request(key, value).into_bytes()).unwrap();
    state.apply(request);
    let view = state.open_view();
    std::iter::from_fn(|| state.next_chunk(view)).collect()
}

/// Returns node 1 as the leader. All its peers have reported empty logs.
pub(super) fn leader(config: Config) -> TestNode {
    let mut node = TestNode::new(config);
    for other in 2..=node.machine.config().nodes() {
        node.receive(other, 0, Body::Alive { last: Position::ORIGIN, leader: None });
    }
    if node.machine.leader().is_none() {
        // With `Rule::Vote`, the node first needs a pre-vote grant and a vote.
        node.receive(2, 0, Body::Willing);
        node.receive(2, 1, Body::Promise);
    }
    assert_eq!(node.machine.leader(), Some(n(1)));
    node
}

pub(super) fn events<'a, T>(effects: &'a StepEffects<Replica>, select: impl Fn(&'a Event) -> Option<T>) -> Vec<T> {
    effects.events.iter().filter_map(select).collect()
}

pub(super) fn answers(effects: &StepEffects<Replica>) -> Vec<Result<Answer, RequestError>> {
    events(effects, |event| if let Event::Answered { answer, .. } = event { Some(answer.clone()) } else { None })
}

pub(super) fn sent_to(effects: &StepEffects<Replica>, to: usize) -> Vec<Body> {
    effects.sent.iter().filter(|(peer, _)| *peer == n(to)).map(|(_, message)| message.body.clone()).collect()
}
