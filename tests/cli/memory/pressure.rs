//! Nodes whose process has little memory.

use std::path::Path;
use std::process::Command;
use std::sync::Barrier;

use serde_json::{Value, json};

use super::{MIB, Store, metric};
use crate::common::cluster::Cluster;
use crate::common::replicas::Replicas;
use crate::common::{Server, data_dir, eventually, http, node_in, with_128_mib};

/// The default limit under `ulimit -d` of 128 MiB.
const LIMIT: u64 = 16 * MIB;
const VALUE: usize = 500_000;

fn start_limited(command: &Command) -> Option<Server> {
    with_128_mib(command).map(Server::start)
}

fn wait_until_ready(node: &Server) {
    eventually("readiness", || {
        http::get(node.addr, "/readyz").ok().filter(|ready| ready.status == 200).ok_or("not ready")
    });
}

fn bytes_in(dir: &Path) -> u64 {
    std::fs::read_dir(dir).unwrap().filter_map(|entry| entry.ok()?.metadata().ok()).map(|file| file.len()).sum()
}

/// Fills the store, and overwrites more than a node's memory while a follower is down. That follower then needs a snapshot.
fn check_endless_writes(store: Store, commands: &[Command; 3], dir_of: impl Fn(usize) -> std::path::PathBuf) {
    let Some(mut nodes) = commands.iter().map(start_limited).collect::<Option<Vec<_>>>() else { return };
    nodes.iter().for_each(wait_until_ready);
    let leads = |node: &Server| metric(node.addr, "is_leader") == 1;
    let leader = eventually("a leader", || nodes.iter().position(leads).ok_or("none"));
    let addr = nodes[leader].addr;
    let follower = (leader + 1) % 3;
    let (keys, refusal) = store.fill(addr, VALUE);
    assert_eq!((keys, metric(addr, "max_data_bytes")), (33, LIMIT), "{refusal:?}");

    nodes[follower].process.kill();
    for number in 0..8 * keys {
        assert_ne!(store.put(addr, &format!("k{}", number % keys), VALUE).status, 507);
    }
    nodes[follower] = start_limited(&commands[follower]).unwrap();
    wait_until_ready(&nodes[follower]);
    assert_eq!(metric(nodes[follower].addr, "keys"), 33);

    if crate::common::system::is_proc_hidden() {
        return crate::common::skip("Linux (the metric of resident memory)");
    }
    let full = metric(addr, "resident_memory_bytes");
    let log = dir_of(leader).join("log");
    let snapshots = metric(addr, "snapshots_total");
    let disk = bytes_in(&log);
    for number in 0..keys {
        store.request(addr, "DELETE", &format!("k{number}")).expect(200);
    }
    eventually("memory and disk space", || {
        let resident = metric(addr, "resident_memory_bytes");
        let used = bytes_in(&log);
        let has_shrunk = resident < full - LIMIT / 2 && used < disk && metric(addr, "snapshots_total") > snapshots;
        has_shrunk.ok_or(format!("memory {full} -> {resident}, disk {disk} -> {used}"))
    });
}

#[test]
#[ignore = "slow"]
fn raft_nodes_survive_endless_writes_and_free_deleted_data() {
    let cluster = Cluster::of_three_not_started().with_timeout("3s..5s");
    let commands = [0, 1, 2].map(|number| cluster.command(number));
    check_endless_writes(Store::Raft, &commands, |number| cluster.dir().join(Cluster::id(number)));
}

#[test]
#[ignore = "slow"]
fn replica_nodes_survive_endless_writes_and_free_deleted_data() {
    let replicas = Replicas::not_started(3, &[], false);
    let commands = [0, 1, 2].map(|number| replicas.command(number));
    check_endless_writes(Store::Replica, &commands, |number| replicas.data_dir(number));
}

#[test]
fn concurrent_large_writes_take_turns() {
    let dir = data_dir();
    let Some(node) = start_limited(&node_in(dir.path(), "n1")) else { return };
    wait_until_ready(&node);
    let body = http::set_body("k", &"x".repeat(VALUE));
    let request = http::request("POST", "/kv", &[], body.as_bytes());
    // Together, the first parts exceed the memory for bodies.
    let (start, rest) = request.split_at(request.len() - 1);
    let addr = node.addr;
    let all_connected = Barrier::new(6);
    let write = || {
        let mut client = http::Http::connect(addr).unwrap();
        client.send(start).unwrap();
        all_connected.wait();
        client.send(rest).and_then(|()| client.read_response(false)).unwrap().expect(200);
    };
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(write);
        }
    });
}

#[test]
fn escapes_and_quoted_input_stay_within_the_memory() {
    let dir = data_dir();
    let Some(node) = start_limited(&node_in(dir.path(), "n1")) else { return };
    wait_until_ready(&node);
    let send = |method, path, body: Value| http::send_request(node.addr, method, path, &body.to_string()).unwrap();
    let zeros = "A".repeat(1_000_000);
    for key in ["a", "b", "c"] {
        send("POST", "/txn", json!({ "then": [{ "put": { "key": key, "value_base64": zeros } }] })).expect(200);
    }
    let page = http::get(node.addr, "/kv").unwrap().expect(200);
    assert!(page.body.len() < 5_000_000 && page.text().contains(r#""more":true,"next":"a""#));
    let get = json!({ "get": { "prefix": "" } });
    let put = json!({ "put": { "key": "d", "value": "" } });
    assert_eq!(send("POST", "/txn", json!({ "then": [get] })).expect(413).json()["code"], "too_large");
    let written = send("POST", "/txn", json!({ "then": [put, get] })).expect(200).json();
    assert_eq!(written, json!({ "succeeded": true, "version": 4, "results": null }));

    for (path, body) in [
        ("/kv", json!("\x7f".repeat(60_000))),
        ("/leases", json!("\x7f".repeat(6_000_000))),
        ("/leader", json!({ "to": "\x7f".repeat(100_000) })),
    ] {
        assert!(send("POST", path, body).expect(400).body.len() < 4000, "{path}");
    }
}

#[test]
#[ignore = "slow"]
fn replica_returns_the_memory_of_its_backlog_after_an_absence() {
    if crate::common::system::is_proc_hidden() {
        return crate::common::skip("Linux (the metric of resident memory)");
    }
    let mut replicas = Replicas::of_three(&[]);
    let value = format!("\"{}\"", "v".repeat(100_000));
    replicas.kill(2);
    for number in 0..800 {
        replicas.put(0, &format!("k{}", number % 20), &value);
    }
    let full = metric(replicas.addr(0), "resident_memory_bytes");
    replicas.start(2);
    replicas.wait_same();
    for number in 0..3 {
        eventually("free memory", || {
            let resident = metric(replicas.addr(number), "resident_memory_bytes");
            (resident < full - 40 * MIB).ok_or(format!("node {number}: {full} -> {resident}"))
        });
    }
}
