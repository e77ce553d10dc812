//! Tests raft-node with its default timeouts on far and slow links.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use netbelt_os::lock::Mutex;
use serde_json::{Value, json};

use crate::common::cluster::{Cluster, reserve_port, status};
use crate::common::http::listing;
use crate::common::{Process, TestNode, data_dir, eventually, raft_ctl, run, run_with};

/// A TCP proxy that delays both directions, and limits the rate of each connection.
#[derive(Debug)]
struct Link {
    delay: Duration,
    bytes_per_second: u32,
    carried: AtomicUsize,
    connections: Mutex<Vec<TcpStream>>,
}

impl Link {
    /// Returns the link, and the address at which it leads to `to`.
    fn to(to: SocketAddr, round_trip_ms: u64, mbit: u32) -> (Arc<Self>, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let link = Arc::new(Self {
            delay: Duration::from_millis(round_trip_ms / 2),
            bytes_per_second: mbit * 125_000,
            carried: AtomicUsize::new(0),
            connections: Mutex::default(),
        });
        let result = (Arc::clone(&link), listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let Ok(far) = TcpStream::connect(to) else { continue };
                link.connections.lock().extend([near.try_clone().unwrap(), far.try_clone().unwrap()]);
                link.carry(near.try_clone().unwrap(), far.try_clone().unwrap());
                link.carry(far, near);
            }
        });
        result
    }

    #[expect(clippy::disallowed_methods, reason = "the link takes time")]
    fn carry(self: &Arc<Self>, mut from: TcpStream, mut to: TcpStream) {
        let link = Arc::clone(self);
        let (on_wire, arriving) = mpsc::channel::<(Instant, Vec<u8>)>();
        let _ = to.set_nodelay(true);
        std::thread::spawn(move || {
            let mut buffer = [0; 16 << 10];
            while let Ok(len @ 1..) = from.read(&mut buffer)
                && on_wire.send((Instant::now() + link.delay, buffer[..len].to_vec())).is_ok()
            {
                link.carried.fetch_add(len, Ordering::Relaxed);
                std::thread::sleep(Duration::from_secs(len as u64) / link.bytes_per_second);
            }
        });
        std::thread::spawn(move || {
            let _ = arriving.iter().try_for_each(|(at, bytes)| {
                std::thread::sleep(at.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)
            });
            let _ = to.shutdown(Shutdown::Both);
        });
    }

    fn carried(&self) -> usize {
        self.carried.load(Ordering::Relaxed)
    }

    fn break_after(&self, bytes: usize) {
        eventually("a transfer under way", || (self.carried() > bytes).ok_or("too few bytes"));
        self.break_connections();
    }

    fn break_connections(&self) {
        for stream in self.connections.lock().drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

/// Returns the commands of three nodes that reach each other over such links.
fn linked(cluster: &Cluster, round_trip_ms: u64, mbit: u32) -> [Command; 3] {
    let addrs = [0, 1, 2].map(|number| Link::to(cluster.addr(number), round_trip_ms, mbit).1);
    [0, 1, 2].map(|number| {
        let mut command = cluster.joining(number);
        let others = (0..3).filter(|other| *other != number);
        command.args(others.map(|other| format!("--peer={}={}", Cluster::id(other), addrs[other])));
        command
    })
}

fn term(node: &TestNode) -> Value {
    status(node.addr).unwrap()["term"].take()
}

#[test]
fn far_members_serve_writes_and_reads_and_show_round_trips() {
    let cluster = Cluster::of_three_not_started();
    let nodes = linked(&cluster, 300, 100).map(TestNode::start);
    let leader = cluster.leader_among(&[0, 1, 2]);
    let follower = &nodes[(leader + 1) % 3];
    let elected = term(&nodes[leader]);
    follower.set("k", "far");
    assert_eq!(follower.value("k").as_deref(), Some("far"));
    let status = status(follower.addr).unwrap();
    assert_eq!(status["term"], elected);
    assert!(status["members"][leader]["roundTripMs"].as_f64() >= Some(300.0), "{status}");
    assert!(status["electionTimeoutMs"][0].as_u64() >= Some(650), "{status}");
}

#[test]
fn configured_timeout_stays_and_warning_names_a_longer_one() {
    let cluster = Cluster::of_three_not_started().with_timeout("150ms..300ms");
    let nodes = linked(&cluster, 200, 100).map(TestNode::start);
    let logged = nodes[0].process.err.line_with("the election timeout of 150ms is too short for the link to n");
    let advice = logged.split_once("Omit --election-timeout, or raise it to ").unwrap().1;
    assert!(advice.split_once("ms..").unwrap().0.parse::<u32>().unwrap() >= 500, "{logged}");
    assert!(status(nodes[0].addr).unwrap()["warnings"].to_string().contains("Omit --election-timeout"));
    let [node, mut second, mut third] = nodes;
    second.stop();
    third.stop();
    eventually("the advice in place of a leader", || {
        let health = node.get("/health").text();
        if health.contains("no leader: the election timeout of 150ms") { Ok(()) } else { Err(health) }
    });
}

#[test]
fn large_value_on_slow_link_causes_no_election() {
    let cluster = Cluster::of_three_not_started();
    let nodes = linked(&cluster, 0, 5).map(TestNode::start);
    let leader = &nodes[cluster.leader_among(&[0, 1, 2])];
    leader.set("small", "v");
    let elected = term(leader);
    // A follower comes first, whose third of the timeout is shorter than the way of the value.
    let follower = nodes.iter().find(|node| node.id != leader.id).unwrap();
    let mut set = raft_ctl();
    set.args(["--nodes", &format!("{},127.0.0.1:{},127.0.0.1:{}", follower.addr, reserve_port(), reserve_port())])
        .args(["set", "large", "-"]);
    run_with(set, "v".repeat(1_000_000)).expect(0);
    assert_eq!(status(leader.addr).unwrap()["keys"], 2);
    assert!(nodes.iter().all(|node| term(node) == elected));
}

#[test]
fn snapshot_goes_on_after_broken_connection_and_shows_progress() {
    let dir = data_dir();
    let cluster = Cluster::of_three_not_started();
    let leader = TestNode::alone(dir.path());
    // More than the log retains after a snapshot.
    for key in 0..20 {
        leader.set(&key.to_string(), &"v".repeat(250_000));
    }
    leader.request("POST", "/snapshot?timeout=60s", "").expect(200);
    let (link, addr) = Link::to(cluster.addr(1), 50, 40);
    let mut command = cluster.joining(1);
    command.args(["--advertise", &addr.to_string(), "--join", &leader.addr.to_string()]);
    let joiner = TestNode::start(command);
    let total = eventually("a transfer under way", || {
        let status = status(leader.addr).map_err(|error| error.to_string())?;
        let transfer = &status["members"][1]["transfer"];
        match transfer["totalBytes"].as_u64() {
            Some(total) if transfer["bytes"].as_u64() > Some(2_000_000) => Ok(total),
            _ => Err(status.to_string()),
        }
    });
    link.break_connections();
    leader.set("during", "transfer");
    assert_eq!(joiner.value("during").as_deref(), Some("transfer"));
    let carried = link.carried.load(Ordering::Relaxed) as u64;
    assert!(total > 9_000_000 && carried < total + 1_500_000, "{carried} bytes for {total}");
}

#[test]
fn joiner_accepts_a_dial_that_overtakes_the_response_to_its_request() {
    let dir = data_dir();
    let cluster = Cluster::of_three_not_started();
    let leader = TestNode::alone(dir.path());
    leader.set("k", "v");
    let mut command = cluster.joining(1);
    command.args(["--join", &Link::to(leader.addr, 200, 100).1.to_string()]);
    let _joiner = TestNode::start(command);
    let first = leader.process.err.line_with(" to n2 at ");
    assert!(first.contains("connected to n2"), "{first}");
}

fn ctl(addr: SocketAddr, arguments: &[&str]) -> Command {
    let mut command = raft_ctl();
    command.args(["--nodes", &addr.to_string(), "--timeout", "60s"]).args(arguments);
    command
}

/// Starts a node with 2 MB in 2,000 keys, and saves them. Returns the path of the backup, too.
fn backed_up(dir: &std::path::Path) -> (TestNode, String) {
    let node = TestNode::alone(dir);
    for start in (0..2000).step_by(125) {
        let put = |key: usize| json!({ "put": { "key": key.to_string(), "value": "v".repeat(1000) } });
        let puts: Vec<_> = (start..start + 125).map(put).collect();
        node.request("POST", "/txn?timeout=60s", &json!({ "then": puts }).to_string()).expect(200);
    }
    let file = dir.join("backup").to_str().unwrap().to_owned();
    run(ctl(node.addr, &["snapshot", "--out", &file])).expect(0);
    (node, file)
}

#[test]
fn backup_goes_on_after_broken_connections_with_the_same_image() {
    let dir = data_dir();
    let (node, file) = backed_up(dir.path());
    let (link, addr) = Link::to(node.addr, 0, 12);
    let resumed = format!("{file}.resumed");
    let mut download = Process::start(ctl(addr, &["snapshot", "--out", &resumed]));
    for bytes in [600_000, 1_200_000] {
        link.break_after(bytes);
        node.set("999", &bytes.to_string());
    }
    assert!(download.wait_for_exit().success(), "{}", download.err.text());
    assert!(std::fs::read(resumed).unwrap() == std::fs::read(file).unwrap());
}

#[test]
fn forced_restore_sends_each_byte_about_once() {
    let dir = data_dir();
    let (node, file) = backed_up(dir.path());
    node.set("999 is in the second page", "");
    node.set("7", "changed");
    let (link, addr) = Link::to(node.addr, 0, 1000);
    assert_eq!(
        run(ctl(addr, &["restore", "--force", &file])).expect(0).stdout,
        "2000 keys restored, 1 others deleted\n"
    );
    assert!(link.carried() < 2_600_000, "{} bytes", link.carried());
    let items = listing(node.addr, "").unwrap();
    assert!(items.len() == 2000 && items.values().all(|(value, _)| value.len() == 1000));
}

#[test]
fn import_has_several_transactions_in_flight_and_survives_broken_connections() {
    let dirs = [data_dir(), data_dir()];
    let (source, _) = backed_up(dirs[0].path());
    let target = TestNode::alone(dirs[1].path());
    let (link, addr) = Link::to(target.addr, 50, 8);
    let mut import = Process::start(ctl(addr, &["import", &source.addr.to_string()]));
    eventually("concurrent writes", || (link.connections.lock().len() > 20).ok_or("too few"));
    link.break_after(300_000);
    assert!(import.wait_for_exit().success(), "{}", import.err.text());
    assert_eq!(status(target.addr).unwrap()["keys"], 2000);
}

#[test]
fn learner_that_is_removed_during_its_copy_stays_removed() {
    let dir = data_dir();
    let cluster = Cluster::of_three_not_started();
    let leader = TestNode::alone(dir.path());
    for key in 0..20 {
        leader.set(&key.to_string(), &"v".repeat(250_000));
    }
    leader.request("POST", "/snapshot?timeout=60s", "").expect(200);
    let (link, addr) = Link::to(cluster.addr(1), 0, 1);
    let mut command = cluster.joining(1);
    command.args(["--advertise", &addr.to_string(), "--join", &leader.addr.to_string()]);
    let joiner = TestNode::start(command);
    let wait_for = |role: &str| {
        eventually(role, || {
            let status = status(joiner.addr).map_err(|error| error.to_string())?;
            (status["nonVoter"] == role).ok_or(status.to_string())
        });
    };
    wait_for("learner");
    leader.request("DELETE", "/members/n2", "").expect(200);
    link.break_connections();
    wait_for("removed");
    assert_eq!(status(leader.addr).unwrap()["members"].as_array().unwrap().len(), 1);
}
