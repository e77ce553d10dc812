//! Decides from the simulator's state whether a task is solved.

use super::playable::Playable;
use super::run::Run;
use super::verdict::lacking;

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
            Self::DiscardedWrite => run.story.has_discarded_write,
            Self::LeaderWithoutCommittedEntry => {
                run.violation.is_some() && leaders.any(|leader| lacking(run, leader).is_some())
            }
            Self::ValueOutlives(holders) => {
                all.clone().all(|node| !holders.contains(&node) || nodes.up(node).is_none())
                    && all.any(|node| S::state(nodes, node).get("keeps").is_some_and(|names| !names.is_null()))
            }
        }
    }
}
