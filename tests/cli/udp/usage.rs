//! Tests the usage errors and the help text of `udp-listen` and `udp-send`.

use std::net::UdpSocket;

use super::{listen, send};

#[test]
fn help_has_examples_and_exit_codes() {
    for result in [listen(&["--help"]), send(&["--help"])] {
        let help = result.expect(0).stdout;
        for expected in ["Usage:", "Examples:", "Exit codes:", "--json", "--count", "--duration", "--size"] {
            assert!(help.contains(expected), "no {expected} in:\n{help}");
        }
    }
    for (result, name) in [(listen(&["--version"]), "udp-listen"), (send(&["--version"]), "udp-send")] {
        assert_eq!(result.expect(0).stdout, format!("{name} {}\n", env!("CARGO_PKG_VERSION")));
    }
}

#[test]
fn port_in_use_is_reported() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let event = listen(&["--json", "--listen", &addr]).expect(6).expect_stderr(&[&addr, "in use", "--listen"]).json();
    assert_eq!((&event["event"], &event["kind"]), (&"error".into(), &"local".into()));
}

#[test]
fn unresolvable_host_name_is_reported() {
    for event in [
        listen(&["--json", "--listen", "nosuchhost.invalid:9000"])
            .expect(3)
            .expect_stderr(&["nosuchhost.invalid"])
            .json(),
        send(&["--json", "nosuchhost.invalid:9000", "x"]).expect(3).expect_stderr(&["nosuchhost.invalid"]).json(),
    ] {
        assert_eq!((&event["event"], &event["kind"]), (&"error".into(), &"name_not_found".into()));
    }
}

#[test]
fn non_local_listen_address_is_rejected() {
    listen(&["--listen", "192.0.2.1:0"]).expect(6).expect_stderr(&["192.0.2.1:0", "address of this machine"]);
}

#[test]
fn invalid_arguments_are_rejected_with_reason() {
    for (arguments, words) in [
        (&["--listen", "here"][..], &["--listen here:PORT"][..]),
        (&["--listen", ":9000"], &["':9000' has no host", "127.0.0.1:9000, or [::]:9000 to listen on every"]),
        (&["--listen", ":::9000"], &["[::]:9000"]),
        (&["--count", "0"], &["--count"]),
        (&["--duration", "5"], &["--duration", "500ms"]),
        (&["--stats", "0s"], &["--stats", "above zero"]),
        (&["--quiet", "--out", "packets"], &["--quiet", "--out"]),
        (&["--size", "1 potato"], &["--size", "64KiB"]),
        (&["--rcvbuf", "2GiB"], &["--rcvbuf", "1GiB"]),
        (&["--reply-rate", "5"], &["--reply"]),
        (&["--reply", "echo", "--reply-rate", "0"], &["--reply-rate"]),
        (&["--pcap", "-"], &["--pcap -", "mkfifo"]),
        (&["--frob"], &["--frob", "--help"]),
    ] {
        listen(arguments).expect(2).expect_stderr(words);
    }
    for (arguments, words) in [
        (&[][..], &["HOST:PORT"][..]),
        (&["9000", "x"], &["HOST:PORT, such as 127.0.0.1:9000"]),
        (&["[::1]", "hi"], &["'[::1]' has no port"]),
        (&["127.0.0.1:9", "x", "--replies", "2"], &["--wait-reply"]),
        (&["127.0.0.1:0", "x"], &["port 0"]),
        (&["127.0.0.1:9", "--rate", "0", "x"], &["--rate", "per second"]),
        (&["127.0.0.1:9", "--rate", "fast", "x"], &["--rate"]),
        (&["127.0.0.1:9", "--rate", "10MB", "--size", "64"], &["--rate", "10Mbit"]),
        (&["127.0.0.1:9", "--rate", "10Mbit"], &["--rate", "--size"]),
        (&["127.0.0.1:9", "--dscp", "gold", "x"], &["--dscp", "AF11"]),
        (&["127.0.0.1:9", "--source", "eth0", "x"], &["--source", "HOST:PORT"]),
        (&["127.0.0.1:9", "--source", "[::1]:0", "x"], &["--source [::1]:0 is IPv6", "127.0.0.1:9 is IPv4"]),
        (&["127.0.0.1:9", "--stamp", "--size", "47"], &["--size 47", "at least 48"]),
        (&["127.0.0.1:9", "--stamp", "x"], &["--stamp"]),
        (&["127.0.0.1:9", "--size", "5", "x"], &["--size"]),
        (&["127.0.0.1:9", "--hex", "abc"], &["half a byte"]),
        (&["127.0.0.1:9", "--ttl", "0", "x"], &["--ttl"]),
        (&["127.0.0.1:9", "--wait-reply", "soon", "x"], &["--wait-reply"]),
    ] {
        send(arguments).expect(2).expect_stderr(words);
    }
}
