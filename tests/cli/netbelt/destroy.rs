//! Tests of `netbelt cluster destroy`.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use super::{NETBELT, Place, script};
use crate::common::{Server, raft_node, run};

fn listing(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = entries.collect();
    names.sort();
    names
}

#[test]
fn script_stops_the_nodes_and_leaves_nothing() {
    for kind in ["raft", "replica"] {
        let place = Place::new(kind);
        place.cluster("up 2").expect(0);
        place.cluster("pause n2").expect(0);
        let mut command = place.command(Command::new(script(&format!("{kind}-cluster.sh"))), "destroy --json");
        command.env("NETBELT_BIN", Path::new(NETBELT).parent().unwrap());
        assert_eq!(run(command).expect(0).json()["event"], "destroyed");
        assert_eq!(listing(place.dir.path()), [""; 0]);
        assert!((0..2).all(|node| TcpStream::connect(("127.0.0.1", place.port + node)).is_err()));
        place.cluster("destroy").expect(1).expect_stderr(&["no cluster in"]);
    }
}

#[test]
fn files_of_the_user_stay() {
    let place = Place::new("raft");
    let dir = place.dir.path();
    fs::create_dir(dir.join("disk")).unwrap();
    symlink("disk", dir.join("n2")).unwrap();
    for words in ["up -- --election-timeout 1s..2s", "stop n3", "wipe n3"] {
        place.cluster(&format!("--dir . {words}")).expect(0);
    }
    fs::create_dir(dir.join("n3")).unwrap();
    for file in ["n3/mine", "n4.log"] {
        fs::write(dir.join(file), "").unwrap();
    }
    fs::write(dir.join("keys"), r#"["deleted.key"]"#).unwrap();
    place.cluster(&format!("destroy --dir {}", dir.display())).expect(0).expect_stderr(&["stays"]);
    assert_eq!(listing(dir), ["disk", "n2", "n3", "n4.log"]);
    assert!(dir.join("n3/mine").exists() && dir.join("disk/netbelt.json").exists());
}

#[test]
fn data_of_a_node_that_was_started_by_hand_stays() {
    let place = Place::new("raft");
    for words in ["up 1", "down"] {
        place.cluster(words).expect(0);
    }
    let data = place.dir.path().join(".raft-cluster/n1");
    let mut node = raft_node();
    node.args(["--json", "--id", "n1", "--listen", &format!("127.0.0.1:{}", place.port), "--data-dir"]).arg(&data);
    let mut node = Server::start(node);
    let files = listing(&data);
    place.cluster("destroy").expect(1).expect_stderr(&["another process uses .raft-cluster/n1"]);
    assert_eq!(listing(&data), files);
    assert!(node.stop().success());
    place.cluster("destroy").expect(0);
    assert_eq!(listing(place.dir.path()), [""; 0]);
}

#[test]
fn original_runs_on_if_its_copy_is_destroyed() {
    let place = Place::new("raft");
    place.cluster("up 1").expect(0);
    let original = place.dir.path().join(".raft-cluster");
    let copy = place.dir.path().join("copy");
    fs::create_dir_all(copy.join("n1")).unwrap();
    for file in ["cluster", "n1.pid", "n1/LOCK", "n1/netbelt.json"] {
        fs::copy(original.join(file), copy.join(file)).unwrap();
    }
    place.cluster("destroy --dir copy").expect(0);
    assert_eq!(listing(place.dir.path()), [".raft-cluster"]);
    assert_eq!(place.line("leader"), "n1");
}

#[test]
fn directory_without_a_cluster_is_not_touched() {
    let place = Place::new("raft");
    let dir = place.dir.path();
    for file in ["n1.log", "keys", "options"] {
        fs::write(dir.join(file), "mine").unwrap();
    }
    place.cluster("destroy --dir .").expect(1).expect_stderr(&["nothing was deleted"]);
    fs::write(dir.join("cluster"), "3 apples").unwrap();
    place.cluster("destroy --dir .").expect(6).expect_stderr(&["not a file of netbelt cluster"]);
    assert_eq!(listing(dir), ["cluster", "keys", "n1.log", "options"]);
}

#[test]
fn kind_is_required_if_both_exist() {
    let place = Place::new("raft");
    let without_kind = |words| run(place.command(Command::new(NETBELT), words));
    for words in
        ["cluster --kind replica up 1 -- --heartbeat 50ms --election-timeout 1s", "cluster down", "cluster up 1"]
    {
        without_kind(words).expect(0);
    }
    without_kind("cluster destroy").expect(2).expect_stderr(&["--kind"]);
    place.cluster("destroy --dir .replica-cluster").expect(1).expect_stderr(&["of replica-node"]);
    assert_eq!(listing(place.dir.path()), [".raft-cluster", ".replica-cluster"]);
    assert_eq!(place.line("destroy"), "destroyed the cluster in .raft-cluster");
    assert_eq!(without_kind("cluster destroy").expect(0).stdout, "destroyed the cluster in .replica-cluster\n");
}
