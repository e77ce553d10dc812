//! Prints the events of the election, the command and the addresses, as text or as JSON.

use std::net::IpAddr;

use netbelt_cli::events::Events;
use netbelt_cli::{Failure, Output};
use netbelt_client::documents::stamped;
use netbelt_protocols::bully::{Event, Id, Rule, Term};
use serde_json::{Value, json};

use crate::guard::protocol::CommandExit;

/// A change of the command.
#[derive(Clone, Debug)]
pub(super) enum Report {
    Started {
        pid: i32,
    },
    /// A planned handover has begun.
    Stopping,
    CheckFailed {
        why: String,
        in_a_row: u32,
    },
    Ended {
        exit: Option<CommandExit>,
        by: EndedBy,
    },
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
    /// The node terminated the command, because it failed its check.
    Check,
}

/// Prints events without blocking on a slow reader. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Reporter {
    pub(super) events: Events,
    json: bool,
    id: Id,
    rule: Rule,
}

impl Reporter {
    /// Starts the thread that prints the events of node `id`.
    pub(super) fn start(output: &Output, id: Id, rule: Rule) -> Result<Self, Failure> {
        Ok(Self { events: Events::of_node(output)?, json: output.is_json(), id, rule })
    }

    pub(super) fn event(&self, event: &Event, last_term: Term) {
        let id = self.id;
        let rule = self.rule;
        match *event {
            Event::Election { reason } => {
                let reason = reason.name(rule);
                let json = json!({
                    "event": "election", "id": id.0, "reason": reason, "role": "candidate", "leaderId": null, "term": last_term.0,
                });
                self.print(json, || format!("node {id} starts an election ({reason})"));
            }
            Event::Leader { leader, term, reason } => {
                let reason = reason.name(rule);
                let role = if leader == id { "leader" } else { "follower" };
                let json = json!({
                    "event": "leader", "leader": leader.0, "term": term.0, "reason": reason, "role": role, "leaderId": leader.0,
                });
                self.print(json, || format!("node {leader} leads, term {} ({reason})", term.0));
            }
            Event::StepDown { term, reason } => {
                let reason = reason.name(rule);
                let json = json!({
                    "event": "step_down", "id": id.0, "term": term.0, "reason": reason, "role": "follower", "leaderId": null,
                });
                self.print(json, || format!("node {id} steps down, term {} ({reason})", term.0));
            }
            Event::Handover { .. } => {} // the supervisor reports it when the command gets its signal
            Event::PeerDown { peer } => {
                self.print(json!({ "event": "peer_down", "peer": peer.0 }), || format!("node {peer} is down"));
            }
            Event::PeerUp { peer } => {
                self.print(json!({ "event": "peer_up", "peer": peer.0 }), || format!("node {peer} is up"));
            }
        }
    }

    pub(super) fn command(&self, term: u64, report: Report) {
        match report {
            Report::Started { pid } => {
                let json = json!({ "event": "command_started", "term": term, "pid": pid });
                self.print(json, || format!("command started, term {term}, process {pid}"));
            }
            Report::Stopping => {
                let json = json!({ "event": "command_stopping", "term": term });
                self.print(json, || format!("command stopping for a handover, term {term}"));
            }
            Report::CheckFailed { why, in_a_row } => {
                let json = json!({ "event": "check_failed", "term": term, "failures": in_a_row, "message": why });
                self.print(json, || format!("check failed ({in_a_row} in a row), term {term}: {why}"));
            }
            Report::Ended { exit, by } => self.command_ended(term, exit, by),
        }
    }

    fn command_ended(&self, term: u64, exit: Option<CommandExit>, by: EndedBy) {
        let (cause, who) = match by {
            EndedBy::Itself => ("itself", "itself"),
            EndedBy::Elector => ("elector", "bully-elect"),
            EndedBy::Guard => ("guard", "its guard"),
            EndedBy::Check => ("check", "its check"),
        };
        let (code, signal, how) = match exit {
            Some(CommandExit::Code(code)) => (Some(code), None, format!("exit code {code}")),
            Some(CommandExit::Signal(signal)) => (None, Some(signal), format!("signal {signal}")),
            None => (None, None, "unknown exit code".to_owned()),
        };
        let json = json!({ "event": "command_ended", "term": term, "exit": code, "signal": signal, "by": cause });
        self.print(json, || format!("command ended by {who}, term {term}: {how}"));
    }

    pub(super) fn address(&self, ip: IpAddr, interface: &str, is_held: bool) {
        let (event, verb) = if is_held { ("address_added", "added to") } else { ("address_removed", "removed from") };
        let json = json!({ "event": event, "address": ip, "interface": interface });
        self.print(json, || format!("address {ip} {verb} {interface}"));
    }

    pub(super) fn unhealthy(&self, why: &str) {
        self.print(json!({ "event": "unhealthy", "message": why }), || format!("node {} is unhealthy: {why}", self.id));
    }

    pub(super) fn healthy(&self) {
        self.print(json!({ "event": "healthy" }), || format!("node {} is healthy again", self.id));
    }

    fn print(&self, json: Value, text: impl FnOnce() -> String) {
        self.events.put(if self.json { stamped(self.id.0, json).to_string() } else { text() });
    }
}
