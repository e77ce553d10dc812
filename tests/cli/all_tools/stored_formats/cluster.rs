//! The directory of `netbelt cluster`, and key files.

use super::{copy, edit, in_dir, json_lines, sample_text, unpack};
use crate::common::cluster::reserve_port;
use crate::common::{ProcessResult, TestNode, netbelt, node_in, raft_ctl, raft_node, run};

#[test]
fn local_cluster_starts_with_its_options_key_and_skipped_versions() {
    assert_cluster_starts("0.2.0/cluster");
    assert_cluster_starts("0.3.0/cluster");
}

fn assert_cluster_starts(sample: &str) {
    struct Cluster(tempfile::TempDir);
    impl Cluster {
        fn run(&self, words: &str) -> ProcessResult {
            let mut command = in_dir(netbelt(), self.0.path(), &words.split(' ').collect::<Vec<_>>());
            command.env_remove("NETBELT_BIN");
            run(command)
        }
    }
    impl Drop for Cluster {
        fn drop(&mut self) {
            self.run("cluster --dir cluster down");
        }
    }

    let cluster = Cluster(tempfile::tempdir().unwrap());
    let port = reserve_port().to_string();
    let dir = cluster.0.path();
    unpack(sample, dir);
    edit(&dir.join("cluster/cluster"), "21971", &port);
    edit(&dir.join("cluster/keys"), "WORK", dir.to_str().unwrap());
    cluster.run("cluster --dir cluster up").expect(0); // needs the stored option --moved
    let ctl = |words: &str| cluster.run(&format!("raft-ctl --nodes 127.0.0.1:{port} --timeout 60s --json {words}"));
    ctl("list").expect(5);
    let stored = json_lines(&sample_text(sample, "list.jsonl"));
    assert_eq!(json_lines(&ctl("--key-file cluster.key list").expect(0).stdout), stored);
    let version = ctl("--key-file cluster.key set new 3").expect(0).json()["version"].as_u64();
    assert_eq!(version, stored[0]["version"].as_u64().map(|last| last + 1));
}

#[test]
fn key_files_admit_their_holders_only() {
    assert_keys_admit("key-file", &["client.key"]);
    assert_keys_admit("0.2.0/keys", &["client.key", "read-only.key"]);
    assert_keys_admit("0.3.0/keys", &["client.key", "read-only.key"]);
}

fn assert_keys_admit(sample: &str, clients: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    copy(sample, &[&["cluster.key"], clients].concat(), dir.path());
    run(in_dir(raft_node(), dir.path(), &["keygen", "--out", "other.key"])).expect(0);
    let node = TestNode::start(in_dir(node_in(dir.path(), "n1"), dir.path(), &["--key-file", "cluster.key"]));
    let ctl = |key: &str, arguments: &[&str]| {
        let options = ["--nodes", &node.addr.to_string(), "--timeout", "60s", "--key-file", key];
        run(in_dir(raft_ctl(), dir.path(), &[&options, arguments].concat()))
    };
    ctl("cluster.key", &["set", "colour", "green"]).expect(0);
    for key in clients {
        assert_eq!(ctl(key, &["get", "colour"]).expect(0).stdout.trim_end(), "green");
        ctl(key, &["set", "other", "1"]).expect(if *key == "read-only.key" { 5 } else { 0 });
    }
    ctl("other.key", &["get", "colour"]).expect(5);
}
