//! Script support for bully elections.
//!
//! In quorum mode, two properties are checked after each script line: every term has at most one leader, and every node votes at most once
//! per term. Without quorum mode, a script may `expect` two leaders.

use std::time::Duration;

use netbelt_protocols::bully::{Bully, Command, Config, Event, Id, Promise, RoleName, Rule, Timer, invariants};
use netbelt_protocols::protocol::Input;
use netbelt_wire::trace::facts::Facts;
use serde_json::json;

use super::checker::Checker;
use super::observe::MESSAGE_TYPES;
use crate::script::{Alarm, Answer, Field, Nodes, Refusal, Scripted, Words, switch};

#[derive(Clone, Default)]
pub struct BullyScript {
    checker: Checker,
}

#[derive(Clone, Copy)]
pub enum Setting {
    /// Selects whether the highest or the lowest id wins.
    Rule(Rule),
    /// True if a leader needs the votes of a majority.
    Quorum(bool),
    /// If true, the current leader keeps the leadership when a higher-ranked node rejoins.
    Sticky(bool),
}

#[derive(Clone, Copy, Default)]
pub struct Settings {
    rule: Rule,
    quorum: bool,
    sticky: bool,
}

/// The script commands that are specific to Bully.
pub enum Own {
    /// Makes a leader resign.
    Resign(usize),
    /// Notifies a former leader that its child process has exited.
    Ended(usize),
}

impl Scripted for BullyScript {
    type Machine = Bully;
    type Setting = Setting;
    type Settings = Settings;
    type Application = ();
    type Own = Own;

    const NODES: &'static str = "nodes COUNT [rule=lowest] [quorum=on] [sticky=on] [N:OPTION=..]";
    const FIRE: &'static str = "fire N silence|heartbeat";
    const OWN: &'static [&'static str] = &["resign N", "ended N"];
    const OPTIONS: &'static str = "rule=highest|lowest, quorum=on|off and sticky=on|off";
    const MESSAGE_TYPES: &'static [&'static str] = MESSAGE_TYPES;
    const LATENCY: Duration = Duration::from_millis(70);
    const FIELDS: &'static [Field] = &[
        Field::plain("up"),
        Field::plain("state"),
        Field::plain("term"),
        Field::of_nodes("leader"),
        Field::of_nodes("promised"),
        Field::plain("leads_until_ms"),
        Field::of_nodes("alive"),
        Field::plain("durable"),
    ];

    fn peer(number: usize) -> Id {
        Id(number as u64)
    }

    fn number(peer: Id) -> usize {
        peer.0 as usize
    }

    fn alarm(name: &str) -> Option<Alarm<Timer>> {
        let timers = [
            ("silence", Timer::Silence, "has no silence timer, because it leads without a time limit"),
            ("heartbeat", Timer::Heartbeat, "has no heartbeat timer"),
        ];
        Alarm::find(name, timers)
    }

    fn setting(name: &str, value: &str) -> Option<Setting> {
        match name {
            "rule" => value.parse().ok().map(Setting::Rule),
            "quorum" => switch(value, "on", "off").map(Setting::Quorum),
            "sticky" => switch(value, "on", "off").map(Setting::Sticky),
            _ => None,
        }
    }

    fn set(settings: &mut Settings, setting: &Setting) {
        match *setting {
            Setting::Rule(rule) => settings.rule = rule,
            Setting::Quorum(on) => settings.quorum = on,
            Setting::Sticky(on) => settings.sticky = on,
        }
    }

    fn command(name: &str, words: &mut Words<'_>) -> Result<Option<Own>, String> {
        Ok(Some(match name {
            "resign" => Own::Resign(words.node()?),
            "ended" => Own::Ended(words.node()?),
            _ => return Ok(None),
        }))
    }

    fn names(own: &Own) -> Vec<usize> {
        match *own {
            Own::Resign(node) | Own::Ended(node) => vec![node],
        }
    }

    fn obey(nodes: &mut Nodes<Self>, own: &Own) -> Result<Answer, String> {
        let (node, command, role) = match *own {
            Own::Resign(node) => (node, Command::Resign, RoleName::Leader),
            Own::Ended(node) => (node, Command::Ended, RoleName::Leaving),
        };
        let Some(machine) = nodes.machine(node) else { return Ok(Answer::is_down(node)) };
        if machine.role() != role {
            return Ok(match role {
                RoleName::Leaving => Answer::not_now(format!("node {node} is not waiting for its command to end")),
                RoleName::Leader | RoleName::Follower | RoleName::Candidate => {
                    Answer::Refused(Refusal::NotLeader { leader: machine.leader().map(Self::number) })
                }
            });
        }
        nodes.step(node, Input::Requested(command))?;
        Ok(Answer::Done)
    }

    fn recover(nodes: &Nodes<Self>, node: usize) -> (Bully, ()) {
        let Settings { rule, quorum, sticky } = nodes.node(node).settings;
        let peers = (1..=nodes.began).filter(|peer| *peer != node).map(Self::peer);
        let config = Config { rule, quorum, sticky, ..Config::new(Self::peer(node), peers) };
        let machine = Bully::recover(config, nodes.node(node).disk.iter().copied());
        (machine.expect("the usual times work"), ())
    }

    /// Returns the output of the `state` command. `leads_until_ms` is the lease expiry on the node's clock, or null without a lease.
    /// `durable` is the term on the node's disk, and appears only while the script holds back disk writes.
    fn state(nodes: &Nodes<Self>, node: usize) -> Facts {
        let mut state = nodes.describe(node, |machine, ()| {
            let alive: Vec<_> = machine.peers().filter(|(_, alive)| *alive).map(|(peer, _)| Self::number(peer)).collect();
            json!({
                "state": machine.role().as_str(), "term": machine.term().0, "leader": machine.leader().map(Self::number),
                "promised": machine.promise().map(|promise| Self::number(promise.to)),
                "leads_until_ms": machine.leads_until().map(|end| end.since_epoch().as_millis() as u64), "alive": alive,
            })
        });
        state.extend(nodes.durable(node).map(|stored| ("durable".to_owned(), json!(stored.term().0))));
        state
    }

    fn field(nodes: &Nodes<Self>, node: usize, name: &str) -> Option<String> {
        (name == "durable").then(|| nodes.durable(node).map_or("all".to_owned(), |stored| stored.term().0.to_string()))
    }

    fn on_event(&mut self, node: usize, machine: &Bully, (): &mut (), event: Event) -> Result<(), String> {
        match event {
            Event::Leader { leader, term, .. } if leader == Self::peer(node) && machine.config().quorum => {
                self.checker.on_leader(leader, term)
            }
            Event::Leader { .. }
            | Event::Election { .. }
            | Event::Handover { .. }
            | Event::StepDown { .. }
            | Event::PeerDown { .. }
            | Event::PeerUp { .. } => Ok(()),
        }
    }

    fn on_durable(&mut self, node: usize, records: &[Promise]) -> Result<(), String> {
        records.iter().try_for_each(|promise| self.checker.on_durable(Self::peer(node), *promise))
    }

    fn on_wiped(&mut self, node: usize) {
        self.checker.on_wiped(Self::peer(node));
    }

    fn check(nodes: &Nodes<Self>) -> Result<(), String> {
        invariants::one_leader_a_term(nodes.machines().filter(|machine| machine.config().quorum))
    }
}
