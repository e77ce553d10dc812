//! Tests that a running stream of `udp-send` outlasts network errors.

use std::io::Write;
use std::process::Command;

use super::{client, next_datagram, stop_listener};
use crate::common::net::Net;
use crate::common::{Process, Server, eventually, run, udp_listen, udp_send};

#[test]
fn stream_outlasts_closed_port_with_one_warning() {
    let receiver = client("127.0.0.1:0");
    let mut command = udp_send();
    command.arg(receiver.local_addr().unwrap().to_string()).args(["--wait-reply", "10ms"]);
    let (mut sender, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"first\n").unwrap();
    let (_, source) = receiver.recv_from(&mut [0; 8]).unwrap();
    receiver.send_to(b"reply", source).unwrap();
    sender.out.line_with("reply");
    receiver.connect("127.0.0.1:1").unwrap(); // closes the port for the sender, but keeps it reserved
    stdin.write_all(b"lost\n").unwrap();
    sender.err.line_with("sending continues");
    receiver.connect(source).unwrap();
    stdin.write_all(b"a\nbb\n").unwrap();
    assert_eq!([next_datagram(&receiver), next_datagram(&receiver)], [&b"a"[..], b"bb"]);
    drop(stdin);
    assert_eq!(sender.wait_for_exit().code(), Some(3));
    assert_eq!(sender.err.text().matches("WARN").count(), 1);
}

#[test]
fn stream_to_port_that_is_closed_from_the_start_fails_at_first_line() {
    let closed = client("127.0.0.1:0");
    closed.connect("127.0.0.1:1").unwrap();
    let mut command = udp_send();
    command.arg(closed.local_addr().unwrap().to_string());
    let (mut sender, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"first\n").unwrap();
    assert_eq!(sender.wait_for_exit().code(), Some(3));
    assert!(!sender.err.text().contains("WARN"));
}

#[test]
fn listener_counts_datagrams_of_link_outage_as_lost() {
    let Some(net) = Net::of(2, &[]) else { return };
    let listen = ["10.99.0.2:9000", "--json", "--reply", "echo"];
    let mut server = Server::start(net.on(2, udp_listen().args(listen)));
    let send = "10.99.0.2:9000 --json --stamp --rate 200 --duration 1h --wait-reply 1s".split(' ');
    let mut sender = Process::start(net.on(1, udp_send().args(send)));
    let set_link = |state| run(net.on(1, Command::new("ip").args(["link", "set", "eth0", state]))).expect(0);
    sender.out.event("reply");
    set_link("down");
    eventually("rejected datagrams", || {
        sender.signal("USR1");
        sender.out.events().into_iter().find(|event| event["rejected"].as_u64() > Some(2)).ok_or("none")
    });
    set_link("up");
    let received = || server.process.out.events().len();
    let before = received();
    eventually("more datagrams", || (received() > before + 10).ok_or("none"));
    sender.signal("INT");
    sender.wait_for_exit();
    let run = &stop_listener(&mut server)["runs"][0];
    assert!(
        run["lost"].as_u64() >= sender.out.event("summary")["rejected"].as_u64() && run["duplicates"] == 0,
        "{run}"
    );
    assert_eq!(sender.err.text().matches("sending continues").count(), 1);
}
