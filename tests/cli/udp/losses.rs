//! Tests that `udp-listen` counts dropped datagrams.

use std::time::Duration;

use netbelt_udp::stamp::Stamp;

use super::{BURST, client, listener, pause, send, stop_listener};
use crate::common::system::has_linux;
use crate::common::{Process, udp_listen};

#[test]
fn every_datagram_is_counted_as_received_or_dropped() {
    if !has_linux("the count of dropped datagrams") {
        return;
    }
    for mode in [&["--rcvbuf", "16KiB"][..], &["--rcvbuf", "16KiB", "--quiet"]] {
        let mut server = listener(mode);
        server.process.signal("STOP");
        send(&[&server.addr.to_string(), "--size", "64", "--count", "5000"]).expect(0);
        server.process.signal("CONT");
        let summary = stop_listener(&mut server);
        let [packets, dropped] = ["packets", "dropped"].map(|field| summary[field].as_u64().unwrap());
        assert!(packets > 0 && dropped > 0, "{summary}");
        assert_eq!(packets + dropped, 5000, "{summary}");
        if mode.len() == 2 {
            server.process.err.line_with("--rcvbuf");
        }
    }
}

#[test]
fn burst_of_datagrams_is_received_without_drops() {
    let mut server = listener(&[]);
    server.process.signal("STOP");
    let sent =
        send(&["--json", &server.addr.to_string(), "--size", "64", "--count", &BURST.to_string()]).expect(0).json();
    server.process.signal("CONT");
    assert_eq!([&sent["sent"], &sent["bytes"]], [BURST, 64 * BURST]);
    let summary = stop_listener(&mut server);
    assert_eq!([&summary["packets"], &summary["bytes"]], [BURST, 64 * BURST]);
    assert_eq!(summary["dropped"], super::no_drops());
    let packets = super::events(&server.process, "packet");
    for (number, packet) in packets.iter().enumerate() {
        let expected = format!("{:.<64}", number + 1);
        assert_eq!(packet["text"], expected);
    }
}

#[test]
fn quiet_summary_blames_own_buffer_for_loss() {
    if !has_linux("the count of dropped datagrams") {
        return;
    }
    let mut command = udp_listen();
    command.args(["0", "--quiet", "--rcvbuf", "1", "--stats", "20ms"]);
    let mut process = Process::start(command);
    let ready = process.out.line_with("ready on");
    let socket = client("127.0.0.1:0");
    let send_number = |number| {
        let stamp = Stamp { is_end: false, run: 1, number, at: Duration::ZERO, since: Duration::ZERO, machine: None };
        socket.send_to(&stamp.bytes(), ready.rsplit(' ').next().unwrap()).unwrap();
    };
    pause(&process);
    (1..100).for_each(send_number);
    process.signal("CONT");
    process.err.line_with(" received");
    send_number(100);
    process.signal("INT");
    process.wait_for_exit();
    assert!(process.out.text().contains("met a full receive buffer: raise --rcvbuf"), "{}", process.out.text());
}
