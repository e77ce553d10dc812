//! Data directories of `netbelt etcd`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{in_dir, json_lines, sample_text, unpack};
use crate::common::cluster::reserve_port;
use crate::common::{TestNode, netbelt, raft_node, run};

/// Returns a function that starts member 0 or 1 at a new address.
fn starter(dir: &Path) -> impl Fn(usize) -> TestNode {
    let [one, two] = [reserve_port(), reserve_port()].map(|port| format!("http://127.0.0.1:{port}"));
    move |number| {
        let (name, url) = [("one", &one), ("two", &two)][number];
        // Without --data-dir, a member must find its directory by its name.
        let line = format!(
            "etcd --json --moved --name {name} --listen-client-urls http://127.0.0.1:0 --listen-peer-urls {url} \
             --initial-cluster one={one},two={two}"
        );
        TestNode::start(without_etcd_variables(dir, &line))
    }
}

fn without_etcd_variables(dir: &Path, line: &str) -> Command {
    let mut command = in_dir(netbelt(), dir, &line.split_whitespace().collect::<Vec<_>>());
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCD_")) {
        command.env_remove(name);
    }
    command
}

#[test]
fn etcd_members_keep_ids_revisions_and_leases() {
    let sample = "0.4.0/etcd";
    let dir = tempfile::tempdir().unwrap();
    unpack(sample, dir.path());
    let nodes = [0, 1].map(starter(dir.path()));

    let ranges = json_lines(&sample_text(sample, "ranges.jsonl"));
    for (number, node) in nodes.iter().enumerate() {
        node.wait_healthy();
        let call = |method: &str, body: Value| node.request("POST", &format!("/v3/{method}"), &body.to_string());
        let range =
            |revision: u64| call("kv/range", json!({ "key": "AA==", "range_end": "AA==", "revision": revision }));
        let found = range(0).expect(200).json();
        for field in ["/header/cluster_id", "/header/member_id", "/header/revision", "/kvs"] {
            assert_eq!(found.pointer(field).unwrap(), ranges[number].pointer(field).unwrap(), "{field}");
        }
        assert_eq!(range(3).expect(200).json()["kvs"][0]["value"], "Mg==");
        assert!(range(2).expect(400).text().contains("compacted"));
        for lease in [1, 2] {
            let found = call("lease/timetolive", json!({ "ID": lease })).expect(200).json();
            assert_eq!(found["grantedTTL"], "2000000000");
        }
    }
    nodes[0].set("new", "1");
    assert_eq!(nodes[1].value("new").as_deref(), Some("1"));
}

#[test]
fn added_etcd_members_keep_ids_roles_and_urls() {
    let sample = "0.5.0/added";
    let dir = tempfile::tempdir().unwrap();
    unpack(sample, dir.path());
    let stored = json_lines(&sample_text(sample, "members.jsonl"));
    let list = |node: &TestNode| {
        let response = node.request("POST", "/v3/cluster/member/list", "{}").expect(200).json();
        response["members"].as_array().unwrap().clone()
    };
    let start = starter(dir.path());
    let one = start(0);
    one.wait_healthy();
    assert_eq!(list(&one)[1..], stored[1..]);

    let two = start(1);
    two.wait_healthy();
    two.set("new", "1");
    assert_eq!(two.value("new").as_deref(), Some("1"));
    let role = |member: &Value| ["ID", "name", "isLearner"].map(|field| member[field].clone());
    assert!(list(&two).iter().map(role).eq(stored.iter().map(role)));
}

#[test]
fn restored_etcd_member_takes_from_its_start_only_what_the_restore_has_not_named() {
    let dir = tempfile::tempdir().unwrap();
    unpack("0.5.0/named", dir.path());
    let unnamed = starter(dir.path())(0);
    assert_eq!(unnamed.request("GET", "/status", "").expect(200).json()["nodeId"], "one");

    let alone = starter(dir.path())(1);
    alone.wait_healthy();
    assert_eq!(alone.value("saved").as_deref(), Some("1"));
}

fn lone_member(dir: &Path, flags: &str) -> Command {
    let any = "http://127.0.0.1:0";
    without_etcd_variables(
        dir,
        &format!("etcd --json --name one --listen-client-urls {any} --listen-peer-urls {any} {flags}"),
    )
}

fn assert_serves_saved_key(command: Command) {
    let node = TestNode::start(command);
    node.wait_healthy();
    assert_eq!(node.value("saved").as_deref(), Some("1"));
}

#[test]
fn outgrown_copy_and_copy_of_emptied_member_need_moved() {
    let dir = tempfile::tempdir().unwrap();
    unpack("0.5.0/lone", dir.path());
    for name in ["outgrown", "emptied"] {
        run(lone_member(dir.path(), &format!("--data-dir {name}"))).expect(6).expect_stderr(&["--moved"]);
        assert_serves_saved_key(lone_member(dir.path(), &format!("--data-dir {name} --moved")));
    }
}

#[test]
fn unproven_copy_stays_a_copy_until_etcd_accepts_it() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.5.0/lone", dir);
    // With the inode of the unpacked file, only peers.json shows the copy.
    let path = dir.join("unproven/netbelt.json");
    let mut identity: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    identity["file"] = json!({ "inode": path.metadata().unwrap().ino(), "born": null });
    fs::write(&path, identity.to_string()).unwrap();

    let node =
        || in_dir(raft_node(), dir, &["--json", "--id", "one", "--listen", "127.0.0.1:0", "--data-dir", "unproven"]);
    run(node()).expect(6).expect_stderr(&["--moved"]);
    assert_serves_saved_key(lone_member(dir, "--data-dir unproven"));
    assert_serves_saved_key(node());
}

#[test]
fn member_folder_with_the_file_that_stops_etcd_opens() {
    let dir = tempfile::tempdir().unwrap();
    unpack("0.7.0/saved", dir.path());
    assert!(dir.path().join("started/member/snap").is_file());
    assert_serves_saved_key(lone_member(dir.path(), "--data-dir started"));
}

#[test]
fn member_folders_open_and_their_marks_show_a_mixture() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.6.0/folder", dir);
    let names = ["started", "restored"];
    for [from, to] in [names, ["restored", "started"]] {
        let mut files = fs::read_dir(dir.join(from).join("member/log")).unwrap().map(|entry| entry.unwrap().path());
        let mark = files.find(|file| file.extension().is_some_and(|extension| extension == "owner")).unwrap();
        let foreign = dir.join(to).join("member/log").join(mark.file_name().unwrap());
        fs::copy(mark, &foreign).unwrap();
        run(lone_member(dir, &format!("--data-dir {to}"))).expect(6).expect_stderr(&["two data directories"]);
        fs::remove_file(foreign).unwrap();
    }
    for name in names {
        assert_serves_saved_key(lone_member(dir, &format!("--data-dir {name}")));
    }
}
