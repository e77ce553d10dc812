//! What the page needs from a protocol.

use std::time::Duration;

use netbelt_protocols::protocol::Protocol;
use netbelt_protocols::tally::Tally;
use netbelt_wire::trace::event::{Flight, Moment};
use serde_json::Value;

use crate::script::{Nodes, Scripted};

/// Names and values that a click shows.
pub(super) type Details = Vec<(String, String)>;

pub(super) trait Playable:
    Scripted<Machine: Clone + Protocol<Event: Clone>, Application: Clone> + Clone
{
    /// The state of `narrate`.
    type Notes: Clone + Default;

    /// Simulated milliseconds in a real second, at normal speed.
    const PACE: u64;
    const MAX_NODES: usize = 9;
    /// The name of the election timer in `fire`, and the time for which the page draws a full circle.
    const TIMER: Option<(&'static str, Duration)>;
    /// The commands that have a button outside of the course.
    const BUTTONS: &'static str =
        "crash restart pause resume isolate hold-disk sync fire cut join heal lose delay write read put get";
    /// Buttons for a client's requests. `N` is the node, and the page fills in `VALUE`.
    const REQUESTS: &'static [(&'static str, &'static str)];
    /// The title and the consequence of two leaders.
    const TWO_LEADERS: (&'static str, &'static str) = ("Split brain", "Each does the work that only one may do.");
    /// What a leader does when its commit index rises to `{commit}`.
    const COMMITS: Option<&'static str> = None;

    fn phrase(nodes: &Nodes<Self>, message: &Flight) -> Phrase;

    /// Returns the entries of the log, or `None` if the protocol has no log.
    fn log(_: &Self::Machine) -> Option<Vec<Value>> {
        None
    }

    /// Returns the log of a node, from its disk if the node is down.
    fn log_of(nodes: &Nodes<Self>, node: usize) -> Option<Vec<Value>> {
        nodes.machine(node).map_or_else(|| Self::log(&Self::recover(nodes, node).0), Self::log)
    }

    fn commit_index(_: &Self::Machine) -> u64 {
        0
    }

    /// Returns the entries that every later leader must have.
    fn ever_committed(&self) -> Vec<Value> {
        Vec::new()
    }

    fn tally(_: &Self::Machine) -> Option<Tally<<Self::Machine as Protocol>::Peer>> {
        None
    }

    /// Returns the number of nodes whose votes count for `node`.
    fn voters(nodes: &Nodes<Self>, _node: usize) -> usize {
        nodes.began
    }

    fn node_details(_: &Nodes<Self>, _node: usize) -> Details {
        Vec::new()
    }

    /// Returns fields of a message that replace those of its label.
    fn message_details(_: &Nodes<Self>, _: &Flight) -> Option<Details> {
        None
    }

    /// Describes a line and its events, if the sentences about roles and logs do not fit this protocol.
    fn narrate(_: &mut Self::Notes, _: &Nodes<Self>, _: &Tick<'_>) -> Option<Sentences> {
        None
    }

    /// Describes the state at the beginning of a lesson, if the protocol has no leader.
    fn situation(_: &Self::Notes, _: &Nodes<Self>) -> Option<String> {
        None
    }

    /// Adds the protocol's own parts to a view.
    fn decorate(_: &Self::Notes, _: &Nodes<Self>, _view: &mut Value) {}
}

/// A played line with its effects.
pub(super) struct Tick<'a> {
    pub(super) command: &'a str,
    pub(super) arguments: &'a str,
    pub(super) moments: &'a [Moment],
    pub(super) answers: &'a [Value],
}

impl Tick<'_> {
    /// Returns true if the command was impossible. A node's late answer has no `in_flight`.
    pub(super) fn is_refused(&self) -> bool {
        self.answers.first().is_some_and(|answer| answer["ok"] == false && !answer["in_flight"].is_null())
    }
}

#[derive(Default)]
pub(super) struct Sentences {
    pub(super) news: Vec<String>,
    /// What an idle cluster does too.
    pub(super) routine: Vec<String>,
}

/// What the sender of a message does. In the text, `{to}` stands for the receivers, and other names in braces for the message's facts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Phrase {
    /// The sign on the message in the ring, and its meaning in the legend.
    pub(super) sign: (&'static str, &'static str),
    pub(super) text: &'static str,
    /// True if an idle cluster sends such messages too.
    pub(super) is_routine: bool,
}

pub(super) const fn news(sign: (&'static str, &'static str), text: &'static str) -> Phrase {
    Phrase { sign, text, is_routine: false }
}

pub(super) const fn routine(sign: (&'static str, &'static str), text: &'static str) -> Phrase {
    Phrase { sign, text, is_routine: true }
}
