//! Tests that SIGHUP (sent when the terminal closes) stops a server, unless the server was started with `nohup`.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use crate::common::{
    Server, bully_elect, dht_node, inside, raft_node, replica_node, run, sync_peer, tcp_echo, udp_listen,
};

/// Returns a command for each server tool, with its data in `dir`.
fn servers(dir: &Path) -> Vec<Command> {
    let mut init = sync_peer();
    init.args(["init", "folder"]).current_dir(dir);
    run(init).expect(0);
    let servers: [(Command, &[&str]); 7] = [
        (tcp_echo(), &["serve"]),
        (udp_listen(), &[]),
        (raft_node(), &["--id", "n1"]),
        (replica_node(), &["--id", "node-1"]),
        (bully_elect(), &["--id", "7"]),
        (dht_node(), &[]),
        (sync_peer(), &["run", "folder", "--no-discovery"]),
    ];
    let command = |(mut command, arguments): (Command, &[&str])| {
        command.args(arguments).args(["--listen", "127.0.0.1:0", "--json"]).current_dir(dir);
        command
    };
    servers.into_iter().map(command).collect()
}

#[test]
fn server_under_nohup_survives_sighup() {
    let dir = tempfile::tempdir().unwrap();
    for command in servers(dir.path()) {
        let mut server = Server::start(inside(Command::new("nohup"), &command));
        server.process.signal("HUP");
        assert_eq!(server.stop().code(), Some(0), "{command:?}");
    }
}

/// This test passes even if the tests run under `nohup`, because the test harness resets the signal actions of the servers that it starts.
#[test]
fn server_without_nohup_exits_on_sighup() {
    let dir = tempfile::tempdir().unwrap();
    for command in servers(dir.path()) {
        let shown = format!("{command:?}");
        let mut server = Server::start(command);
        server.process.signal("HUP");
        assert_eq!(server.process.wait_for_exit().signal(), Some(1), "{shown}");
    }
}
