//! Tests the `udp-send` options for the source address, the bit rate and fragmentation.

use std::net::SocketAddr;

use super::{client, next_datagram, send};
use crate::common::cluster::reserve_port;
use crate::common::net::Net;
use crate::common::system::has_linux_kernel;
use crate::common::{Server, run, udp_listen, udp_send};

#[test]
fn source_option_sets_sender_address() {
    if !has_linux_kernel("127.0.0.2") {
        return;
    }
    let receiver = client("127.0.0.1:0");
    let to = receiver.local_addr().unwrap().to_string();
    let free = SocketAddr::from(([127, 0, 0, 2], reserve_port()));
    send(&[&to, "--source", &free.to_string(), "hello"]).expect(0);
    let (_, from) = receiver.recv_from(&mut [0; 9]).unwrap();
    assert_eq!(from, free);
    send(&[&to, "--source", "127.0.0.3:0", "hello"]).expect(0);
    let (_, from) = receiver.recv_from(&mut [0; 9]).unwrap();
    assert_eq!(from.ip().to_string(), "127.0.0.3");
}

#[test]
fn unusable_source_address_is_reported_with_hint() {
    let taken = client("127.0.0.1:0");
    let addr = taken.local_addr().unwrap().to_string();
    send(&["127.0.0.1:9", "--source", &addr, "x"]).expect(6).expect_stderr(&[
        "cannot send from",
        &addr,
        "Choose another",
    ]);
    let other = send(&["127.0.0.1:9", "--source", "192.0.2.1:0", "x"]).expect(6);
    other.expect_stderr(&["cannot send from 192.0.2.1:0", "address of this machine"]);
}

#[test]
fn bit_rate_is_calculated_from_payload_size() {
    let receiver = client("127.0.0.1:0");
    let addr = receiver.local_addr().unwrap().to_string();
    // Each datagram has 1000 bits, so 100 kbit/s is 100 datagrams per second.
    let sent = send(&["--json", &addr, "--size", "125", "--count", "21", "--rate", "100kbit"]).expect(0).json();
    assert!(sent["seconds"].as_f64().is_some_and(|seconds| seconds >= 0.2), "{sent}");
    assert!(sent["mbit_per_s"].as_f64().is_some_and(|rate| 0.0 < rate && rate <= 0.101), "{sent}");
    assert_eq!(next_datagram(&receiver).len(), 125);
    let text = send(&[&addr, "--size", "125", "--count", "2", "--rate", "100kbit"]).expect(0).stdout;
    assert!(text.trim_end().ends_with(" Mbit/s"), "{text}");
}

#[test]
fn oversized_datagram_is_rejected_if_fragmentation_is_off() {
    let Some(net) = Net::of(2, &[]) else { return };
    for (to, longest) in [("10.99.0.2:9000", 1472), ("[fd00:99::2]:9000", 1452)] {
        let mut command = udp_listen();
        command.args(["--json", "--quiet", "--listen", to]);
        let mut server = Server::start(net.on(2, &command));
        let send = |arguments: &[&str]| {
            let mut command = udp_send();
            command.arg(to).args(arguments);
            run(net.on(1, &command))
        };
        let fits = longest.to_string();
        let too_long = (longest + 1).to_string();
        send(&["--size", &fits, "--df"]).expect(0);
        send(&["--size", &too_long]).expect(0);
        for count in ["1", "100"] {
            let refused = send(&["--size", &too_long, "--df", "--count", count]).expect(2);
            let refused = refused.expect_stderr(&[to, "too long"]);
            if netbelt_os::has_linux_calls() {
                refused.expect_stderr(&["path MTU is 1500 bytes", &format!("leaves {fits}")]);
            }
        }
        assert_eq!(super::stop_listener(&mut server)["packets"], 2);
    }
}
