//! netbelt's DHT node: a `dht-node` process that the tests use through `dht-put` and `dht-get`.

use std::env;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::process::{Process, hex};
use crate::program::{Node, Owned};

/// A DHT client that runs `dht-put` and `dht-get`. The field `entrance` is the address of their bootstrap node.
pub(crate) struct Netbelt {
    entrance: SocketAddr,
    dir: TempDir,
    /// The process of the bootstrap node, or `None` if the bootstrap node was started elsewhere.
    _node: Option<Process>,
}

fn tool(name: &str) -> Command {
    let bin = env::var_os("NETBELT_BIN").expect("NETBELT_BIN says where the tools are: run.sh sets it");
    Command::new(PathBuf::from(bin).join(name))
}

impl Netbelt {
    pub(crate) fn start(bootstrap: &[SocketAddr]) -> Self {
        let mut command = tool("dht-node");
        command.args(["--json", "--quiet", "--listen", "127.0.0.1:0"]);
        for node in bootstrap {
            command.arg("--bootstrap").arg(node.to_string());
        }
        let mut process = Process::start(&mut command);
        let addr = process.line()["addr"].as_str().unwrap().parse().unwrap();
        Self { _node: Some(process), ..Self::guest(addr) }
    }

    /// Creates a client that bootstraps from the existing node at `entrance`. Starts no `dht-node`.
    pub(crate) fn guest(entrance: SocketAddr) -> Self {
        Self { entrance, dir: TempDir::new().unwrap(), _node: None }
    }

    /// Runs the tool `name`. Returns its JSON output, or its exit status and error message.
    pub(crate) fn call(&self, name: &str, args: &[&str]) -> Result<Value, String> {
        let mut command = tool(name);
        command.args(args).args(["--json", "--bootstrap"]).arg(self.entrance.to_string());
        let output = command.env("XDG_DATA_HOME", self.dir.path()).output().unwrap();
        if output.status.success() {
            Ok(serde_json::from_slice(&output.stdout).unwrap())
        } else {
            Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)))
        }
    }

    fn key(&self, owned: &Owned) -> String {
        let path = self.dir.path().join(hex(owned.key.verifying_key().as_bytes()));
        fs::write(&path, hex(owned.key.as_bytes())).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

impl Node for Netbelt {
    fn addr(&self) -> SocketAddr {
        self.entrance
    }

    fn put(&mut self, value: &str) -> String {
        let put = self.call("dht-put", &["--immutable", value]).unwrap();
        put["target"].as_str().unwrap().to_owned()
    }

    fn get(&mut self, target: &str) -> Option<String> {
        self.call("dht-get", &[target]).ok()?["value"].as_str().map(str::to_owned)
    }

    fn put_owned(&mut self, owned: &Owned, _seq: i64, value: &str) {
        self.call("dht-put", &["--key", &self.key(owned), "--salt", &owned.salt, value]).unwrap();
    }

    fn get_owned(&mut self, owned: &Owned, _seq: i64) -> Option<(String, i64)> {
        let key = hex(owned.key.verifying_key().as_bytes());
        let found = self.call("dht-get", &[&key, "--salt", &owned.salt]).ok()?;
        Some((found["value"].as_str()?.to_owned(), found["seq"].as_i64()?))
    }

    fn announce(&mut self, info_hash: &str) -> SocketAddr {
        self.call("dht-put", &["--announce", info_hash, "--port", "6003"]).unwrap();
        SocketAddr::new(self.entrance.ip(), 6003)
    }

    fn peers(&mut self, info_hash: &str) -> Vec<SocketAddr> {
        let Ok(found) = self.call("dht-get", &["--peers", info_hash]) else { return Vec::new() };
        found["peers"].as_array().unwrap().iter().map(|peer| peer.as_str().unwrap().parse().unwrap()).collect()
    }
}
