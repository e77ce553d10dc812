//! Tests the TCP options `--bind` and `--keepalive-time`.

use std::io::Write;
use std::net::{SocketAddr, TcpListener};

use super::running_bench::RunningBench;
use super::{dial, echo, serving};
use crate::common::cluster::reserve_port;
use crate::common::system::{has_linux_kernel, has_proc, proc};
use crate::common::{Process, eventually, tcp_echo};

#[test]
fn client_can_choose_its_source_address() {
    if !has_linux_kernel("127.0.0.2") {
        return;
    }
    let server = serving(&[]);
    let addr = server.addr.to_string();
    let free = SocketAddr::from(([127, 0, 0, 3], reserve_port()));
    echo(&["send", &addr, "hello", "--bind", "127.0.0.2"]).expect(0);
    echo(&["send", &addr, "hello", "--bind", &free.to_string()]).expect(0);
    for mode in [&[][..], &["--reconnect"]] {
        RunningBench::start(&addr, &[&["--conns", "3", "--bind", "127.0.0.4"], mode].concat()).stop_after(6);
    }
    let peers: Vec<String> = eventually("the clients", || {
        let events = server.process.out.events().into_iter().filter(|event| event["event"] == "connect");
        let peers: Vec<_> = events.map(|event| event["peer"].as_str().unwrap().to_owned()).collect();
        if peers.len() > 8 { Ok(peers) } else { Err(peers.join(" ")) }
    });
    assert!(peers[0].starts_with("127.0.0.2:"), "{peers:?}");
    assert_eq!(peers[1], free.to_string());
    assert!(peers[2..].iter().all(|peer| peer.starts_with("127.0.0.4:")), "{peers:?}");
}

#[test]
fn unusable_bind_address_is_reported() {
    let server = serving(&[]);
    let send = |own: &str| echo(&["send", &server.addr.to_string(), "x", "--bind", own]);
    send("192.0.2.1").expect(6).expect_stderr(&["from 192.0.2.1:0"]);
    send("::1").expect(6).expect_stderr(&["IPv4", "IPv6"]);
    send("127.0.0.1:x").expect(2).expect_stderr(&["--bind", "such as"]);
    send("eth0").expect(2).expect_stderr(&["--bind", "such as"]);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    send(&taken.local_addr().unwrap().to_string()).expect(6).expect_stderr(&["in use"]);
    let load = ["bench", &server.addr.to_string(), "--bind", "127.0.0.1:9"];
    echo(&load).expect(2).expect_stderr(&["--bind 127.0.0.1:9", "--conns 1"]);
}

/// Returns whether the client and the server each have a keepalive timer on the connection from `port` to `server`.
/// A keepalive timer appears as 2 in the column `tr` of /proc/net/tcp.
fn has_keepalive_timers(port: u16, server: SocketAddr) -> (bool, bool) {
    let table = std::fs::read_to_string(proc("net/tcp")).unwrap();
    let client = format!(":{port:04X}");
    let server = format!(":{:04X}", server.port());
    let has = |own: &str, other: &str| {
        let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        rows.into_iter()
            .any(|row| row[1].ends_with(own) && row[2].ends_with(other) && row[3] == "01" && row[5].starts_with("02:"))
    };
    (has(&client, &server), has(&server, &client))
}

#[test]
fn tcp_keepalive_can_be_enabled() {
    if !has_proc() {
        return;
    }
    for (of_server, of_client) in
        [(&[] as &[&str], &["--keepalive-time", "30s"] as &[&str]), (&["--keepalive-time", "30s"], &[])]
    {
        let server = serving(of_server);
        let mut command = tcp_echo();
        command.args(["send", &server.addr.to_string()]).args(of_client);
        let (client, mut stdin) = Process::start_with_stdin(command);
        stdin.write_all(b"hello\n").unwrap();
        client.out.line_with("hello");
        let peer = server.process.out.event("connect")["peer"].as_str().unwrap().to_owned();
        let port = peer.rsplit(':').next().unwrap().parse().unwrap();
        let expected = (!of_client.is_empty(), !of_server.is_empty());
        eventually("the timers", || match has_keepalive_timers(port, server.addr) {
            timers if timers == expected => Ok(()),
            timers => Err(format!("{timers:?}")),
        });
    }
    let plain = serving(&[]);
    let client = dial(plain.addr);
    assert_eq!(has_keepalive_timers(client.local_addr().unwrap().port(), plain.addr), (false, false));
    echo(&["serve", "--keepalive-time", "500ms"]).expect(2).expect_stderr(&["--keepalive-time", "whole seconds"]);
}
