//! Tests of the switches of the data format. A proxy makes a node look older, by hiding its support for a format.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::common::cluster::{Cluster, reserve_port};
use crate::common::{TestNode, data_dir, eventually, raft_ctl, raft_node, run};

/// Returns the address of a proxy for `to`.
fn hiding_proxy(to: SocketAddr) -> SocketAddr {
    proxy_stating(b'2', to)
}

/// Both sides appear to apply only the data format with the digit `format`.
fn proxy_stating(format: u8, to: SocketAddr) -> SocketAddr {
    fn pump(format: u8, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = [0; 16 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            if let Some(at) = buffer[..len].windows(18).position(|text| text == b"netbelt-applies: 4") {
                if format == b'2' { buffer[at] = b'x' } else { buffer[at + 17] = format }
            }
            if to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    }
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = proxy.local_addr().unwrap();
    std::thread::spawn(move || {
        for near in proxy.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(to) else { continue };
            let (near_again, far_again) = (near.try_clone().unwrap(), far.try_clone().unwrap());
            std::thread::spawn(move || pump(format, near, far));
            std::thread::spawn(move || pump(format, far_again, near_again));
        }
    });
    addr
}

fn free_addr() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], reserve_port()))
}

fn node(id: &str, listen: SocketAddr, dir: &Path, arguments: &[&str]) -> Command {
    let mut command = raft_node();
    command
        .args(["--id", id, "--json", "--listen", &listen.to_string()])
        .args(arguments)
        .arg("--data-dir")
        .arg(dir.join(id));
    command.args(["--election-timeout", "2s..3s"]);
    command
}

/// Starts two healthy nodes that appear to each other to apply only `format`. They advertise their proxies, because a node tries the
/// advertised address while the given one fails.
fn pair_stating(format: u8, addrs: [SocketAddr; 2], dir: &Path) -> [TestNode; 2] {
    let proxies = addrs.map(|addr| proxy_stating(format, addr));
    let nodes = [("n1", "n2", 0), ("n2", "n1", 1)].map(|(id, other, number)| {
        let (peer, own) = (format!("{other}={}", proxies[1 - number]), proxies[number].to_string());
        TestNode::start(node(id, addrs[number], dir, &["--peer", &peer, "--advertise", &own]))
    });
    nodes.iter().for_each(TestNode::wait_healthy);
    nodes
}

fn format_on_disk(dir: &Path, id: &str) -> Value {
    serde_json::from_slice::<Value>(&std::fs::read(dir.join(id).join("netbelt.json")).unwrap()).unwrap()["format"]
        .clone()
}

#[test]
fn cluster_switches_when_its_last_member_is_upgraded() {
    let (dir, addrs) = (data_dir(), [free_addr(), free_addr()]);
    let mut nodes = pair_stating(b'2', addrs, dir.path());
    nodes[0].set("a", "1");
    nodes[0].set("a", "2");
    for (path, body) in [
        ("/leases", r#"{"ttl":"1s"}"#),
        ("/kv", r#"{"key":"b","value":"","ttl":"1s"}"#),
        ("/kv", r#"{"key":"b","value_base64":"/w=="}"#),
        ("/version", r#"{"min":9}"#),
    ] {
        let refusal = nodes[0].request("POST", path, body).expect(503);
        assert!(refusal.error().contains("n2 is too old") && refusal.json()["code"] == "old_member", "{refusal:?}");
    }
    let mut restore = raft_ctl();
    let backup = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/raft-node-2/whole.backup");
    restore.args(["--nodes", &addrs[0].to_string(), "restore", "--force"]).arg(backup);
    run(restore).expect(5).expect_stderr(&["n2 is too old"]);
    assert_eq!((nodes[1].value("a").as_deref(), format_on_disk(dir.path(), "n1")), (Some("2"), 2.into()));

    nodes.iter_mut().for_each(|node| assert!(node.stop().success()));
    let nodes = [("n1", "n2", 0), ("n2", "n1", 1)].map(|(id, other, number)| {
        TestNode::start(node(id, addrs[number], dir.path(), &["--peer", &format!("{other}={}", addrs[1 - number])]))
    });
    nodes.iter().for_each(TestNode::wait_healthy);
    let txn = r#"{"then":[{"put":{"key":"a","value":"3","previous":true}}]}"#;
    let previous = &nodes[1].request("POST", "/txn", txn).expect(200).json()["results"][0]["put"]["previous"];
    assert_eq!([&previous["version"], &previous["created"], &previous["writes"]], [2, 2, 1]);
    eventually("format 4", || {
        ["n1", "n2"].iter().all(|id| format_on_disk(dir.path(), id) == 4).then_some(()).ok_or("older")
    });
}

#[test]
fn own_backup_is_restored_before_the_switch() {
    let dir = data_dir();
    let addrs = [free_addr(), free_addr()];
    let nodes = pair_stating(b'2', addrs, dir.path());
    let ctl = |arguments: &[&str]| {
        let mut command = raft_ctl();
        command.args(["--nodes", &addrs[0].to_string(), "--timeout", "60s"]).args(arguments);
        command.arg(dir.path().join("backup"));
        run(command).expect(0).stdout
    };
    nodes[0].set("a", "1");
    ctl(&["snapshot", "--out"]);
    nodes[0].set("a", "2");
    nodes[0].set("b", "2");
    assert_eq!(ctl(&["restore", "--force"]), "1 keys restored, 1 others deleted\n");
    assert_eq!(nodes[1].value("a").as_deref(), Some("1"));
}

#[test]
fn cluster_with_a_member_of_format_3_restores_no_backup_over_a_lease() {
    let dir = data_dir();
    let addrs = [free_addr(), free_addr()];
    let nodes = pair_stating(b'3', addrs, dir.path());
    nodes[0].request("POST", "/kv", r#"{"key":"lock","value":"","ttl":"1h"}"#).expect(200);
    let mut restore = raft_ctl();
    let backup = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/raft-node-2/whole.backup");
    restore.args(["--nodes", &addrs[0].to_string(), "--timeout", "60s", "restore", "--force"]).arg(backup);
    run(restore).expect(5).expect_stderr(&["Upgrade all nodes first"]);
    assert_eq!(
        (nodes[1].value("lock").as_deref(), &nodes[1].get("/status").json()["dataFormat"]),
        (Some(""), &3.into())
    );
}

#[test]
fn older_node_cannot_join_after_the_switch() {
    let dir = data_dir();
    let first = TestNode::alone(dir.path());
    let older =
        TestNode::start(node("n2", free_addr(), dir.path(), &["--join", &hiding_proxy(first.addr).to_string()]));
    older.process.err.line_with("the netbelt on n2 is too old");
    assert_eq!(first.get("/members").json()["members"].as_array().map(Vec::len), Some(1));
}

#[test]
fn older_member_gets_no_log_after_the_switch() {
    let (dir, own) = (data_dir(), free_addr());
    let first = TestNode::alone(dir.path());
    let arguments = ["--join", &first.addr.to_string(), "--advertise", &hiding_proxy(own).to_string()];
    let older = TestNode::start(node("n2", own, dir.path(), &arguments));
    first.process.err.line_with("too old for the log");
    assert_eq!(older.get("/status").json()["lastIndex"], 0);
}

#[test]
fn new_cluster_has_leases_even_if_a_founder_fails_at_once() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    cluster.kill((leader + 1) % 3);
    cluster.node((leader + 2) % 3).request("POST", "/leases", r#"{"ttl":"1s"}"#).expect(200);
}
