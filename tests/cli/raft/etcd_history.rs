//! The growing history of `netbelt etcd`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use super::etcd_command::{ANY, etcd, reserved};
use crate::common::http::Http;
use crate::common::mount::Mount;
use crate::common::{TestNode, data_dir, eventually, with_memory};

const MIB: u64 = 1 << 20;

fn metric(node: &TestNode, name: &str) -> u64 {
    metrics(node, [name])[0]
}

fn metrics<const N: usize>(node: &TestNode, names: [&str; N]) -> [u64; N] {
    let text = node.get("/metrics").text();
    names.map(|name| {
        let prefix = format!("netbelt_raft_{name} ");
        text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect(name)
    })
}

#[track_caller]
fn wait_for_limit(node: &TestNode, mib: u64) {
    eventually(&format!("a history of {mib} MiB"), || {
        let limit = metric(node, "max_history_bytes");
        (limit == mib * MIB).ok_or(limit)
    });
}

/// Writes `count` values to `keys` keys. An update takes 1 MB of the history.
fn write(node: &TestNode, keys: usize, count: usize) {
    let value = "x".repeat(500_000);
    for number in 0..count {
        node.set(&format!("k{}", number % keys), &value);
    }
}

fn member(dir: &Path, peers: &[SocketAddr; 3], number: usize, flags: &str) -> Command {
    let [a, b, c] = peers;
    let line = format!(
        "--name n{number} --listen-client-urls {ANY} --listen-peer-urls http://{} --election-timeout 3000 \
         --initial-cluster n0=http://{a},n1=http://{b},n2=http://{c} {flags}",
        peers[number]
    );
    etcd(dir, &line)
}

fn leader(nodes: &[TestNode]) -> usize {
    eventually("a leader", || nodes.iter().position(|node| metric(node, "is_leader") == 1).ok_or("none"))
}

#[test]
fn history_grows_unless_its_limit_is_given() {
    for (flags, mib) in [("", 16), ("--max-history 1MiB", 1)] {
        let dir = data_dir();
        let line = format!("--listen-client-urls {ANY} --listen-peer-urls {ANY} --quota-backend-bytes {}", 16 * MIB);
        let node = TestNode::start(etcd(dir.path(), &format!("{line} {flags}")));
        write(&node, 1, 5);
        wait_for_limit(&node, mib);
    }
}

#[test]
#[ignore = "slow"]
fn grown_history_survives_restarts_and_needs_every_member() {
    let dir = data_dir();
    let peers = [reserved(), reserved(), reserved()];
    let start = |number, flags: &str| {
        TestNode::start(member(dir.path(), &peers, number, &format!("--quota-backend-bytes {} {flags}", 32 * MIB)))
    };
    let check_whole_history = |nodes: &[TestNode]| {
        for node in nodes {
            node.set("small", "1");
            assert_eq!(metrics(node, ["oldest_version", "max_history_bytes"]), [0, 24 * MIB]);
        }
    };
    let mut nodes = Vec::from([0, 1, 2].map(|number| start(number, "")));
    write(&nodes[0], 1, 15);
    check_whole_history(&nodes);

    let first = leader(&nodes);
    assert!(nodes.remove(first).stop().success());
    check_whole_history(&nodes);

    // After their restart, the others have not heard from the first leader.
    drop(nodes);
    let nodes = [1, 2].map(|offset| start((first + offset) % 3, ""));
    check_whole_history(&nodes);

    let _fixed = start(first, "--max-history 8MiB");
    wait_for_limit(&nodes[0], 8);
}

#[test]
#[ignore = "slow"]
fn history_follows_the_free_disk_space_of_a_connected_follower() {
    let dir = data_dir();
    let peers = [reserved(), reserved(), reserved()];
    let mount = |number| Mount::tmpfs(&dir.path().join(format!("disk{number}")), "4g");
    let Some(disks) = (0..3).map(mount).collect::<Option<Vec<_>>>() else { return };
    let flags = format!("--quota-backend-bytes {}", 16 * MIB);
    let nodes = [0, 1, 2].map(|number| TestNode::start(member(&disks[number].0, &peers, number, &flags)));
    let first = leader(&nodes);
    write(&nodes[first], 1, 10);
    wait_for_limit(&nodes[first], 16);

    let disk = &disks[(first + 1) % 3];
    let space = rustix::fs::statvfs(&disk.0).unwrap();
    let used = (space.f_blocks - space.f_bavail) * space.f_frsize;
    disk.resize(&(used + used / 20).to_string());
    wait_for_limit(&nodes[first], 8);

    disk.resize("4g");
    wait_for_limit(&nodes[first], 16);
}

/// The old values in the grown history take 200 MB, and the new member has 128 MiB.
#[test]
#[ignore = "slow"]
fn small_new_member_receives_only_the_history_that_it_has_room_for() {
    let dir = data_dir();
    let [a, b] = [reserved(), reserved()];
    let start = |mib, name, peer, flags: &str| {
        let line = format!("--name {name} --listen-client-urls {ANY} --listen-peer-urls http://{peer} {flags}");
        with_memory(mib, &etcd(dir.path(), &line)).map(TestNode::start)
    };
    let Some(large) = start(2048, "a", a, &format!("--initial-cluster a=http://{a}")) else { return };
    write(&large, 1, 400);
    assert_eq!(metric(&large, "oldest_version"), 0);

    let flags = format!("--initial-cluster a=http://{a},b=http://{b} --initial-cluster-state existing");
    let small = start(128, "b", b, &flags).unwrap();
    small.wait_healthy();
    assert_eq!(small.value("k0").map(|value| value.len()), Some(500_000));
    assert_eq!(metric(&small, "snapshots_total"), 1);
}

/// With 256 MiB, the data may take 48 MiB, and the history 12 MiB before it grows.
#[test]
#[ignore = "slow"]
fn small_nodes_keep_their_total_with_a_stalled_watcher_and_a_snapshot() {
    let dir = data_dir();
    let peers = [reserved(), reserved(), reserved()];
    let start = |number| with_memory(256, &member(dir.path(), &peers, number, "")).map(TestNode::start);
    let Some(nodes) = (0..3).map(start).collect::<Option<Vec<_>>>() else { return };
    nodes.iter().for_each(TestNode::wait_healthy);
    let first = leader(&nodes);
    let leader = &nodes[first];
    let follower = &nodes[(first + 1) % 3];

    let mut keys = 8;
    for (more_keys, mib) in [(0, 48), (50, 24), (40, 12)] {
        keys += more_keys;
        write(follower, keys, keys + 40);
        let mut watcher = Http::connect(follower.addr).unwrap();
        watcher.send(format!("GET /watch?after={} HTTP/1.0\r\n\r\n", metric(follower, "oldest_version"))).unwrap();
        assert!(watcher.line().unwrap().contains("200 OK"));
        // The watcher falls behind until the node has little memory left for it. It reads a little, or the node would disconnect it.
        let mut totals = Vec::new();
        while totals.iter().all(|total| *total < 68 * MIB) {
            assert!(totals.len() < 200, "{totals:?}");
            watcher.line().unwrap();
            write(follower, 1, 1);
            totals.push(metrics(follower, ["data_bytes", "history_bytes", "held_history_bytes"]).iter().sum::<u64>());
        }
        wait_for_limit(follower, mib);

        // The watcher stalls, and the follower misses more than the log's share.
        follower.process.signal("STOP");
        write(leader, keys, 110);
        follower.process.signal("CONT");
        let applied = metric(leader, "applied_index");
        let mut has_received = false;
        eventually("a snapshot", || {
            has_received |= leader.get("/status").text().contains(r#""transfer":{"#);
            let [index, data, history, held] =
                metrics(follower, ["applied_index", "data_bytes", "history_bytes", "held_history_bytes"]);
            assert!(data + history <= 60 * MIB && data + history + held <= 72 * MIB, "{data} + {history} + {held}");
            (index >= applied).ok_or(index)
        });
        assert!(has_received, "the follower caught up without a snapshot");
    }
}
