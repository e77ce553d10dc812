//! Runs a user's state machine in the Raft scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::raft::{Config, Entry, Payload, Raft, Record};
use netbelt_protocols::replicated::json::{InJson, JsonCommand, JsonQuery, JsonReply};
use netbelt_protocols::replicated::{
    Administration, Answer, Application, Ask, Command, Replicated, RequestError, RequestId,
};
use netbelt_protocols::state_machine::JsonMachine;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use rand_chacha::rand_core::Rng;
use serde::Serialize;
use serde_json::Value;

use super::clients::CLIENT_TIMEOUT;
use super::cluster::{Figures, Replicas};
use super::load::{Load, Node};
use crate::faults::{draw_within, pick};
use crate::scenario::{Plan, run};
use crate::trace::Keep;
use crate::world::World;

/// The requests that simulated clients send to a state machine.
pub trait Workload: JsonMachine {
    /// Returns a command for a random number. Draw keys from a small set, so that commands meet.
    fn any_command(random: u64) -> Self::Command;

    /// Returns a query for a random number.
    fn any_query(random: u64) -> Self::Query;
}

/// A seed for which [`simulate`] found a fault.
#[derive(Debug, thiserror::Error)]
#[error("seed {seed}: {what}")]
#[non_exhaustive]
pub struct Failed {
    /// The seed, which always repeats this run.
    pub seed: u64,
    /// The violated property.
    pub what: String,
}

/// Runs five nodes of `W` for each seed, in the scenario of `netsim raft`: 30 virtual seconds of lost, repeated and late messages,
/// partitions, crashes, snapshots and changes of the members. Returns the counts of all runs.
///
/// # Errors
/// Fails unless every output, reply and final snapshot equals that of one machine that applies the committed commands without ever being
/// restored. This finds an incomplete `snapshot` or `restore`, a nondeterministic method and a panic, but not a wrong rule in `apply`.
pub fn simulate<W: Workload>(seeds: Range<u64>) -> Result<Figures, Failed> {
    let plan = Plan { keep: Keep::Nothing, ..Plan::default() };
    let mut sum = Figures::default();
    for seed in seeds {
        sum +=
            run::<Replicas<Users<W>>>(seed, &plan).map_err(|violation| Failed { seed, what: violation.what })?.figures;
    }
    Ok(sum)
}

/// Sends a request at random intervals, whether or not earlier ones are answered.
#[derive(Default)]
struct Users<W> {
    next_at: Time,
    is_stopped: bool,
    calls: BTreeMap<RequestId, Call>,
    workload: PhantomData<W>,
}

enum Request {
    Command(JsonCommand),
    Query(JsonQuery),
}

struct Call {
    request: Request,
    called: Time,
    returned: Option<(Time, Value)>,
    /// True if the node has reported that the request had no effect.
    is_refused: bool,
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("commands, queries and snapshots have a form in JSON")
}

fn value_in(JsonReply(json): JsonReply) -> Result<Value, String> {
    let value = json.and_then(|json| serde_json::from_slice(&json).ok());
    value.ok_or_else(|| "an output or a reply is too large, or has no form in JSON".to_owned())
}

/// Appends the bits of `id` as white space, so that equal commands differ in the log.
fn write<W: Workload>(random: u64, id: u64) -> JsonCommand {
    let bits = (0..u64::BITS - id.leading_zeros()).map(|bit| b" \t"[(id >> bit) as usize & 1]);
    let command: Vec<_> = json(&W::any_command(random)).into_iter().chain(bits).collect();
    InJson::<W>::command(&command).expect("a command survives JSON")
}

impl<W: Workload> Load for Users<W> {
    type Node = Replicated<InJson<W>>;
    type Reply = JsonReply;

    fn recover(config: Config, snapshot_every: u64, records: &[Record], _: Option<usize>) -> Node<Self> {
        let node = Replicated::recover(config, snapshot_every, records.iter().cloned());
        node.expect("the configuration and its records are valid")
    }

    fn raft(node: &Node<Self>) -> &Raft {
        node.raft()
    }

    fn latest_change(node: &Node<Self>) -> u64 {
        node.application().version()
    }

    fn probe(id: RequestId, _: NodeId) -> Command<InJson<W>> {
        Command { id, ask: Ask::Write(write::<W>(0, 0)), timeout: CLIENT_TIMEOUT }
    }

    fn operation(id: RequestId, what: Option<Administration>, timeout: Duration) -> Command<InJson<W>> {
        Command { id, ask: what.map_or(Ask::Snapshot, Ask::Administer), timeout }
    }

    fn next_at(&self) -> Option<Time> {
        (!self.is_stopped).then_some(self.next_at)
    }

    fn send_requests(&mut self, world: &mut World<Node<Self>>, next_request: &mut u64) {
        let called = world.now();
        if self.next_at().is_none_or(|at| at > called) {
            return;
        }
        self.next_at = called + draw_within(world.rng(), &(Duration::from_millis(1)..=Duration::from_millis(40)));
        let id = RequestId(*next_request);
        let peers = world.peers().to_vec();
        let random = world.rng().next_u64();
        *next_request += 1;
        let request = match world.rng().next_u64() % 2 {
            0 => Request::Command(write::<W>(random, *next_request)),
            _ => Request::Query(InJson::<W>::query(json(&W::any_query(random)).into()).expect("a query survives JSON")),
        };
        let ask = match &request {
            Request::Command(command) => Ask::Write(command.clone()),
            Request::Query(query) => Ask::Read(query.clone()),
        };
        let node = pick(world.rng(), &peers);
        if world.request(node, Command { id, ask, timeout: CLIENT_TIMEOUT }) {
            self.calls.insert(id, Call { request, called, returned: None, is_refused: false });
        }
    }

    fn on_answer(
        &mut self,
        world: &World<Node<Self>>,
        id: RequestId,
        answer: Result<Answer<JsonReply>, RequestError>,
    ) -> Result<(), String> {
        let Some(call) = self.calls.get_mut(&id) else { return Ok(()) };
        match answer {
            Ok(Answer::Reply(reply)) => call.returned = Some((world.now(), value_in(reply)?)),
            Ok(other) => return Err(format!("{id:?} got the unexpected answer {other:?}")),
            Err(error) => call.is_refused = error != RequestError::OutcomeUnknown,
        }
        Ok(())
    }

    fn on_crash(&mut self, _: &World<Node<Self>>, _: NodeId) {}

    fn abandon(&mut self, _: &World<Node<Self>>) {
        self.is_stopped = true;
    }

    /// The log orders the commands. A query may see each state that follows all commands which had returned when it was called.
    fn check_end(&self, world: &World<Node<Self>>, log: impl FnOnce() -> Vec<Entry>) -> Result<(), String> {
        let mut commands = BTreeMap::<Bytes, _>::new();
        let mut queries = Vec::new();
        for call in self.calls.values() {
            match (&call.request, &call.returned) {
                (Request::Command(command), _) => drop(commands.insert(command.clone().into(), call)),
                (Request::Query(query), Some((returned, reply))) => {
                    queries.push((query, call.called, *returned, reply));
                }
                (Request::Query(_), None) => {}
            }
        }
        let log = log();
        let mut model = InJson::<W>::default();
        let mut applied = BTreeSet::new();
        let call_of =
            |entry: &Entry| if let Payload::Command(bytes) = &entry.payload { commands.get(bytes) } else { None };
        // For each entry, the first time at which it or a later one was answered. The state before it is stale from then on.
        let mut stale_from: Vec<_> = log.iter().map(|entry| Some(call_of(entry)?.returned.as_ref()?.0)).collect();
        for at in (1..stale_from.len()).rev() {
            stale_from[at - 1] = stale_from[at - 1].into_iter().chain(stale_from[at]).min();
        }
        let state = |state: &InJson<W>| serde_json::to_value(state.machine().snapshot()).unwrap_or_default();
        let unexplained = |reply: &Value| Err(format!("a query returned {reply}, which no state at its time explains"));
        for (entry, stale_from) in log.iter().zip(stale_from) {
            let index = entry.position.index;
            let call = call_of(entry);
            if let Payload::Command(bytes) = &entry.payload {
                let is_seen = |query, reply: &Value| value_in(model.read(query)).as_ref() == Ok(reply);
                queries.retain(|(query, asked, _, reply)| {
                    stale_from.is_some_and(|at| at < *asked) || !is_seen(query, reply)
                });
                // No later state can explain a query that returned before this command was called.
                if let Some((.., reply)) =
                    queries.iter().find(|(_, _, answered, _)| call.is_some_and(|call| *answered < call.called))
                {
                    return unexplained(reply);
                }
                let text = String::from_utf8_lossy(&bytes[3..]).trim_end().to_owned();
                if call.is_some_and(|call| call.is_refused || !applied.insert(bytes)) {
                    return Err(format!("{text} was applied twice, or although it was refused"));
                }
                let output = model.apply(InJson::<W>::decode(bytes.clone()).map_err(|error| error.to_string())?, true);
                if let Some((_, seen)) = call.and_then(|call| call.returned.as_ref())
                    && let Some(expected) = output.map(value_in).transpose()?
                    && expected != *seen
                {
                    return Err(format!(
                        "the command {text} returned {seen}, but {expected} on a machine that was never restored"
                    ));
                }
            }
            for node in world.machines().filter(|node| node.raft().last_applied() == index) {
                let id = node.raft().config().id;
                let own = state(node.application());
                let expected = state(&model);
                if own != expected {
                    return Err(format!(
                        "the snapshot of {id} is {own}, but {expected} on a machine that was never restored"
                    ));
                }
            }
        }
        if commands.iter().any(|(bytes, call)| call.returned.is_some() && !applied.contains(bytes)) {
            return Err("an answered command is not in the log".to_owned());
        }
        model.open_view().ok_or("the snapshot does not survive JSON")?;
        let wrong = queries.iter().find(|(query, .., reply)| value_in(model.read(query)).as_ref() != Ok(reply));
        wrong.map_or(Ok(()), |(.., reply)| unexplained(reply))
    }

    fn counts(&self) -> (usize, usize, usize) {
        let answered = self.calls.values().filter(|call| call.returned.is_some()).count();
        (answered, self.calls.len() - answered, 0)
    }
}
