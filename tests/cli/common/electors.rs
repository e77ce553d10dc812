//! A test cluster of real `bully-elect` processes.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::cluster::{reserve_port, status};
use super::{Server, bully_elect, eventually, http};

/// A group of `bully-elect` processes (electors) with IDs 1, 2, ... They share one temporary directory, and are killed on drop.
#[derive(Debug)]
pub(crate) struct Electors {
    addrs: BTreeMap<u64, SocketAddr>,
    running: BTreeMap<u64, Server>,
    dir: TempDir,
    flags: Vec<String>,
    command: Vec<String>,
}

/// Timing options that are long enough for a busy machine.
pub(crate) const TIMES: [&str; 6] = ["--heartbeat", "100ms", "--timeout", "2s", "--grace", "300ms"];

impl Electors {
    /// Creates a cluster of `count` nodes with the given command-line flags, without starting them.
    pub(crate) fn of(count: u64, flags: &[&str]) -> Self {
        Self {
            addrs: (1..=count).map(|id| (id, ([127, 0, 0, 1], reserve_port()).into())).collect(),
            running: BTreeMap::new(),
            dir: super::data_dir(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            command: Vec::new(),
        }
    }

    /// Adds a flag for the nodes that start later.
    pub(crate) fn with_flag(mut self, flag: &str) -> Self {
        self.flags.push(flag.to_owned());
        self
    }

    /// Changes the list of nodes for the nodes that start later.
    pub(crate) fn set_ids(&mut self, ids: &[u64]) {
        let addr = |id| self.addrs.get(id).copied().unwrap_or_else(|| ([127, 0, 0, 1], reserve_port()).into());
        self.addrs = ids.iter().map(|id| (*id, addr(id))).collect();
    }

    /// Replaces the flags for the nodes that start later.
    pub(crate) fn set_flags(&mut self, flags: &[&str]) {
        self.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    }

    /// Sets the command that each node runs while it is the leader.
    pub(crate) fn with_command(self, command: &[&str]) -> Self {
        Self { command: command.iter().map(|word| (*word).to_owned()).collect(), ..self }
    }

    /// Starts all nodes, and waits until each is connected to all others. Before that, a crash has the effect of a partition.
    #[track_caller]
    pub(crate) fn started(mut self) -> Self {
        // A sticky leader would stay, so the highest node must not come late.
        for id in self.ids().into_iter().rev() {
            self.start(id);
        }
        for id in self.ids() {
            eventually("all connections", || {
                let status = self.status(id).map_err(|error| error.to_string())?;
                let peers = status["peers"].as_array().expect("a list");
                if peers.iter().all(|peer| peer["connected"] == true) { Ok(()) } else { Err(status.to_string()) }
            });
        }
        self
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.addrs.keys().copied().collect()
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn addr(&self, id: u64) -> SocketAddr {
        self.addrs[&id]
    }

    /// Returns the `bully-elect` command line for the node with this id.
    pub(crate) fn invocation(&self, id: u64) -> Command {
        self.invocation_at(id, self.addrs[&id])
    }

    /// Returns the command line that starts a node on a different address. The other nodes still use its original address.
    pub(crate) fn invocation_at(&self, id: u64, addr: SocketAddr) -> Command {
        let mut command = bully_elect();
        command.args(["--id", &id.to_string(), "--listen", &addr.to_string(), "--json", "--cut"]);
        for (peer, addr) in &self.addrs {
            command.args(["--peer", &format!("{peer}={addr}")]);
        }
        command.args(&self.flags).current_dir(self.dir.path());
        if !self.command.is_empty() {
            command.arg("--").args(&self.command);
        }
        command
    }

    #[track_caller]
    pub(crate) fn start(&mut self, id: u64) {
        let server = Server::start(self.invocation(id));
        self.running.insert(id, server);
    }

    /// Returns the node with this id. Panics if the node is not running.
    #[track_caller]
    pub(crate) fn node(&self, id: u64) -> &Server {
        self.running.get(&id).unwrap_or_else(|| panic!("{id} is down"))
    }

    #[track_caller]
    pub(crate) fn node_mut(&mut self, id: u64) -> &mut Server {
        self.running.get_mut(&id).unwrap_or_else(|| panic!("{id} is down"))
    }

    pub(crate) fn is_running(&self, id: u64) -> bool {
        self.running.contains_key(&id)
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, id: u64) {
        drop(self.running.remove(&id));
    }

    /// Stops a node with SIGTERM and returns its exit code.
    #[track_caller]
    pub(crate) fn stop(&mut self, id: u64) -> Option<i32> {
        let mut server = self.running.remove(&id).unwrap_or_else(|| panic!("{id} is down"));
        server.stop().code()
    }

    pub(crate) fn status(&self, id: u64) -> io::Result<Value> {
        status(self.addr(id))
    }

    /// Makes a node ignore the given peers, replacing any earlier list of ignored peers.
    #[track_caller]
    pub(crate) fn cut(&self, id: u64, peers: &[u64]) {
        let peers: Vec<_> = peers.iter().map(u64::to_string).collect();
        let body = serde_json::json!({ "peers": peers }).to_string();
        let response = http::send_request(self.addr(id), "POST", "/cut", &body).expect("it answers");
        assert_eq!(response.status, 200, "{response:?}");
    }

    /// Waits until the given nodes agree that one of them is the leader. Returns the leader's ID and term.
    #[track_caller]
    pub(crate) fn leader_among(&self, ids: &[u64]) -> (u64, u64) {
        eventually("a leader", || {
            let statuses: Vec<_> = ids.iter().map(|id| self.status(*id)).collect();
            let describe = |why: &str| format!("{why}: {statuses:?}");
            let mut leaders = statuses.iter().map(|status| {
                let status = status.as_ref().ok()?;
                Some((status["leaderId"].as_u64()?, status["term"].as_u64()?))
            });
            let first = leaders.next().flatten().ok_or_else(|| describe("none"))?;
            let leads = |status: &io::Result<Value>| {
                status.as_ref().is_ok_and(|status| status["nodeId"] == first.0 && status["role"] == "leader")
            };
            if leaders.all(|other| other == Some(first)) && statuses.iter().any(leads) {
                Ok(first)
            } else {
                Err(describe("not the same"))
            }
        })
    }

    /// Waits until all running nodes agree on the given leader and on its term, and returns the term.
    #[track_caller]
    pub(crate) fn wait_for(&self, leader: u64) -> u64 {
        eventually(&format!("{leader} to lead"), || {
            let ids: Vec<_> = self.running.keys().copied().collect();
            let statuses: Vec<_> = ids.iter().map(|id| self.status(*id)).collect();
            let term = statuses.first().and_then(|status| status.as_ref().ok()?["term"].as_u64());
            let follows = |status: &io::Result<Value>| {
                status.as_ref().is_ok_and(|status| status["leaderId"] == leader && status["term"].as_u64() == term)
            };
            match term {
                Some(term) if statuses.iter().all(follows) => Ok(term),
                Some(_) | None => Err(format!("{statuses:?}")),
            }
        })
    }
}
