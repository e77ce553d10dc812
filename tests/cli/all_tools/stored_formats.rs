//! Tests that this build opens everything that earlier builds have stored. `tests/data/make.sh` describes the samples.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use netbelt::kv::backup;
use netbelt::service::{Config, Service, StateMachine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::common::cluster::reserve_port;
use crate::common::electors::Electors;
use crate::common::http::{self, Http, listing};
use crate::common::replicas::Replicas;
use crate::common::{
    ProcessResult, Server, TestNode, WAIT_TIMEOUT, dht_get, dht_node, eventually, netbelt, netsim, node_in, raft_ctl,
    raft_node, replica_node, run, run_with, sync_peer, udp_listen, worker_pool,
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

/// Replaces a port or a path in an unpacked file.
fn edit(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(file, text.replace(from, to)).unwrap();
}

fn in_dir(mut command: Command, dir: &Path, arguments: &[&str]) -> Command {
    command.args(arguments).current_dir(dir).env("XDG_DATA_HOME", dir).env("XDG_STATE_HOME", dir);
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

#[test]
fn raft_node_opens_format_3_with_sessions_and_removed_member() {
    assert_raft_node_opens("0.2.0/raft", 3);
}

/// The samples have backups of format 2, also for a directory of format 3.
fn in_format_2(file: Vec<u8>, format: u64) -> Vec<u8> {
    if format < 3 {
        return file;
    }
    let (mut reader, mut downgrade) = (backup::Reader::default(), backup::Downgrade::default());
    reader.push(&file);
    let Ok(Some(backup::Part::Header(header))) = reader.next_part() else { panic!("no header") };
    let (mut writer, begin) = backup::Writer::begin(header);
    let mut out = begin.to_vec();
    while let Ok(Some(backup::Part::Chunk(chunk))) = reader.next_part() {
        let chunk = downgrade.convert(chunk).unwrap();
        out.extend([writer.chunk(&chunk), chunk].concat());
    }
    [&out[..], &writer.end()].concat()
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
        in_format_2(fs::read(&dumped).unwrap(), format) == fs::read(sample_path(sample, "whole.backup")).unwrap(),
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
        (&if format < 3 { 12 } else { 13 }.into(), &10.into()),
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

    // Before format 3, `GET /watch` can replay only the changes that were made after the snapshot.
    let watch = |after: u64| {
        let mut watch = Http::connect(node.addr).unwrap();
        watch.send(format!("GET /watch?after={after} HTTP/1.0\r\n\r\n")).unwrap();
        watch
    };
    let mut replay = watch(7);
    for key in ["colour", "empty", "tail"] {
        while !replay.line().unwrap().contains(&format!(r#""key":"{key}""#)) {}
    }
    if format < 3 {
        let gone_event = String::from_utf8(watch(6).until_closed().unwrap()).unwrap();
        assert!(gone_event.contains("changes before version 8 are not stored"), "{gone_event}");
    }

    node.set("new", "1");
    assert_eq!(listing(node.addr, "").unwrap()["new"], ("1".to_owned(), 11), "the versions go on");
    assert_eq!(file("peers.json"), peers);
    assert!(file("starts.json").contains(r#""number":2"#), "{}", file("starts.json"));
}

#[test]
fn raft_node_opens_format_3() {
    assert_store_opens("raft-node-3");
    assert_store_opens("0.2.0/switched");
}

fn assert_store_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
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
fn raft_node_opens_format_4_and_its_backup() {
    let (sample, dirs) = ("raft-node-4", [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()]);
    unpack(sample, dirs[0].path());
    let mut start = node_in(dirs[0].path(), "n1");
    start.arg("--moved");
    let (node, other) = (TestNode::start(start), TestNode::alone(dirs[1].path()));
    node.wait_healthy();
    let ctl = |node: &TestNode, arguments: &[&str]| {
        let mut ctl = raft_ctl();
        ctl.args(["--nodes", &node.addr.to_string(), "--json"]).args(arguments);
        json_lines(&run(ctl).expect(0).stdout)
    };
    let saved = json_lines(&sample_text(sample, "list.jsonl"));
    assert_eq!(ctl(&node, &["list"]), saved);
    ctl(&other, &["restore", sample_path(sample, "whole.backup").to_str().unwrap()]);
    let contents = |list: Vec<Value>| -> Vec<_> {
        list.into_iter().map(|item| ["key", "value", "writes", "lease"].map(|field| item[field].clone())).collect()
    };
    assert_eq!(contents(ctl(&other, &["list"])), contents(saved));
}

#[test]
fn raft_node_keeps_stored_alarms() {
    assert_alarms_open("raft-node-3-alarms");
    assert_alarms_open("0.2.0/alarms");
}

fn assert_alarms_open(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    unpack(sample, dir.path());
    let mut start = node_in(dir.path(), "n1");
    start.arg("--moved");
    let node = TestNode::start(start);
    assert_eq!(node.get("/kv/leased?timeout=30s").expect(200).json()["value"], "1");
    let mut health = raft_node();
    health.args(["health", &node.addr.to_string()]);
    run(health).expect(0);
    let listed = Http::connect(node.addr).unwrap().request("POST", "/v3/maintenance/alarm", &[], b"{}").unwrap();
    let alarms = json!([{ "alarm": "NOSPACE" }, { "memberID": "11700524330237869755", "alarm": "NOSPACE" }]);
    assert_eq!(listed.json()["alarms"], alarms);
}

#[test]
fn raft_ctl_restores_backups() {
    for sample in ["raft-node-1", "raft-node-2-early", "raft-node-2", "0.2.0/raft"] {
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
fn raft_ctl_restores_binary_data_from_own_and_etcd_backup() {
    let sample = "0.2.0/switched";
    let contents = |list: &str| -> Vec<_> {
        let fields = ["key", "value", "key_base64", "value_base64"];
        // A backup has no keys with a lease.
        let unleased = json_lines(list).into_iter().filter(|item| item["lease"].is_null());
        unleased.map(|item| fields.map(|field| item[field].clone())).collect()
    };
    for backup in ["whole.backup", "etcd.backup"] {
        let dir = tempfile::tempdir().unwrap();
        let node = TestNode::alone(dir.path());
        let ctl = |arguments: &[&str]| {
            let options = ["--nodes", &node.addr.to_string(), "--timeout", "60s", "--json"];
            run(in_dir(raft_ctl(), dir.path(), &[&options, arguments].concat())).expect(0).stdout
        };
        ctl(&["restore", sample_path(sample, backup).to_str().unwrap()]);
        assert_eq!(contents(&ctl(&["list"])), contents(&sample_text(sample, "list.jsonl")), "{backup}");
    }
}

#[test]
fn raft_ctl_keeps_its_stored_client_name() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::alone(dir.path());
    let (file, before) = (dir.path().join("netbelt/raft-ctl/0"), sample_text("0.2.0/switched", "client-name"));
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, &before).unwrap();
    let arguments = ["--nodes", &node.addr.to_string(), "--timeout", "60s", "set", "colour", "green"];
    run(in_dir(raft_ctl(), dir.path(), &arguments)).expect(0);
    let after = fs::read_to_string(file).unwrap();
    let [before, after] = [&before, &after].map(|line| line.rsplit_once(':').unwrap());
    assert!(after.0 == before.0 && after.1 > before.1, "{after:?} after {before:?}");
}

#[test]
fn local_cluster_starts_with_its_options_key_and_skipped_versions() {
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

    let (cluster, port) = (Cluster(tempfile::tempdir().unwrap()), reserve_port().to_string());
    let dir = cluster.0.path();
    unpack("0.2.0/cluster", dir);
    edit(&dir.join("cluster/cluster"), "21971", &port);
    edit(&dir.join("cluster/keys"), "WORK", dir.to_str().unwrap());
    cluster.run("cluster --dir cluster up").expect(0); // needs the stored option --moved
    let ctl = |words: &str| cluster.run(&format!("raft-ctl --nodes 127.0.0.1:{port} --timeout 60s --json {words}"));
    ctl("list").expect(5);
    let stored = json_lines(&sample_text("0.2.0/cluster", "list.jsonl"));
    assert_eq!(json_lines(&ctl("--key-file cluster.key list").expect(0).stdout), stored);
    let version = ctl("--key-file cluster.key set new 3").expect(0).json()["version"].as_u64();
    assert_eq!(version, stored[0]["version"].as_u64().map(|last| last + 1));
}

/// The state machine of `examples/replicated_counter.rs`.
#[derive(Default)]
struct Counters(BTreeMap<String, i64>);

#[derive(Serialize, Deserialize)]
struct Change {
    name: String,
    add: i64,
}

impl StateMachine for Counters {
    type Command = Change;
    type Output = ();
    type Query = ();
    type Reply = BTreeMap<String, i64>;
    type Snapshot = BTreeMap<String, i64>;

    fn apply(&mut self, Change { name, add }: Change) {
        *self.0.entry(name).or_default() += add;
    }

    fn query(&self, (): &()) -> Self::Reply {
        self.0.clone()
    }

    fn snapshot(&self) -> Self::Snapshot {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: Self::Snapshot) {
        self.0 = snapshot;
    }
}

#[tokio::test]
async fn service_opens_snapshot_and_log() {
    let dir = tempfile::tempdir().unwrap();
    unpack("0.2.0/service", dir.path());
    // A service has no `--moved`, so its directory must look like the original.
    let file = dir.path().join("n1.counter/netbelt.json");
    let mut identity: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    identity["file"] = json!({ "inode": file.metadata().unwrap().ino(), "born": null });
    fs::write(&file, identity.to_string()).unwrap();

    let mut config = Config::new("counter", "n1".parse().unwrap(), "127.0.0.1:0", dir.path().join("n1.counter"));
    config.request_timeout = Duration::from_secs(60);
    let service = Service::<Counters>::start(config).await.unwrap();
    assert_eq!(json!(service.query(&()).await.unwrap()), json!({ "starts": 1, "grün": -2 }));
    service.stop().await.unwrap();
}

#[test]
fn replica_nodes_keep_keys_term_and_rolled_back_write() {
    assert_replicas_open("replica-node");
    assert_replicas_open("0.2.0/replica");
}

fn assert_replicas_open(sample: &str) {
    let before = &json_lines(&sample_text(sample, "status.json"))[0];
    let mut replicas = Replicas::not_started(3, &["--rule", "vote", "--moved"], false);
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

fn replica_dump(replicas: &Replicas, leader: usize) -> String {
    let mut dump = replica_node();
    dump.args(["dump", &replicas.addr(leader).to_string()]);
    run(dump).expect(0).stdout
}

#[test]
fn replica_nodes_keep_snapshot_in_sync_set_names_and_limits() {
    let mut replicas = Replicas::not_started(2, &["--replication", "sync", "--moved"], true);
    unpack("0.2.0/insync", replicas.dir());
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
    assert_eq!(replica_dump(&replicas, leader), sample_text("0.2.0/insync", "dump.jsonl"));
    assert_eq!(replicas.get(leader, "/key/skipped").header("etag"), Some(r#""1000001""#));
}

#[test]
fn replica_node_restores_dump() {
    let mut replicas = Replicas::not_started(1, &[], false);
    replicas.start(0);
    let mut restore = replica_node();
    restore
        .args(["restore", &replicas.addr(replicas.leader()).to_string()])
        .arg(sample_path("0.2.0/insync", "dump.jsonl"));
    run(restore).expect(0);
    assert_eq!(replica_dump(&replicas, 0), sample_text("0.2.0/insync", "dump.jsonl"));
}

#[test]
fn bully_elect_continues_above_stored_term() {
    assert_electors_open("bully-elect");
    assert_electors_open("0.2.0/bully");
}

fn assert_electors_open(sample: &str) {
    let before = json_lines(&sample_text(sample, "status.json"))[0]["term"].as_u64().unwrap();
    let electors = Electors::of(3, &["--quorum", "--moved"]);
    unpack(sample, electors.dir());
    let term = electors.started().wait_for(3);
    assert!(before > 1000 && term > before, "term {term} after {before}");
}

#[test]
fn sync_peers_keep_files_history_and_trust() {
    assert_peers_open("sync-peer", "both.sync-conflict-992a2a73-dcc0506");
    assert_peers_open("0.2.0/peers", "both.sync-conflict-992a2a73-3289e42");
}

fn assert_peers_open(sample: &str, conflict_copy: &str) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack(sample, dir);
    let sync = |arguments: &[&str]| run(in_dir(sync_peer(), dir, arguments)).expect(0);
    let start = |peer: &str, more: &[&str]| {
        let arguments = ["run", peer, "--json", "--no-discovery", "--listen", "127.0.0.1:0", "--keep", "36500d"];
        Server::start(in_dir(sync_peer(), dir, &[&arguments, more].concat()))
    };
    let ada = start("ada", &[]);
    let _ben = start("ben", &["--peer", &ada.addr.to_string()]);
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
    let history = json_lines(&sample_text(sample, "log.jsonl"));
    // Each peer lists concurrent changes in its own order.
    let facts = |log: &[Value]| -> BTreeSet<_> {
        let fields = ["id", "time", "device", "what", "path", "bytes"];
        log.iter().map(|change| fields.map(|field| change[field].to_string())).collect()
    };
    for peer in ["ada", "ben"] {
        sync(&["wait", peer]);
        sync(&["verify", peer]);
        assert_eq!(facts(&json_lines(&sync(&["log", peer, "--json"]).stdout)), facts(&history), "{peer}");
        let files = ["edited", "both", conflict_copy, "link"];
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
fn sync_peer_opens_compressed_log_checkpoint_and_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.2.0/packed", dir);
    let sync = |arguments: &[&str]| run(in_dir(sync_peer(), dir, arguments)).expect(0).stdout;
    let arguments = ["run", "ada", "--json", "--no-discovery", "--listen", "127.0.0.1:0", "--keep", "36500d"];
    let mut ada = Server::start(in_dir(sync_peer(), dir, &[&arguments[..], &["--copies", "always"]].concat()));
    ada.process.out.line_with(r#""event":"idle""#);
    sync(&["verify", "ada"]);
    assert!(ada.stop().success());

    let log = json_lines(&sync(&["log", "ada", "--json"]));
    let ids: BTreeSet<_> = log.iter().map(|change| format!("{}\n", change["id"].as_str().unwrap())).collect();
    let hash: String = Sha256::digest(String::from_iter(ids)).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hash, sample_text("0.2.0/packed", "log.sha256").trim_end(), "no event is lost or added");

    // `gone` is stored whole, and the first `large` as chunks. The edit of the ignored `later.tmp` was never published.
    let first = log.iter().find(|change| change["path"] == "large").unwrap();
    sync(&["checkout", "ada", "past", "--at", first["id"].as_str().unwrap()]);
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
    assert!(text("past/gone") == "gone\n".repeat(20_000) && text("past/large") == "first\n".repeat(500_000));
    assert!(text("ada/large") == text("past/large") + "tail\n");
    assert_eq!([text("past/later.tmp"), text("ada/later.tmp")], ["shared\n", "private\n"]);

    // Only the stored copy has the old content of a file that the user overwrites.
    fs::write(dir.join("ada/tail"), "changed\n").unwrap();
    sync(&["checkout", "ada", "present", "--at", log.last().unwrap()["id"].as_str().unwrap()]);
    assert_eq!(text("present/tail"), "last\n");
}

#[test]
fn worker_pool_resumes_job_log() {
    assert_job_log_resumes("job-log");
    assert_job_log_resumes("0.2.0/joblog");
}

fn assert_job_log_resumes(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    copy(sample, &["jobs.log"], dir.path());
    let resume = |option: &str| -> ProcessResult {
        let job = r#"echo "$1"; [ "$1" != fails ]"#;
        let arguments = ["--joblog", "jobs.log", option, "--", "sh", "-c", job, "sh", "{}"];
        run_with(in_dir(worker_pool(), dir.path(), &arguments), "one\ntwo words\nit's\nfails\nnew\n")
    };
    assert_eq!(resume("--resume").stdout, "new\n");
    assert_eq!(resume("--resume-failed").expect(1).stdout, "fails\n");
    let log = fs::read_to_string(dir.path().join("jobs.log")).unwrap();
    assert!(log.starts_with(&sample_text(sample, "jobs.log")) && log.lines().count() == 7, "{log}");
}

#[test]
fn dht_node_keeps_id_and_contacts() {
    assert_dht_state_opens("dht-node");
    assert_dht_state_opens("0.2.0/state");
}

fn assert_dht_state_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    let contact = UdpSocket::bind("127.0.0.1:0").unwrap();
    let state = sample_text(sample, "state.json");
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
    assert_dht_values_open("dht-node", "dht-node");
    assert_dht_values_open("0.2.0/values", "0.2.0/state");
}

fn assert_dht_values_open(stored: &str, kept: &str) {
    let dir = tempfile::tempdir().unwrap();
    copy(stored, &["state.json.values"], dir.path());
    copy(kept, &["kept.jsonl", "dht.key"], dir.path());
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
fn dht_get_asks_cached_node() {
    let dir = tempfile::tempdir().unwrap();
    copy("0.2.0/values", &["state.json.values"], dir.path());
    let arguments = ["--json", "--listen", "127.0.0.1:0", "--state", "state.json"];
    let node = Server::start(in_dir(dht_node(), dir.path(), &arguments));
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let bootstrap = silent.local_addr().unwrap().to_string();
    let cache = sample_text("0.2.0/cache", "dht-nodes.json").replacen("127.0.0.1:21961", &bootstrap, 1);
    fs::create_dir(dir.path().join("netbelt")).unwrap();
    fs::write(dir.path().join("netbelt/dht-nodes.json"), cache.replace("127.0.0.1:21961", &node.addr.to_string()))
        .unwrap();
    let get = in_dir(dht_get(), dir.path(), &["--bootstrap", &bootstrap, "--timeout", "60s", "--public", "sample"]);
    assert_eq!(run(get).expect(0).stdout, "signed");
}

#[test]
fn udp_listen_appends_to_its_files() {
    let (dir, files) = (tempfile::tempdir().unwrap(), ["packets.jsonl", "packets.pcap"]);
    copy("0.2.0/capture", &files, dir.path());
    let options =
        ["--listen", "127.0.0.1:0", "--json", "--count", "1", "--append", "--out", files[0], "--pcap", files[1]];
    let mut listener = Server::start(in_dir(udp_listen(), dir.path(), &options));
    UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"third", listener.addr).unwrap();
    assert!(listener.process.wait_for_exit().success());
    for (file, end) in files.into_iter().zip(["\"third\"}\n", "third"]) {
        let [before, after] =
            [sample_path("0.2.0/capture", file), dir.path().join(file)].map(|path| fs::read(path).unwrap());
        assert!(after.starts_with(&before) && after.ends_with(end.as_bytes()), "{file}");
    }
}

#[test]
fn netsim_runs_script_and_draws_trace() {
    let netsim =
        |arguments: &[&str]| run(in_dir(netsim(), &sample_path("0.2.0/trace", ""), arguments)).expect(0).stdout;
    netsim(&["raft", "--script", "script.netsim"]); // its last line is an `expect`
    let picture = netsim(&["draw", "trace.jsonl"]);
    let sent =
        json_lines(&sample_text("0.2.0/trace", "trace.jsonl")).into_iter().filter(|line| line["event"] == "send");
    assert_eq!(picture.matches(" from n").count(), sent.count());
    for text in ["n1: leader, term 1", "n3: down", "2 tea: the receiver is down", "n1: committed up to 2"] {
        assert!(picture.contains(text), "{text}");
    }
}

#[test]
fn key_files_admit_their_holders_only() {
    assert_keys_admit("key-file", &["client.key"]);
    assert_keys_admit("0.2.0/keys", &["client.key", "read-only.key"]);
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
