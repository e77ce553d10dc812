//! Tests `udp-listen` and `udp-send`.

use std::net::UdpSocket;
use std::process::Command;

use serde_json::Value;

use crate::common::system::process_state;
use crate::common::{Process, ProcessResult, Server, WAIT_TIMEOUT, eventually, run, udp_listen, udp_send};

mod capture;
mod listen;
mod losses;
mod multicast;
mod outages;
mod reply;
mod requests;
mod send;
mod send_options;
mod stamps;
mod usage;

/// Number of small datagrams that fit into the receive buffer that an ordinary user gets with Linux's default limit.
const BURST: u64 = 250;

/// Returns a `udp-listen --json` command that listens on a free port of 127.0.0.1.
fn listen_command(arguments: &[&str]) -> Command {
    let mut command = udp_listen();
    command.args(["--listen", "127.0.0.1:0", "--json"]).args(arguments);
    command
}

/// Starts `udp-listen --json` on a free port and waits until the listener is ready.
#[track_caller]
fn listener(arguments: &[&str]) -> Server {
    Server::start(listen_command(arguments))
}

fn listen(arguments: &[&str]) -> ProcessResult {
    let mut command = udp_listen();
    command.args(arguments);
    run(command)
}

fn send(arguments: &[&str]) -> ProcessResult {
    let mut command = udp_send();
    command.args(arguments);
    run(command)
}

/// Binds a UDP socket with a read timeout, and a buffer for several hundred datagrams.
fn client(addr: &str) -> UdpSocket {
    let socket = UdpSocket::bind(addr).unwrap();
    socket2::SockRef::from(&socket).set_recv_buffer_size(1 << 20).unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    socket
}

#[track_caller]
fn next_datagram(socket: &UdpSocket) -> Vec<u8> {
    let mut buffer = vec![0; 1 << 16];
    let len = socket.recv(&mut buffer).expect("a datagram in time");
    buffer.truncate(len);
    buffer
}

fn pause(process: &Process) {
    process.signal("STOP");
    eventually("the stop", || (process_state(process.pid()) == Some('T')).ok_or("it runs"));
}

/// Returns the events of type `name` that the process has printed.
fn events(process: &Process, name: &str) -> Vec<Value> {
    process.out.events().into_iter().filter(|event| event["event"] == name).collect()
}

/// Stops a listener with SIGINT and returns its summary, which covers all datagrams sent before this call.
#[track_caller]
fn stop_listener(server: &mut Server) -> Value {
    server.process.signal("INT");
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    let summaries = events(&server.process, "summary");
    assert_eq!(summaries.len(), 1, "{summaries:?}");
    summaries[0].clone()
}

/// Returns the field `dropped` of a listener that has lost nothing.
fn no_drops() -> Value {
    if netbelt_os::is_portable() { Value::Null } else { 0.into() }
}

/// Returns the start of a summary with these `counts` and no loss.
fn without_drops(counts: &str) -> String {
    format!("{counts}, {} dropped, ", if netbelt_os::is_portable() { "unknown number" } else { "0" })
}
