//! The invariants of the Raft model, and the states that each search must reach to show that it really tests these invariants.

use std::collections::BTreeSet;

use netbelt_protocols::raft::{Index, Raft, RoleName, invariants};
use stateright::Property;

use crate::model::application::{self, Applied};
use crate::model::cluster::{Scope, State};

pub(crate) fn for_scope(scope: &Scope) -> Vec<Property<Scope>> {
    let mut properties: Vec<Property<Scope>> = vec![
        Property::always("election safety", |_, state| invariants::election_safety(rafts(state)).is_ok()),
        Property::always("log matching", |_, state| pairs(state, invariants::log_matching)),
        Property::always("leader completeness", |_, state| pairs(state, invariants::leader_completeness)),
        Property::always("no node stops", |_, state| invariants::none_contradicted(rafts(state)).is_ok()),
        Property::always("state-machine safety", |_, state| pairs(state, invariants::committed_agree)),
        Property::always("applications agree with the committed entries", |_, state| applications_agree(state)),
        Property::always("committed entries are durable on a majority", |_, state| {
            committed_entries_are_durable(state)
        }),
        Property::always("the newest leader has all committed entries", |_, state| {
            newest_leader_has_committed_entries(state)
        }),
        Property::sometimes("a node leads", |_, state| leaders(state).count() > 0),
        Property::sometimes("an entry is committed", |_, state: &State| !state.committed.is_empty()),
    ];
    let mut sometimes = |wanted: bool, name, condition: fn(&Scope, &State) -> bool| {
        if wanted {
            properties.push(Property::sometimes(name, condition));
        }
    };
    let budget = scope.budget;
    sometimes(scope.allows_two_leaders(), "two nodes lead in different terms", |_, state| leaders(state).count() == 2);
    sometimes(
        scope.allows_two_leaders() && scope.log > 1 && !scope.one_by_one,
        "a leader of a later term than a commit",
        |_, state| {
            let Some(last) = application::last(&state.committed) else { return false };
            leaders(state).any(|raft| raft.hard_state().current_term > last.term)
        },
    );
    sometimes(budget.proposals > 0, "a proposal is committed", |_, state| any_committed(state, Applied::is_proposal));
    sometimes(budget.crashes > 0, "all nodes that knew of a commit have crashed", |_, state| {
        !state.committed.is_empty() && rafts(state).all(|raft| raft.commit_index() == Index(0))
    });
    sometimes(budget.crashes > 0, "a leader that has committed, in a cluster that has seen a crash", |scope, state| {
        state.remaining.crashes < scope.budget.crashes && leaders(state).any(|raft| raft.commit_index() > Index(0))
    });
    sometimes(budget.snapshots > 1, "a log begins after a snapshot", |_, state| {
        state.nodes.iter().any(|node| node.durable().log().base().index > Index(0))
    });
    sometimes(budget.snapshots > 1 && budget.heartbeats > 0, "a snapshot arrives", |_, state| {
        state.nodes.iter().any(|node| node.is_receiving())
    });
    sometimes(budget.changes > 0, "a change of the members is committed", |_, state| {
        any_committed(state, Applied::is_configuration)
    });
    properties
}

fn rafts(state: &State) -> impl Iterator<Item = &Raft> {
    state.nodes.iter().map(|node| &node.raft)
}

fn leaders(state: &State) -> impl Iterator<Item = &Raft> {
    rafts(state).filter(|raft| raft.role() == RoleName::Leader)
}

fn any_committed(state: &State, what: fn(Applied) -> bool) -> bool {
    state.committed.iter().copied().any(what)
}

fn pairs(state: &State, holds: fn(&Raft, &Raft) -> Result<(), String>) -> bool {
    rafts(state).all(|a| rafts(state).all(|b| std::ptr::eq(a, b) || holds(a, b).is_ok()))
}

/// Returns true if no two nodes have applied different entries at the same index. Entries restored from snapshots count as applied.
fn applications_agree(state: &State) -> bool {
    let agree = |a: &[Applied], b: &[Applied]| a.iter().zip(b).all(|(a, b)| a == b);
    let applied = || state.nodes.iter().map(|node| node.applied.as_slice()).chain([state.committed.as_slice()]);
    !state.has_conflict
        && applied().all(|a| applied().all(|b| agree(a, b)))
        && state.nodes.iter().all(|node| node.applied.len() as u64 == node.raft.last_applied().0)
}

fn has_committed_entries(raft: &Raft, state: &State) -> bool {
    let Some(last) = application::last(&state.committed) else { return true };
    raft.log().contains(last) || raft.log().base().index > last.index
}

/// Returns true if the committed entries are on the disks of a majority of the members. During a membership change, the nodes have
/// different member lists. A majority of just one of these lists is then enough.
fn committed_entries_are_durable(state: &State) -> bool {
    let holders = state.nodes.iter().map(|node| node.durable()).filter(|raft| has_committed_entries(raft, state));
    let holders: BTreeSet<_> = holders.map(|raft| raft.config().id).collect();
    state.committed.is_empty() || rafts(state).any(|raft| raft.configuration().is_majority(&holders))
}

fn newest_leader_has_committed_entries(state: &State) -> bool {
    let newest = rafts(state).map(|raft| raft.hard_state().current_term).max();
    leaders(state)
        .filter(|raft| Some(raft.hard_state().current_term) == newest)
        .all(|raft| has_committed_entries(raft, state))
}
