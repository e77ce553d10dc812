//! Tests of the conclusions that the view draws from the status of the nodes.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::event::Moment;
use super::frame::{Frame, Health};
use super::report;

const NOW: Moment = Moment { wall_clock: SystemTime::UNIX_EPOCH, elapsed: Duration::ZERO };

fn addr(number: u64) -> String {
    format!("127.0.0.1:700{number}")
}

/// Returns the status of a raft-node in a cluster of three.
fn raft(number: u64, term: u64, leader: Option<u64>) -> Value {
    let member = |number| json!({ "id": format!("n{number}"), "addr": addr(number), "voter": true });
    json!({
        "nodeId": format!("n{number}"), "role": if leader == Some(number) { "leader" } else { "follower" }, "term": term,
        "leaderId": leader.map(|leader| format!("n{leader}")), "commitIndex": 10, "members": ([1, 2, 3].map(member)),
    })
}

fn answer(cluster: &mut Cluster, addr: &str, status: &Value) {
    cluster.on_status(addr, Ok(Box::new(report::of(status.clone()).unwrap())), NOW);
}

/// Returns a cluster whose nodes 1, 2, .. have answered with `statuses`. Only the address of node 1 is given.
fn cluster_of(statuses: &[Value]) -> Cluster {
    let mut cluster = Cluster::new(&[addr(1)]);
    for (number, status) in (1..).zip(statuses) {
        answer(&mut cluster, &addr(number), status);
    }
    cluster
}

fn frame(cluster: &mut Cluster) -> Frame {
    let events = cluster.take_events(NOW);
    Frame::of(cluster, NOW, events)
}

fn texts(cluster: &mut Cluster) -> Vec<String> {
    cluster.take_events(NOW).into_iter().map(|event| event.text).collect()
}

#[test]
fn headline_counts_the_failures_that_are_tolerated() {
    let mut cluster = cluster_of(&[1, 2, 3].map(|number| raft(number, 6, Some(3))));
    let healthy = frame(&mut cluster);
    assert_eq!(
        (&*healthy.headline, healthy.health),
        ("n3 leads term 6; 3 of 3 nodes answer, 1 more may fail", Health::Ok)
    );
    cluster.on_status(&addr(1), Err("refused".to_owned()), NOW);
    assert_eq!(frame(&mut cluster).headline, "n3 leads term 6; 2 of 3 nodes answer, no more may fail");
    cluster.on_status(&addr(3), Err("refused".to_owned()), NOW);
    answer(&mut cluster, &addr(2), &raft(2, 6, None));
    let down = frame(&mut cluster);
    assert_eq!((&*down.headline, down.health), ("No leader; 1 of 3 nodes answers (n2), 2 are needed", Health::Down));
    assert_eq!((&*down.nodes[2].state, down.nodes[2].commit), ("down", Some(10)));
}

#[test]
fn newest_term_wins_and_other_nodes_are_named() {
    let frame = frame(&mut cluster_of(&[raft(1, 5, Some(1)), raft(2, 6, Some(3)), raft(3, 6, Some(3))]));
    assert_eq!(frame.headline, "n3 leads term 6; n1 is a second leader; 3 of 3 nodes answer, no more may fail");
    assert_eq!(frame.notes, ["n1 disagrees: it reports that it leads term 5"]);
    assert_eq!(frame.health, Health::Down);
}

#[test]
fn partition_needs_both_sides_and_replaces_only_its_own_warnings() {
    let mut statuses = [raft(1, 5, None), raft(2, 6, Some(3)), raft(3, 6, Some(3))];
    for status in &mut statuses[1..] {
        status["members"][0]["connected"] = json!(false);
        status["warnings"] = json!(["n1 at 127.0.0.1:7001 is not connected", "low on memory"]);
    }
    statuses[0]["warnings"] = json!(["n2 at 127.0.0.1:7002 refuses this node: n2 ignores n1, as POST /cut asked"]);
    for member in [1, 2] {
        assert!(frame(&mut cluster_of(&statuses)).partition.is_empty());
        statuses[0]["members"][member]["connected"] = json!(false);
    }
    let notes = frame(&mut cluster_of(&statuses)).notes;
    assert_eq!(notes, ["The network is partitioned: n1 | n2, n3", "n2, n3 warn: low on memory"]);
}

#[test]
fn entries_that_a_follower_has_are_no_lag() {
    let mut leader = raft(1, 2, Some(1));
    leader["commitIndex"] = json!(50);
    leader["members"][1]["matchIndex"] = json!(50);
    leader["members"][2]["matchIndex"] = json!(20);
    let frame = frame(&mut cluster_of(&[leader, raft(2, 2, Some(1)), raft(3, 2, Some(1))]));
    assert_eq!(frame.nodes.iter().map(|row| row.lag).collect::<Vec<_>>(), [Some(0), Some(0), Some(30)]);
}

#[test]
fn learner_does_not_count_for_the_majority() {
    let mut statuses = [1, 2, 3].map(|number| raft(number, 2, Some(1)));
    statuses[0]["members"][2]["voter"] = json!(false);
    let frame = frame(&mut cluster_of(&statuses));
    assert_eq!((frame.may_fail, &*frame.nodes[2].state), (Some(0), "learner"));
}

#[test]
fn needed_nodes_depend_on_rule_and_replication() {
    let needed = |rule: &str, replication: &str, min_replicas: u64| {
        let status = json!({
            "nodeId": "a", "role": "leader", "term": 1, "guarantee": "", "peers": [{}, {}, {}, {}], "rule": rule,
            "replication": replication, "minReplicas": min_replicas,
        });
        report::of(status).unwrap().quorum_size
    };
    let found = [
        needed("lowest", "async", 1),
        needed("vote", "async", 1),
        needed("lowest", "sync", 1),
        needed("vote", "semi-sync", 3),
    ];
    assert_eq!(found, [1, 3, 2, 4]);
}

#[test]
fn sync_replicas_without_votes_need_more_nodes_to_elect_than_to_write() {
    let shown = |running: u64, leader: Option<&str>| {
        let status = |number: u64| {
            let peers = (1..=5).filter(|peer| *peer != number);
            let peers: Vec<_> = peers.map(|peer| json!({ "id": format!("n{peer}"), "addr": addr(peer) })).collect();
            json!({
                "nodeId": format!("n{number}"), "role": if number == 1 && leader.is_some() { "leader" } else { "follower" },
                "term": 1, "leaderId": leader, "guarantee": "", "peers": peers, "rule": "lowest", "replication": "sync",
                "minReplicas": 1,
            })
        };
        frame(&mut cluster_of(&(1..=running).map(status).collect::<Vec<_>>()))
    };
    assert_eq!([5, 4, 2, 1].map(|running| shown(running, Some("n1")).may_fail), [Some(1), Some(0), Some(0), None]);
    assert_eq!(shown(2, Some("n1")).health, Health::Degraded);
    assert_eq!(shown(3, None).headline, "No leader; 3 of 5 nodes answer (n1, n2, n3), 4 are needed");
}

#[test]
fn node_with_two_addresses_is_shown_once() {
    let published = ["127.0.0.1:3001".to_owned(), "127.0.0.1:3002".to_owned()];
    let mut cluster = Cluster::new(&published);
    answer(&mut cluster, &published[0], &raft(1, 2, Some(1)));
    answer(&mut cluster, &published[1], &raft(2, 2, Some(1)));
    assert_eq!(cluster.addrs().collect::<Vec<_>>(), ["127.0.0.1:3001", "127.0.0.1:3002", "127.0.0.1:7003"]);
}

#[test]
fn removed_member_leaves_the_view() {
    let mut cluster = cluster_of(&[1, 2, 3].map(|number| raft(number, 2, Some(1))));
    let mut leader = raft(1, 2, Some(1));
    leader["members"].as_array_mut().unwrap().pop();
    cluster.take_events(NOW);
    answer(&mut cluster, &addr(1), &leader);
    assert_eq!(texts(&mut cluster), ["n3 left the cluster"]);
    assert_eq!(frame(&mut cluster).headline, "n1 leads term 2; 2 of 2 nodes answer, no more may fail");
}

#[test]
fn node_of_another_cluster_is_not_counted() {
    let mut statuses = [raft(1, 2, Some(1)), raft(2, 9, Some(2))];
    statuses[0]["clusterId"] = json!("a");
    statuses[1]["clusterId"] = json!("b");
    let frame = frame(&mut cluster_of(&statuses));
    assert_eq!(frame.leader.as_deref(), Some("n1"));
    assert!(frame.notes[0].contains("belongs to another cluster than n1"), "{:?}", frame.notes);
}

#[test]
fn late_poll_does_not_undo_an_event() {
    let mut cluster = cluster_of(&[raft(1, 1, Some(2))]);
    assert_eq!(texts(&mut cluster), ["first status: n1 follows n2 in term 1"]);
    answer(&mut cluster, &addr(1), &raft(1, 1, Some(2)));
    let elected = json!({ "event": "role", "role": "leader", "term": 2, "leader": "n1", "reason": "handed-over" });
    cluster.on_event(&addr(1), &elected, NOW);
    for status in [raft(1, 1, Some(2)), raft(1, 2, Some(1)), raft(1, 2, Some(1))] {
        answer(&mut cluster, &addr(1), &status);
    }
    assert_eq!(texts(&mut cluster), ["n1 leads term 2: the previous leader handed over"]);
}

#[test]
fn polls_report_the_roles_of_a_node_without_events() {
    let mut cluster = cluster_of(&[raft(1, 1, Some(2))]);
    for _ in 0..3 {
        answer(&mut cluster, &addr(1), &raft(1, 2, Some(1)));
    }
    assert_eq!(texts(&mut cluster), ["first status: n1 follows n2 in term 1", "n1 leads term 2"]);
}

#[test]
fn control_characters_from_a_node_are_escaped() {
    let mut status = raft(1, 1, Some(1));
    status["warnings"] = json!(["\x1b[2Jgone\n"]);
    assert_eq!(frame(&mut cluster_of(&[status])).notes, ["n1 warns: \\x1b[2Jgone\\n"]);
}

#[test]
fn deposed_leader_is_not_shown_as_the_leader() {
    let outvoted = [raft(1, 5, Some(1)), raft(2, 6, None), raft(3, 6, None)];
    let stepped_down = [raft(1, 5, None), raft(2, 5, Some(1)), raft(3, 5, Some(1))];
    for statuses in [outvoted, stepped_down] {
        assert_eq!(frame(&mut cluster_of(&statuses)).headline, "No leader; 3 of 3 nodes answer");
    }
}

#[test]
fn node_with_stalled_disk_does_not_count() {
    let mut statuses = [1, 2, 3].map(|number| raft(number, 2, Some(1)));
    statuses[2]["health"] = json!("the disk has not finished a write for 3.0 s");
    let frame = frame(&mut cluster_of(&statuses));
    assert_eq!((frame.may_fail, frame.health), (Some(0), Health::Degraded));
}

#[test]
fn isolated_node_with_higher_term_shows_its_lag() {
    let mut statuses = [raft(1, 2, Some(1)), raft(2, 2, Some(1)), raft(3, 9, None)];
    statuses[2]["commitIndex"] = json!(4);
    let frame = frame(&mut cluster_of(&statuses));
    assert_eq!((frame.nodes[2].lag, frame.nodes[2].disagrees), (Some(6), true));
}

#[test]
fn node_that_is_down_from_the_start_gets_its_name() {
    let mut cluster = Cluster::new(&[addr(1), addr(2)]);
    cluster.on_status(&addr(1), Err("refused".to_owned()), NOW);
    answer(&mut cluster, &addr(2), &raft(2, 2, Some(2)));
    assert_eq!(cluster.take_events(NOW)[0].node, "n1");
}

#[test]
fn round_trips_and_transfers_are_shown() {
    let [mut leader, mut follower] = [1, 2].map(|number| raft(number, 6, Some(1)));
    leader["members"][2]["transfer"] = json!({ "bytes": 1_500_000, "totalBytes": 6_000_000 });
    follower["members"][0]["roundTripMs"] = json!(250.0);
    follower["members"][2]["roundTripMs"] = json!(1.0);
    let frame = frame(&mut cluster_of(&[leader, follower, raft(3, 6, Some(1))]));
    assert_eq!(frame.nodes.iter().map(|row| row.round_trip_us).collect::<Vec<_>>(), [None, Some(250_000), None]);
    assert_eq!(frame.notes, ["n3 receives a full resync: 1.5 of at most 6.0 MB"]);
}

#[test]
fn unknown_values_of_a_newer_node_cost_only_their_fields() {
    let mut json = raft(1, 6, Some(2));
    (json["role"], json["healthCode"], json["health"]) = (json!("witness"), json!("on_fire"), json!("it burns"));
    (json["keys"], json["new"], json["warnings"]) = (json!({ "live": 1 }), json!(1), json!([{}, "hot"]));
    json["members"][1]["connected"] = json!("partly");
    let status = report::of(json.clone()).unwrap();
    assert_eq!((&*status.role, status.term, status.keys, status.quorum_size), ("witness", 6, None, 2));
    assert_eq!(status.warnings, ["it burns", "hot"]);
    assert_eq!((status.leader_addr, status.members[1].is_connected, status.json), (Some(addr(2)), None, json));
}

#[test]
fn event_that_cannot_be_interpreted_is_shown_with_its_fields() {
    let mut cluster = cluster_of(&[raft(1, 1, Some(2))]);
    cluster.take_events(NOW);
    for (name, peer) in [("peer_up", json!(2)), ("peer_up", json!([2])), ("new", json!(2))] {
        cluster.on_event(&addr(1), &json!({ "event": name, "peer": peer }), NOW);
    }
    assert_eq!(
        texts(&mut cluster),
        ["n1 has contact with node 2", "n1 reports peer_up: peer [2]", "n1 reports new: peer 2"]
    );
}
