//! Tests raft-node with its default timeouts on far and slow links.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::common::cluster::{Cluster, reserve_port, status};
use crate::common::{TestNode, data_dir, eventually, raft_ctl, run_with};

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
                link.connections.lock().unwrap().extend([near.try_clone().unwrap(), far.try_clone().unwrap()]);
                link.carry(near.try_clone().unwrap(), far.try_clone().unwrap());
                link.carry(far, near);
            }
        });
        result
    }

    #[expect(clippy::disallowed_methods, reason = "the link takes time")]
    fn carry(self: &Arc<Self>, mut from: TcpStream, mut to: TcpStream) {
        let (link, (on_wire, arriving)) = (Arc::clone(self), mpsc::channel::<(Instant, Vec<u8>)>());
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

    fn break_connections(&self) {
        self.connections.lock().unwrap().drain(..).for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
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
    let (follower, elected) = (&nodes[(leader + 1) % 3], term(&nodes[leader]));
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
    let (dir, cluster) = (data_dir(), Cluster::of_three_not_started());
    let leader = TestNode::alone(dir.path());
    // More than the log retains after a snapshot.
    (0..20).for_each(|key| leader.set(&key.to_string(), &"v".repeat(250_000)));
    leader.request("POST", "/snapshot?timeout=60s", "").expect(200);
    let (link, addr) = Link::to(cluster.addr(1), 50, 40);
    let mut command = cluster.joining(1);
    command.args(["--advertise", &addr.to_string(), "--join", &leader.addr.to_string()]);
    let joiner = TestNode::start(command);
    let total = eventually("a transfer under way", || {
        let status = status(leader.addr).map_err(|error| error.to_string())?;
        let transfer = &status["members"][1]["transfer"];
        transfer["totalBytes"]
            .as_u64()
            .filter(|_| transfer["bytes"].as_u64() > Some(2_000_000))
            .ok_or(status.to_string())
    });
    link.break_connections();
    leader.set("during", "transfer");
    assert_eq!(joiner.value("during").as_deref(), Some("transfer"));
    let carried = link.carried.load(Ordering::Relaxed) as u64;
    assert!(total > 9_000_000 && carried < total + 1_500_000, "{carried} bytes for {total}");
}

#[test]
fn joiner_accepts_a_dial_that_overtakes_the_response_to_its_request() {
    let (dir, cluster) = (data_dir(), Cluster::of_three_not_started());
    let leader = TestNode::alone(dir.path());
    leader.set("k", "v");
    let mut command = cluster.joining(1);
    command.args(["--join", &Link::to(leader.addr, 200, 100).1.to_string()]);
    let _joiner = TestNode::start(command);
    let first = leader.process.err.line_with(" to n2 at ");
    assert!(first.contains("connected to n2"), "{first}");
}
