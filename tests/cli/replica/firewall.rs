//! Tests a running cluster without votes in which a firewall blocks the connections to or from nodes.

use std::time::Duration;

use serde_json::Value;

use crate::common::fault_injector::Firewall;
use crate::common::replicas::Replicas;
use crate::common::{eventually, throughout};

/// Starts three nodes, and closes a firewall on the connections for which `is_blocked(from, to)` holds. node-1 is the leader until then.
fn behind_firewall(is_blocked: impl Fn(usize, usize) -> bool) -> Replicas {
    let mut replicas = Replicas::not_started(3, &["--rule", "lowest"], false);
    let firewall = Firewall::open();
    for (from, to) in (0..3).flat_map(|from| (0..3).map(move |to| (from, to))) {
        if from != to && is_blocked(from, to) {
            replicas.route(from, to, firewall.before(replicas.addr(to)));
        }
    }
    for number in 0..3 {
        replicas.start(number);
    }
    replicas.make_first_lead();
    replicas.put(0, "a", "1");
    for number in 1..3 {
        replicas.wait_for(number, "a", Some("1"));
    }
    firewall.close();
    replicas
}

fn wait_until_unhealthy(replicas: &Replicas, number: usize) {
    eventually("that the node is unhealthy", || match replicas.get(number, "/health") {
        response if response.status == 503 => Ok(()),
        response => Err(format!("{response:?}")),
    });
}

#[test]
#[ignore = "slow"]
fn follower_that_is_cut_off_in_one_direction_does_not_take_the_lead() {
    for replicas in [behind_firewall(|_, to| to == 1), behind_firewall(|from, _| from == 1)] {
        let term = replicas.status(0)["term"].clone();
        wait_until_unhealthy(&replicas, 1);
        assert_eq!(replicas.put(0, "b", "2")["term"], term);
        replicas.wait_for(2, "b", Some("2"));
        replicas.request(1, "PUT", "/key/c", "3").expect(503);
    }
}

#[test]
#[ignore = "slow"]
fn leader_that_is_cut_off_in_one_direction_is_replaced() {
    for replicas in [behind_firewall(|_, to| to == 0), behind_firewall(|from, _| from == 0)] {
        wait_until_unhealthy(&replicas, 0);
        replicas.put(replicas.leader_among(&[1, 2]), "b", "2");
        replicas.request(0, "PUT", "/key/c", "3").expect(503);
    }
}

#[test]
fn leader_keeps_serving_if_both_followers_are_behind_firewalls() {
    let replicas = behind_firewall(|_, to| to != 0);
    let term = replicas.status(0)["term"].clone();
    for number in 1..3 {
        wait_until_unhealthy(&replicas, number);
    }
    keeps_serving(&replicas, &term);
}

#[test]
fn stale_follower_that_cannot_connect_does_not_depose_the_leader() {
    let mut replicas = Replicas::not_started(2, &["--rule", "lowest"], false);
    let firewall = Firewall::open();
    replicas.route(1, 0, firewall.before(replicas.addr(0)));
    for number in 0..2 {
        replicas.start(number);
    }
    replicas.make_first_lead();
    replicas.kill(1);
    let term = replicas.put(0, "a", "1")["term"].clone();
    firewall.close();
    replicas.start(1);
    keeps_serving(&replicas, &term);
    wait_until_unhealthy(&replicas, 1);
}

/// Checks that node-1 accepts writes in `term` for longer than the longest election timeout.
fn keeps_serving(replicas: &Replicas, term: &Value) {
    throughout(Duration::from_millis(3500), || assert_eq!(&replicas.put(0, "b", "2")["term"], term));
}
