//! The clients. Each sends one request at a time to a random node, and retries a write with a session until it is answered.

use std::time::Duration;

use netbelt_protocols::kv::request::{Read, Rejection, Reply, Request};
use netbelt_protocols::kv::{Operation, SessionId, SessionRequest};
use netbelt_protocols::replicated::{self, Ask, RequestError, RequestId};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::contender::Contender;
use super::journal::{Call, Journal, Question, Return, Seen, Sight};
use super::node::{Command, Node};
use super::requests::Dice;
use crate::faults::pick;
use crate::world::World;

enum Role {
    /// Sends random requests.
    User,
    Contender(Contender),
    /// Has received the changes up to this version.
    Watcher(u64),
}

pub(super) struct Client {
    name: String,
    role: Role,
    /// `None` during an attempt.
    pub(super) next_at: Option<Time>,
    /// The unfinished call.
    call: Option<usize>,
    /// The node and the request id of the running attempt.
    pub(super) attempt: Option<(NodeId, u64)>,
}

impl Client {
    pub(super) fn all() -> Vec<Self> {
        let client = |number| {
            let role = match number {
                0..3 => Role::User,
                3..6 => Role::Contender(Contender::default()),
                _ => Role::Watcher(0),
            };
            Self { name: format!("c{number}"), role, next_at: Some(Time::ZERO), call: None, attempt: None }
        };
        (0..8).map(client).collect()
    }

    pub(super) const fn as_contender(&self) -> Option<&Contender> {
        if let Role::Contender(contender) = &self.role { Some(contender) } else { None }
    }

    /// Starts an attempt with the unused request id `id`.
    pub(super) fn send(&mut self, world: &mut World<Node>, journal: &mut Journal, id: u64) {
        let now = world.now();
        let peers = world.peers().to_vec();
        let node = pick(world.rng(), &peers);
        let awake = if world.is_asleep(node) { None } else { world.machine(node) };
        let Some(state) = awake.map(|node| node.machine.state()) else {
            self.next_at = Some(now + Duration::from_millis(10));
            return;
        };
        let version = state.store().version();
        let is_switched = state.is_switched();
        let for_links = world.request_time();
        let mut dice = Dice { rng: world.rng(), version, serial: id };
        if self.call.is_none() {
            journal.calls.push(self.new_call(now, journal.returns.len(), is_switched, for_links, &mut dice));
        }
        let newest = journal.calls.len() - 1;
        let call = &mut journal.calls[*self.call.get_or_insert(newest)];
        call.is_switched = is_switched;
        let command = if let Question::Watch { after } = call.question {
            Command::Watch { id, after }
        } else {
            let ask = match (&call.encoded, &call.question) {
                (None, Question::Request(request)) => Ask::Read(Read::Request(request.clone())),
                (None, Question::Stale(request)) => Ask::ReadStale(Read::Request(request.clone())),
                (write, _) => Ask::Write(write.clone().expect("a write has an encoding")),
            };
            let timeout = dice.millis(if call.has_session() || !call.question.is_write() { 600 } else { 3000 });
            Command::Ask(replicated::Command { id: RequestId(id), ask, timeout: timeout + for_links })
        };
        self.next_at = None;
        self.attempt = Some((node, id));
        world.request(node, command);
    }

    fn new_call(&self, now: Time, follows: usize, is_switched: bool, for_links: Duration, dice: &mut Dice<'_>) -> Call {
        let question = match &self.role {
            Role::Watcher(after) => Question::Watch { after: *after },
            Role::Contender(contender) => Question::Request(contender.request(now, for_links, dice)),
            Role::User if dice.below(8) < if is_switched { 1 } else { 6 } => Question::Plain(dice.plain()),
            Role::User => match dice.request() {
                request if request.is_read() && dice.one_in(3) => Question::Stale(request),
                request => Question::Request(request),
            },
        };
        // The checker finds a write in the log by its bytes, so the other kinds need a session.
        let is_unique = matches!(self.role, Role::User)
            && matches!(question, Question::Plain(Operation::Set { .. }) | Question::Request(Request::Txn(_)));
        let session = SessionId { client: self.name.clone().into(), sequence: dice.serial };
        let session = (!is_unique || dice.one_in(2)).then_some(session);
        let encoded = match &question {
            Question::Plain(operation) => Some(SessionRequest { session, operation: operation.clone() }.encode()),
            Question::Request(request) if !request.is_read() => request.encode(session.as_ref()).ok(),
            Question::Request(_) | Question::Stale(_) | Question::Watch { .. } => None,
        };
        Call { question, encoded, sent: now, follows, is_switched, is_refused: false }
    }

    /// Ends the running attempt. `sight` is `None` if its node has crashed.
    pub(super) fn finish(&mut self, world: &mut World<Node>, journal: &mut Journal, sight: Option<Sight>) {
        let (Some((node, serial)), Some(number)) = (self.attempt.take(), self.call.take()) else { return };
        let now = world.now();
        let call = &mut journal.calls[number];
        let mut dice = Dice { rng: world.rng(), version: 0, serial };
        let stalls = !matches!(self.role, Role::User) && dice.one_in(30);
        self.next_at = Some(now + dice.millis(if stalls { 1500 } else { 100 }));
        // The connection can break before the answer.
        let is_lost = sight.is_some() && call.has_session() && dice.one_in(16);
        let sight = if is_lost { None } else { sight };
        let holder = match (sight.as_ref().map(|sight| &sight.seen), &mut self.role) {
            (
                seen @ (None
                | Some(Seen::Failure(_) | Seen::Response(Reply::Rejected { why: Rejection::NotSwitched, .. }))),
                _,
            ) => {
                self.call = call.has_session().then_some(number);
                let is_unknown = matches!(seen, None | Some(Seen::Failure(RequestError::OutcomeUnknown)));
                call.is_refused = !call.has_session() && !is_unknown;
                return;
            }
            (Some(Seen::Response(reply)), Role::Contender(contender)) => contender.on_reply(call.sent, reply),
            (Some(Seen::Changes { through, .. }), Role::Watcher(after)) => {
                *after = (*after).max(*through);
                None
            }
            _ => None,
        };
        journal.returns.extend(sight.map(|sight| Return { call: number, node, sight, holder }));
    }
}
