//! Tests of `dht-node`, `dht-put` and `dht-get`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::common::{ProcessResult, Server, dht_get, dht_node, dht_put, eventually, run};

mod availability;
mod exit_codes;
mod fake;
mod large;
mod lifetime;
mod names;
mod node;
mod usage;
mod wire;

/// Returns a `dht-node --json` command that listens on a free port of 127.0.0.1.
fn node_command(arguments: &[&str]) -> Command {
    let mut command = dht_node();
    command.args(["--listen", "127.0.0.1:0", "--json"]).args(arguments);
    command
}

/// A network of real nodes, and a home directory for the user's key.
struct Network {
    nodes: Vec<Server>,
    home: TempDir,
}

impl Network {
    /// Starts `count` nodes and waits until a lookup reaches all of them.
    #[track_caller]
    fn start(count: usize) -> Self {
        let first = Server::start(node_command(&[]));
        let bootstrap = first.addr.to_string();
        let others = (1..count).map(|_| Server::start(node_command(&["--bootstrap", &bootstrap])));
        let nodes: Vec<_> = [first].into_iter().chain(others).collect();
        if count > 1 {
            for node in &nodes {
                node.process.out.event("bootstrapped");
            }
        }
        if count > 2 {
            eventually("a lookup that reaches all nodes", || {
                let home = tempfile::tempdir().unwrap();
                let missing = run(configure(dht_get(), nodes[0].addr, home.path(), &["--public", "nothing"])).stderr;
                if missing.contains(&format!("{count} nodes answered")) { Ok(()) } else { Err(missing) }
            });
        }
        Self { nodes, home: tempfile::tempdir().unwrap() }
    }

    fn addr(&self) -> SocketAddr {
        self.nodes[0].addr
    }

    /// Returns a `dht-put` command that bootstraps from the first node.
    fn put_command(&self, arguments: &[&str]) -> Command {
        configure(dht_put(), self.addr(), self.home.path(), arguments)
    }

    fn put(&self, arguments: &[&str]) -> ProcessResult {
        run(self.put_command(arguments))
    }

    /// Returns a `dht-get` command that bootstraps from the last node.
    fn get_command(&self, arguments: &[&str]) -> Command {
        configure(dht_get(), self.nodes.last().unwrap().addr, self.home.path(), arguments)
    }

    fn get(&self, arguments: &[&str]) -> ProcessResult {
        run(self.get_command(arguments))
    }
}

/// Configures `command` to bootstrap from `bootstrap` and to keep the user's key in `home`.
fn configure(mut command: Command, bootstrap: SocketAddr, home: &Path, arguments: &[&str]) -> Command {
    command.env("DHT_BOOTSTRAP", bootstrap.to_string()).env("XDG_DATA_HOME", home).args(arguments);
    command
}
