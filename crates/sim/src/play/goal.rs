//! Decides from the simulator's state whether a task is solved.

use super::playable::Playable;
use super::run::Run;
use super::verdict::lacking;
use crate::script::Nodes;

/// What a learner may do in a scene of the course, and must achieve.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    /// The commands that have a button.
    pub(super) buttons: &'static str,
    pub(super) goal: Option<Goal>,
}

#[derive(Clone, Copy)]
pub(super) enum Goal {
    /// An acknowledged write is in no log, not even in that of a crashed node.
    LostWrite,
    Leaders(usize),
    LeaderIs(usize),
    /// A write that a leader has appended is in no log, and its client has got an error.
    DiscardedWrite,
    LeaderWithoutCommittedEntry,
    /// These nodes are down, and another one has the value.
    ValueOutlives(&'static [usize]),
}

impl Goal {
    pub(super) fn is_reached<S: Playable>(self, run: &Run<S>) -> bool {
        let nodes = run.script.nodes();
        let mut all = nodes.numbers().into_iter();
        let mut leaders = all.clone().filter(|node| S::state(nodes, *node)["state"] == "leader");
        match self {
            Self::LostWrite => run.script.lost_writes().iter().any(|write| write.facts["stopped"][0].is_null()),
            Self::Leaders(count) => leaders.count() >= count,
            Self::LeaderIs(node) => leaders.any(|leader| leader == node),
            Self::DiscardedWrite => run.story.clients.failed_proposals().any(|value| {
                all.clone().filter_map(|node| S::log_of(nodes, node)).flatten().all(|entry| entry["data"] != value)
            }),
            Self::LeaderWithoutCommittedEntry => {
                run.violation.is_some() && leaders.any(|leader| lacking(run, leader).is_some())
            }
            Self::ValueOutlives(holders) => {
                all.all(|node| !holders.contains(&node) || nodes.up(node).is_none()) && has_value(nodes)
            }
        }
    }

    /// Returns the reason why this attempt has failed, if it has.
    pub(super) fn dead_end<S: Playable>(self, run: &Run<S>) -> Option<&'static str> {
        let nodes = run.script.nodes();
        match self {
            Self::ValueOutlives(_) => {
                let is_lost = !has_value(nodes) && nodes.flights().all(|(message, _)| message.label.kind != "put");
                is_lost.then_some("No node has the value. Its last copy has crashed, or has expired after two hours.")
            }
            Self::LeaderWithoutCommittedEntry => {
                let committed = nodes.own.ever_committed();
                let is_safe =
                    nodes.machines().filter_map(S::log).all(|log| committed.iter().all(|entry| log.contains(entry)));
                is_safe.then_some("Raft was faster: a leader has copied the entry to all running nodes.")
            }
            Self::LostWrite | Self::Leaders(_) | Self::LeaderIs(_) | Self::DiscardedWrite => None,
        }
    }
}

fn has_value<S: Playable>(nodes: &Nodes<S>) -> bool {
    nodes.numbers().into_iter().any(|node| S::state(nodes, node).get("keeps").is_some_and(|names| !names.is_null()))
}
