//! A test cluster of real `raft-node` processes.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{assert_matches, io};

use netbelt_os::lock::Mutex;
use serde_json::Value;
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use super::http::{self, Http};
use super::{TestNode, eventually, raft_node, throughout, wait_for_output};

/// Returns a free port on 127.0.0.1 that no other test gets, even in another process. The port is outside the ephemeral range, so that no
/// outgoing connection takes it while a node restarts.
pub(crate) fn reserve_port() -> u16 {
    static PORTS: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut ports = PORTS.lock();
    loop {
        match ports.next() {
            Some(port) if is_free(port) => return port,
            Some(_) => {}
            None => *ports = claim_ports(),
        }
    }
}

/// Claims a block of ports until this process ends. The claim is a UDP socket on the block's first port.
fn claim_ports() -> Range<u16> {
    const BLOCK: u16 = 100;
    let claim = |first: u16| {
        std::mem::forget(UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?);
        Some(first + 1..first + BLOCK)
    };
    (12_000..32_000).step_by(BLOCK.into()).find_map(claim).expect("a free block of ports")
}

/// The probe does not listen, so it cannot block the port if a child of another test inherits it.
fn is_free(port: u16) -> bool {
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    probe.set_reuse_address(true).expect("a TCP socket has this option");
    probe.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()).is_ok()
}

/// A cluster of nodes n1, n2, ... with their data in one temporary directory. The nodes are killed on drop.
#[derive(Debug)]
pub(crate) struct Cluster {
    members: Vec<Member>,
    dir: TempDir,
    election_timeout: Option<&'static str>,
}

#[derive(Debug)]
struct Member {
    addr: SocketAddr,
    node: Option<TestNode>,
}

impl Cluster {
    /// Starts three nodes and waits for a leader.
    #[track_caller]
    pub(crate) fn of_three() -> Self {
        Self::of_three_not_started().started()
    }

    /// Starts the nodes, and waits until they have a leader and have stored the cluster's id.
    #[track_caller]
    pub(crate) fn started(mut self) -> Self {
        for number in 0..3 {
            self.restart(number);
        }
        for number in 0..3 {
            self.wait_for_stored_id(number);
        }
        self.leader();
        self
    }

    /// The first leader commits the id only after its election.
    #[track_caller]
    fn wait_for_stored_id(&self, number: usize) {
        eventually("a stored cluster id", || {
            let text = std::fs::read_to_string(self.dir().join(Self::id(number)).join("peers.json"))?;
            let is_stored = status(self.addr(number))?["clusterId"].as_str().is_some_and(|id| text.contains(id));
            if is_stored { Ok(()) } else { Err(io::Error::other(text)) }
        });
    }

    /// Creates a cluster of three nodes without starting them.
    #[track_caller]
    pub(crate) fn of_three_not_started() -> Self {
        let members = (0..3).map(|_| Member { addr: ([127, 0, 0, 1], reserve_port()).into(), node: None });
        let dir = super::data_dir();
        Self { members: members.collect(), dir, election_timeout: None }
    }

    /// Sets the election timeout of the nodes that are started later.
    pub(crate) fn with_timeout(self, election_timeout: &'static str) -> Self {
        Self { election_timeout: Some(election_timeout), ..self }
    }

    pub(crate) fn command(&self, number: usize) -> Command {
        self.command_with(number, &self.addr(number).to_string(), &self.dir.path().join(Self::id(number)))
    }

    /// Returns the command that starts the given node with a custom listen address and data directory.
    pub(crate) fn command_with(&self, number: usize, listen: &str, data_dir: &Path) -> Command {
        let mut command = self.command_without_peers(number, listen, data_dir);
        for other in (0..self.members.len()).filter(|other| *other != number) {
            command.args(["--peer", &format!("{}={}", Self::id(other), self.addr(other))]);
        }
        command
    }

    /// Returns the command that starts the given node without any `--peer` options.
    pub(crate) fn joining(&self, number: usize) -> Command {
        self.command_without_peers(number, &self.addr(number).to_string(), &self.dir.path().join(Self::id(number)))
    }

    /// Returns the command that starts the given node without peers, with a custom listen address and data directory.
    pub(crate) fn command_without_peers(&self, number: usize, listen: &str, data_dir: &Path) -> Command {
        let mut command = raft_node();
        command.args(["--id", &Self::id(number), "--listen", listen, "--json"]);
        command.args(self.election_timeout.map(|range| format!("--election-timeout={range}")));
        command.arg("--data-dir").arg(data_dir);
        command
    }

    pub(crate) fn id(number: usize) -> String {
        format!("n{}", number + 1)
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn addr(&self, number: usize) -> SocketAddr {
        self.members[number].addr
    }

    /// Returns the addresses of all nodes, including stopped nodes.
    pub(crate) fn addrs(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.addr).collect()
    }

    /// Returns the node with this index. Panics if the node is not running.
    #[track_caller]
    pub(crate) fn node(&self, number: usize) -> &TestNode {
        self.members[number].node.as_ref().unwrap_or_else(|| panic!("node {number} is down"))
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, number: usize) {
        if let Some(mut node) = self.members[number].node.take() {
            node.process.kill();
        }
    }

    /// Stops a node with SIGTERM and returns its exit status.
    #[track_caller]
    pub(crate) fn stop(&mut self, number: usize) -> ExitStatus {
        self.members[number].node.take().expect("it runs").stop()
    }

    #[track_caller]
    pub(crate) fn restart(&mut self, number: usize) {
        self.restart_with(number, &[]);
    }

    /// Starts a stopped node with additional flags.
    #[track_caller]
    pub(crate) fn restart_with(&mut self, number: usize, flags: &[&str]) {
        assert!(self.members[number].node.is_none(), "node {number} is up");
        let mut command = self.command(number);
        command.args(flags);
        self.members[number].node = Some(TestNode::start(command));
    }

    /// Waits until all running nodes agree on a leader, and returns the leader's index.
    #[track_caller]
    pub(crate) fn leader(&self) -> usize {
        let up: Vec<_> = (0..self.members.len()).filter(|number| self.members[*number].node.is_some()).collect();
        self.leader_among(&up)
    }

    /// Waits until the given nodes agree that one of them is the leader, and returns the leader's index.
    #[track_caller]
    pub(crate) fn leader_among(&self, numbers: &[usize]) -> usize {
        eventually("a leader that all agree on", || {
            let statuses: Vec<_> = numbers.iter().map(|number| status(self.addr(*number))).collect();
            let leads = |status: &&io::Result<Value>| matches!(status, Ok(s) if s["state"] == "leader");
            let agreed = statuses.iter().find(leads).and_then(|leader| leader.as_ref().ok()).filter(|leader| {
                let follows = |s: &Value| s["leaderId"] == leader["nodeId"] && s["term"] == leader["term"];
                statuses.iter().all(|status| status.as_ref().is_ok_and(follows))
            });
            let number = |leader: &Value| numbers.iter().copied().find(|n| leader["nodeId"] == Self::id(*n).as_str());
            agreed.and_then(number).ok_or_else(|| format!("{statuses:?}"))
        })
    }

    /// Waits until all nodes have committed the same Raft log, asserts that their data is equal, and returns that data.
    #[track_caller]
    pub(crate) fn converged(&self) -> BTreeMap<String, (String, u64)> {
        self.leader();
        eventually("equal commit indices", || {
            let commits: Result<Vec<_>, _> = self.addrs().into_iter().map(status).collect();
            let commits: Vec<_> = commits?.iter().map(|s| (s["commitIndex"].clone(), s["lastIndex"].clone())).collect();
            let same = commits.iter().all(|(commit, last)| commit == last && *commit == commits[0].0);
            if same { Ok(()) } else { Err(io::Error::other(format!("{commits:?}"))) }
        });
        let listings = self.addrs().into_iter().map(|addr| http::listing(addr, "&consistency=stale"));
        let listings: Vec<_> = listings.map(|listing| listing.expect("a listing")).collect();
        assert!(listings.iter().all(|listing| *listing == listings[0]), "the nodes hold different data");
        listings.into_iter().next().expect("there are nodes")
    }
}

pub(crate) fn status(addr: SocketAddr) -> io::Result<Value> {
    let mut connection = Http::connect(addr)?;
    let response = connection.request("GET", "/status", &["connection: close"], b"")?;
    if response.status == 200 { Ok(response.json()) } else { Err(io::Error::other(format!("{response:?}"))) }
}

/// Waits until the `health` field of a node's status contains all of `texts`.
#[track_caller]
pub(crate) fn wait_for_health(cluster: &Cluster, number: usize, texts: &[&str]) {
    eventually("a health that says why", || {
        let health = status(cluster.addr(number))?["health"].as_str().unwrap_or_default().to_owned();
        if texts.iter().all(|text| health.contains(text)) { Ok(()) } else { Err(io::Error::other(health)) }
    });
}

/// Watches the given nodes for twice the longest election timeout, and asserts that none of them ever reports a leader.
#[track_caller]
pub(crate) fn assert_no_leader(cluster: &Cluster, numbers: &[usize]) {
    let longest =
        numbers.iter().filter_map(|number| status(cluster.addr(*number)).ok()?["electionTimeoutMs"][1].as_u64());
    throughout(2 * Duration::from_millis(longest.max().expect("they run")), || {
        for number in numbers {
            let status = status(cluster.addr(*number)).expect("it runs");
            assert!(status["leaderId"].is_null(), "{status}");
        }
    });
}

/// A client that stays connected to one node, and switches to the next node when a request fails.
#[derive(Debug)]
pub(crate) struct Client {
    addrs: Vec<SocketAddr>,
    at: usize,
    connection: Option<Http>,
}

impl Client {
    /// Creates a client that connects to `addrs[at]` first.
    pub(crate) fn new(addrs: Vec<SocketAddr>, at: usize) -> Self {
        Self { addrs, at, connection: None }
    }

    /// Sends a request to the node that this client is connected to. Without a connection, tries the nodes in turn. After an error, the
    /// request may or may not have been applied.
    pub(crate) fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[&str],
        body: &str,
    ) -> io::Result<http::Response> {
        let connection = loop {
            match &mut self.connection {
                Some(connection) => break connection,
                None => match Http::connect_with(self.addrs[self.at % self.addrs.len()], Duration::from_secs(3)) {
                    Ok(connection) => self.connection = Some(connection),
                    Err(error) => {
                        self.at += 1;
                        if self.at.is_multiple_of(self.addrs.len()) {
                            wait_for_output(Duration::from_millis(10)); // all nodes are down
                            return Err(error);
                        }
                    }
                },
            }
        };
        let response = connection.request(method, path, headers, body.as_bytes());
        if !matches!(&response, Ok(response) if response.status < 500) {
            self.connection = None;
            self.at += 1;
        }
        response
    }
}

/// Threads that write unique keys and record which writes were acknowledged.
#[derive(Debug)]
pub(crate) struct Writers {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    threads: Vec<JoinHandle<Vec<(String, String)>>>,
}

impl Writers {
    /// Starts `count` writers, whose keys begin with `prefix`.
    pub(crate) fn start(addrs: &[SocketAddr], prefix: &str, count: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let threads = (0..count).map(|writer| {
            let mut client = Client::new(addrs.to_vec(), writer);
            let stop = Arc::clone(&stop);
            let acknowledged = Arc::clone(&acknowledged);
            let prefix = format!("{prefix}/{writer}");
            std::thread::spawn(move || {
                let mut done = Vec::new();
                for number in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let key = format!("{prefix}/{number}");
                    let value = format!("value {number} of {prefix}");
                    match client.request("POST", "/kv?timeout=1s", &[], &http::set_body(&key, &value)) {
                        Ok(response) if response.status == 200 => {
                            acknowledged.fetch_add(1, Ordering::Relaxed);
                            done.push((key, value));
                        }
                        Ok(response) => assert_matches!(response.status, 503 | 504, "{response:?}"),
                        Err(_) => {} // the node died: outcome unknown
                    }
                }
                done
            })
        });
        Self { threads: threads.collect(), stop, acknowledged }
    }

    /// Waits until `count` more writes have been acknowledged.
    #[track_caller]
    pub(crate) fn wait_for_more(&self, count: usize) {
        let goal = self.acknowledged.load(Ordering::Relaxed) + count;
        eventually("acknowledged writes", || {
            let now = self.acknowledged.load(Ordering::Relaxed);
            if now >= goal { Ok(()) } else { Err(format!("{now} of {goal}")) }
        });
    }

    /// Stops the writers and returns the key and value of every acknowledged write.
    pub(crate) fn stop(self) -> Vec<(String, String)> {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.into_iter().flat_map(|thread| thread.join().expect("writers do not panic")).collect()
    }
}

/// Asserts that `listing` contains every acknowledged write.
#[track_caller]
pub(crate) fn assert_holds(listing: &BTreeMap<String, (String, u64)>, acknowledged: &[(String, String)]) {
    let lost: Vec<_> =
        acknowledged.iter().filter(|(key, value)| listing.get(key).is_none_or(|(held, _)| held != value)).collect();
    assert!(lost.is_empty(), "{} of {} acknowledged writes lost: {lost:?}", lost.len(), acknowledged.len());
}
