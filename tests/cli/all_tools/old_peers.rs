//! A cluster node rejects a peer whose release is too old, whichever of them dials.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use crate::common::http::{self, Http};
use crate::common::{Process, Server, bully_elect, data_dir, eventually, node_in, raft_node, replica_node, run};

const REASON: &str = "2 runs netbelt 0.7.0, which is too old";
const REMEDY: &str = "Upgrade all nodes to 0.8.0 first, or stop all nodes";

fn node(mut command: Command, dir: &Path) -> Command {
    command.args(["--id", "1", "--listen", "127.0.0.1:0", "--json"]).current_dir(dir);
    command
}

/// Starts a node of 0.7.0 that accepts every dial.
fn old_peer() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ = stream.write_all(
                b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nnetbelt-version: 0.7.0\r\nnetbelt-format: 2\r\n\r\n",
            );
        }
    });
    addr
}

#[test]
fn dial_of_an_old_peer_is_rejected() {
    for command in [raft_node(), replica_node(), bully_elect()] {
        let dir = data_dir();
        let server = Server::start(node(command, dir.path()));
        let dial = |headers: &[&str]| {
            let mut connection = Http::connect(server.addr).unwrap();
            connection.send(http::request("GET", "/peer", headers, b"")).unwrap();
            connection.read_response(false).unwrap()
        };
        let upgrade = format!("upgrade: {}", dial(&[]).expect(426).header("upgrade").unwrap());
        let dial_as = |release: &str| {
            let release = format!("netbelt-version: {release}");
            dial(&["connection: upgrade", &upgrade, &release, "netbelt-format: 2", "netbelt-from: 2", "netbelt-to: 9"])
        };
        let why = dial_as("0.7.0").expect(426).error();
        assert!(why.contains(REASON) && why.contains(REMEDY), "{why}");
        assert!(dial_as("0.8.0").expect(421).error().contains("not 9"), "0.8.0 passes this check");
    }
}

#[test]
fn old_node_gets_no_seat() {
    let dir = data_dir();
    let node = Server::start(node_in(dir.path(), "n1"));
    eventually("a leader", || {
        Some(http::get(node.addr, "/readyz").unwrap()).filter(|ready| ready.status == 200).ok_or("none")
    });
    let join = r#"{"id":"n2","addr":"127.0.0.1:9","incarnation":"0123456789abcdef"}"#;
    assert!(http::send_request(node.addr, "POST", "/members", join).unwrap().expect(409).error().contains("too old"));
    assert_eq!(http::get(node.addr, "/members").unwrap().expect(200).json()["members"].as_array().unwrap().len(), 1);
}

#[test]
fn node_does_not_link_to_an_old_peer() {
    let with_old_peers = |command, dir: &Path| {
        let mut command = node(command, dir);
        command.args(["--peer", &format!("2={}", old_peer()), "--peer", "3=127.0.0.1:1"]);
        command
    };
    for command in [replica_node(), bully_elect()] {
        run(with_old_peers(command, data_dir().path())).expect(5).expect_stderr(&[REASON, REMEDY]);
    }
    let dir = data_dir();
    Process::start(with_old_peers(raft_node(), dir.path())).err.line_with(REASON);
}
