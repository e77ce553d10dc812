//! The rules that keep each acknowledged write: current reads, nodes that rejoin, and changes of the nodes.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use super::super::change::{Obstacle, Past, judge};
use super::super::{Answer, Ask, Body, Config, Position, Replica, Replication, RequestError, Rule, Term, Timer};
use super::node::{TestNode, answers, at, config, entries, leader, n, sent_to};
use crate::protocol::Observation;

fn safe(id: usize) -> Config {
    Config { rule: Rule::Vote, replication: Replication::SemiSync, computes_majority: true, ..config(id) }
}

fn read() -> Ask {
    Ask::Read { key: "a".into(), after: None }
}

fn wiped(id: usize) -> TestNode {
    TestNode::start(Replica::recover(safe(id), []).unwrap().without_memory())
}

fn alive(last: Position) -> Body {
    Body::Alive { last, leader: None }
}

#[test]
fn leader_answers_reads_after_one_round_that_follows_them() {
    let mut node = leader(safe(1));
    node.appended(2, 1);
    let before = node.now;
    node.now = before + Duration::from_millis(1);
    assert_eq!((answers(&node.ask(1, read())), answers(&node.ask(2, Ask::Confirm))), (vec![], vec![]));
    assert_eq!(sent_to(&node.fire(Timer::Flush), 2).len(), 1);
    assert_eq!(answers(&node.appended_late(2, 1, before)), []);
    assert_matches!(answers(&node.appended(2, 1))[..], [Ok(Answer::Value { .. }), Ok(Answer::Done)]);
}

#[test]
fn new_leader_answers_no_read_before_its_first_commit() {
    let mut node = leader(safe(1));
    node.ask(1, read());
    assert_eq!(answers(&node.appended(2, 0)), []);
    assert_eq!(answers(&node.appended(2, 1)).len(), 1);
}

#[test]
fn follower_waits_for_the_commit_of_entries_that_it_has() {
    let mut node = TestNode::new(safe(2));
    assert_eq!(answers(&node.ask(1, read())), [Err(RequestError::NoData)]);
    node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 1);
    assert_eq!(answers(&node.ask(2, read())), []);
    let answered = answers(&node.append(1, at(1, 2), Vec::new(), 2));
    assert_matches!(answered[..], [Ok(Answer::Value { value: Some(_), .. })], "{answered:?}");
}

#[test]
fn refused_connection_ends_the_loyalty_only_if_no_write_can_be_lost() {
    for (replication, leader) in [(Replication::SemiSync, None), (Replication::Async, Some(n(1)))] {
        let mut node = TestNode::new(Config { replication, ..safe(2) });
        node.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 1);
        node.observe(Observation::Refused(n(1)));
        assert_eq!(node.machine.leader(), leader);
    }
}

#[test]
fn lower_id_times_out_first() {
    let [second, third] = [2, 3].map(|id| {
        let mut node = TestNode::new(safe(id));
        node.receive(5 - id, 0, alive(Position::ORIGIN));
        node.machine.wait_for(n(1))
    });
    assert!(second.end() < third.start(), "{second:?}, {third:?}");
}

#[test]
fn wiped_node_follows_only_after_it_knows_the_terms_of_all_peers() {
    let mut node = wiped(3);
    node.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 0);
    node.receive(2, 2, alive(at(1, 1)));
    node.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 0);
    assert_eq!((node.machine.leader(), node.machine.term()), (None, Term(2)));
}

#[test]
fn wiped_node_votes_only_for_the_newest_log_until_it_has_that() {
    let mut node = wiped(3);
    node.receive(1, 1, alive(at(1, 5)));
    let claim = |offset| Body::Claim { last: at(1, offset), transfer: false };
    node.receive(2, 1, alive(at(1, 4)));
    assert!(!sent_to(&node.receive(2, 2, claim(4)), 2).contains(&Body::Promise));
    assert!(sent_to(&node.receive(1, 3, claim(5)), 1).contains(&Body::Promise));
    assert!(node.machine.is_rejoining());
    node.append_in_epoch(1, at(3, 6).epoch, Position::ORIGIN, entries(1, 1..=5, "a"), 0);
    assert!(!node.machine.is_rejoining());
}

#[test]
fn wiped_peer_is_readmitted_only_under_another_leader() {
    let mut node = TestNode::new(safe(3));
    node.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 1);
    node.now = node.now + Duration::from_millis(1);
    let since = node.now;
    assert!(!node.machine.can_do_without(n(2), since));
    node.append(1, at(1, 2), Vec::new(), 1);
    assert!(!node.machine.can_do_without(n(2), since), "it lacks an entry of its leader");
    node.append(1, at(1, 1), entries(1, 2..=2, "a"), 1);
    assert_eq!([1, 2].map(|peer| node.machine.can_do_without(n(peer), since)), [false, true]);
}

#[test]
fn wiped_node_readmits_another_before_it_can_follow() {
    let mut node = wiped(3);
    assert!(!node.machine.can_do_without(n(2), node.now));
    node.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 1);
    assert_eq!((node.machine.leader(), node.machine.can_do_without(n(2), node.now)), (None, true));
}

/// Returns the pasts of `names` in the cluster of a, b and c.
fn pasts(names: &str, has_voted: bool) -> BTreeMap<String, Past> {
    let nodes = ["a", "b", "c"].map(String::from).into();
    let past = Past { nodes, has_voted, was_lossless: has_voted, is_complete: true, term: 1, last_write: (1, 5) };
    names.chars().map(|name| (name.into(), past.clone())).collect()
}

#[test]
fn change_needs_a_complete_majority_or_without_votes_all_nodes() {
    let too_few =
        |kept: &[&str], needed| Err(Obstacle::TooFew { kept: kept.iter().map(|&it| it.into()).collect(), needed });
    assert_eq!(judge("a", &pasts("ab", true), false), Ok(None));
    assert_eq!(judge("a", &pasts("ab", false), false), too_few(&["a", "b"], 3));
    let mut asynchronous = pasts("ab", true);
    asynchronous.get_mut("b").unwrap().was_lossless = false;
    assert_eq!(judge("a", &asynchronous, false), too_few(&["a", "b"], 3));
    let mut rejoining = pasts("ab", true);
    rejoining.get_mut("b").unwrap().is_complete = false;
    assert_eq!(judge("a", &rejoining, false), too_few(&["a"], 2));
    assert_eq!(judge("a", &rejoining, true), Ok(None));
}

#[test]
fn change_rejects_a_node_that_has_run_alone() {
    let mut pasts = pasts("abc", true);
    pasts.get_mut("c").unwrap().nodes = ["c".to_owned()].into();
    assert_matches!(judge("a", &pasts, false), Err(Obstacle::OtherPast { .. }));
}

#[test]
fn last_write_outranks_an_idle_leader_without_votes() {
    let mut pasts = pasts("abc", false);
    pasts.get_mut("b").unwrap().last_write = (1, 6);
    pasts.get_mut("c").unwrap().term = 7;
    assert_eq!(["a", "b", "c"].map(|me| judge(me, &pasts, false)), [Ok(None), Ok(Some(Term(8))), Ok(None)]);
}
