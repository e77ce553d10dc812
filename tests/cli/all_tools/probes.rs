//! Tests of the requests that load balancers send by default: HTTP/1.0, `OPTIONS`, and their own name in `Host`.

use std::io::{ErrorKind, Read};
use std::net::SocketAddr;
use std::process::Command;

use crate::common::http::{self, Http};
use crate::common::{Server, belt_view, bully_elect, eventually, raft_node, replica_node, run};

fn status(addr: SocketAddr, request: &str, headers: &str) -> u16 {
    let mut connection = Http::connect(addr).unwrap();
    connection.send(format!("{request} HTTP/1.0\r\n{headers}\r\n")).unwrap();
    connection.read_response(false).unwrap().status
}

fn start(mut command: Command, dir: &tempfile::TempDir, flags: &[&str]) -> Server {
    command.args(["--json", "--listen", "127.0.0.1:0"]).args(flags).current_dir(dir);
    Server::start(command)
}

#[test]
fn options_gets_the_status_of_get() {
    let absent_peer = format!("2=127.0.0.1:{}", crate::common::cluster::reserve_port());
    let tools =
        [(raft_node as fn() -> Command, &[][..]), (replica_node, &["--rule", "vote"]), (bully_elect, &["--quorum"])];
    for (tool, majority) in tools {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let leader = start(tool(), &dirs[0], &["--id", "1", "--heartbeat", "50ms"]);
        let waiting = start(tool(), &dirs[1], &[&["--id", "1", "--peer", &absent_peer], majority].concat());
        for path in ["/", "/health", "/readyz", "/leader"] {
            let probe = format!("OPTIONS {path}");
            eventually(&probe, || {
                Some(status(leader.addr, &probe, "")).filter(|status| *status == 200).ok_or("no 200")
            });
            assert_eq!(status(waiting.addr, &probe, ""), 503, "{probe} of {}", waiting.ready);
        }
        assert_eq!(status(waiting.addr, "OPTIONS /livez", ""), 200);
    }
}

#[test]
fn server_name_is_accepted_as_host() {
    let dir = tempfile::tempdir().unwrap();
    let names = ["--server-name", "lb.example.,upstream_1"];
    let nodes = [raft_node(), replica_node(), bully_elect()]
        .map(|tool| start(tool, &dir, &[&["--id", "1"], &names[..]].concat()));
    let page = start(belt_view(), &dir, &[&["--web", &nodes[0].addr.to_string()], &names[..]].concat());
    assert_eq!(status(page.addr, "OPTIONS /", ""), 204);
    for (addr, request) in nodes.iter().map(|node| (node.addr, "GET /livez")).chain([(page.addr, "GET /")]) {
        for (host, expected) in [("LB.example:443", 200), ("upstream_1", 200), ("other.example", 421)] {
            assert_eq!(status(addr, request, &format!("host: {host}\r\n")), expected, "{host}");
        }
    }
    for name in ["lb.example:443", "*.example", "https://lb.example"] {
        let mut command = raft_node();
        command.args(["--id", "n1", "--listen", "127.0.0.1:0", "--server-name", name]).current_dir(&dir);
        run(command).expect(2).expect_stderr(&["neither a host name nor an IP address"]);
    }
}

/// HTTP/1.0 ends a body by closing the connection, so only a reset shows a proxy that a dump is incomplete.
#[test]
fn interrupted_dump_resets_an_http_1_0_connection() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = start(replica_node(), &dir, &["--id", "n1", "--heartbeat", "50ms"]);
    let value = format!("\"{}\"", "x".repeat(1_000_000));
    for key in 0..12 {
        let put = || http::send_request(node.addr, "PUT", &format!("/key/{key}"), &value).unwrap();
        eventually("a write", || Some(put().status).filter(|status| *status == 200).ok_or("no leader"));
    }
    let open = |addr| {
        let mut dump = Http::connect(addr).unwrap();
        dump.send("GET /keys HTTP/1.0\r\n\r\n").unwrap();
        dump.socket().read_exact(&mut [0]).unwrap();
        dump
    };
    assert!(open(node.addr).socket().read_to_end(&mut Vec::new()).unwrap() > 12_000_000);
    let interrupted = open(node.addr);
    node.process.kill();
    assert_eq!(interrupted.socket().read_to_end(&mut Vec::new()).unwrap_err().kind(), ErrorKind::ConnectionReset);
}
