//! A test cluster of real `replica-node` processes.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::cluster::{reserve_port, status};
use super::http::{self, Response};
use super::{Server, eventually, replica_node};

/// Heartbeat and election timeout options, with values that suit a heavily loaded computer.
pub(crate) const TIMES: [&str; 4] = ["--heartbeat", "100ms", "--election-timeout", "2s..3s"];

/// A cluster of nodes node-1, node-2, ... with their data in one temporary directory. The nodes are killed on drop.
#[derive(Debug)]
pub(crate) struct Replicas {
    addrs: Vec<SocketAddr>,
    /// The address at which one node dials another, if it is not that node's own.
    routes: BTreeMap<(usize, usize), SocketAddr>,
    nodes: Vec<Option<Server>>,
    dir: TempDir,
    flags: Vec<String>,
    times: &'static [&'static str],
    /// True if `--peer` gives only the URL of each node, without its ID.
    by_url: bool,
}

impl Replicas {
    /// Starts three nodes with `flags`, and waits until node-1 leads.
    #[track_caller]
    pub(crate) fn of_three(flags: &[&str]) -> Self {
        Self::of(3, flags)
    }

    #[track_caller]
    pub(crate) fn of(count: usize, flags: &[&str]) -> Self {
        let replicas = Self::started(count, flags, false);
        replicas.make_first_lead();
        replicas
    }

    /// Starts three nodes without [`TIMES`].
    pub(crate) fn with_default_times(flags: &[&str]) -> Self {
        let mut replicas = Self::not_started(3, flags, false);
        replicas.set_times(&[]);
        for number in 0..3 {
            replicas.start(number);
        }
        replicas
    }

    /// On a busy machine, another node may time out before node-1 contacts it, and become the leader. In that case, promotes node-1.
    #[track_caller]
    pub(crate) fn make_first_lead(&self) {
        eventually("node-1 as the leader", || {
            if self.leader() == 0 {
                return Ok(());
            }
            Err(format!("{:?}", self.request(0, "POST", "/promote?timeout=5s", "")))
        });
    }

    /// Starts three nodes and waits for a leader. Each node gets the URLs of all nodes, including its own, but no peer IDs.
    #[track_caller]
    pub(crate) fn by_url(flags: &[&str]) -> Self {
        let replicas = Self::started(3, flags, true);
        replicas.leader();
        replicas
    }

    /// Creates a cluster of `count` nodes without starting them.
    pub(crate) fn not_started(count: usize, flags: &[&str], by_url: bool) -> Self {
        Self {
            addrs: (0..count).map(|_| ([127, 0, 0, 1], reserve_port()).into()).collect(),
            routes: BTreeMap::new(),
            nodes: (0..count).map(|_| None).collect(),
            dir: super::data_dir(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            times: &TIMES,
            by_url,
        }
    }

    #[track_caller]
    fn started(count: usize, flags: &[&str], by_url: bool) -> Self {
        let mut replicas = Self::not_started(count, flags, by_url);
        for number in 0..count {
            replicas.start(number);
        }
        replicas
    }

    pub(crate) fn command(&self, number: usize) -> Command {
        let mut command = replica_node();
        command.args(["--id", &Self::id(number), "--listen", &self.addr(number).to_string(), "--json"]);
        command.args(self.times).args(&self.flags).arg("--data-dir").arg(self.data_dir(number));
        for (other, addr) in self.addrs.iter().enumerate() {
            let addr = self.routes.get(&(number, other)).unwrap_or(addr);
            match self.by_url {
                true => command.args(["--peer", &format!("http://{addr}")]),
                false if other != number => command.args(["--peer", &format!("{}={addr}", Self::id(other))]),
                false => &mut command,
            };
        }
        command
    }

    /// Makes node `from` dial node `to` at `addr` from its next start on.
    pub(crate) fn route(&mut self, from: usize, to: usize, addr: SocketAddr) {
        self.routes.insert((from, to), addr);
    }

    pub(crate) const fn set_times(&mut self, times: &'static [&'static str]) {
        self.times = times;
    }

    /// Changes the list of nodes to the first `count`, from their next start on.
    pub(crate) fn resize(&mut self, count: usize) {
        self.addrs.resize_with(count, || ([127, 0, 0, 1], reserve_port()).into());
        self.nodes.resize_with(count, || None);
    }

    /// Kills a node, and deletes its directory.
    pub(crate) fn wipe(&mut self, number: usize) {
        self.kill(number);
        std::fs::remove_dir_all(self.data_dir(number)).unwrap();
    }

    /// Replaces the flags that nodes get when they are next started.
    pub(crate) fn set_flags(&mut self, flags: &[&str]) {
        self.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    }

    pub(crate) fn id(number: usize) -> String {
        format!("node-{}", number + 1)
    }

    pub(crate) fn addr(&self, number: usize) -> SocketAddr {
        self.addrs[number]
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn data_dir(&self, number: usize) -> PathBuf {
        self.dir.path().join(Self::id(number))
    }

    /// Returns node `number`. Panics if the node is not running.
    #[track_caller]
    pub(crate) fn node(&self, number: usize) -> &Server {
        self.nodes[number].as_ref().unwrap_or_else(|| panic!("node {number} is down"))
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, number: usize) {
        if let Some(mut node) = self.nodes[number].take() {
            node.process.kill();
        }
    }

    /// Waits until a node has exited, and returns its stderr.
    #[track_caller]
    pub(crate) fn log_at_exit(&mut self, number: usize) -> String {
        let mut node = self.nodes[number].take().expect("it runs");
        assert!(node.process.wait_for_exit().success());
        node.process.err.text()
    }

    /// Stops a node with SIGTERM and returns its exit status.
    #[track_caller]
    pub(crate) fn stop(&mut self, number: usize) -> ExitStatus {
        self.nodes[number].take().expect("it runs").stop()
    }

    #[track_caller]
    pub(crate) fn start(&mut self, number: usize) {
        assert!(self.nodes[number].is_none(), "node {number} is up");
        self.nodes[number] = Some(Server::start(self.command(number)));
    }

    /// Simulates a network partition: node `i` ignores the nodes in `ignored[i]`.
    pub(crate) fn partition(&self, ignored: &[&[usize]]) {
        for (number, ignored) in ignored.iter().enumerate() {
            let names: Vec<_> = ignored.iter().map(|other| Self::id(*other)).collect();
            self.request(number, "POST", "/cut", &json!({ "peers": names }).to_string()).expect(200);
        }
    }

    /// Sends a request to node `number`. Panics if no response arrives.
    #[track_caller]
    pub(crate) fn request(&self, number: usize, method: &str, path: &str, body: &str) -> Response {
        let response = http::send_request(self.addr(number), method, path, body);
        response.unwrap_or_else(|error| panic!("{method} {path} at node {number}: {error}"))
    }

    #[track_caller]
    pub(crate) fn get(&self, number: usize, path: &str) -> Response {
        self.request(number, "GET", path, "")
    }

    /// Writes a key at node `number`, asserts success, and returns the response body.
    #[track_caller]
    pub(crate) fn put(&self, number: usize, key: &str, value: &str) -> Value {
        self.request(number, "PUT", &format!("/key/{key}"), value).expect(200).json()
    }

    /// Writes a key at the current leader, retrying until the write succeeds. Returns the leader's number.
    #[track_caller]
    pub(crate) fn put_at_leader(&self, key: &str, value: &str) -> usize {
        eventually("a write that goes well", || {
            let leader = self.leader();
            let response = self.request(leader, "PUT", &format!("/key/{key}"), value);
            if response.status == 200 { Ok(leader) } else { Err(format!("{response:?}")) }
        })
    }

    #[track_caller]
    pub(crate) fn status(&self, number: usize) -> Value {
        status(self.addr(number)).unwrap_or_else(|error| panic!("the status of node {number}: {error}"))
    }

    /// Waits until all running nodes agree on a leader, and returns the leader's number.
    #[track_caller]
    pub(crate) fn leader(&self) -> usize {
        let up: Vec<_> = (0..self.nodes.len()).filter(|number| self.nodes[*number].is_some()).collect();
        self.leader_among(&up)
    }

    /// Waits until the nodes in `numbers` agree that one of them is the leader, and returns the leader's number.
    #[track_caller]
    pub(crate) fn leader_among(&self, numbers: &[usize]) -> usize {
        eventually("a leader that all agree on", || {
            let statuses: Vec<_> = numbers.iter().map(|number| status(self.addr(*number))).collect();
            let leads = |status: &&io::Result<Value>| matches!(status, Ok(status) if status["role"] == "leader");
            let agreed = statuses.iter().find(leads).and_then(|leader| leader.as_ref().ok()).filter(|leader| {
                let follows = |s: &Value| s["leaderId"] == leader["nodeId"] && s["term"] == leader["term"];
                statuses.iter().all(|status| status.as_ref().is_ok_and(follows))
            });
            let number = |leader: &Value| numbers.iter().copied().find(|n| leader["nodeId"] == Self::id(*n).as_str());
            agreed.and_then(number).ok_or_else(|| format!("{statuses:?}"))
        })
    }

    /// Waits until all nodes have the same data, according to the hash comparison of `POST /verify`.
    #[track_caller]
    pub(crate) fn wait_same(&self) {
        eventually("equal states", || {
            let leader = self.leader(); // the leader may change between attempts
            let verdict = self.request(leader, "POST", "/verify", "");
            let body = verdict.json();
            let is_same = verdict.status == 200 && body["same"] == true && body["silent"] == json!([]);
            if is_same { Ok(()) } else { Err(format!("{verdict:?}")) }
        });
    }

    /// Waits until `key` has `value` at node `number`. If `value` is `None`, waits until the key is absent.
    #[track_caller]
    pub(crate) fn wait_for(&self, number: usize, key: &str, value: Option<&str>) {
        eventually(&format!("{key} at node {number}"), || {
            let response = http::get(self.addr(number), &format!("/key/{key}")).map_err(|error| error.to_string())?;
            let is_it = match (response.status, value) {
                (200, Some(value)) => response.json()["value"] == serde_json::from_str::<Value>(value).expect("JSON"),
                (404, None) => true,
                _ => false,
            };
            if is_it { Ok(()) } else { Err(format!("{response:?}")) }
        });
    }
}
