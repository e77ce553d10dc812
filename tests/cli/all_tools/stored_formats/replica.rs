//! Data directories and dumps of `replica-node`.

use std::fs;

use serde_json::json;

use super::{edit, json_lines, sample_path, sample_text, unpack};
use crate::common::http::{self};
use crate::common::replicas::Replicas;
use crate::common::{eventually, replica_node, run};

#[test]
fn replica_nodes_keep_keys_term_and_rolled_back_write() {
    assert_replicas_open("replica-node");
    assert_replicas_open("0.2.0/replica");
    assert_replicas_open("0.3.0/replica");
}

fn assert_replicas_open(sample: &str) {
    let before = &json_lines(&sample_text(sample, "status.json"))[0];
    let mut replicas = Replicas::not_started(3, &["--moved"], false);
    unpack(sample, replicas.dir());
    for number in 0..3 {
        replicas.start(number);
    }
    let leader = replicas.leader();
    replicas.wait_same();
    for number in 0..3 {
        let status = replicas.status(number);
        assert_eq!(status["keys"], json!(["colour", "tail", "tea"]));
        let values =
            ["colour", "tail", "tea"].map(|key| replicas.get(number, &format!("/key/{key}")).json()["value"].take());
        assert_eq!(values, [json!("blue"), json!("the last write"), json!({"name": "grün ☕"})]);
        let rejected = replicas.get(number, "/rejected").expect(200).text();
        let has_write = rejected.contains(r#""key":"lonely""#) && rejected.contains("rolled back");
        assert_eq!(has_write, before["rolledBack"] == Replicas::id(number), "{rejected}");
    }
    let write = replicas.put(leader, "new", "1");
    for field in ["term", "offset"] {
        assert!(write[field].as_u64().unwrap() > before[field].as_u64().unwrap(), "{write} after {before}");
    }

    let rejected = replicas.dir().join(before["rolledBack"].as_str().unwrap()).join("rejected");
    let mut restore = replica_node();
    restore.args(["restore", &replicas.addr(leader).to_string()]);
    restore.args(fs::read_dir(rejected).unwrap().map(|file| file.unwrap().path()));
    run(restore).expect(0);
    replicas.wait_for(leader, "lonely", Some(r#""rolled back""#));
}

#[track_caller]
fn assert_has_dump(replicas: &Replicas, leader: usize, sample: &str) {
    let mut dump = replica_node();
    dump.args(["dump", &replicas.addr(leader).to_string()]);
    let [new, old] = [run(dump).expect(0).stdout, sample_text(sample, "dump.jsonl")];
    let items = |dump: String| dump.replace(r#","more":true"#, "");
    assert_eq!(items(new), items(old));
}

#[test]
fn replica_nodes_keep_snapshot_in_sync_set_names_and_limits() {
    assert_in_sync_replicas_open("0.2.0/insync");
    assert_in_sync_replicas_open("0.3.0/insync");
}

fn assert_in_sync_replicas_open(sample: &str) {
    let mut replicas = Replicas::not_started(2, &["--rule", "lowest", "--replication", "sync", "--moved"], true);
    unpack(sample, replicas.dir());
    for (number, old) in [(0, "127.0.0.1:21992"), (1, "127.0.0.1:21991")] {
        edit(&replicas.data_dir(number).join("names.json"), old, &replicas.addr(1 - number).to_string());
    }
    // Without its peer, the node knows these facts only from its directory.
    replicas.start(0);
    let status = eventually("the status", || {
        let status = http::get(replicas.addr(0), "/status").map_err(|error| error.to_string())?.json();
        if status["maxDataBytes"] == 8 << 20 { Ok(status) } else { Err(status.to_string()) }
    });
    assert_eq!((&status["peers"][0]["id"], &status["inSync"]), (&json!("node-2"), &json!(["node-1", "node-2"])));

    replicas.start(1);
    replicas.wait_same();
    let leader = replicas.leader();
    assert_has_dump(&replicas, leader, sample);
    assert_eq!(replicas.get(leader, "/key/skipped").header("etag"), Some(r#""1000001""#));
}

#[test]
fn replica_node_restores_dump() {
    assert_dump_restores("0.2.0/insync");
    assert_dump_restores("0.3.0/insync");
    assert_dump_restores("0.8.0/insync");
}

fn assert_dump_restores(sample: &str) {
    let mut replicas = Replicas::not_started(1, &[], false);
    replicas.start(0);
    let mut restore = replica_node();
    restore.args(["restore", &replicas.addr(replicas.leader()).to_string()]).arg(sample_path(sample, "dump.jsonl"));
    run(restore).expect(0);
    assert_has_dump(&replicas, 0, sample);
}
