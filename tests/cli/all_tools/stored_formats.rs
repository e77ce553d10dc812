//! Tests that this build opens everything that earlier builds have stored. `tests/data/make.sh` describes the samples.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::common::electors::Electors;
use crate::common::http::{Http, listing};
use crate::common::replicas::Replicas;
use crate::common::{
    ProcessResult, Server, TestNode, WAIT_TIMEOUT, dht_get, dht_node, eventually, node_in, raft_ctl, raft_node, run,
    run_with, sync_peer, worker_pool,
};

fn sample_path(sample: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(sample).join(name)
}

fn sample_text(sample: &str, name: &str) -> String {
    fs::read_to_string(sample_path(sample, name)).unwrap()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn unpack(sample: &str, to: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzpf"]).arg(sample_path(sample, "data.tar.gz")).current_dir(to);
    run(tar).expect(0);
}

/// Copies files of a sample, with the mode that the tools give to secrets.
fn copy(sample: &str, names: &[&str], to: &Path) {
    for name in names {
        fs::copy(sample_path(sample, name), to.join(name)).unwrap();
        fs::set_permissions(to.join(name), fs::Permissions::from_mode(0o600)).unwrap();
    }
}

fn in_dir(mut command: Command, dir: &Path, arguments: &[&str]) -> Command {
    command.args(arguments).current_dir(dir).env("XDG_DATA_HOME", dir);
    command
}

/// Returns the value and version of each key, as the earlier build listed them.
fn list(sample: &str) -> BTreeMap<String, (String, u64)> {
    let text = |item: &Value, name: &str| item[name].as_str().unwrap().to_owned();
    let items = json_lines(&sample_text(sample, "list.jsonl"));
    items.iter().map(|item| (text(item, "key"), (text(item, "value"), item["version"].as_u64().unwrap()))).collect()
}

#[test]
fn raft_node_opens_format_1() {
    assert_raft_node_opens("raft-node-1", 1);
}

#[test]
fn raft_node_opens_format_2() {
    assert_raft_node_opens("raft-node-2-early", 2);
    assert_raft_node_opens("raft-node-2", 2);
}

fn assert_raft_node_opens(sample: &str, format: u64) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("n1");
    unpack(sample, dir.path());
    let file = |name: &str| fs::read_to_string(data.join(name)).unwrap();
    let (identity, peers) = (serde_json::from_str::<Value>(&file("netbelt.json")).unwrap(), file("peers.json"));
    assert_eq!(identity["format"], format);

    let dumped = dir.path().join("dumped.backup");
    let mut dump = raft_node();
    dump.args(["dump", "--data-dir"]).arg(&data).arg("--out").arg(&dumped);
    run(dump).expect(0);
    assert!(
        fs::read(&dumped).unwrap() == fs::read(sample_path(sample, "whole.backup")).unwrap(),
        "the same state, byte for byte"
    );

    let mut start = node_in(dir.path(), "n1");
    start.arg("--moved");
    let node = TestNode::start(start);
    node.wait_healthy();
    assert_eq!(listing(node.addr, "").unwrap(), list(sample));
    let status = node.get("/status").expect(200).json();
    assert_eq!(status["incarnation"], identity["incarnation"]);
    assert_eq!(
        (&status["snapshotIndex"], &status["version"]),
        (&12.into(), &10.into()),
        "a snapshot and a tail behind it"
    );
    assert!(peers.contains(r#""removed":true"#), "{peers}");
    assert_eq!(status["members"].as_array().map(Vec::len), Some(1), "n2 came and went");

    // Retry three writes that an earlier build has processed. Each retry has the original idempotency key, and must get the original
    // response. One write is in the snapshot, one failed, and one is in the log after the snapshot.
    let order = r#"{"key":"order","value":"first"}"#;
    let failed = r#"{"key":"order","value":"second","if_value":"none"}"#;
    let tea = r#"{"key":"tea","value":"grün ☕"}"#;
    let mut connection = Http::connect(node.addr).unwrap();
    for (name, method, path, body, status, expected) in [
        ("shop-17;since=4:1", "POST", "/kv", order, 200, r#"{"key":"order","value":"first","version":5}"#),
        (
            "shop-17;since=4:2",
            "POST",
            "/kv",
            failed,
            412,
            r#"{"error":"condition failed","key":"order","value":"first","version":5}"#,
        ),
        ("shop-17;since=4:3", "DELETE", "/kv/empty", "", 200, r#"{"key":"empty","deleted":true}"#),
        ("cafe:7", "POST", "/kv", tea, 200, r#"{"key":"tea","value":"grün ☕","version":6}"#),
    ] {
        let key = format!("idempotency-key: {name}");
        let again = connection.request(method, path, &[&key], body.as_bytes()).unwrap().expect(status);
        assert_eq!(again.text().trim_end(), expected);
    }
    connection.request("POST", "/kv", &["idempotency-key: cafe:7"], order.as_bytes()).unwrap().expect(422);
    assert_eq!(listing(node.addr, "").unwrap(), list(sample), "nothing was carried out again");

    // `GET /watch` can replay only the changes that were made after the snapshot.
    let watch = |after: u64| {
        let mut watch = Http::connect(node.addr).unwrap();
        watch.send(format!("GET /watch?after={after} HTTP/1.0\r\n\r\n")).unwrap();
        watch
    };
    let mut replay = watch(7);
    for key in ["colour", "empty", "tail"] {
        while !replay.line().unwrap().contains(&format!(r#""key":"{key}""#)) {}
    }
    let gone_event = String::from_utf8(watch(6).until_closed().unwrap()).unwrap();
    assert!(gone_event.contains("changes before version 8 are not stored"), "{gone_event}");

    node.set("new", "1");
    assert_eq!(listing(node.addr, "").unwrap()["new"], ("1".to_owned(), 11), "the versions go on");
    assert_eq!(file("peers.json"), peers);
    assert!(file("starts.json").contains(r#""number":2"#), "{}", file("starts.json"));
}

#[test]
fn raft_node_opens_format_3() {
    let (sample, dir) = ("raft-node-3", tempfile::tempdir().unwrap());
    unpack(sample, dir.path());
    let mut start = node_in(dir.path(), "n1");
    start.arg("--moved");
    let node = TestNode::start(start);
    node.wait_healthy();
    let ctl = |arguments: &[&str]| {
        let mut ctl = raft_ctl();
        ctl.args(["--nodes", &node.addr.to_string(), "--json"]).args(arguments);
        json_lines(&run(ctl).expect(0).stdout)
    };
    let changes = |lines: Vec<Value>| lines.into_iter().filter(|line| line["event"] != "summary").collect::<Vec<_>>();
    assert_eq!(ctl(&["list"]), json_lines(&sample_text(sample, "list.jsonl")));
    let watched = changes(ctl(&["watch", "--after", "1", "--count", "11", "--previous"]));
    assert_eq!(watched, changes(json_lines(&sample_text(sample, "changes.jsonl"))));
    assert_eq!(node.get("/kv/snapshot%2Fold?version=2").expect(200).json()["value"], "1");
    node.get("/kv/snapshot%2Fold?version=1").expect(410);

    for part in ["snapshot", "log"] {
        let lease = node.get(&format!("/kv/{part}%2Fleased")).json()["lease"].clone();
        let shown = node.get(&format!("/leases/{}", lease.as_str().unwrap())).expect(200).json();
        assert_eq!(shown["keys"], json!([{ "key": format!("{part}/leased") }]));
        let (old, new) = (format!("{part}/old"), format!("{part}/new"));
        let then = json!([{ "delete": { "key": old, "previous": true } }, { "put": { "key": new, "value": "4" } }, { "get": { "prefix": "" } }]);
        let (txn, key) =
            (json!({ "if": [{ "key": old, "value": "1" }], "then": then }), format!("idempotency-key: {part}:1"));
        let retried =
            Http::connect(node.addr).unwrap().request("POST", "/txn", &[&key], txn.to_string().as_bytes()).unwrap();
        assert_eq!(retried.text(), sample_text(sample, &format!("{part}.json")));
    }
}

#[test]
fn raft_node_keeps_stored_alarms() {
    let dir = tempfile::tempdir().unwrap();
    unpack("raft-node-3-alarms", dir.path());
    let mut start = node_in(dir.path(), "n1");
    start.arg("--moved");
    let node = TestNode::start(start);
    node.wait_healthy();
    assert_eq!(node.get("/kv/leased").expect(200).json()["value"], "1");
    let listed = Http::connect(node.addr).unwrap().request("POST", "/v3/maintenance/alarm", &[], b"{}").unwrap();
    let alarms = json!([{ "alarm": "NOSPACE" }, { "memberID": "11700524330237869755", "alarm": "NOSPACE" }]);
    assert_eq!(listed.json()["alarms"], alarms);
}

#[test]
fn raft_ctl_restores_backups() {
    for sample in ["raft-node-1", "raft-node-2-early", "raft-node-2"] {
        let dir = tempfile::tempdir().unwrap();
        let node = TestNode::alone(dir.path());
        let mut restore = raft_ctl();
        restore.env("RAFT_NODES", node.addr.to_string()).arg("restore").arg(sample_path(sample, "whole.backup"));
        assert_eq!(run(restore).expect(0).stdout, "5 keys restored\n");
        let values =
            |list: BTreeMap<_, (String, u64)>| list.into_iter().map(|(key, (value, _))| (key, value)).collect();
        let (restored, kept): (Vec<_>, Vec<_>) = (values(listing(node.addr, "").unwrap()), values(list(sample)));
        assert_eq!(restored, kept, "{sample}");
    }
}

#[test]
fn replica_nodes_keep_keys_term_and_rolled_back_write() {
    let before = &json_lines(&sample_text("replica-node", "status.json"))[0];
    let mut replicas = Replicas::not_started(3, &["--rule", "vote", "--moved"], false);
    unpack("replica-node", replicas.dir());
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
}

#[test]
fn bully_elect_continues_above_stored_term() {
    let before = json_lines(&sample_text("bully-elect", "status.json"))[0]["term"].as_u64().unwrap();
    let electors = Electors::of(3, &["--quorum", "--moved"]);
    unpack("bully-elect", electors.dir());
    let term = electors.started().wait_for(3);
    assert!(before > 1000 && term > before, "term {term} after {before}");
}

#[test]
fn sync_peers_keep_files_history_and_trust() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("sync-peer", dir);
    let sync = |arguments: &[&str]| run(in_dir(sync_peer(), dir, arguments)).expect(0);
    let start = |peer: &str, more: &[&str]| {
        let arguments = ["run", peer, "--json", "--no-discovery", "--listen", "127.0.0.1:0", "--keep", "36500d"];
        Server::start(in_dir(sync_peer(), dir, &[&arguments, more].concat()))
    };
    let ada = start("ada", &[]);
    let _ben = start("ben", &["--peer", &ada.addr.to_string()]);
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
    let history = json_lines(&sample_text("sync-peer", "log.jsonl"));
    // Each peer lists concurrent changes in its own order.
    let facts = |log: &[Value]| -> BTreeSet<_> {
        let fields = ["id", "time", "device", "what", "path", "bytes"];
        log.iter().map(|change| fields.map(|field| change[field].to_string())).collect()
    };
    for peer in ["ada", "ben"] {
        sync(&["wait", peer]);
        sync(&["verify", peer]);
        assert_eq!(facts(&json_lines(&sync(&["log", peer, "--json"]).stdout)), facts(&history), "{peer}");
        let files = ["edited", "both", "both.sync-conflict-992a2a73-dcc0506", "link"];
        assert_eq!(
            files.map(|file| text(&format!("{peer}/{file}"))),
            ["second\n", "by ben\n", "by ada\n", "grün ☕\n"]
        );
        assert!(dir.join(peer).join("empty").is_dir() && !dir.join(peer).join("gone").exists());
        assert_eq!(dir.join(peer).join("deep/tea").metadata().unwrap().permissions().mode() & 0o777, 0o755);
    }
    // Only ada has stored these old versions, so ben must fetch them.
    for (file, old) in [("edited", "first\n"), ("gone", "deleted\n")] {
        let first = history.iter().find(|change| change["path"] == file).unwrap();
        sync(&["restore", "ben", file, "--at", first["id"].as_str().unwrap()]);
        sync(&["wait", "ben"]);
        assert_eq!([text(&format!("ada/{file}")), text(&format!("ben/{file}"))], [old, old]);
    }
}

#[test]
fn worker_pool_resumes_job_log() {
    let dir = tempfile::tempdir().unwrap();
    copy("job-log", &["jobs.log"], dir.path());
    let resume = |option: &str| -> ProcessResult {
        let job = r#"echo "$1"; [ "$1" != fails ]"#;
        let arguments = ["--joblog", "jobs.log", option, "--", "sh", "-c", job, "sh", "{}"];
        run_with(in_dir(worker_pool(), dir.path(), &arguments), "one\ntwo words\nit's\nfails\nnew\n")
    };
    assert_eq!(resume("--resume").stdout, "new\n");
    assert_eq!(resume("--resume-failed").expect(1).stdout, "fails\n");
    let log = fs::read_to_string(dir.path().join("jobs.log")).unwrap();
    assert!(log.starts_with(&sample_text("job-log", "jobs.log")) && log.lines().count() == 7, "{log}");
}

#[test]
fn dht_node_keeps_id_and_contacts() {
    let dir = tempfile::tempdir().unwrap();
    let contact = UdpSocket::bind("127.0.0.1:0").unwrap();
    let state = sample_text("dht-node", "state.json");
    let state = state.replace("127.0.0.1:21951", &contact.local_addr().unwrap().to_string());
    fs::write(dir.path().join("state.json"), &state).unwrap();
    let arguments = ["--json", "--listen", "127.0.0.1:0", "--state", "state.json"];
    let node = Server::start(in_dir(dht_node(), dir.path(), &arguments));
    assert_eq!(node.ready["id"], json_lines(&state)[0]["id4"]);
    contact.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    assert_eq!(contact.recv_from(&mut [0; 2000]).unwrap().1, node.addr);
}

#[test]
fn dht_node_serves_stored_and_kept_values() {
    let dir = tempfile::tempdir().unwrap();
    copy("dht-node", &["state.json.values", "kept.jsonl", "dht.key"], dir.path());
    let start = |more: &[&str]| {
        Server::start(in_dir(dht_node(), dir.path(), &[&["--json", "--listen", "127.0.0.1:0"], more].concat()))
    };
    let node = start(&["--state", "state.json"]);
    let addr = node.addr.to_string();
    let get = |arguments: &[&str]| run(in_dir(dht_get(), dir.path(), &[&["--bootstrap", &addr], arguments].concat()));
    assert_eq!(get(&["--public", "sample"]).expect(0).stdout, "signed");
    assert_eq!(get(&["e5f96f6f38320f0f33959cb4d3d656452117aadb"]).expect(0).stdout, "Hello World!");
    let large: String = (1..=600).map(|number| format!("{number}\n")).collect();
    assert_eq!(get(&["--public", "large"]).expect(0).stdout, large);

    let _keeper = start(&["--bootstrap", &addr, "--keep", "kept.jsonl"]);
    eventually("the kept value", || {
        let found = get(&["--key", "dht.key", "greeting"]);
        if found.stdout == "hello" { Ok(()) } else { Err(found.stderr) }
    });
}

#[test]
fn key_files_admit_their_holders_only() {
    let dir = tempfile::tempdir().unwrap();
    copy("key-file", &["cluster.key", "client.key"], dir.path());
    run(in_dir(raft_node(), dir.path(), &["keygen", "--out", "other.key"])).expect(0);
    let node = TestNode::start(in_dir(node_in(dir.path(), "n1"), dir.path(), &["--key-file", "cluster.key"]));
    let ctl = |key: &str, arguments: &[&str]| {
        let options = ["--nodes", &node.addr.to_string(), "--timeout", "60s", "--key-file", key];
        run(in_dir(raft_ctl(), dir.path(), &[&options, arguments].concat()))
    };
    ctl("cluster.key", &["set", "colour", "green"]).expect(0);
    assert_eq!(ctl("client.key", &["get", "colour"]).expect(0).stdout.trim_end(), "green");
    ctl("other.key", &["get", "colour"]).expect(5);
}
