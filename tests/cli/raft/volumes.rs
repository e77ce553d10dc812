//! Clusters whose volumes are restored from snapshots of different moments, and members that return after a replacement.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use super::etcd_backups::snapshot_response;
use super::etcd_command::tool;
use crate::common::cluster::{Cluster, wait_for_health};
use crate::common::{ProcessResult, TestNode, eventually, http, node_in, run};

fn ctl(cluster: &Cluster, number: usize, line: &str) -> ProcessResult {
    run(tool("raft-ctl", cluster.dir(), &format!("--nodes {} --timeout=60s {line}", cluster.addr(number))))
}

/// Returns a stopped cluster, in which the copy of each node has the key `colour` with its own name. n3 has the newest.
fn restored_cluster() -> Cluster {
    // A pause must cause no election, because each copy needs the writes of its node.
    let mut cluster = Cluster::of_three_not_started().with_timeout("2s..3s").started();
    let copy_of = |cluster: &Cluster, number| cluster.dir().join(format!("copy{number}"));
    for number in 0..3 {
        let node = cluster.node(number);
        let id = Cluster::id(number);
        for filler in 0..8 {
            node.set(&format!("{id}/{filler}"), "");
        }
        node.set("colour", &id);
        node.set("next", ""); // stores the commit index with it
        node.process.signal("STOP");
        let mut copy = Command::new("cp");
        copy.arg("-R").arg(cluster.dir().join(&id)).arg(copy_of(&cluster, number));
        run(copy).expect(0);
        node.process.signal("CONT");
    }
    for number in 0..3 {
        cluster.kill(number);
        let dir = cluster.dir().join(Cluster::id(number));
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(copy_of(&cluster, number), dir).unwrap();
    }
    cluster.with_timeout("300ms..600ms")
}

fn rejoin(cluster: &mut Cluster, number: usize, through: usize) -> TestNode {
    cluster.kill(number);
    fs::remove_dir_all(cluster.dir().join(Cluster::id(number))).unwrap();
    let mut join = cluster.joining(number);
    join.args(["--join", &cluster.addr(through).to_string()]);
    TestNode::start(join)
}

#[test]
fn newest_copy_that_starts_last_serves_nothing_and_can_be_saved_and_replaced() {
    let mut cluster = restored_cluster();
    for number in 0..2 {
        cluster.restart_with(number, &["--moved"]);
    }
    cluster.node(0).set("colour", "new");
    for _restart_by_a_probe in 0..2 {
        cluster.kill(2);
        cluster.restart_with(2, &["--moved"]);
        let newest = cluster.node(2);
        newest.get("/kv/colour?timeout=60s").expect(503);
        wait_for_health(&cluster, 2, &["n3 has committed", "snapshot --stale", "replace n3"]);
        newest.process.err.line_with("Volume snapshots");
        for path in [
            "/kv/colour?consistency=stale",
            "/kv?consistency=stale",
            "/watch?after=0",
            "/readyz",
            "/health?serializable=true",
        ] {
            newest.get(path).expect(503);
        }
        newest.request("POST", "/v3/kv/range", r#"{"key":"Y29sb3Vy","serializable":true}"#).expect(503);
        assert!(snapshot_response(newest).contains("n3 has committed"));
        newest.request("POST", "/v3/maintenance/status", "{}").expect(200);
        assert_eq!(newest.get("/status").json()["role"], "halted");
    }
    assert!(cluster.stop(2).success());
    cluster.restart(2);
    wait_for_health(&cluster, 2, &["n3 has committed"]);
    let saved = ctl(&cluster, 2, "snapshot --stale --out saved").expect(0).json();
    assert!(saved["keys"].as_u64() >= Some(25), "{saved}");
    ctl(&cluster, 0, "members remove n3").expect(0);
    assert_eq!(rejoin(&mut cluster, 2, 0).value("colour").as_deref(), Some("new"));
}

#[test]
fn term_comes_from_the_clock_only_after_a_restart_of_all_members() {
    let mut cluster = Cluster::of_three();
    let term = |cluster: &Cluster| {
        cluster.node(1).set("key", "value");
        cluster.node(1).get("/status").json()["term"].as_u64().unwrap()
    };
    let seconds_since_2026 = || UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_sub(1_767_225_600);
    assert!(term(&cluster) < 1000);
    let before = seconds_since_2026();
    for number in 0..3 {
        cluster.kill(number);
    }
    for number in 0..3 {
        cluster.restart(number);
    }
    assert!((before..seconds_since_2026() + 1000).contains(&term(&cluster)));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the wait is what the test is about")]
fn restarted_member_holds_stale_reads_for_the_first_contact() {
    let mut cluster = Cluster::of_three();
    for key in ["first", "next"] {
        cluster.node(0).set(key, "1");
    }
    for number in 0..3 {
        cluster.kill(number);
    }
    let started = Instant::now();
    cluster.restart(0);
    assert_eq!(cluster.node(0).get("/kv/first?consistency=stale").status, 200);
    assert!(started.elapsed() >= Duration::from_secs(1));
}

#[test]
fn runbook_for_volume_snapshots_keeps_the_newest_writes() {
    let mut cluster = restored_cluster();
    let version = |number: &usize| {
        let line = format!("dump --data-dir {0} --out {0}.backup", Cluster::id(*number));
        run(tool("raft-node", cluster.dir(), &line)).expect(0).json()["version"].as_u64()
    };
    assert_eq!((0..3).max_by_key(version), Some(2));
    for number in [0, 2] {
        cluster.restart_with(number, &["--moved"]);
    }
    ctl(&cluster, 2, "skip-versions").expect(0);
    cluster.restart_with(1, &["--moved"]);
    assert_eq!(cluster.converged()["colour"].0, "n3");
}

#[test]
fn member_that_has_missed_the_replacement_of_its_leader_returns_after_a_transfer() {
    let mut cluster = Cluster::of_three();
    cluster.kill(0);
    // With a fourth member, the others keep a majority.
    let mut join = node_in(cluster.dir(), "n4");
    join.args(["--join", &cluster.addr(1).to_string()]);
    let fourth = TestNode::start(join);
    let running = [cluster.addr(1), cluster.addr(2), fourth.addr];
    // A transfer needs the votes of all three, and a node drops its vote while it waits to dial the candidate again.
    let wait_for_linked_voters = || {
        for addr in running {
            eventually("four voters, of which three are linked", || {
                let status = http::get(addr, "/status").unwrap().json();
                let count =
                    |field| status["members"].as_array().into_iter().flatten().filter(|it| it[field] == true).count();
                if count("voter") == 4 && count("connected") == 2 { Ok(()) } else { Err(status) }
            });
        }
    };
    wait_for_linked_voters();
    ctl(&cluster, 1, "transfer n2").expect(0);
    ctl(&cluster, 1, "members remove n3").expect(0);
    let _third = rejoin(&mut cluster, 2, 1);
    wait_for_linked_voters();
    ctl(&cluster, 1, "transfer n3").expect(0);
    cluster.restart(0);
    cluster.node(0).process.err.line_with("If n3 was replaced while n1 was down, run raft-ctl transfer");
    ctl(&cluster, 1, "transfer n2").expect(0);
    cluster.node(0).set("back", "1");
}
