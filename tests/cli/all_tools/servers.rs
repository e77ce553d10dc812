//! Tests of what all servers do: their reaction to SIGHUP, their ready file, and the modes of their data.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use crate::common::{
    Server, belt_view, bully_elect, dht_node, eventually, inside, raft_node, replica_node, run, sync_peer, tcp_echo,
    udp_listen,
};

/// Returns a command for each server tool, with its data in `dir`.
pub(super) fn servers(dir: &Path) -> Vec<Command> {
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
fn only_cluster_nodes_survive_sighup_without_nohup() {
    let dir = tempfile::tempdir().unwrap();
    for command in servers(dir.path()) {
        let shown = format!("{command:?}");
        let mut server = Server::start(command);
        server.process.signal("HUP");
        if ["raft-node", "replica-node", "bully-elect"].iter().any(|tool| server.ready["tool"] == *tool) {
            server.process.err.line_with("no key file to reload");
            assert_eq!(server.stop().code(), Some(0), "{shown}");
        } else {
            assert_eq!(server.process.wait_for_exit().signal(), Some(1), "{shown}");
        }
    }
}

#[test]
fn failed_start_removes_ready_file_only_if_its_server_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ready");
    let mut view = belt_view();
    let absent_node = format!("127.0.0.1:{}", crate::common::cluster::reserve_port());
    view.args(["--web", &absent_node, "--listen", "127.0.0.1:0", "--json"]).current_dir(&dir);
    for mut command in servers(dir.path()).into_iter().chain([view]) {
        command.arg("--ready-file").arg(&file);
        // The second start fails, because the address belongs to no interface of this machine.
        let again = || {
            let mut again = Command::new(command.get_program());
            again
                .args(command.get_args().map(|word| if word == "127.0.0.1:0" { "192.0.2.1:0".as_ref() } else { word }));
            again.current_dir(&dir).env("XDG_STATE_HOME", dir.path());
            again
        };
        let second = again();
        let third = again();
        let shown = format!("{command:?}");
        let mut server = Server::start(command);
        let written = fs::read_to_string(&file).unwrap();
        assert_ne!(run(second).code, Some(0), "{shown}");
        assert_eq!(fs::read_to_string(&file).ok(), Some(written), "{shown}");
        server.process.kill();
        assert_ne!(run(third).code, Some(0), "{shown}");
        assert!(!file.exists(), "{shown}");
    }
}

/// Returns the paths in and below `dir` that other users can access.
fn exposed(dir: &Path) -> String {
    let mut find = Command::new("find");
    find.arg(dir).args("-perm -040 -o -perm -020 -o -perm -010 -o -perm -004 -o -perm -002 -o -perm -001".split(' '));
    run(find).stdout
}

#[test]
fn data_directories_are_private() {
    let dir = tempfile::tempdir().unwrap();
    let nodes: [(Command, &[&str]); 3] = [(raft_node(), &[]), (replica_node(), &[]), (bully_elect(), &["--quorum"])];
    for (number, (mut command, flags)) in nodes.into_iter().enumerate() {
        let data = dir.path().join(number.to_string());
        if number > 0 {
            fs::create_dir(&data).unwrap();
            fs::set_permissions(&data, fs::Permissions::from_mode(0o755)).unwrap();
        }
        command
            .args(["--id", "1", "--listen", "127.0.0.1:0", "--json", "--heartbeat", "50ms", "--data-dir"])
            .arg(&data)
            .args(flags);
        let mut shell = Command::new("sh");
        shell.args(["-c", "umask 0; exec \"$@\"", "sh"]);
        let mut node = Server::start(inside(shell, &command));
        let is_leader = || crate::common::http::get(node.addr, "/leader").unwrap().status == 200;
        eventually("a leader", || is_leader().ok_or("none"));
        crate::common::http::send_request(node.addr, "POST", "/snapshot", "").unwrap();
        node.stop();
        assert_eq!(exposed(&data), "");
    }
    servers(dir.path());
    assert_eq!(exposed(&dir.path().join("folder/.sync")), "");
}
