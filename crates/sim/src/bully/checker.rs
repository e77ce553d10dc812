//! Checks the safety properties of majority elections throughout a simulation.

use std::collections::BTreeMap;

use netbelt_protocols::bully::{Id, Promise, Term};

/// Records the leader of each term and the votes (`Promise`) of each node.
#[derive(Clone, Default)]
pub(super) struct Checker {
    leaders: BTreeMap<Term, Id>,
    /// The durable votes of each node, by term.
    votes: BTreeMap<Id, BTreeMap<Term, Id>>,
    /// The latest vote of each node, as seen when the node had no pending disk writes.
    settled: BTreeMap<Id, Promise>,
}

impl Checker {
    /// Checks that no other node has been the leader of `term`.
    pub(super) fn on_leader(&mut self, node: Id, term: Term) -> Result<(), String> {
        match self.leaders.insert(term, node) {
            Some(other) if other != node => {
                Err(format!("one leader per term: {other} and {node} have both led {term:?}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Records a durable vote and checks that the node has not voted for another candidate in that term.
    pub(super) fn on_durable(&mut self, node: Id, Promise { term, to }: Promise) -> Result<(), String> {
        match self.votes.entry(node).or_default().insert(term, to) {
            Some(other) if other != to => {
                Err(format!("one promise per term: {node} has promised {term:?} to {other} and to {to}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Records the current vote of a node that has no pending disk writes. The vote must survive a restart.
    pub(super) fn on_settled(&mut self, node: Id, promise: Option<Promise>) {
        if let Some(promise) = promise {
            self.settled.insert(node, promise);
        }
    }

    /// Checks that a restarted node has not forgotten its latest vote.
    pub(super) fn on_start(&self, node: Id, promise: Option<Promise>) -> Result<(), String> {
        let term = |promise: Option<Promise>| promise.map_or(Term(0), |promise| promise.term);
        match self.settled.get(&node) {
            Some(made) if made.term > term(promise) => Err(format!(
                "durability: {node} promised {:?} to {}, but restarts without this promise",
                made.term, made.to
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Forgets the votes of a node that has lost its disk.
    pub(super) fn on_wiped(&mut self, node: Id) {
        self.votes.remove(&node);
        self.settled.remove(&node);
    }

    /// Returns the highest term that had a leader.
    pub(super) fn newest(&self) -> Term {
        self.leaders.keys().next_back().copied().unwrap_or_default()
    }
}
