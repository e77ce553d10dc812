//! An operator's slips: stale addresses, copies beside their original, strangers, and a wrong clock. `tests/lives` combines them.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::etcd_command::{reserved, tool};
use super::identity::copy;
use crate::common::cluster::{Cluster, status, wait_for_health};
use crate::common::fault_injector::Firewall;
use crate::common::http::{self, Http};
use crate::common::{TestNode, data_dir, eventually, run, skip, throughout};

/// Longer than a search for another address, and than the leader's check for moves.
const SEARCH: Duration = Duration::from_millis(1200);

/// Keeps the first node the leader.
const ONE_TERM: &str = "--election-timeout 300s..400s";

/// The nodes n0, n1 and n2, whose command lines change.
struct Three {
    nodes: [Option<TestNode>; 3],
    addrs: [SocketAddr; 3],
    dir: TempDir,
}

impl Three {
    fn new() -> Self {
        Self { nodes: [None, None, None], addrs: [(); 3].map(|()| reserved()), dir: data_dir() }
    }

    /// Returns the cluster and its options.
    fn founded() -> (Self, String) {
        let mut three = Self::new();
        let peers = three.peers();
        for number in 0..3 {
            three.start(number, &peers);
        }
        three.write_everywhere();
        (three, peers)
    }

    fn grown() -> Self {
        Self::grown_with("")
    }

    fn grown_with(more: &str) -> Self {
        let mut three = Self::new();
        three.start(0, more);
        for number in 1..3 {
            three.start(number, &format!("{more} --join {}", three.addrs[0]));
        }
        for number in 0..3 {
            three.wait_for_members(number);
        }
        three
    }

    fn peers(&self) -> String {
        self.addrs.iter().enumerate().map(|(number, addr)| format!("--peer n{number}={addr} ")).collect()
    }

    fn command(&self, number: usize, more: &str) -> Command {
        tool("raft-node", self.dir.path(), &format!("--id n{number} --listen {} {more}", self.addrs[number]))
    }

    fn start(&mut self, number: usize, more: &str) {
        self.nodes[number] = None;
        self.nodes[number] = Some(TestNode::start(self.command(number, more)));
    }

    fn move_node(&mut self, number: usize, more: &str) {
        self.addrs[number] = reserved();
        self.start(number, more);
    }

    fn node(&self, number: usize) -> &TestNode {
        self.nodes[number].as_ref().unwrap()
    }

    fn copied(&self) -> Self {
        let clone = Self::new();
        for name in ["n0.raft", "n1.raft", "n2.raft"] {
            copy(&self.dir.path().join(name), &clone.dir.path().join(name));
        }
        clone
    }

    fn write_everywhere(&self) {
        for node in self.nodes.iter().flatten() {
            succeed(node, "POST", "/kv", &http::set_body("k", "v"));
        }
    }

    /// Waits until the node is connected to the other voters at their current addresses.
    fn wait_for_members(&self, number: usize) {
        eventually("the members", || {
            let rows = self.node(number).get("/status").json()["members"].as_array().unwrap().clone();
            let is_ready = |row: &&Value| row["voter"] == true && row["connected"] != false;
            let addrs = rows.iter().filter(is_ready).map(|row| row["addr"].clone());
            addrs.eq(self.addrs.map(|addr| json!(addr))).ok_or(json!(rows))
        });
    }

    /// Waits until the node's log names the current address of the member `of`.
    fn wait_for_log(&self, number: usize, of: usize) {
        let log = self.dir.path().join(format!("n{number}.raft/log"));
        let addr = self.addrs[of].to_string();
        eventually("the address in the log", || {
            let mut grep = Command::new("grep");
            grep.args(["-rqF", &addr]).arg(&log);
            (run(grep).code == Some(0)).ok_or(&addr)
        });
    }

    /// Stops the node, and leaves it no address except those in its log and its options.
    fn forget_addrs(&mut self, number: usize) {
        self.nodes[number] = None;
        let path = self.dir.path().join(format!("n{number}.raft/peers.json"));
        let mut peers: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        peers.as_object_mut().unwrap().remove("addrs").unwrap();
        fs::write(path, peers.to_string()).unwrap();
    }
}

fn succeed(node: &TestNode, method: &str, path: &str, body: &str) {
    eventually(path, || {
        let response = node.request(method, &format!("{path}?timeout=1s"), body);
        (response.status == 200).ok_or(response.text())
    });
}

fn wait_for_refusal(node: &TestNode, text: &str) {
    eventually(text, || {
        let health = node.get("/health").text();
        health.contains(text).ok_or(health)
    });
}

#[test]
fn joined_members_move_one_by_one_and_the_log_follows() {
    let mut three = Three::grown();
    for number in [2, 1, 0] {
        three.move_node(number, "");
        for number in 0..3 {
            three.wait_for_members(number);
        }
    }
    for pair in 0..9 {
        three.wait_for_log(pair / 3, pair % 3);
    }
    for number in 0..3 {
        three.forget_addrs(number);
    }
    for number in 0..3 {
        three.start(number, "");
    }
    three.write_everywhere();
}

#[test]
fn stale_options_hide_neither_a_moved_nor_a_replaced_member() {
    let (mut three, stale) = Three::founded();
    three.move_node(1, &stale);
    for number in 0..3 {
        three.wait_for_members(number);
    }
    three.nodes[2] = None;
    succeed(three.node(0), "DELETE", "/members/n2", "");
    fs::remove_dir_all(three.dir.path().join("n2.raft")).unwrap();
    three.move_node(2, &format!("--join {}", three.addrs[0]));
    for number in 0..3 {
        three.wait_for_members(number);
    }
    for more in [stale.clone(), format!("{stale} --moved")] {
        three.nodes = [None, None, None];
        for number in 0..3 {
            three.start(number, &more);
        }
        for number in 0..3 {
            three.wait_for_members(number);
        }
        three.write_everywhere();
    }
}

#[test]
fn tunnel_is_not_bypassed_and_a_working_option_wins() {
    let mut three = Three::grown();
    let firewall = Firewall::open();
    let tunnel = firewall.before(three.addrs[1]);
    let option = format!("--peer n1={tunnel}");
    let link = |three: &Three| {
        let row = three.node(0).get("/status").json()["members"][1].clone();
        (row["connected"] == true).then(|| row["addr"].as_str().unwrap().parse::<SocketAddr>().unwrap())
    };
    let wait_for_link = |three: &Three, addr| eventually("the link", || (link(three) == addr).ok_or("other"));
    firewall.close();
    three.start(0, &option);
    wait_for_link(&three, Some(three.addrs[1]));
    firewall.reopen();
    wait_for_link(&three, Some(tunnel));
    firewall.close();
    three.start(0, &option);
    throughout(SEARCH, || assert_eq!(link(&three), None));
}

#[test]
fn copy_displaces_no_running_member_and_stays_rejected() {
    let (mut three, peers) = Three::founded();
    let mut clone = three.copied();
    clone.start(2, &format!("--moved {peers}"));
    for number in [0, 1] {
        three.node(number).process.err.line_with("refused n2: n2 runs on another copy");
    }
    three.write_everywhere();

    three.nodes = [None, None, None];
    for number in 0..2 {
        three.start(number, &peers);
    }
    for number in [0, 1] {
        three.node(number).process.err.line_with("refused n2: n2 runs on another copy");
    }
    wait_for_refusal(clone.node(2), "another copy");
    for number in 0..2 {
        succeed(three.node(number), "POST", "/members/n2/vouch", "");
    }
    clone.write_everywhere();
}

#[test]
fn restarted_node_asks_for_the_member_before_it_accepts_a_copy_at_a_stale_address() {
    let (mut three, stale) = Three::founded();
    let old = three.addrs[2];
    three.move_node(2, &stale);
    for number in 0..3 {
        three.wait_for_members(number);
    }
    let mut clone = three.copied();
    three.nodes = [None, None, None];
    three.start(2, &stale);
    clone.addrs[2] = old;
    clone.start(2, &format!("--moved {}", clone.peers()));
    three.start(0, &stale);
    three.node(0).process.err.line_with("refused n2: n2 runs on another copy");
    three.start(1, &stale);
    three.wait_for_members(0);
    three.write_everywhere();
}

#[test]
fn member_on_an_older_copy_catches_up_without_an_election() {
    let mut three = Three::grown_with(ONE_TERM);
    let mut clone = three.copied();
    three.write_everywhere();
    three.write_everywhere();
    three.nodes[2] = None;
    clone.start(2, &format!("{ONE_TERM} --moved"));
    clone.write_everywhere();
}

#[test]
fn moved_member_is_accepted_although_its_old_address_is_silent() {
    let three = Three::grown();
    three.node(2).process.signal("STOP");
    let mut clone = three.copied();
    clone.start(2, "--moved");
    clone.write_everywhere();
}

#[test]
fn clone_and_its_new_member_never_dial_the_original() {
    let mut three = Three::grown();
    three.write_everywhere();
    three.nodes = [None, None, None];
    let originals = three.addrs.map(|addr| TcpListener::bind(addr).unwrap());
    let mut clone = three.copied();
    for more in [format!("--moved {}", clone.peers()), String::new()] {
        clone.nodes = [None, None, None];
        for number in 0..2 {
            clone.start(number, &more);
        }
        clone.write_everywhere();
    }
    let line = format!("--id n3 --listen {} --join {}", reserved(), clone.addrs[0]);
    succeed(&TestNode::start(tool("raft-node", clone.dir.path(), &line)), "POST", "/kv", &http::set_body("k", "v"));
    for original in &originals {
        original.set_nonblocking(true).unwrap();
    }
    throughout(SEARCH, || assert!(originals.iter().all(|original| original.accept().is_err())));
}

#[test]
fn forced_cluster_finds_the_majority_behind_a_stale_option() {
    let (mut three, stale) = Three::founded();
    for number in [1, 2] {
        three.move_node(number, &stale);
        for number in 0..3 {
            three.wait_for_members(number);
        }
    }
    three.nodes[0] = None;
    three.write_everywhere();
    run(three.command(0, &format!("{stale} --force-new-cluster"))).expect(1).expect_stderr(&["has a leader"]);
}

#[test]
fn forced_cluster_takes_any_reply_for_a_running_peer_but_not_a_closed_connection() {
    let (mut three, _) = Three::founded();
    three.nodes = [None, None, None];
    let listener = TcpListener::bind(three.addrs[1]).unwrap();
    let force = |reply: &'static [u8]| {
        let server = listener.try_clone().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = server.accept().unwrap();
            stream.read(&mut [0; 1024]).and_then(|_| stream.write_all(reply)).unwrap();
        });
        run(three.command(0, "--force-new-cluster"))
    };
    for reply in [&b"HTTP/1.1 503 Loading\r\ncontent-length: 0\r\n\r\n"[..], b"\x15\x03\x03\x00\x02\x02\x32"] {
        force(reply).expect(5).expect_stderr(&["n1 or another server runs", "--cacert", "stop n1", "--peer n1="]);
    }
    force(b"").expect(0);
}

#[test]
fn node_without_a_name_does_not_serve_at_the_address_of_a_member() {
    let mut cluster = Cluster::of_three();
    cluster.kill(0);
    let bare = || TestNode::start(tool("raft-node", cluster.dir(), &format!("--listen {}", cluster.addr(0))));
    let node = bare();
    wait_for_health(&cluster, 0, &["expects n1", "--listen"]);
    node.request("POST", "/kv?timeout=1s", &http::set_body("k", "v")).expect(503);
    drop(node);
    TestNode::start(tool("raft-node", cluster.dir(), "--listen 127.0.0.1:0")).set("own", "data");
    let _with_data = bare();
    wait_for_health(&cluster, 0, &["expects n1"]);
}

/// Forwards more writes than the leader remembers.
fn forward_many(addr: SocketAddr) {
    let request = http::request("POST", "/kv?timeout=60s", &[], http::set_body("k", "v").as_bytes());
    let mut connections: Vec<_> = (0..101).map(|_| Http::connect(addr).unwrap()).collect();
    for _ in 0..100 {
        for connection in &mut connections {
            connection.send(&request).unwrap();
        }
        for connection in &mut connections {
            connection.read_response(false).unwrap().expect(200);
        }
    }
}

#[test]
fn follower_forwards_writes_after_a_restart_or_a_replacement_with_an_earlier_clock() {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        return skip("faketime");
    }
    let mut three = Three::grown_with(ONE_TERM); // another term would forget the ids
    let faked = format!("LD_PRELOAD={library} FAKETIME=-1h FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1");
    let earlier = format!("{ONE_TERM} --join {} {faked}", three.addrs[0]);
    forward_many(three.addrs[1]);

    // This write precedes the handshake, so it needs the stored bound.
    three.node(0).process.signal("STOP");
    three.start(1, &earlier);
    let mut early = Http::connect(three.addrs[1]).unwrap();
    early.send(http::request("POST", "/kv?timeout=30s", &[], http::set_body("k", "early").as_bytes())).unwrap();
    eventually("the request", || {
        let metrics = three.node(1).get("/metrics").text();
        metrics.contains("requests_in_hand 1\n").ok_or(metrics)
    });
    three.node(0).process.signal("CONT");
    early.read_response(false).unwrap().expect(200);

    three.nodes[1] = None;
    succeed(three.node(0), "DELETE", "/members/n1", "");
    three.start(1, &format!("{earlier} --data-dir new"));
    three.wait_for_members(1);
    three.write_everywhere();
    assert_eq!(status(three.addrs[1]).unwrap()["term"], 1);
}
