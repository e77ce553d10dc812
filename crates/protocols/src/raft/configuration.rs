//! The cluster membership, which changes by one member at a time (thesis §4.1).
//!
//! If two configurations differ by only one voter, every old majority overlaps every new majority. So two leaders cannot be elected in the
//! same term, and no joint configuration is needed.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::quorum::{majority, reached_by_majority};
use thiserror::Error;

use super::seat::Seat;

/// The members of a cluster. A node uses a configuration as soon as it is in the log, even before it is committed (thesis §4.1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Configuration {
    members: BTreeMap<NodeId, Member>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Member {
    /// False for a learner. A learner receives the log but does not count towards majorities until it has caught up (thesis §4.2.1).
    pub voter: bool,
    /// Network address of the member, or empty if unknown. Raft interprets only a part that starts with `#id=`.
    pub addr: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// Adds a node as a learner. If the node is already a member, updates its address.
    Add {
        node: NodeId,
        addr: String,
    },
    Remove {
        node: NodeId,
    },
}

/// The reason why a membership change or a leadership transfer was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum Refusal {
    #[error("this node is not the leader")]
    NotLeader,
    /// The leader has not yet committed an entry in its current term (thesis §4.1, as corrected in 2015).
    #[error("the leader has just been elected and is not ready yet: try again in a moment")]
    NotReady,
    /// Another membership change or a leadership transfer is in progress.
    #[error("another change of the members is in progress: try again later")]
    ChangePending,
    /// The node is already a member with the same address.
    #[error("it is a member already")]
    AlreadyAMember,
    #[error("it is not a member")]
    NotAMember,
    /// The change would remove the last voter.
    #[error("it is the only voter")]
    LastVoter,
    /// The target of a leadership transfer is unreachable, or is not a voting follower.
    #[error("it is not a voter that is connected to the leader")]
    CannotLead,
    /// The target of a leadership transfer did not become the leader within an election timeout.
    #[error("it did not take over the leadership in time")]
    NotTakenOver,
}

impl Configuration {
    /// Creates a configuration with these voters and no addresses.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> Self {
        voters.into_iter().map(|id| (id, Member { voter: true, addr: String::new() })).collect()
    }

    pub const fn members(&self) -> &BTreeMap<NodeId, Member> {
        &self.members
    }

    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|(_, member)| member.voter || mutant!("learner_counts")).map(|(id, _)| *id)
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.members.contains_key(&id)
    }

    pub fn is_voter(&self, id: NodeId) -> bool {
        self.members.get(&id).is_some_and(|member| member.voter)
    }

    /// Returns true if `nodes` includes a majority of the voters.
    pub fn is_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.voters().filter(|id| nodes.contains(id)).count() >= majority(self.voters().count())
    }

    /// Returns the largest value that a majority of the voters has reached, or `None` if there are no voters.
    pub fn reached_by_majority<T: Copy + Ord>(&self, reached: impl Fn(NodeId) -> T) -> Option<T> {
        reached_by_majority(self.voters().map(reached))
    }

    pub(super) fn with_change(&self, change: Change) -> Result<Self, Refusal> {
        let mut changed = self.clone();
        if let Change::Add { node, addr } = &change
            && let Some(replaced) = self.replaced_by(*node, addr)?
        {
            changed.members.remove(&replaced);
        }
        match change {
            Change::Add { node, addr } => match changed.members.get_mut(&node) {
                Some(member) if member.addr == addr => return Err(Refusal::AlreadyAMember),
                Some(member) => member.addr = addr,
                None => drop(changed.members.insert(node, Member { voter: false, addr })),
            },
            Change::Remove { node } => {
                changed.members.remove(&node).ok_or(Refusal::NotAMember)?;
                if changed.voters().next().is_none() {
                    return Err(Refusal::LastVoter);
                }
            }
        }
        Ok(changed)
    }

    /// Returns the learner that has reserved the [`Seat`] in `addr` for `node`. Fails if another change has overtaken this one, except
    /// that a late update of a removed vacant seat reserves it again.
    fn replaced_by(&self, node: NodeId, addr: &str) -> Result<Option<NodeId>, Refusal> {
        let Some(seat) = Seat::of(addr) else { return Ok(None) };
        let others = || self.members.iter().filter(|(id, _)| **id != node);
        if seat.is_vacant && others().any(|(_, other)| Seat::strip(&other.addr) == Seat::strip(addr)) {
            return Err(Refusal::AlreadyAMember);
        }
        let holder = others().find(|(_, other)| Seat::of(&other.addr).is_some_and(|its| its.id == seat.id));
        match (self.members.get(&node), holder) {
            (Some(own), None) if Seat::of(&own.addr).is_none_or(|its| its.id == seat.id) => Ok(None),
            (None, None) if seat.is_vacant => Ok(None),
            (_, None) => Err(Refusal::NotAMember),
            (None, Some((id, other))) if !other.voter && Seat::vacant(&other.addr).is_some() => Ok(Some(*id)),
            (_, Some(_)) => Err(Refusal::AlreadyAMember),
        }
    }

    /// Returns true if `node` must not become a voter yet.
    pub(super) fn is_held(&self, node: NodeId) -> bool {
        self.members
            .get(&node)
            .and_then(|member| Seat::of(&member.addr))
            .is_some_and(|seat| seat.is_held || seat.is_vacant)
    }

    /// Returns a copy in which `node` is a voter.
    pub(super) fn with_voter(&self, node: NodeId) -> Self {
        let mut promoted = self.clone();
        promoted.members.entry(node).or_default().voter = true;
        promoted
    }
}

impl FromIterator<(NodeId, Member)> for Configuration {
    fn from_iter<T: IntoIterator<Item = (NodeId, Member)>>(members: T) -> Self {
        Self { members: members.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn n(number: usize) -> NodeId {
        NodeId::numbered(number)
    }

    #[test]
    fn learners_do_not_count_towards_majority() {
        let add = Change::Add { node: n(4), addr: "d".to_owned() };
        let with_learner = Configuration::of_voters((1..=3).map(n)).with_change(add).unwrap();
        assert!(with_learner.is_majority(&BTreeSet::from([n(1), n(3)])));
        assert!(!with_learner.is_majority(&BTreeSet::from([n(1), n(4)])));
        let match_index = |id: NodeId| if id == n(1) { 5 } else { u64::from(id == n(4)) * 9 };
        assert_eq!(with_learner.reached_by_majority(match_index), Some(0));
        assert_eq!(with_learner.with_voter(n(4)).reached_by_majority(match_index), Some(0));
        assert_eq!(with_learner.with_voter(n(4)).voters().count(), 4);
    }

    #[test]
    fn seat_is_taken_once_and_never_after_its_removal() {
        let add =
            |to: &Configuration, node, addr: &str| to.with_change(Change::Add { node: n(node), addr: addr.to_owned() });
        let one = Configuration::of_voters([n(1)]);
        let reserved = add(&one, 9, "b#id=7;vacant").unwrap();
        assert_eq!(add(&reserved, 8, "b#id=8;vacant"), Err(Refusal::AlreadyAMember));
        assert_eq!(add(&reserved, 1, "b#id=7"), Err(Refusal::AlreadyAMember));
        assert_eq!(add(&reserved.with_voter(n(9)), 2, "b#id=7"), Err(Refusal::AlreadyAMember));
        let taken = add(&reserved, 2, "b#id=7").unwrap();
        assert!(taken.members().keys().eq(&[n(1), n(2)]) && taken.voters().eq([n(1)]));
        assert_eq!(add(&taken, 3, "b#id=7"), Err(Refusal::AlreadyAMember));
        assert_eq!(add(&taken, 9, "c#id=7;vacant"), Err(Refusal::AlreadyAMember));
        assert_eq!(add(&taken, 2, "b#id=8"), Err(Refusal::NotAMember));
        assert_eq!(add(&one, 2, "b#id=7"), Err(Refusal::NotAMember));
    }

    #[test]
    fn invalid_membership_changes_are_rejected() {
        let one = Configuration::of_voters([n(1)]);
        assert_eq!(one.with_change(Change::Remove { node: n(1) }), Err(Refusal::LastVoter));
        assert_eq!(one.with_change(Change::Remove { node: n(2) }), Err(Refusal::NotAMember));
        let again = Change::Add { node: n(1), addr: String::new() };
        assert_eq!(one.with_change(again), Err(Refusal::AlreadyAMember));
        let moved = one.with_change(Change::Add { node: n(1), addr: "b".to_owned() }).unwrap();
        assert_eq!(moved.members()[&n(1)], Member { voter: true, addr: "b".to_owned() });
    }
}
