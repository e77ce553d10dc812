//! Prints the events of the election and of the command, as text or as JSON.

use serde_json::{Value, json};

use crate::bully::{Event, Id, Rule};
use crate::command::events::Events;
use crate::command::{Failure, Output};

/// Prints events without blocking on a slow reader. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Reporter {
    pub(super) events: Events,
    json: bool,
    id: Id,
    rule: Rule,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommandExit {
    Code(i32),
    Signal(i32),
}

/// The process that caused a command to exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndedBy {
    /// The command exited by itself.
    Itself,
    /// The node terminated the command, for example because the node lost its leadership or is shutting down.
    Elector,
    /// The guard process (a watchdog) terminated the command, because the leader's lease was not renewed in time.
    Guard,
}

impl Reporter {
    /// Starts the thread that prints the events of node `id`.
    pub(super) fn start(output: &Output, id: Id, rule: Rule) -> Result<Self, Failure> {
        Ok(Self { events: Events::of_node(output)?, json: output.is_json(), id, rule })
    }

    pub(super) fn event(&self, event: &Event) {
        let (id, rule) = (self.id, self.rule);
        match *event {
            Event::Election { reason } => {
                let reason = reason.name(rule);
                self.print(&json!({ "event": "election", "id": id.0, "reason": reason }), || {
                    format!("node {id} starts an election ({reason})")
                });
            }
            Event::Leader { leader, term, reason } => {
                let reason = reason.name(rule);
                let json = json!({ "event": "leader", "leader": leader.0, "term": term.0, "reason": reason });
                self.print(&json, || format!("node {leader} leads, term {} ({reason})", term.0));
            }
            Event::StepDown { term, reason } => {
                let reason = reason.name(rule);
                let json = json!({ "event": "step_down", "id": id.0, "term": term.0, "reason": reason });
                self.print(&json, || format!("node {id} steps down, term {} ({reason})", term.0));
            }
            Event::PeerDown { peer } => {
                self.print(&json!({ "event": "peer_down", "peer": peer.0 }), || format!("node {peer} is down"));
            }
            Event::PeerUp { peer } => {
                self.print(&json!({ "event": "peer_up", "peer": peer.0 }), || format!("node {peer} is up"));
            }
        }
    }

    pub(super) fn command_started(&self, term: u64, pid: i32) {
        let json = json!({ "event": "command_started", "term": term, "pid": pid });
        self.print(&json, || format!("command started, term {term}, process {pid}"));
    }

    /// Reports that the command and all its descendants have exited.
    pub(super) fn command_ended(&self, term: u64, exit: Option<CommandExit>, by: EndedBy) {
        let cause = match by {
            EndedBy::Itself => "itself",
            EndedBy::Elector => "elector",
            EndedBy::Guard => "guard",
        };
        let (code, signal) = match exit {
            Some(CommandExit::Code(code)) => (Some(code), None),
            Some(CommandExit::Signal(signal)) => (None, Some(signal)),
            None => (None, None),
        };
        let json = json!({ "event": "command_ended", "term": term, "exit": code, "signal": signal, "by": cause });
        self.print(&json, || {
            let how = match exit {
                Some(CommandExit::Code(code)) => format!("exit code {code}"),
                Some(CommandExit::Signal(signal)) => format!("signal {signal}"),
                None => "unknown exit code".to_owned(),
            };
            match by {
                EndedBy::Itself => format!("command ended by itself, term {term}: {how}"),
                EndedBy::Elector => format!("command ended by bully-elect, term {term}: {how}"),
                EndedBy::Guard => format!("command ended by its guard, term {term}: {how}"),
            }
        });
    }

    fn print(&self, json: &Value, text: impl FnOnce() -> String) {
        self.events.put(if self.json { json.to_string() } else { text() });
    }
}
