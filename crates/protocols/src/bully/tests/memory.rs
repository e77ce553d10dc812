//! Tests of lost disks, changed lists of nodes, and terms from the clock.

use std::time::Duration;

use super::super::{Body, Bully, Config, Id, Promise, RoleName, Term, keeps_majority};
use super::rules::{at, coordinator, fire_timeout, receive, sent, step};
use crate::protocol::{Effect, Input};

/// Returns node 3 in quorum mode, with a vote in `term` unless that is 0.
fn recovered(peers: &[u64], term: u64) -> Bully {
    let config = Config { quorum: true, ..Config::new(Id(3), peers.iter().copied().map(Id)) };
    Bully::recover(config, (term > 0).then_some(Promise { term: Term(term), to: Id(3) })).unwrap()
}

fn started(mut node: Bully) -> Bully {
    step(&mut node, 0, Input::Started);
    node
}

fn awaiting(term: u64, doubted: u64) -> Bully {
    let mut node = recovered(&[1, 2], term);
    node.await_peers(Term(doubted), node.config().peers.clone());
    started(node)
}

fn grants_vote(node: &mut Bully, ms: u64, term: u64) -> bool {
    sent(&receive(node, ms, 2, term, Body::Claim { sent: at(ms) })) == [(2, Body::Promise { sent: at(ms) })]
}

#[test]
fn node_awaits_all_peers_until_it_has_voted_above_doubted_term() {
    assert!(!grants_vote(&mut awaiting(7, 7), 5000, 9));
    assert!(grants_vote(&mut awaiting(8, 7), 5000, 9));
}

#[test]
fn new_list_must_keep_majority_of_old_nodes() {
    let fewest = [1, 2, 3, 4, 5].map(|old| (0..=old).find(|kept| keeps_majority(old, *kept)));
    assert_eq!(fewest, [1, 2, 2, 3, 3].map(Some));
}

#[test]
fn wiped_node_leaves_leader_of_outdated_term() {
    let mut node = awaiting(0, 0);
    receive(&mut node, 100, 1, 5, coordinator(100));
    assert_eq!(node.leader(), Some(Id(1)));
    receive(&mut node, 200, 2, 6, Body::Alive);
    assert_eq!((node.leader(), node.term()), (None, Term(6)));
}

#[test]
fn wiped_node_learns_term_of_any_height() {
    let mut node = awaiting(0, 0);
    for peer in [1, 2] {
        receive(&mut node, 100, peer, 1 << 40, Body::Alive);
    }
    assert_eq!(node.term(), Term(1 << 40));
}

#[test]
fn only_first_term_comes_from_clock() {
    let elected = |stored, clock| {
        let mut node = started(recovered(&[], stored).with_clock(Duration::from_secs(clock)));
        fire_timeout(&mut node, 2000);
        node.term().0
    };
    assert_eq!([elected(0, 5000), elected(7, 5000), elected(0, 1 << 40)], [5002, 8, (1 << 31) - 1]);
}

#[test]
fn lone_node_without_disk_waits_for_next_second() {
    let mut node = started(recovered(&[], 0).without_disk().with_clock(Duration::from_millis(5100)));
    fire_timeout(&mut node, 899);
    assert_eq!(node.role(), RoleName::Follower);
    let effects = fire_timeout(&mut node, 900);
    assert_eq!((node.role(), node.term()), (RoleName::Leader, Term(6)));
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Persist(_))));
}
