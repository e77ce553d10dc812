//! Script support for Raft, without the key-value store.
//!
//! The application state of each node is the list of its applied commands. After each script command, the simulator checks the
//! [`invariants`], and also checks all events reported so far. While the script holds back a node's disk writes, the node commits nothing
//! that depends on those writes. The code is divided as follows:
//!
//! - this module: implements the interface of [`script`](crate::script) for Raft;
//! - `node`: the commands, the options and the application state of a node;
//! - `writes`: a node's handling of its clients' writes;
//! - `play`: executes the commands.

use std::collections::BTreeSet;

use netbelt_protocols::raft::{self, Change, Event, Index, Payload, Raft, Record, RoleName, Timer, invariants};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::trace::facts::{Facts, Label, Look, facts};
use serde_json::json;

use crate::raft::checker::check_pairs;
use crate::raft::observe::{EntryLabel, MESSAGE_TYPES, is_called};
use crate::script::{Alarm, Answer, Field, Late, Nodes, Scripted, Words, settings, switch};

mod node;
mod play;
mod writes;

pub use node::RaftScript;
use node::{Application, Own, Setting, Settings, decode, encode, number};

impl Scripted for RaftScript {
    type Machine = Raft;
    type Setting = Setting;
    type Settings = Settings;
    type Application = Application;
    type Own = Own;

    const NODES: &'static str = "nodes COUNT [prevote=off] [checkquorum=off] [maxappend=BYTES] [N:OPTION=..]";
    const FIRE: &'static str = "fire N election|heartbeat";
    const OWN: &'static [&'static str] = &[
        "propose N TEXT",
        "write N TEXT",
        "read N",
        "snapshot N",
        "transfer N M",
        "add N [OPTION=..]",
        "remove N",
        "progress N",
    ];
    const OPTIONS: &'static str = "prevote=on|off, checkquorum=on|off and maxappend=BYTES";
    const MESSAGE_TYPES: &'static [&'static str] = MESSAGE_TYPES;
    /// The fields that the `expect` command can check: all fields that the `state` command prints, plus `terms` (the terms of the log entries)
    /// and `read` (the result of the latest read).
    const FIELDS: &'static [Field] = &[
        Field::plain("up"),
        Field::plain("state"),
        Field::plain("pre_vote"),
        Field::plain("term"),
        Field::of_nodes("leader"),
        Field::of_nodes("voted_for"),
        Field::plain("commit"),
        Field::plain("applied"),
        Field::plain("first"),
        Field::plain("last"),
        Field::plain("terms"),
        Field::plain("durable"),
        Field::of_nodes("members"),
        Field::of_nodes("learners"),
        Field::text("data"),
        Field::text("read"),
    ];

    fn peer(number: usize) -> NodeId {
        NodeId::numbered(number)
    }

    fn number(peer: NodeId) -> usize {
        number(peer)
    }

    fn is_called(message: &raft::Message, name: &str) -> bool {
        is_called(message, name)
    }

    fn alarm(name: &str) -> Option<Alarm<Timer>> {
        let timers = [
            ("election", Timer::Election, "has no election timer, because it leads or has no vote"),
            ("heartbeat", Timer::Heartbeat, "has no heartbeat timer, because it does not lead"),
        ];
        Alarm::find(name, timers)
    }

    fn setting(name: &str, value: &str) -> Option<Setting> {
        match name {
            "prevote" => switch(value, "on", "off").map(Setting::PreVote),
            "checkquorum" => switch(value, "on", "off").map(Setting::CheckQuorum),
            "maxappend" => value.parse().ok().filter(|bytes| *bytes > 0).map(Setting::MaxAppend),
            _ => None,
        }
    }

    fn set(settings: &mut Settings, setting: &Setting) {
        match *setting {
            Setting::PreVote(on) => settings.pre_vote = on,
            Setting::CheckQuorum(on) => settings.check_quorum = on,
            Setting::MaxAppend(bytes) => settings.max_append = Some(bytes),
        }
    }

    fn command(name: &str, words: &mut Words<'_>) -> Result<Option<Own>, String> {
        Ok(Some(match name {
            "propose" => words.node_and_text("TEXT").map(|(node, text)| Own::Propose(node, text))?,
            "write" => words.node_and_text("TEXT").map(|(node, text)| Own::Write(node, text))?,
            "read" => Own::Read(words.node()?),
            "snapshot" => Own::Snapshot(words.node()?),
            "transfer" => Own::Transfer(words.node()?, words.node()?),
            "add" => Own::Add(words.node()?, settings::<Self>(words)?),
            "remove" => Own::Remove(words.node()?),
            "progress" => Own::Progress(words.node()?),
            _ => return Ok(None),
        }))
    }

    fn names(own: &Own) -> Vec<usize> {
        match *own {
            Own::Propose(node, _)
            | Own::Write(node, _)
            | Own::Read(node)
            | Own::Snapshot(node)
            | Own::Remove(node)
            | Own::Progress(node) => {
                vec![node]
            }
            Own::Transfer(node, to) => vec![node, to],
            Own::Add(..) => Vec::new(),
        }
    }

    fn only_looks(own: &Own) -> bool {
        matches!(own, Own::Progress(_))
    }

    fn repeats(own: &Own) -> Facts {
        match own {
            Own::Propose(node, text) => facts([("id", json!(node)), ("propose", json!(text))]),
            Own::Progress(node) => facts([("id", json!(node))]),
            Own::Write(..) | Own::Read(_) | Own::Snapshot(_) | Own::Transfer(..) | Own::Add(..) | Own::Remove(_) => {
                Facts::new()
            }
        }
    }

    fn obey(nodes: &mut Nodes<Self>, own: &Own) -> Result<Answer, String> {
        match *own {
            Own::Propose(node, ref text) => play::propose(nodes, node, text),
            Own::Write(node, ref text) => play::write(nodes, node, text),
            Own::Read(node) => play::request(nodes, node, |ticket| raft::Command::Read { ticket }),
            Own::Snapshot(node) => play::snapshot(nodes, node),
            Own::Transfer(node, to) => {
                play::request(nodes, node, |ticket| raft::Command::Transfer { ticket, to: Some(Self::peer(to)) })
            }
            Own::Add(node, ref settings) => play::add(nodes, node, settings),
            Own::Remove(node) => play::change(nodes, Change::Remove { node: Self::peer(node) }),
            Own::Progress(node) => Ok(play::progress(nodes, node)),
        }
    }

    fn recover(nodes: &Nodes<Self>, node: usize) -> (Raft, Application) {
        node::recover(nodes.node(node), node, nodes.began)
    }

    /// `pre_vote` appears only during a pre-vote. `durable` is the last log index on the disk, and appears only while the script holds
    /// back disk writes.
    fn state(nodes: &Nodes<Self>, node: usize) -> Facts {
        let mut state = nodes.describe(node, |raft, application| {
            let log = raft.log();
            let hard = raft.hard_state();
            let all = raft.configuration().members();
            let first = log.first_index();
            let last = log.last().index;
            let entries: Vec<_> = log.between(first.prev(), last).iter().map(EntryLabel::new).collect();
            let members: BTreeSet<_> = all.keys().copied().map(number).collect();
            let learners: BTreeSet<_> = all.iter().filter(|(_, one)| !one.voter).map(|(id, _)| number(*id)).collect();
            let mut state = json!({
                "state": raft.role().as_str(), "term": hard.current_term.0, "leader": raft.leader().map(number),
                "voted_for": hard.voted_for.map(number), "commit": application.commit.0, "applied": application.applied.0,
                "first": first.0, "last": last.0, "log": entries, "members": members, "learners": learners, "data": application.data,
            });
            if raft.role() == RoleName::PreCandidate {
                state["pre_vote"] = json!(true);
            }
            state
        });
        state.extend(nodes.durable(node).map(|stored| ("durable".to_owned(), json!(stored.log().last().index.0))));
        state
    }

    fn field(nodes: &Nodes<Self>, node: usize, name: &str) -> Option<String> {
        let state = || Self::state(nodes, node);
        match name {
            "pre_vote" => Some(state().contains_key("pre_vote").to_string()),
            "durable" => Some(state().get("durable").map_or("all".to_owned(), ToString::to_string)),
            "terms" => {
                let entries = state()["log"].as_array().cloned().unwrap_or_default();
                Some(entries.iter().map(|entry| entry["term"].to_string()).collect::<Vec<_>>().join(","))
            }
            "read" => Some(nodes.own.latest_reads.get(&node).map_or("waits", String::as_str).to_owned()),
            _ => None,
        }
    }

    fn asks(application: &mut Application, raft: &Raft) -> Vec<raft::Command> {
        if raft.last_applied() != application.applied {
            return Vec::new();
        }
        let data = &application.data;
        let offer = |(to, number)| raft::Command::OfferChunk { to, number, data: encode(data), done: true };
        application.requested_chunks.drain(..).map(offer).collect()
    }

    fn on_event(&mut self, node: usize, raft: &Raft, state: &mut Application, event: Event) -> Result<(), String> {
        state.writes.on_event(&event);
        match event {
            Event::Committed(entries) => {
                for entry in entries {
                    if let Payload::Command(command) = &entry.payload {
                        state.data.push(String::from_utf8_lossy(command).into_owned());
                    }
                    state.applied = entry.position.index;
                }
            }
            Event::ReadReady { ref tickets } | Event::Dropped { ref tickets } => {
                for ticket in tickets {
                    if state.pending_reads.remove(ticket) {
                        self.answer(node, matches!(event, Event::ReadReady { .. }).then_some(state));
                    }
                }
            }
            Event::Proposed { .. } | Event::SteppedDown { .. } => {}
            Event::RoleChanged { role: RoleName::Leader, term, .. } => {
                self.checker.on_leader(NodeId::numbered(node), term, Some(raft))?;
            }
            Event::RoleChanged { .. } | Event::ConfigurationChanged(_) | Event::ChunksUnwanted { .. } => {}
            Event::Refused { ticket, why } => {
                state.pending_reads.remove(&ticket);
                self.refused.insert(ticket, why);
            }
            Event::ChunkWanted { to, number } => state.requested_chunks.push((to, number)),
            Event::Chunk { number, data } => {
                if number == 0 {
                    state.incoming.clear();
                }
                state.incoming.push(data);
            }
            Event::Restored { last } => {
                state.applied = last.index;
                state.data = decode(&std::mem::take(&mut state.incoming));
            }
        }
        Ok(())
    }

    fn on_durable(&mut self, node: usize, records: &[Record]) -> Result<(), String> {
        self.checker.on_durable(NodeId::numbered(node), records)
    }

    /// Returns the changes of the node's log since the last call, or `None` if the log is unchanged.
    fn look(&mut self, node: usize, raft: &Raft) -> Option<Look> {
        let log = raft.log();
        let first = log.first_index();
        let last = log.last().index;
        // If two logs have the same term at an index, they are identical up to that index (Raft §5.3, Log Matching).
        let (had_first, had) = self.shown_logs.entry(node).or_insert((1, Vec::new()));
        let same = |index: &u64| {
            let place = index.checked_sub(*had_first).and_then(|place| had.get(place as usize));
            place.copied() == log.position(Index(*index)).map(|at| at.term.0)
        };
        let keep = (first.0..=last.0).rev().find(same).unwrap_or(first.0 - 1);
        let kept = (keep + 1).saturating_sub(*had_first) as usize;
        if first.0 == *had_first && kept == had.len() && keep == last.0 {
            return None;
        }
        let entries: Vec<_> = log.between(Index(keep), last).iter().map(EntryLabel::new).collect();
        let all = log.between(first.prev(), last);
        *had_first = first.0;
        *had = all.iter().map(|entry| entry.position.term.0).collect();
        Some(Look::new("log", facts([("first", json!(first.0)), ("keep", json!(keep)), ("entries", json!(entries))])))
    }

    fn on_settled(&mut self, node: usize, raft: &Raft, state: &mut Application) -> Result<(), String> {
        if state.commit == raft.commit_index() {
            return Ok(());
        }
        state.commit = raft.commit_index();
        self.checker.on_commit(NodeId::numbered(node), raft)
    }

    fn on_idle(nodes: &mut Nodes<Self>, node: usize) -> Result<(), String> {
        play::serve_writes(nodes, node)
    }

    fn on_application_message(application: &mut Application, from: usize, message: &Label) {
        application.writes.on_message(from, message);
    }

    fn on_crashed(&mut self, node: usize) {
        self.checker.on_restart(NodeId::numbered(node));
    }

    fn on_wiped(&mut self, node: usize) {
        self.checker.on_wiped(NodeId::numbered(node));
    }

    fn take_late(&mut self) -> Vec<Late> {
        std::mem::take(&mut self.answers)
    }

    fn check(nodes: &Nodes<Self>) -> Result<(), String> {
        invariants::election_safety(nodes.machines())?;
        check_pairs(&nodes.settled().collect::<Vec<_>>())
    }
}
