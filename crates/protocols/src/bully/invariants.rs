//! Invariants of the bully election. `check_local` checks one node after every step, even in release builds. The other functions check a
//! whole cluster, and are used by the simulator and the model checker.

use super::message::{Promise, RoleName};
use super::state::{Bully, Role};
use super::types::{Id, Term};

/// Panics if the state of the node is inconsistent.
pub(super) fn check_local(node: &Bully) {
    assert!(
        node.term() <= node.highest_term,
        "the term of the node is {:?}, but the highest term that it has seen is {:?}",
        node.term(),
        node.highest_term
    );
    match &node.role {
        Role::Leader { term, .. } | Role::Leaving { term, .. } if node.config.quorum => {
            let promise = Promise { term: *term, to: node.config.id };
            assert_eq!(node.vote, Some(promise), "the latest promise of a leader is for its own term, to itself");
        }
        Role::AwaitingVotes { .. } if node.config.quorum => {
            assert_eq!(
                node.vote.map(|promise| promise.to),
                Some(node.config.id),
                "a node that claims a term has promised this term to itself"
            );
        }
        Role::AwaitingVotes { .. } => panic!("a node claims a term although it runs without a quorum"),
        Role::Candidate { pending, .. } => {
            assert!(
                pending.iter().all(|id| node.is_better(*id)),
                "a candidate waits only for nodes that the rule prefers"
            );
        }
        Role::Follower { leader: Some((leader, term)), .. } if node.config.quorum => {
            let vote_term = node.vote.map_or(Term(0), |promise| promise.term);
            assert!(*term >= vote_term, "a node follows {leader} in {term:?}, but it has promised {vote_term:?}");
        }
        Role::Leader { .. } | Role::Follower { .. } | Role::Leaving { .. } => {}
    }
}

/// Checks that no term has two leaders. This always holds in quorum mode. In classic mode, it holds only if no message is lost or late and
/// no node pauses (assumptions 8 and 9 in Garcia-Molina 1982).
pub fn one_leader_a_term<'a>(nodes: impl IntoIterator<Item = &'a Bully>) -> Result<(), String> {
    let leads = |node: &&Bully| node.role() == RoleName::Leader;
    let mut leaders: Vec<(Term, Id)> =
        nodes.into_iter().filter(leads).map(|node| (node.term(), node.config.id)).collect();
    leaders.sort_unstable();
    match leaders.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        Some(pair) => {
            Err(format!("one leader per term: {} and {} both lead term {}", pair[0].1, pair[1].1, pair[0].0.0))
        }
        None => Ok(()),
    }
}
