//! Tests Raft nodes that are partitioned from the other nodes.

use std::assert_matches;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use netbelt_os::lock::{Condvar, Mutex};
use tempfile::TempDir;

use crate::common::cluster::{reserve_port, status};
use crate::common::fault_injector::Firewall;
use crate::common::http::{self, Http, set_body, value_in};
use crate::common::{TestNode, data_dir, eventually, raft_node};

/// A TCP proxy that simulates a network cable. While the cable is cut, it forwards no data but keeps its connections open.
#[derive(Clone, Debug, Default)]
struct Cable(Arc<(Mutex<bool>, Condvar)>);

impl Cable {
    fn cut(&self, is_cut: bool) {
        *self.0.0.lock() = is_cut;
        self.0.1.notify_all();
    }

    /// Starts a proxy that forwards connections through this cable to the given address. Returns the proxy's own address.
    fn proxy_to(&self, to: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let cable = self.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let Ok(far) = TcpStream::connect(to) else { continue };
                let near_again = near.try_clone().unwrap();
                let far_again = far.try_clone().unwrap();
                let there = cable.clone();
                let back = cable.clone();
                std::thread::spawn(move || there.pump(near, far));
                std::thread::spawn(move || back.pump(far_again, near_again));
            }
        });
        addr
    }

    fn pump(&self, mut from: TcpStream, mut to: TcpStream) {
        let _ = to.set_nodelay(true);
        let mut buffer = [0; 16 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            drop(self.0.1.wait_while(self.0.0.lock(), |is_cut| *is_cut));
            if to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
        let _ = from.shutdown(Shutdown::Both);
    }
}

/// Three nodes. All traffic between n1 and the other two passes through one `Cable`.
struct CabledCluster {
    addrs: [SocketAddr; 3],
    cable: Cable,
    /// `routes[from][to]` is the address at which node `from` reaches node `to`.
    routes: [[SocketAddr; 3]; 3],
    dir: TempDir,
}

impl CabledCluster {
    fn new() -> Self {
        let addrs = [(); 3].map(|()| SocketAddr::from(([127, 0, 0, 1], reserve_port())));
        let cable = Cable::default();
        let route = |from: usize, to: usize| if from == 0 || to == 0 { cable.proxy_to(addrs[to]) } else { addrs[to] };
        let routes = [0, 1, 2].map(|from| [0, 1, 2].map(|to| route(from, to)));
        Self { addrs, cable, routes, dir: data_dir() }
    }

    fn start(&self, number: usize, election_timeout: &str) -> TestNode {
        let name = |number: usize| format!("n{}", number + 1);
        let mut command = raft_node();
        command.args(["--json", "--id", &name(number), "--listen", &self.addrs[number].to_string()]);
        command
            .args(["--election-timeout", election_timeout])
            .arg("--data-dir")
            .arg(self.dir.path().join(name(number)));
        for other in (0..3).filter(|other| *other != number) {
            command.args(["--peer", &format!("{}={}", name(other), self.routes[number][other])]);
        }
        TestNode::start(command)
    }

    /// Waits until all `nodes` follow the same leader from `candidates`, and returns the index of that leader.
    #[track_caller]
    fn wait_for_leader(&self, nodes: &[usize], candidates: &[usize]) -> usize {
        eventually("a leader", || {
            let statuses: Vec<_> = nodes.iter().map(|number| status(self.addrs[*number])).collect();
            let leader = candidates.iter().find(|number| {
                let follows = |s: &serde_json::Value| s["leaderId"] == format!("n{}", **number + 1).as_str();
                statuses.iter().all(|status| status.as_ref().is_ok_and(follows))
            });
            leader.copied().ok_or_else(|| format!("{statuses:?}"))
        })
    }
}

#[test]
fn partitioned_leader_never_returns_stale_value() {
    let cluster = CabledCluster::new();
    // With this election timeout, n1 does not step down during the partition. It needs a transfer to become the leader.
    let n1 = cluster.start(0, "10m..11m");
    let others = [1, 2].map(|number| cluster.start(number, "2s..3s"));
    cluster.wait_for_leader(&[0, 1, 2], &[1, 2]);
    n1.set("k", "first");
    n1.request("POST", "/leader?timeout=60s", r#"{"to":"n1"}"#).expect(200);
    cluster.wait_for_leader(&[0, 1, 2], &[0]);
    n1.set("k", "old");

    cluster.cable.cut(true);
    let next = cluster.wait_for_leader(&[1, 2], &[1, 2]);
    let successor = &others[next - 1];
    successor.set("k", "new");
    assert_eq!(status(n1.addr).unwrap()["state"], "leader", "it does not know yet");
    for _ in 0..3 {
        n1.get("/kv/k?timeout=100ms").expect_timeout(503, "no majority answered in time");
        n1.get("/kv?timeout=100ms").expect_timeout(503, "no majority answered in time");
        let response = n1.request("POST", "/kv?timeout=100ms", &set_body("k", "lost"));
        assert_matches!(response.status, 503 | 504, "{response:?}");
    }
    assert_eq!(value_in(&n1.get("/kv/k?consistency=stale")).as_deref(), Some("old"), "stale is what it says");
    assert_eq!(successor.value("k").as_deref(), Some("new"));

    cluster.cable.cut(false);
    let read = eventually("n1 to be heard again", || match http::get(n1.addr, "/kv/k?timeout=1s") {
        Ok(response) if response.status == 200 => Ok(response),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(value_in(&read).as_deref(), Some("new"), "what it wrote while it was cut off is gone");
}

/// Such a follower receives heartbeats, but can neither forward a write nor confirm a read.
#[test]
fn follower_that_cannot_connect_to_its_leader_is_unhealthy() {
    let mut cluster = CabledCluster::new();
    let firewall = Firewall::open();
    cluster.routes[2] = cluster.addrs.map(|addr| firewall.before(addr));
    let voters = [(0, "2s..3s"), (1, "10m..11m")].map(|(number, timeout)| cluster.start(number, timeout));
    // A short election timeout makes n3 end its watches soon. It gets one only when n1 leads.
    let slow = cluster.start(2, "10m..11m");
    cluster.wait_for_leader(&[0, 1, 2], &[0]);
    drop(slow);
    let follower = cluster.start(2, "1s..1100ms");
    let mut watch = eventually("a watch", || {
        let mut watch = Http::connect(follower.addr).unwrap();
        watch.send("GET /watch HTTP/1.0\r\n\r\n").unwrap();
        let head = watch.line().unwrap();
        if head.contains("200 OK") { Ok(watch) } else { Err(head) }
    });
    firewall.close();
    let why = "this node cannot connect to its leader n1";
    eventually("that n3 is unhealthy", || match follower.get("/health") {
        response if response.status == 503 && response.json()["status"] == why => Ok(()),
        response => Err(format!("{response:?}")),
    });
    voters[0].set("k", "v");
    eventually("the end of the watch", || match watch.line() {
        Ok(line) if line.contains(why) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn write_that_is_forwarded_while_the_link_is_down_is_applied_once() {
    let mut cluster = CabledCluster::new();
    let firewall = Firewall::open();
    cluster.routes[2] = cluster.addrs.map(|addr| firewall.before(addr));
    let [leader, _other, follower] =
        [(0, "2s..3s"), (1, "10m..11m"), (2, "10m..11m")].map(|(number, timeout)| cluster.start(number, timeout));
    cluster.wait_for_leader(&[0, 1, 2], &[0]);
    let write_while_closed = |follower: &TestNode| {
        std::thread::scope(|scope| {
            scope.spawn(|| follower.set("k", "v"));
            eventually("a forwarded write", || {
                let metrics = follower.get("/metrics").text();
                if metrics.contains("netbelt_raft_forwarded_total 1\n") { Ok(()) } else { Err(metrics) }
            });
            firewall.reopen();
        });
        leader.get("/kv/k").expect(200).json()["version"].take()
    };
    assert_eq!(follower.value("k"), None);
    firewall.close();
    assert_eq!(write_while_closed(&follower), 1, "after a lost connection");

    drop(follower);
    firewall.close();
    assert_eq!(write_while_closed(&cluster.start(2, "10m..11m")), 2, "before the first connection");
}
