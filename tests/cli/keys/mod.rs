//! Tests of `keygen` and `--key-file`.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::common::{ProcessResult, TestNode, data_dir, eventually, has, node_in, raft_ctl, raft_node, run};

mod clients;
mod clusters;
mod files;
mod proxies;
mod read_only;
mod refusals;
mod reload;

/// A directory with key files.
struct Keys(TempDir);

impl Keys {
    /// Creates the key files `a` and `b`, and derives from `a` the file for clients `client` and the read-only file `monitor`.
    fn new() -> Self {
        let keys = Self(data_dir());
        keys.keygen(&[], "a");
        keys.keygen(&[], "b");
        keys.keygen(&["--client", "a"], "client");
        keys.keygen(&["--read-only", "a"], "monitor");
        keys
    }

    /// Runs `raft-node keygen FLAGS > name`.
    fn keygen(&self, flags: &[&str], name: &str) {
        let mut command = raft_node();
        command.arg("keygen").args(flags).current_dir(&self.0).stdout(File::create(self.path(name)).unwrap());
        assert!(command.status().unwrap().success());
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o600)).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Returns the name under which messages refer to the key.
    fn name(&self, file: &str) -> String {
        self.text(file)["# netbelt key ".len()..][..8].to_owned()
    }

    fn token(&self, file: &str) -> String {
        self.text(file).lines().rev().nth(1).unwrap().to_owned()
    }

    /// Adds `--key-file` for each of `files`.
    fn on(&self, mut command: Command, files: &[&str]) -> Command {
        for file in files {
            command.arg("--key-file").arg(self.path(file));
        }
        command
    }

    /// Starts a cluster of the node n1 with these key files, and waits until it leads.
    fn node(&self, files: &[&str]) -> TestNode {
        let node = TestNode::start(self.on(node_in(self.0.path(), "n1"), files));
        self.wait_for_write(&[node.addr], files);
        node
    }

    fn ctl(&self, addrs: &[SocketAddr], files: &[&str], arguments: &[&str]) -> ProcessResult {
        let mut command = raft_ctl();
        command.args(arguments).arg("--nodes").arg(addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
        run(self.on(command, files))
    }

    #[track_caller]
    fn wait_for_write(&self, addrs: &[SocketAddr], files: &[&str]) {
        eventually("a write", || succeeded(self.ctl(addrs, files, &["set", "colour", "green"])));
    }

    /// Runs curl in the directory of the keys. Its output ends with the status of the response.
    fn curl(&self, arguments: &[&str]) -> ProcessResult {
        let mut command = Command::new("curl");
        command.args(["-q", "-sS", "--noproxy", "*", "-w", "%{http_code}"]).args(arguments).current_dir(&self.0);
        run(command)
    }
}

fn succeeded(result: ProcessResult) -> Result<String, String> {
    if result.code == Some(0) { Ok(result.stdout) } else { Err(result.stderr + &result.stdout) }
}
