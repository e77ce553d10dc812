//! Tests `udp-listen --reply`, including its protection against amplification and reply loops.

use std::io::ErrorKind;

use super::{BURST, client, listener, next_datagram, send, stop_listener};
use crate::common::net::Net;
use crate::common::system::{has_ipv6, has_linux_kernel};
use crate::common::{Process, Server, run, udp_listen, udp_send};

#[test]
fn echo_reply_returns_payload_unchanged() {
    let mut server = listener(&["--reply", "echo"]);
    let client = client("127.0.0.1:0");
    client.connect(server.addr).unwrap();
    for payload in [&b"hello"[..], b"\xff\x00", b"", &[b'x'; 65_507]] {
        client.send(payload).unwrap();
        assert_eq!(next_datagram(&client), payload);
    }
    let summary = stop_listener(&mut server);
    assert_eq!((&summary["replies"], &summary["withheld"]), (&4.into(), &0.into()));
}

#[test]
fn text_reply_is_truncated_to_request_length() {
    let server = listener(&["--reply", "a long answer"]);
    let client = client("127.0.0.1:0");
    client.connect(server.addr).unwrap();
    for (payload, expected) in [(&b"a very long question"[..], &b"a long answer"[..]), (b"short", b"a lon"), (b"", b"")]
    {
        client.send(payload).unwrap();
        assert_eq!(next_datagram(&client), expected);
    }
    server.process.err.line_with("cut to the length of its request");
}

#[test]
fn listener_echoes_only_received_part_of_long_datagram() {
    let server = listener(&["--reply", "echo", "--size", "3"]);
    let client = client("127.0.0.1:0");
    client.connect(server.addr).unwrap();
    client.send(b"hello").unwrap();
    assert_eq!(next_datagram(&client), b"hel");
}

#[test]
fn reply_is_sent_from_destination_address_of_request() {
    if !has_linux_kernel("127.0.0.2") {
        return;
    }
    for (listen, destination) in [("0.0.0.0:0", "127.0.0.2"), ("[::]:0", "127.0.0.3"), ("[::]:0", "::1")] {
        if listen == "[::]:0" && !has_ipv6() {
            return;
        }
        let mut command = udp_listen();
        command.args(["--json", "--quiet", "--reply", "echo", "--listen", listen]);
        let server = Server::start(command);
        let client = client(if destination == "::1" { "[::1]:0" } else { "127.0.0.1:0" });
        client.connect((destination, server.addr.port())).unwrap(); // a connected socket receives only from this address
        client.send(b"is it you?").unwrap();
        assert_eq!(next_datagram(&client), b"is it you?", "{listen} {destination}");
    }
}

#[test]
fn datagram_from_same_port_number_gets_no_reply() {
    if !has_linux_kernel("127.0.0.2") {
        return;
    }
    let mut server = listener(&["--reply", "echo"]);
    let twin = client(&format!("127.0.0.2:{}", server.addr.port())); // the listener's port, on another local address
    twin.send_to(b"quarrel?", server.addr).unwrap();
    let other = client("127.0.0.2:0");
    other.send_to(b"hello", server.addr).unwrap();
    assert_eq!(next_datagram(&other), b"hello");
    let summary = stop_listener(&mut server);
    assert_eq!((&summary["packets"], &summary["replies"], &summary["withheld"]), (&2.into(), &1.into(), &1.into()));
    twin.set_nonblocking(true).unwrap();
    assert_eq!(twin.recv(&mut [0; 9]).unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn datagram_from_port_below_1024_gets_no_reply() {
    let Some(service) = (1000..1024).find_map(|port| std::net::UdpSocket::bind(("127.0.0.1", port)).ok()) else {
        return crate::common::skip("root");
    };
    let mut server = listener(&["--reply", "echo"]);
    service.send_to(b"quarrel?", server.addr).unwrap();
    let other = client("127.0.0.1:0");
    other.send_to(b"hello", server.addr).unwrap();
    assert_eq!(next_datagram(&other), b"hello");
    assert_eq!(stop_listener(&mut server)["withheld"], 1);
    server.process.err.line_with("below 1024");
    service.set_nonblocking(true).unwrap();
    assert_eq!(service.recv(&mut [0; 9]).unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn reply_rate_is_limited_per_source() {
    if !has_linux_kernel("127.0.0.2") {
        return;
    }
    let mut server = listener(&["--reply", "echo", "--reply-rate", "5", "--quiet"]);
    let flood = client("127.0.0.1:0");
    let other = client("127.0.0.2:0");
    for _ in 0..BURST {
        flood.send_to(b"again", server.addr).unwrap();
    }
    other.send_to(b"hello", server.addr).unwrap();
    assert_eq!(next_datagram(&other), b"hello", "one source does not take from another");
    let summary = stop_listener(&mut server);
    let [packets, replies, withheld, bytes] =
        ["packets", "replies", "withheld", "bytes"].map(|field| summary[field].as_u64().unwrap());
    assert_eq!((packets, bytes), (BURST + 1, 5 * (BURST + 1)));
    assert_eq!(replies + withheld, packets);
    assert_eq!(summary["rate_limited"], withheld);
    let seconds = summary["seconds"].as_f64().unwrap();
    assert!((6..=6 + (5.0 * seconds) as u64).contains(&replies), "{summary}");
}

#[test]
fn default_reply_rate_spares_loopback() {
    let mut server = listener(&["--reply", "echo", "--quiet"]);
    send(&[&server.addr.to_string(), "x", "--count", &BURST.to_string(), "--wait-reply", "1m"]).expect(0);
    assert_eq!(stop_listener(&mut server)["replies"], BURST);
}

#[test]
fn quiet_listener_names_reply_rate_for_another_machine() {
    let Some(net) = Net::of(2, &[]) else { return };
    let mut listen = udp_listen();
    let mut ask = udp_send();
    listen.args(["10.99.0.2:9000", "--reply", "echo", "--quiet"]);
    let mut server = Process::start(net.on(2, &listen));
    server.out.line_with("ready on");
    ask.args(["10.99.0.2:9000", "x", "--count", "2000"]);
    run(net.on(1, &ask)).expect(0);
    server.signal("INT");
    server.wait_for_exit();
    assert!(server.out.text().contains(" over --reply-rate)"), "{}", server.out.text());
}
