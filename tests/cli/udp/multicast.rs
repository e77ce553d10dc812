//! Tests multicast and broadcast on the loopback interface.

use std::net::{Ipv4Addr, UdpSocket};

use netbelt_os::socket::LOOPBACK;

use super::{client, events, listen, send, stop_listener};
use crate::common::system::{has_ipv6, has_linux_kernel};
use crate::common::{Server, udp_listen};

/// Returns true if the loopback interface supports multicast. Otherwise prints a skip message.
fn lo_has_multicast() -> bool {
    let probe = UdpSocket::bind("127.0.0.1:0").unwrap();
    let joined = probe.join_multicast_v4(&Ipv4Addr::new(239, 255, 7, 7), &Ipv4Addr::LOCALHOST);
    if let Err(error) = &joined {
        crate::common::skip(format!("multicast on loopback ({error})"));
    }
    joined.is_ok()
}

fn start_listener(arguments: &[&str]) -> Server {
    let mut command = udp_listen();
    command.args(["--json"]).args(arguments);
    Server::start(command)
}

#[test]
fn multicast_datagram_reaches_all_listeners_in_group() {
    if !lo_has_multicast() {
        return;
    }
    let arguments = ["--join", "239.255.7.8%127.0.0.1", "--reply", "echo"];
    let mut one = start_listener(&[&arguments[..], &["--listen", "0.0.0.0:0"]].concat());
    let port = one.addr.port();
    let mut other = start_listener(&[&arguments[..], &[&*port.to_string()]].concat());
    let group = format!("239.255.7.8:{port}");
    send(&[&group, "hello", "--interface", LOOPBACK]).expect(0);
    for server in [&mut one, &mut other] {
        let summary = stop_listener(server);
        assert_eq!((&summary["packets"], &summary["replies"], &summary["withheld"]), (&1.into(), &0.into(), &1.into()));
        assert_eq!(events(&server.process, "packet")[0]["to"], group);
    }
}

#[test]
fn listener_ignores_multicast_groups_it_has_not_joined() {
    if !lo_has_multicast() {
        return;
    }
    let mut one = start_listener(&["--listen", "0.0.0.0:0", "--join", "239.255.7.9%127.0.0.1"]);
    let port = one.addr.port();
    let mut other =
        start_listener(&["--listen", &format!("0.0.0.0:{port}"), "--join", &format!("239.255.7.10%{LOOPBACK}")]);
    send(&[&format!("239.255.7.9:{port}"), "hello", "--interface", "127.0.0.1"]).expect(0);
    assert_eq!(stop_listener(&mut one)["packets"], 1);
    assert_eq!(stop_listener(&mut other)["packets"], 0);
}

#[test]
fn listener_can_join_ipv6_multicast_group() {
    if !has_ipv6() {
        return;
    }
    let probe = UdpSocket::bind("[::1]:0").unwrap();
    if probe.join_multicast_v6(&"ff15::7:7".parse().unwrap(), 1).is_err() {
        return crate::common::skip("IPv6 multicast on loopback");
    }
    if !netbelt_os::has_linux_calls() {
        start_listener(&["--listen", "[::]:0", "--join", &format!("ff15::7:8%{LOOPBACK}")]);
        listen(&["--listen", "[::]:0", "--join", "239.255.7.11"]).expect(6).expect_stderr(&["its own on 0.0.0.0"]);
        return;
    }
    // One socket joins both an IPv6 group and an IPv4 group.
    let mut server = start_listener(&["--listen", "[::]:0", "--join", "ff15::7:8%lo", "--join", "239.255.7.11%lo"]);
    let port = server.addr.port();
    send(&[&format!("239.255.7.11:{port}"), "four", "--interface", "lo"]).expect(0);
    let six = send(&[&format!("[ff15::7:8]:{port}"), "six", "--interface", "lo", "--ttl", "1"]);
    stop_listener(&mut server);
    let packets = events(&server.process, "packet");
    assert_eq!((&packets[0]["to"], &packets[0]["text"]), (&format!("239.255.7.11:{port}").into(), &"four".into()));
    if six.code == Some(3) || packets.len() == 1 {
        // Most kernels cannot deliver IPv6 multicast on the loopback interface. A route is missing, and adding a route does not help.
        return crate::common::skip("IPv6 multicast on loopback");
    }
    six.expect(0);
    assert_eq!((&packets[1]["to"], &packets[1]["text"]), (&format!("[ff15::7:8]:{port}").into(), &"six".into()));
}

#[test]
fn sending_to_broadcast_address_requires_broadcast_option() {
    if !has_linux_kernel("broadcasts on loopback") {
        return;
    }
    let mut command = udp_listen();
    command.args(["--json", "--listen", "0.0.0.0:0", "--reply", "echo"]);
    let mut server = Server::start(command);
    let everybody = format!("127.255.255.255:{}", server.addr.port());
    send(&[&everybody, "hello"]).expect(2).expect_stderr(&[&everybody, "--broadcast"]);
    let waited = send(&[&everybody, "hello", "--broadcast", "--wait-reply", "100ms"]).expect(124);
    assert_eq!(waited.stdout, "");
    // As a control, check that the listener does reply to a unicast datagram.
    let client = client("127.0.0.1:0");
    client.connect(("127.0.0.1", server.addr.port())).unwrap();
    client.send(b"alone").unwrap();
    assert_eq!(super::next_datagram(&client), b"alone");
    let summary = stop_listener(&mut server);
    assert_eq!((&summary["packets"], &summary["replies"], &summary["withheld"]), (&2.into(), &1.into(), &1.into()));
    assert_eq!(events(&server.process, "packet")[0]["to"], everybody);
}

#[test]
fn unusable_group_or_interface_is_rejected() {
    let refused = listen(&["--listen", "127.0.0.1:0", "--join", "239.1.2.3"]).expect(2);
    refused.expect_stderr(&["127.0.0.1:0", "239.1.2.3", "--listen 0.0.0.0:0"]);
    listen(&["--listen", "0.0.0.0:0", "--join", "ff15::1"]).expect(2).expect_stderr(&["--listen [::]:0"]);
    listen(&["--listen", "0.0.0.0:0", "--join", "239.1.2.3%nosuch0"]).expect(6).expect_stderr(&["'nosuch0'", "lo"]);
    listen(&["--join", "127.0.0.1"]).expect(2).expect_stderr(&["--join", "239.1.2.3%eth0"]);
    send(&["239.1.2.3:9", "x", "--interface", "nosuch0"]).expect(6).expect_stderr(&["'nosuch0'", "lo"]);
}
