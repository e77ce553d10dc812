//! Tests that the limits of tcp-echo and of its machine do not look like faults of the network.

use std::net::TcpStream;
use std::process::Command;

use super::{LIGHT_LOAD, assert_echoes, dial, echo, reset, serving, serving_with_file_limit};
use crate::common::net::Net;
use crate::common::{Server, run, run_with, tcp_echo};

#[test]
fn server_and_clients_name_connection_limit() {
    let server = serving(&["--max-conns", "1"]);
    let addr = server.addr.to_string();
    let held = dial(server.addr);
    assert_echoes(&held, b"x");
    let long = "x".repeat(1000);
    let mut piped = tcp_echo();
    piped.args(["send", &addr]);
    for result in [echo(&["send", &addr, &long]), run_with(piped, long)] {
        result.expect(5).expect_stderr(&["too many connections"]);
    }
    server.process.err.line_with("because of --max-conns 1");
    std::thread::scope(|scope| {
        for mode in ["--reconnect", "--one-way", "--reverse"] {
            let bench = ["bench", &addr, mode, "--conns=1", "--size=1000", "--warm-up=0s", "--duration=2s"];
            scope.spawn(move || echo(&bench).expect_stderr(&["too many connections"]));
        }
    });
}

#[test]
fn send_names_its_own_frame_limit() {
    let server = serving(&["--frame", "lines", "--greet", "too long"]);
    echo(&["send", &server.addr.to_string(), "x", "--frame=lines", "--max-frame=3"])
        .expect(5)
        .expect_stderr(&["--max-frame"]);
}

#[test]
#[ignore = "slow"]
fn reconnect_echoes_message_that_exceeds_socket_buffers() {
    let server = serving(&[]);
    let load = ["--reconnect", "--conns=1", "--size=16MiB", "--warm-up=0s", "--duration=5s", "--rate=1"];
    echo(&[&["bench", &server.addr.to_string()], &load[..]].concat()).expect(0);
}

#[test]
fn reconnect_works_with_one_loopback_address() {
    let Some(net) = Net::of(1, &[]) else { return };
    run(net.on(1, Command::new("sh").args(["-c", "ip addr del 127.0.0.1/8 dev lo && ip addr add 127.0.0.1/32 dev lo"]))).expect(0);
    let _server = Server::start(net.on(1, tcp_echo().args(["serve", "--json"])));
    run(net.on(1, tcp_echo().args(["bench", "127.0.0.1:7000", "--reconnect", "--conns=2"]).args(LIGHT_LOAD))).expect(0);
}

#[test]
fn count_exits_after_last_connection() {
    for (end, code) in [(drop as fn(TcpStream), 0), (reset, 5)] {
        let mut server = serving(&["--count", "2"]);
        let first = dial(server.addr);
        assert_echoes(&dial(server.addr), b"second");
        assert_echoes(&first, b"first");
        end(first);
        assert_eq!(server.process.wait_for_exit().code(), Some(code));
        let summary = server.process.out.event("summary");
        assert!(summary["connections"] == 2 && summary["interrupted"] == false, "{summary}");
    }
}

#[test]
fn low_file_limit_leaves_connections_and_is_named_in_rejection() {
    let server = serving_with_file_limit(64, &["--workers", "8"]);
    server.process.err.line_with("only 8 connections beside 8 workers");
    let clients: Vec<_> = (0..9).map(|_| dial(server.addr)).collect();
    for client in &clients[..8] {
        assert_echoes(client, b"x");
    }
    server.process.err.line_with("because of the limit of open files");
}
