//! Script support for replicas.
//!
//! After each line, the script checks the invariants of all modes and the guarantees of the configured mode. Lost writes are tracked, so a
//! script can `expect` which acknowledged writes a node lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::command::Operation;
use netbelt_protocols::protocol::Input;
use netbelt_protocols::replica::{
    Answer as Told, Ask, Command, Config, Entry, Event, Offset, Position, Record, Rejected, Replica, Replication,
    RequestError, RequestId, RoleName, Rule, Term, Timer, invariants,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use netbelt_wire::trace::facts::{Facts, Look, facts, object};
use serde_json::{Value, json};

use super::chains::Write;
use super::checker::{Checker, Guarantees};
use super::clients::ask_to_write;
use super::observe::{MESSAGE_TYPES, entry_facts, entry_text, text};
use crate::script::{Alarm, Answer, Field, Late, LostWrite, Nodes, Scripted, Words, switch};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Default)]
pub struct ReplicaScript {
    checker: Checker,
    pending: BTreeMap<RequestId, (usize, PendingRequest)>,
    next_request: u64,
    /// Acknowledged writes, in the order of their acknowledgements.
    acknowledged: Vec<Acknowledged>,
    /// The writes that each node has rolled back and saved in a file.
    rejected: BTreeMap<usize, Vec<(Position, String)>>,
    /// The result of the latest write on each node.
    put_results: BTreeMap<usize, String>,
    get_results: BTreeMap<usize, String>,
    late: Vec<Late>,
    /// The safety guarantees that the configurations of all nodes provide. These guarantees are checked until the script wipes a disk.
    /// After that they may not hold, because a wiped node forgets its votes.
    guarantees: Option<Guarantees>,
    is_wiped: bool,
    /// Number of calls of `on_settled`. The checker uses this count as its clock.
    check_count: u64,
    /// Each node's log as last written to the trace: the first offset, and the position of each entry.
    shown_logs: BTreeMap<usize, (Offset, Vec<Position>)>,
}

#[derive(Clone)]
struct Acknowledged {
    /// The node that acknowledged the write.
    node: usize,
    entry: Position,
    write: Write,
}

#[derive(Clone, Debug)]
enum PendingRequest {
    Write(Write),
    Read(Bytes),
    Other(&'static str),
}

#[derive(Clone, Copy)]
pub enum Setting {
    Rule(Rule),
    /// The replication mode, which determines when a write is acknowledged.
    Replication(Replication),
    /// Number of followers that must store each write. In `async` mode, it is the number whose lag must be below `LagTimeout`.
    MinReplicas(usize),
    /// Maximum lag of a follower, in milliseconds.
    LagTimeout(u64),
    /// If true, the current leader stays the leader even if a node that would win an election by its id comes back.
    Sticky(bool),
    /// If true, a rollback waits until the script runs `save`. If false, the discarded writes are saved to a file automatically.
    SavesByHand(bool),
}

#[derive(Clone, Copy, Default)]
pub struct Settings {
    rule: Rule,
    replication: Replication,
    min_replicas: Option<usize>,
    lag_timeout: Option<u64>,
    unsticky: bool,
    saves_by_hand: bool,
}

/// The simulated application of a node. Before the node rolls back writes, the application must save them in a file.
#[derive(Clone, Default)]
pub struct Application {
    saves_by_hand: bool,
    waiting: Vec<Rejected>,
    /// The `fork` position of each rollback whose discarded writes are saved, until the node is notified with `Command::Saved`.
    saved: Vec<Position>,
}

/// The script commands that are specific to replicas.
pub enum Own {
    /// Sets or deletes a key, optionally only in the given term.
    Write(usize, Write, Option<Term>),
    /// Reads a key, optionally only after the node has applied the given offset.
    Read(usize, Bytes, Option<Offset>),
    /// Asks a node to become the leader. If the `bool` is true, the promotion is forced even if a peer is ahead.
    Promote(usize, bool),
    /// Makes a leader step down, optionally in favour of the given node.
    StepDown(usize, Option<usize>),
    /// Makes a leader compare its state with the states of its followers.
    Verify(usize),
    /// Makes a node write a snapshot.
    Snapshot(usize),
    /// Lets a node's pending rollback proceed, by saving the discarded writes to a file.
    Save(usize),
    /// Advances the time and delivers all messages that are sent meanwhile.
    Run(Duration),
}

impl Scripted for ReplicaScript {
    type Machine = Replica;
    type Setting = Setting;
    type Settings = Settings;
    type Application = Application;
    type Own = Own;

    const NODES: &'static str = "nodes COUNT [rule=vote] [replication=semi-sync] [min-replicas=N] [lag-timeout=MS] \
                                 [sticky=off] [saves=by-hand] [N:OPTION=..]";
    const FIRE: &'static str = "fire N election|heartbeat|resend|note";
    const OWN: &'static [&'static str] = &[
        "put N KEY VALUE [TERM]",
        "delete N KEY [TERM]",
        "get N KEY [AFTER]",
        "promote N [force]",
        "step-down N [TO]",
        "verify N",
        "snapshot N",
        "save N",
        "run MS",
    ];
    const OPTIONS: &'static str = "rule=lowest|highest|vote, replication=async|semi-sync|sync, min-replicas=N, \
                                   lag-timeout=MS, sticky=on|off and saves=at-once|by-hand";
    const MESSAGE_TYPES: &'static [&'static str] = MESSAGE_TYPES;
    const LATENCY: Duration = Duration::from_millis(120);
    const FIELDS: &'static [Field] = &[
        Field::plain("up"),
        Field::plain("state"),
        Field::plain("term"),
        Field::of_nodes("leader"),
        Field::plain("last"),
        Field::plain("applied"),
        Field::plain("store"),
        Field::plain("log"),
        Field::of_nodes("in_sync"),
        Field::plain("lacks"),
        Field::plain("rejected"),
        Field::text("is"),
        Field::text("put"),
        Field::text("got"),
    ];

    fn peer(number: usize) -> NodeId {
        NodeId::numbered(number)
    }

    fn number(peer: NodeId) -> usize {
        peer.to_string().trim_start_matches('n').parse().unwrap_or_default()
    }

    fn alarm(name: &str) -> Option<Alarm<Timer>> {
        let timers = [
            ("election", Timer::Election, "has no election timer, because it leads"),
            ("heartbeat", Timer::Heartbeat, "has no heartbeat timer"),
            ("resend", Timer::Resend, "has no resend timer, because it waits for no reply"),
            ("note", Timer::Note, "has no note timer, because its followers know what is acknowledged"),
        ];
        Alarm::find(name, timers)
    }

    fn setting(name: &str, value: &str) -> Option<Setting> {
        match name {
            "rule" => Rule::ALL.into_iter().find(|rule| rule.as_str() == value).map(Setting::Rule),
            "replication" => Replication::ALL.into_iter().find(|mode| mode.as_str() == value).map(Setting::Replication),
            "min-replicas" => value.parse().ok().map(Setting::MinReplicas),
            "lag-timeout" => value.parse().ok().map(Setting::LagTimeout),
            "sticky" => switch(value, "on", "off").map(Setting::Sticky),
            "saves" => switch(value, "by-hand", "at-once").map(Setting::SavesByHand),
            _ => None,
        }
    }

    fn set(settings: &mut Settings, setting: &Setting) {
        match *setting {
            Setting::Rule(rule) => settings.rule = rule,
            Setting::Replication(replication) => settings.replication = replication,
            Setting::MinReplicas(replicas) => settings.min_replicas = Some(replicas),
            Setting::LagTimeout(milliseconds) => settings.lag_timeout = Some(milliseconds),
            Setting::Sticky(on) => settings.unsticky = !on,
            Setting::SavesByHand(on) => settings.saves_by_hand = on,
        }
    }

    fn command(name: &str, words: &mut Words<'_>) -> Result<Option<Own>, String> {
        let number = |words: &mut Words<'_>| {
            let word = words.word()?;
            word.parse::<u64>().map_err(|_| words.wrong(word, "a number"))
        };
        Ok(Some(match name {
            "put" => {
                Own::Write(words.node()?, (words.bytes()?, Some(words.bytes()?)), words.optional(number)?.map(Term))
            }
            "delete" => Own::Write(words.node()?, (words.bytes()?, None), words.optional(number)?.map(Term)),
            "get" => Own::Read(words.node()?, words.bytes()?, words.optional(number)?.map(Offset)),
            "promote" => {
                let node = words.node()?;
                let force = words.optional(|words| match words.word()? {
                    "force" => Ok(true),
                    word => Err(words.wrong(word, "the word force")),
                });
                Own::Promote(node, force?.unwrap_or(false))
            }
            "step-down" => Own::StepDown(words.node()?, words.optional(Words::node)?),
            "verify" => Own::Verify(words.node()?),
            "snapshot" => Own::Snapshot(words.node()?),
            "save" => Own::Save(words.node()?),
            "run" => Own::Run(words.milliseconds()?),
            _ => return Ok(None),
        }))
    }

    fn names(own: &Own) -> Vec<usize> {
        match *own {
            Own::Write(node, ..)
            | Own::Read(node, ..)
            | Own::Promote(node, _)
            | Own::Verify(node)
            | Own::Snapshot(node)
            | Own::Save(node) => vec![node],
            Own::StepDown(node, to) => [node].into_iter().chain(to).collect(),
            Own::Run(_) => Vec::new(),
        }
    }

    fn obey(nodes: &mut Nodes<Self>, own: &Own) -> Result<Answer, String> {
        let (node, what, ask) = match own {
            Own::Write(node, write, term) => {
                (*node, PendingRequest::Write(write.clone()), ask_to_write(write.clone(), *term))
            }
            Own::Read(node, key, after) => {
                (*node, PendingRequest::Read(key.clone()), Ask::Read { key: key.clone(), after: *after })
            }
            Own::Promote(node, force) => (*node, PendingRequest::Other("promote"), Ask::Promote { force: *force }),
            Own::StepDown(node, to) => {
                (*node, PendingRequest::Other("step-down"), Ask::StepDown { to: to.map(Self::peer) })
            }
            Own::Verify(node) => (*node, PendingRequest::Other("verify"), Ask::Verify),
            Own::Snapshot(node) => (*node, PendingRequest::Other("snapshot"), Ask::Snapshot),
            Own::Save(node) => return save(nodes, *node),
            Own::Run(time) => return nodes.run(*time),
        };
        if nodes.machine(node).is_none() {
            return Ok(Answer::is_down(node));
        }
        let script = &mut nodes.own;
        script.next_request += 1;
        let id = RequestId(script.next_request);
        match &what {
            PendingRequest::Write(_) => drop(script.put_results.insert(node, "waits".to_owned())),
            PendingRequest::Read(_) => drop(script.get_results.insert(node, "waits".to_owned())),
            PendingRequest::Other(_) => {}
        }
        script.pending.insert(id, (node, what));
        nodes.step(node, Input::Requested(Command::Ask { id, ask, timeout: REQUEST_TIMEOUT }))?;
        Ok(Answer::Asked)
    }

    fn recover(nodes: &Nodes<Self>, node: usize) -> (Replica, Application) {
        let settings = nodes.node(node).settings;
        let peers = (1..=nodes.began).filter(|peer| *peer != node).map(Self::peer);
        let seed = node as u64 * 1000 + nodes.node(node).boot;
        let usual = Config::new(Self::peer(node), seed, peers);
        // Limit `min_replicas` to the number of followers, because a script may have very few nodes.
        let most = nodes.began.saturating_sub(1);
        let config = Config {
            rule: settings.rule,
            replication: if most == 0 { Replication::Async } else { settings.replication },
            min_replicas: settings.min_replicas.unwrap_or(usual.min_replicas).min(most),
            lag_timeout: settings.lag_timeout.map(Duration::from_millis),
            sticky: !settings.unsticky,
            ..usual
        };
        let machine = Replica::recover(config, nodes.node(node).disk.iter().cloned());
        let application = Application { saves_by_hand: settings.saves_by_hand, ..Application::default() };
        (machine.expect("such settings work, and the records are its own"), application)
    }

    /// Returns the output of the `state` command. Its field `lacks` lists the acknowledged writes that the node does not have. Its field
    /// `rejected` lists the writes that the node saved to a file because of a rollback.
    fn state(nodes: &Nodes<Self>, node: usize) -> Facts {
        nodes.describe(node, |machine, _| {
            let items = machine.store().list(b"", None, usize::MAX).items;
            let store: Vec<_> = items.iter().map(|(key, at)| format!("{}={}", text(key), text(&at.value))).collect();
            let log: Vec<_> = machine.log().after(machine.log().base().at.offset).map(entry_text).collect();
            let script = &nodes.own;
            let last = machine.log().last();
            let lacks = script.acknowledged.iter().filter(|write| !script.checker.chains.holds(last, write.entry));
            let lacks: Vec<_> = lacks.map(|lacking| write_text(&lacking.write)).collect();
            let rejected: Vec<_> = script.rejected.get(&node).into_iter().flatten().map(|(_, text)| text.clone()).collect();
            let is = [("diverged", machine.is_diverged()), ("resyncing", machine.is_resyncing()), ("differs", machine.differs())];
            let is: Vec<_> = is.into_iter().filter(|(_, is)| *is).map(|(word, _)| word.to_owned()).collect();
            let in_sync: Vec<_> = machine.in_sync().iter().copied().map(Self::number).collect();
            json!({
                "state": machine.role().as_str(), "term": machine.term().0, "leader": machine.leader().map(Self::number),
                "last": last.offset.0, "applied": machine.applied().0, "store": list(&store), "log": list(&log), "in_sync": in_sync,
                "lacks": list(&lacks), "rejected": list(&rejected), "is": list(&is),
                "put": script.put_results.get(&node), "got": script.get_results.get(&node),
            })
        })
    }

    fn asks(application: &mut Application, _: &Replica) -> Vec<Command> {
        application.saved.drain(..).map(|fork| Command::Saved { fork }).collect()
    }

    fn on_event(
        &mut self,
        node: usize,
        machine: &Replica,
        application: &mut Application,
        event: Event,
    ) -> Result<(), String> {
        self.checker.on_event(Self::peer(node), &event)?;
        match event {
            Event::Answered { id, answer } => self.on_answer(node, machine, id, &answer)?,
            Event::Rejected(rejected) if application.saves_by_hand => application.waiting.push(rejected),
            Event::Rejected(rejected) => {
                self.save_rejected(node, &rejected);
                application.saved.push(rejected.fork);
            }
            Event::RoleChanged { role: RoleName::Leader, term, .. } => {
                self.checker.on_leader(Self::peer(node), term, Some(machine))?;
            }
            Event::RoleChanged { .. }
            | Event::Cut { .. }
            | Event::InSync { .. }
            | Event::Resync { .. }
            | Event::Differs { .. }
            | Event::PeerDown { .. }
            | Event::PeerUp { .. } => {}
        }
        Ok(())
    }

    fn on_durable(&mut self, node: usize, records: &[Record]) -> Result<(), String> {
        self.checker.on_durable(Self::peer(node), records)
    }

    fn on_settled(&mut self, node: usize, machine: &Replica, _: &mut Application) -> Result<(), String> {
        let own = Guarantees::of(machine.config());
        let all = *self.guarantees.get_or_insert(own);
        self.guarantees =
            Some(Guarantees { votes: all.votes && own.votes, is_lossless: all.is_lossless && own.is_lossless });
        self.checker.guarantees =
            if self.is_wiped { Guarantees::default() } else { self.guarantees.unwrap_or_default() };
        self.check_count += 1;
        self.checker.on_settled(Time::after_epoch(Duration::from_micros(self.check_count)), Self::peer(node), machine)
    }

    /// Returns the changes of the node's log since the last call, or `None` if the log is unchanged.
    fn look(&mut self, node: usize, machine: &Replica) -> Option<Look> {
        let log = machine.log();
        let base = log.base().at.offset;
        let all: Vec<&Entry> = log.after(base).collect();
        let (had_first, had) = self.shown_logs.entry(node).or_insert((Offset(1), Vec::new()));
        let same = |entry: &&&Entry| {
            let place = entry.position.offset.0.checked_sub(had_first.0);
            place.and_then(|place| had.get(place as usize)) == Some(&entry.position)
        };
        let kept = all.iter().take_while(same).count();
        let is_as_shown = *had_first == base.next() && kept == all.len() && kept == had.len();
        if is_as_shown {
            return None;
        }
        let entries: Vec<_> = all[kept..].iter().map(|entry| entry_facts(entry)).collect();
        let keep = base.0 + kept as u64;
        *had_first = base.next();
        *had = all.iter().map(|entry| entry.position).collect();
        let first = base.next().0;
        Some(Look::new("log", facts([("first", json!(first)), ("keep", json!(keep)), ("entries", json!(entries))])))
    }

    fn on_crashed(&mut self, node: usize) {
        self.checker.on_crashed(Self::peer(node));
        self.pending.retain(|_, (requester, _)| *requester != node);
    }

    fn on_wiped(&mut self, node: usize) {
        self.checker.on_wiped(Self::peer(node));
        self.rejected.remove(&node);
        self.is_wiped = true;
    }

    fn take_late(&mut self) -> Vec<Late> {
        std::mem::take(&mut self.late)
    }

    /// Returns the acknowledged writes that every running node lacks. Returns an empty list while no node is running.
    fn lost_writes(nodes: &Nodes<Self>) -> Vec<LostWrite> {
        let script = &nodes.own;
        let runs = nodes.machines().next().is_some();
        let is_lost = |write: &&Acknowledged| {
            runs && !nodes.machines().any(|machine| script.checker.chains.holds(machine.log().last(), write.entry))
        };
        script.acknowledged.iter().filter(is_lost).map(|write| lost_write(nodes, write)).collect()
    }

    fn check(nodes: &Nodes<Self>) -> Result<(), String> {
        invariants::one_leader_a_term(nodes.machines())?;
        for a in nodes.settled() {
            for b in nodes.settled() {
                invariants::logs_match(a, b)?;
            }
        }
        Ok(())
    }
}

impl ReplicaScript {
    fn on_answer(
        &mut self,
        node: usize,
        machine: &Replica,
        id: RequestId,
        answer: &Result<Told, RequestError>,
    ) -> Result<(), String> {
        let Some((_, what)) = self.pending.remove(&id) else { return Ok(()) };
        let (name, about) = match &what {
            PendingRequest::Write(write) => {
                (if write.1.is_some() { "put" } else { "delete" }, json!(write_text(write)))
            }
            PendingRequest::Read(key) => ("get", json!(String::from_utf8_lossy(key))),
            PendingRequest::Other(name) => (*name, Value::Bool(true)),
        };
        let mut details = facts([("id", json!(node)), (name, about)]);
        let status = answer.as_ref().map_or_else(error_name, |_| "acknowledged").to_owned();
        match (&what, answer) {
            (PendingRequest::Write(write), Ok(Told::Written { term, offset, acks, .. })) => {
                let peer = Self::peer(node);
                let entry = self.checker.on_acknowledged(peer, Some(machine), (*term, *offset), *acks, write)?;
                self.acknowledged.push(Acknowledged { node, entry, write: write.clone() });
                details.extend(facts([("term", json!(term.0)), ("offset", json!(offset.0)), ("acks", json!(acks))]));
            }
            (PendingRequest::Read(key), Ok(Told::Value { value, offset, lag, .. })) => {
                self.checker.on_read(Self::peer(node), key, value.as_ref(), *offset)?;
                let value = value.as_ref().map(|value| String::from_utf8_lossy(value).into_owned());
                let lag = lag.map(|lag| lag.as_millis() as u64);
                self.get_results.insert(node, value.clone().unwrap_or_else(|| "nothing".to_owned()));
                details.extend(facts([("value", json!(value)), ("offset", json!(offset.0)), ("lag_ms", json!(lag))]));
            }
            (PendingRequest::Other(_), Ok(Told::HandedOver { to })) => {
                details.insert("to".to_owned(), json!(Self::number(*to)));
            }
            (PendingRequest::Other(_), Ok(Told::Promoted { term, may_lose, .. })) => {
                details.extend(facts([("term", json!(term.0)), ("may_lose", json!(may_lose))]));
            }
            (PendingRequest::Other(_), Ok(Told::Verified { at, followers, .. })) => {
                let differ: Vec<_> =
                    followers.iter().filter(|(_, same)| !**same).map(|(id, _)| Self::number(*id)).collect();
                details.extend(object(json!({ "at": at.0, "compared": followers.len(), "differ": differ })));
            }
            (PendingRequest::Other(_), Ok(Told::Done)) => {}
            (_, Ok(other)) => return Err(format!("node {node} gave the unexpected answer {other:?} to {what:?}")),
            (_, Err(error)) => {
                details.insert("error".to_owned(), json!(error.to_string()));
            }
        }
        match (&what, answer) {
            (PendingRequest::Write(_), _) => drop(self.put_results.insert(node, status)),
            (PendingRequest::Read(_), Err(_)) => drop(self.get_results.insert(node, status)),
            (PendingRequest::Read(_) | PendingRequest::Other(_), _) => {}
        }
        self.late.push(Late { ok: answer.is_ok(), facts: details });
        Ok(())
    }

    /// Adds the writes that a rollback discards to the node's simulated file. Skips the writes that the file already contains.
    fn save_rejected(&mut self, node: usize, rejected: &Rejected) {
        let file = self.rejected.entry(node).or_default();
        for write in &rejected.writes {
            if file.iter().all(|(at, _)| *at != write.position) {
                let text = match &write.operation {
                    Operation::Set { key, value, .. } => write_text(&(key.clone(), Some(value.clone()))),
                    Operation::Delete { key, .. } => write_text(&(key.clone(), None)),
                    Operation::InitCluster { .. } => continue,
                };
                file.push((write.position, text));
            }
        }
    }
}

/// Runs the `save` command: saves the writes that the node must roll back, and then allows the rollback to proceed.
fn save(nodes: &mut Nodes<ReplicaScript>, node: usize) -> Result<Answer, String> {
    let Some(up) = nodes.up_mut(node) else { return Ok(Answer::is_down(node)) };
    let waiting = std::mem::take(&mut up.application.waiting);
    if waiting.is_empty() {
        return Ok(Answer::not_now(format!("node {node} has no rejected writes to save")));
    }
    for rejected in waiting {
        nodes.own.save_rejected(node, &rejected);
        nodes.step(node, Input::Requested(Command::Saved { fork: rejected.fork }))?;
    }
    Ok(Answer::Done)
}

/// Describes a lost write. Also names any stopped node that has the write on disk, and any node that saved it during a rollback.
fn lost_write(nodes: &Nodes<ReplicaScript>, Acknowledged { node, entry, write }: &Acknowledged) -> LostWrite {
    let script = &nodes.own;
    let has_rejected = |(_, writes): &(&usize, &Vec<(Position, String)>)| writes.iter().any(|(at, _)| at == entry);
    let rejected: Vec<_> = script.rejected.iter().filter(has_rejected).map(|(node, _)| *node).collect();
    let on_disk = |node: &usize| script.checker.chains.holds(script.checker.last(ReplicaScript::peer(*node)), *entry);
    let stopped: Vec<_> =
        nodes.numbers().into_iter().filter(|node| nodes.machine(*node).is_none()).filter(on_disk).collect();
    let term = entry.epoch.term.0;
    let offset = entry.offset.0;
    let operation = match write {
        (_, Some(_)) => write_text(write),
        (key, None) => format!("the deletion of {}", String::from_utf8_lossy(key)),
    };
    let names = |nodes: &[usize]| nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(", ");
    let mut text = format!("n{node} acknowledged {operation} (offset {offset}, term {term}), and ");
    if stopped.is_empty() {
        text += "no running node has it";
    } else {
        text += &format!("only stopped nodes have it: {}", names(&stopped));
    }
    if !rejected.is_empty() {
        text += &format!("; it is in the rejected writes of {}", names(&rejected));
    }
    let facts = object(json!({
        "id": node, "write": write_text(write), "term": term, "offset": offset, "stopped": stopped, "rejected": rejected,
    }));
    LostWrite { facts, text }
}

/// Returns `words` as a JSON array. An empty list becomes null, which `expect` calls `none`.
fn list(words: &[String]) -> Value {
    if words.is_empty() { Value::Null } else { json!(words) }
}

fn write_text((key, value): &Write) -> String {
    let key = String::from_utf8_lossy(key);
    value.as_ref().map_or_else(|| format!("-{key}"), |value| format!("{key}={}", String::from_utf8_lossy(value)))
}

/// Returns the short name of an error for script output.
const fn error_name(error: &RequestError) -> &'static str {
    match error {
        RequestError::NotLeader { .. } => "not leader",
        RequestError::TermMoved { .. } => "term moved",
        RequestError::HandingOver => "handing over",
        RequestError::Unheard(_) => "unheard",
        RequestError::TooFewReplicas { .. } => "too few replicas",
        RequestError::NotEnoughCopies { .. } => "not enough copies",
        RequestError::OutcomeUnknown => "outcome unknown",
        RequestError::Overloaded => "overloaded",
        RequestError::NotThere { .. } => "not there",
        RequestError::Resyncing => "resyncing",
        RequestError::NoData => "no data",
        RequestError::Unconfirmed => "unconfirmed",
        RequestError::Behind { .. } => "behind",
        RequestError::NoSuccessor => "no successor",
        RequestError::NoMajority => "no majority",
        RequestError::TooLate => "too late",
        RequestError::NoSuchPeer(_) => "no such peer",
    }
}
