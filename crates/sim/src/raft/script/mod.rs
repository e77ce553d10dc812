//! Script support for Raft, without the key-value store.
//!
//! The application state of each node is the list of its applied commands. After each script command, the simulator checks the
//! [`invariants`], and also checks all events reported so far. While the script holds back a node's disk writes, the node commits nothing
//! that depends on those writes. The code is divided as follows:
//!
//! - this module: implements the interface of [`script`](crate::script) for Raft;
//! - `node`: the options and the application state of a node;
//! - `command` parses the Raft-specific commands, and `play` executes them;
//! - `view`: formats the state of nodes.

use serde_json::json;

use crate::observe::{Facts, Look, facts};
use crate::raft::observe::{EntryLabel, MESSAGE_TYPES, is_called};
use crate::script::{Alarm, Answer, Field, Late, Nodes, Scripted, Words};
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft::{self, Event, Index, Payload, Raft, Record, RoleName, Timer, invariants};

mod command;
mod node;
mod play;
mod view;

use command::Own;
use node::{Application, ReadAnswer, RequestKind, Setting, Settings, decode, encode};

pub use node::RaftScript;

impl Scripted for RaftScript {
    type Machine = Raft;
    type Setting = Setting;
    type Settings = Settings;
    type Application = Application;
    type Own = Own;

    const NODES: &'static str = "nodes COUNT [prevote=off] [checkquorum=off] [maxappend=BYTES] [N:OPTION=..]";
    const FIRE: &'static str = "fire N election|heartbeat";
    const OWN: &'static [&'static str] = command::USAGES;
    const OPTIONS: &'static str = "prevote=on|off, checkquorum=on|off and maxappend=BYTES";
    const MESSAGE_TYPES: &'static [&'static str] = MESSAGE_TYPES;
    const FIELDS: &'static [Field] = view::FIELDS;

    fn peer(number: usize) -> NodeId {
        NodeId::numbered(number)
    }

    fn number(peer: NodeId) -> usize {
        node::number(peer)
    }

    fn is_called(message: &raft::Message, name: &str) -> bool {
        is_called(message, name)
    }

    fn alarm(name: &str) -> Option<Alarm<Timer>> {
        let (timer, unset) = match name {
            "election" => (Timer::Election, "has no election timer, because it leads or has no vote"),
            "heartbeat" => (Timer::Heartbeat, "has no heartbeat timer, because it does not lead"),
            _ => return None,
        };
        Some(Alarm { timer, unset })
    }

    fn setting(name: &str, value: &str) -> Option<Setting> {
        Setting::parse(name, value)
    }

    fn set(settings: &mut Settings, setting: &Setting) {
        settings.set(*setting);
    }

    fn command(name: &str, words: &mut Words<'_>) -> Result<Option<Own>, String> {
        command::parse(name, words)
    }

    fn names(own: &Own) -> Vec<usize> {
        match *own {
            Own::Propose(node, _) | Own::Read(node) | Own::Snapshot(node) | Own::Remove(node) | Own::Progress(node) => {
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
            Own::Read(_) | Own::Snapshot(_) | Own::Transfer(..) | Own::Add(..) | Own::Remove(_) => Facts::new(),
        }
    }

    fn obey(nodes: &mut Nodes<Self>, own: &Own) -> Result<Answer, String> {
        match *own {
            Own::Propose(node, ref text) => play::propose(nodes, node, text),
            Own::Read(node) => play::read(nodes, node),
            Own::Snapshot(node) => play::snapshot(nodes, node),
            Own::Transfer(node, to) => play::transfer(nodes, node, to),
            Own::Add(node, ref settings) => play::add(nodes, node, settings),
            Own::Remove(node) => play::remove(nodes, node),
            Own::Progress(node) => Ok(view::progress(nodes, node)),
        }
    }

    fn recover(nodes: &Nodes<Self>, node: usize) -> (Raft, Application) {
        node::recover(nodes.node(node), node, nodes.began)
    }

    fn state(nodes: &Nodes<Self>, node: usize) -> Facts {
        view::state(nodes, node)
    }

    fn field(nodes: &Nodes<Self>, node: usize, name: &str) -> Option<String> {
        view::field(nodes, node, name)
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
        match event {
            Event::Committed(entries) => {
                for entry in entries {
                    if let Payload::Command(command) = &entry.payload {
                        state.data.push(String::from_utf8_lossy(command).into_owned());
                    }
                    state.applied = entry.position.index;
                }
            }
            Event::Proposed { ticket, .. } | Event::SteppedDown { ticket } => {
                state.pending.remove(&ticket);
            }
            Event::ReadReady { tickets } => {
                for ticket in tickets {
                    if let Some(RequestKind::Read) = state.pending.remove(&ticket) {
                        self.answer(ReadAnswer { node, found: Some((state.applied.0, state.data.clone())) });
                    }
                }
            }
            Event::Dropped { tickets } => {
                for ticket in tickets {
                    if let Some(RequestKind::Read) = state.pending.remove(&ticket) {
                        self.answer(ReadAnswer { node, found: None });
                    }
                }
            }
            Event::RoleChanged { role: RoleName::Leader, term, .. } => {
                self.checker.on_leader(NodeId::numbered(node), term, Some(raft))?;
            }
            Event::RoleChanged { .. } | Event::ConfigurationChanged(_) | Event::ChunksUnwanted { .. } => {}
            Event::Refused { ticket, why } => {
                state.pending.remove(&ticket);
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
        let (first, last) = (log.first_index(), log.last().index);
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
        (*had_first, *had) = (first.0, all.iter().map(|entry| entry.position.term.0).collect());
        Some(Look::new("log", facts([("first", json!(first.0)), ("keep", json!(keep)), ("entries", json!(entries))])))
    }

    fn on_settled(&mut self, node: usize, raft: &Raft, state: &mut Application) -> Result<(), String> {
        if state.commit == raft.commit_index() {
            return Ok(());
        }
        state.commit = raft.commit_index();
        self.checker.on_commit(NodeId::numbered(node), raft)
    }

    fn on_crashed(&mut self, node: usize) {
        self.checker.on_restart(NodeId::numbered(node));
    }

    fn on_wiped(&mut self, node: usize) {
        self.checker.on_wiped(NodeId::numbered(node));
    }

    fn take_late(&mut self) -> Vec<Late> {
        std::mem::take(&mut self.answers).into_iter().map(view::late).collect()
    }

    fn check(nodes: &Nodes<Self>) -> Result<(), String> {
        invariants::election_safety(nodes.machines())?;
        for a in nodes.settled() {
            for b in nodes.settled() {
                invariants::log_matching(a, b)?;
                invariants::committed_agree(a, b)?;
                invariants::leader_completeness(a, b)?;
            }
        }
        Ok(())
    }
}
