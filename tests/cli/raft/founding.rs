//! Tests the first start of a Raft cluster. Empty nodes must not create a new cluster if a member still has data.

use std::fs;

use crate::common::cluster::{Cluster, assert_no_leader, status, wait_for_health};
use crate::common::http::set_body;
use crate::common::{TestNode, raft_ctl, run};

/// Two of three nodes lose their data. They must not create a new cluster, or the acknowledged writes on the third node would be lost.
#[test]
#[ignore = "slow"]
fn wiped_nodes_form_no_new_cluster_if_peer_has_data() {
    for survivor_is_late in [false, true] {
        let mut cluster = Cluster::of_three();
        let survivor = cluster.leader();
        let wiped = [(survivor + 1) % 3, (survivor + 2) % 3];
        cluster.node(survivor).set("precious", "acknowledged");
        cluster.converged();
        let id = status(cluster.addr(survivor)).unwrap()["clusterId"].as_str().expect("it has one").to_owned();
        for number in wiped {
            cluster.kill(number);
            fs::remove_dir_all(cluster.dir().join(Cluster::id(number))).unwrap();
        }
        if survivor_is_late {
            cluster.kill(survivor);
        }
        for number in wiped {
            cluster.restart(number);
        }
        if survivor_is_late {
            let name = Cluster::id(survivor);
            for number in wiped {
                wait_for_health(&cluster, number, &["new, empty data directory", &name, "docs/operation.md"]);
            }
            assert_no_leader(&cluster, &wiped);
            cluster.restart(survivor);
        }

        // All nodes report which node has the data, and advise keeping its data directory.
        let name = Cluster::id(survivor);
        let keep = format!("Keep the data directory of {}", Cluster::id(survivor));
        let has_data = format!("{name} has data of cluster {id}");
        for number in wiped {
            wait_for_health(&cluster, number, &["new, empty data directory", &has_data, &keep, "docs/recovery.md"]);
            cluster.node(number).process.err.line_with(&has_data);
            let health = cluster.node(number).get("/health").expect(503).json();
            assert!(health["status"].as_str().is_some_and(|status| status.contains(&has_data)), "{health}");
            cluster.node(number).request("POST", "/kv?timeout=200ms", &set_body("x", "y")).expect_timeout(503, "");
        }
        wait_for_health(&cluster, survivor, &[&has_data, &keep, "docs/recovery.md"]);
        cluster.node(survivor).process.err.line_with(&has_data);
        assert_no_leader(&cluster, &[0, 1, 2]);
        for number in 0..3 {
            let got = cluster.node(number).get("/kv/precious?timeout=200ms");
            assert_eq!(got.status, 503, "{got:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn new_cluster_waits_for_all_nodes_by_default() {
    let mut cluster = Cluster::of_three_not_started();
    cluster.restart(0);
    cluster.restart(1);
    for number in [0, 1] {
        wait_for_health(&cluster, number, &["waits for n3 (does not answer)", "docs/operation.md"]);
    }
    assert_no_leader(&cluster, &[0, 1]);
    // The cluster must still form if a node crashes and restarts after its first contact with a peer.
    cluster.kill(0);
    cluster.restart(0);
    cluster.restart(2);
    let leader = cluster.leader();
    cluster.node(leader).set("a", "1");

    let mut cluster = Cluster::of_three_not_started();
    cluster.restart(1);
    cluster.restart_with(0, &["--peers-have-no-data"]);
    cluster.node(0).process.err.line_with("n1 starts without n3, as --peers-have-no-data allows");
    cluster.kill(1);
    cluster.restart_with(1, &["--peers-have-no-data"]);
    let leader = cluster.leader_among(&[0, 1]);
    cluster.node(leader).set("a", "1");
    // n3 starts late, and the cluster accepts it. After n3's data directory has been wiped, the cluster rejects n3.
    cluster.restart(2);
    cluster.leader();
    assert_eq!(cluster.node(2).value("a").as_deref(), Some("1"));
    cluster.kill(2);
    fs::remove_dir_all(cluster.dir().join("n3")).unwrap();
    cluster.restart(2);
    wait_for_health(&cluster, 2, &["has data of cluster", "docs/recovery.md"]);
}

#[test]
#[ignore = "slow"]
fn new_cluster_cannot_be_forced_if_peer_reports_data() {
    let mut cluster = Cluster::of_three();
    let survivor = cluster.leader();
    let wiped = [(survivor + 1) % 3, (survivor + 2) % 3];
    for number in wiped {
        cluster.kill(number);
        fs::remove_dir_all(cluster.dir().join(Cluster::id(number))).unwrap();
    }
    for number in wiped {
        cluster.restart_with(number, &["--peers-have-no-data"]);
        wait_for_health(&cluster, number, &["has data of cluster", "docs/recovery.md"]);
    }
    wait_for_health(&cluster, survivor, &["has data of cluster"]);
    assert_no_leader(&cluster, &[0, 1, 2]);
}

/// A node that lost its data is rejected by its peers, and must not store a member list. It can then use `--join` with the same directory.
#[test]
fn wiped_node_can_rejoin_as_new_member() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let name = Cluster::id(victim);
    cluster.node(leader).set("kept", "by two");
    cluster.kill(victim);
    fs::remove_dir_all(cluster.dir().join(&name)).unwrap();
    cluster.restart(victim);
    wait_for_health(&cluster, victim, &["has data of cluster", "docs/recovery.md"]);
    cluster.kill(victim);
    let mut remove = raft_ctl();
    remove.args(["members", "remove", &name, "--nodes", &cluster.addr(leader).to_string()]);
    run(remove).expect(0);
    let mut command = cluster.joining(victim);
    command.arg("--join").arg(cluster.addr(leader).to_string());
    let again = TestNode::start(command);
    again.wait_healthy();
    assert_eq!(again.value("kept").as_deref(), Some("by two"));
}
