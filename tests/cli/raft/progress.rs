//! Tests members that run and send pulses, but get no work done.

use std::time::Duration;

use crate::common::cluster::{Cluster, status};
use crate::common::fault_injector::{FaultInjector, Firewall};
use crate::common::{TestNode, eventually, throughout};

/// Starts three nodes. All links of a node pass its firewall.
fn start() -> (Cluster, [TestNode; 3], [Firewall; 3]) {
    let cluster = Cluster::of_three_not_started().with_timeout("1s..2s");
    let firewalls = [(); 3].map(|()| Firewall::open());
    let nodes = [0, 1, 2].map(|from| {
        let mut command = cluster.joining(from);
        for to in (0..3).filter(|to| *to != from) {
            let addr = firewalls[from].before(firewalls[to].before(cluster.addr(to)));
            command.arg(format!("--peer={}={addr}", Cluster::id(to)));
        }
        TestNode::start(command)
    });
    for node in &nodes {
        wait_for_readiness(node, 200);
    }
    (cluster, nodes, firewalls)
}

fn wait_for_readiness(node: &TestNode, code: u16) -> String {
    eventually("another readiness", || {
        let ready = node.get("/readyz");
        if ready.status == code { Ok(ready.text()) } else { Err(ready.text()) }
    })
}

fn large_write() -> String {
    serde_json::json!({ "key": "large", "value": "v".repeat(20_000) }).to_string()
}

#[test]
fn leader_whose_links_pass_only_small_messages_gives_way() {
    let (cluster, nodes, firewalls) = start();
    let first = cluster.leader_among(&[0, 1, 2]);
    firewalls[first].set_narrow(true);
    nodes[first].request("POST", "/kv?timeout=500ms", &large_write()).expect(504);
    nodes[first].process.err.line_with("this leader gives way");
    let second = cluster.leader_among(&[(first + 1) % 3, (first + 2) % 3]);
    nodes[second].request("POST", "/kv?timeout=30s", &large_write()).expect(200);
}

#[test]
#[ignore = "slow"]
fn leader_whose_disk_slows_down_step_by_step_gives_way() {
    let (cluster, nodes, _) = start();
    let first = cluster.leader_among(&[0, 1, 2]);
    for millis in [750, 2500] {
        let Some(_slow) = FaultInjector::attach(&nodes[first], &format!("fdatasync:delay_enter={millis}ms")) else {
            return;
        };
        for _ in 0..3 {
            nodes[(first + 1) % 3].set("k", "v");
        }
    }
    nodes[first].process.err.line_with("because its disk is too slow");
    assert_ne!(cluster.leader_among(&[0, 1, 2]), first);
}

#[test]
#[ignore = "slow"]
fn equally_slow_disks_change_neither_the_leader_nor_its_readiness() {
    let (cluster, nodes, _) = start();
    let leader = &nodes[cluster.leader_among(&[0, 1, 2])];
    let term = status(leader.addr).unwrap()["term"].take();
    for millis in [600, 1300] {
        let slow = nodes.iter().map(|node| FaultInjector::attach(node, &format!("fdatasync:delay_enter={millis}ms")));
        let Some(_slow) = slow.collect::<Option<Vec<_>>>() else { return };
        for _ in 0..2 {
            leader.set("k", "v");
        }
        std::thread::scope(|scope| {
            scope.spawn(|| leader.set("k", "v"));
            throughout(Duration::from_millis(3 * millis), || drop(leader.get("/readyz").expect(200)));
        });
    }
    assert_eq!(status(leader.addr).unwrap()["term"], term);
}

#[test]
#[ignore = "slow"]
fn follower_is_not_ready_while_it_gets_no_entries_and_its_leader_warns() {
    let (cluster, nodes, firewalls) = start();
    let leader = cluster.leader_among(&[0, 1, 2]);
    let stuck = (leader + 1) % 3;
    let wait_for_warning = |is_expected| {
        eventually("other warnings", || {
            let warnings = status(nodes[leader].addr).unwrap()["warnings"].to_string();
            let warns = warnings.contains(&format!("{} stays behind", Cluster::id(stuck)));
            if warns == is_expected { Ok(()) } else { Err(warnings) }
        });
    };
    firewalls[stuck].set_narrow(true);
    nodes[leader].request("POST", "/kv?timeout=30s", &large_write()).expect(200);
    assert!(wait_for_readiness(&nodes[stuck], 503).contains("has not completed a linearizable read"));
    nodes[stuck].get("/health").expect(503);
    nodes[stuck].get("/readyz/serializable_read").expect(200);
    wait_for_warning(true);
    nodes[leader].get("/readyz").expect(200);

    firewalls[stuck].set_narrow(false);
    wait_for_readiness(&nodes[stuck], 200);
    nodes[stuck].get("/kv/large?consistency=stale").expect(200);
    wait_for_warning(false);
}
