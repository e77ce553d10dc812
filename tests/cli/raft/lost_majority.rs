//! Tests how a Raft cluster is rebuilt from one surviving node after the majority is permanently lost.

use std::collections::BTreeMap;
use std::io::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{assert_matches, fs};

use serde_json::{Value, json};

use crate::common::cluster::{Cluster, Writers, assert_holds, status};
use crate::common::http::{self, set_body};
use crate::common::{ProcessResult, TestNode, eventually, raft_ctl, raft_node, run};

/// Returns the contents of all files under `dir`, by relative path.
fn read_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut left = vec![dir.to_owned()];
    while let Some(at) = left.pop() {
        for entry in fs::read_dir(at).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                left.push(path);
            } else {
                found.insert(path.strip_prefix(dir).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }
    found
}

fn ctl(node: &TestNode, arguments: &[&str]) -> ProcessResult {
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string()]).args(arguments);
    run(command)
}

fn dump(dir: &Path, out: &Path, more: &[&str]) -> ProcessResult {
    let mut command = raft_node();
    command.args(["dump", "--json", "--data-dir"]).arg(dir).arg("--out").arg(out).args(more);
    run(command)
}

fn force_new_cluster(mut command: Command) -> ProcessResult {
    command.arg("--force-new-cluster");
    run(command)
}

#[test]
#[ignore = "slow"]
fn forcing_new_cluster_keeps_all_acknowledged_keys() {
    let mut cluster = Cluster::of_three();
    let writers = Writers::start(&cluster.addrs(), "load", 2);
    writers.wait_for_more(100);
    let acknowledged = writers.stop();
    let before = cluster.converged();
    let survivor = cluster.leader();
    let id = Cluster::id(survivor);
    let dir = cluster.dir().join(Cluster::id(survivor));
    let old_cluster = status(cluster.addr(survivor)).unwrap()["clusterId"].clone();
    let others = [(survivor + 1) % 3, (survivor + 2) % 3];
    // The write must reach the leader before that steps down, so the slower kills follow it.
    for other in others {
        cluster.node(other).process.signal("STOP");
    }
    let response =
        cluster.node(survivor).request("POST", "/kv?timeout=500ms", &set_body("doubtful", "nobody was told"));
    assert_matches!(response.status, 503 | 504, "{response:?}");
    for other in others {
        cluster.kill(other);
        fs::remove_dir_all(cluster.dir().join(Cluster::id(other))).unwrap();
    }
    let node = cluster.node(survivor);
    eventually("no leader", || match node.get("/health") {
        health if health.status == 503 => Ok(()),
        health => Err(format!("{health:?}")),
    });

    // Backups work without a leader, both from the running node and from its data directory.
    let file = cluster.dir().join("backup");
    let name = file.to_str().unwrap();
    ctl(node, &["snapshot", "--out", name, "--timeout", "1s"]).expect(3).expect_stderr(&["no leader", "--stale"]);
    assert!(ctl(node, &["snapshot", "--stale", "--out", name]).expect(0).stdout.contains("possibly stale"));
    let stale = ctl(node, &["snapshot", "--stale", "--json", "--out", name]).expect(0).json();
    assert_eq!(
        (&stale["keys"], &stale["stale"], &stale["cluster"]),
        (&json!(before.len()), &json!(true), &old_cluster)
    );
    assert!(stale["through"].as_u64() < stale["last"].as_u64(), "{stale}");
    assert!(ctl(node, &["verify", name]).expect(0).stdout.contains("possibly stale"));
    dump(&dir, &file, &[]).expect(6).expect_stderr(&["a node uses", "snapshot --out", "--stale"]);
    force_new_cluster(cluster.command(survivor)).expect(6).expect_stderr(&["another process uses"]);
    cluster.kill(survivor);
    let untouched = read_files(&dir);
    let all =
        dump(&dir, &file, &[]).expect(0).expect_stderr(&["not known to be committed, but in the backup: entr"]).json();
    assert_eq!((&all["id"], &all["keys"]), (&json!(id), &json!(before.len() + 1)), "the doubtful one is in it");
    assert_eq!(all["through"], all["last"]);
    let committed =
        dump(&dir, &file, &["--committed-only"]).expect(0).expect_stderr(&["left out of the backup"]).json();
    assert_eq!(committed["through"], committed["committed"]);
    assert!(committed["keys"].as_u64() <= Some(before.len() as u64), "{committed}");
    assert_eq!(read_files(&dir), untouched, "a dump only reads");

    // The surviving node becomes a new single-node cluster.
    let report = force_new_cluster(cluster.command(survivor)).expect(0).json();
    assert_eq!((&report["oldCluster"], &report["through"]), (&old_cluster, &all["last"]));
    assert_eq!(report["lostMembers"].as_array().map(Vec::len), Some(2));
    let kept = PathBuf::from(report["kept"].as_str().unwrap());
    assert_eq!(kept.parent(), Some(dir.as_path()));
    let kept = read_files(&kept);
    assert!(untouched.iter().all(|(path, bytes)| path.ends_with("LOCK") || kept.get(path) == Some(bytes)));
    cluster.restart(survivor);
    let node = cluster.node(survivor);
    node.wait_healthy();
    let new = status(node.addr).unwrap();
    assert_eq!((&new["clusterId"], new["members"].as_array().map(Vec::len)), (&report["cluster"], Some(1)));
    assert_ne!(new["clusterId"], old_cluster);
    let listed = http::listing(node.addr, "").unwrap();
    assert_holds(&listed, &acknowledged);
    assert!(before.iter().all(|(key, held)| listed.get(key) == Some(held)), "versions stay what they were");

    // The new cluster skips many version numbers, because the old cluster may have used them for lost writes. Watching for changes since an
    // old version therefore fails.
    let newest = listed.values().map(|(_, version)| *version).max().unwrap();
    node.set("after", "the disaster");
    let listed = http::listing(node.addr, "").unwrap();
    assert!(listed["after"].1 > newest + 900_000_000, "{newest}, then {}", listed["after"].1);
    ctl(node, &["watch", "--after", &newest.to_string()]).expect(1).expect_stderr(&["are not stored"]);

    // The wiped nodes join the new cluster.
    let mut joined = Vec::new();
    for other in others {
        let mut command = cluster.joining(other);
        command.args(["--join", &node.addr.to_string()]);
        joined.push(TestNode::start(command));
    }
    eventually("three voters that have everything", || {
        let members = status(node.addr)?["members"].clone();
        let voters = members.as_array().into_iter().flatten().filter(|member| member["voter"] == true).count();
        let same =
            joined.iter().all(|node| http::listing(node.addr, "&consistency=stale").is_ok_and(|held| held == listed));
        if voters == 3 && same { Ok(()) } else { Err(Error::other(format!("{members}"))) }
    });
    let versions: Vec<_> =
        status(node.addr).unwrap()["members"].as_array().unwrap().iter().map(|m| m["netbelt"].clone()).collect();
    assert_eq!(versions, vec![json!(env!("CARGO_PKG_VERSION")); 3]);

    // If the cluster has a leader, `--force-new-cluster` must be rejected, because it would discard that leader's writes.
    cluster.kill(survivor);
    eventually("another leader", || match status(joined[0].addr)? {
        status if status["leaderId"].is_string() && status["leaderId"] != json!(id) => Ok(()),
        status => Err(Error::other(status.to_string())),
    });
    force_new_cluster(cluster.command(survivor)).expect(1).expect_stderr(&[
        "has a leader",
        "nothing is lost",
        "members remove",
    ]);
    cluster.restart(survivor);
    cluster.node(survivor).wait_healthy();
    assert_holds(&http::listing(cluster.addr(survivor), "").unwrap(), &acknowledged);
}

#[test]
fn forcing_new_cluster_fails_if_peer_has_newer_data() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let behind = (leader + 1) % 3;
    let third = (leader + 2) % 3;
    cluster.converged();
    cluster.kill(behind);
    cluster.node(leader).set("after", "it was gone");
    cluster.kill(third);
    fs::remove_dir_all(cluster.dir().join(Cluster::id(third))).unwrap();
    eventually("no leader", || match status(cluster.addr(leader))? {
        status if status["leaderId"].is_null() => Ok(()),
        status => Err(Error::other(status.to_string())),
    });
    let better = Cluster::id(leader);
    force_new_cluster(cluster.command(behind))
        .expect(1)
        .expect_stderr(&["has newer data", &format!("directory of {better}")]);
    cluster.kill(leader);
    let report: Value = force_new_cluster(cluster.command(leader)).expect(0).json();
    assert_eq!(report["id"], json!(better));
}
