//! Tests `udp-send` as the client of another protocol: whole files, several replies, and late errors.

use std::net::{SocketAddr, UdpSocket};
use std::process::Command;

use super::{client, listener, next_datagram, pause, send};
use crate::common::net::Net;
use crate::common::system::{has_linux, has_linux_kernel};
use crate::common::{Process, executable, has, run, run_with, udp_send};

/// Starts `udp-send`, and returns it with the server that has received its datagram, and with its address.
fn request(options: &str) -> (Process, UdpSocket, SocketAddr) {
    let server = client("127.0.0.1:0");
    socket2::SockRef::from(&server).set_send_buffer_size(1 << 17).unwrap();
    let mut command = udp_send();
    command.arg(server.local_addr().unwrap().to_string()).arg("ask").args(options.split(' '));
    let process = Process::start(command);
    let (_, from) = server.recv_from(&mut [0; 9]).unwrap();
    (process, server, from)
}

#[test]
fn file_or_stdin_is_sent_as_one_datagram() {
    let receiver = client("127.0.0.1:0");
    let file = tempfile::NamedTempFile::new().unwrap();
    let addr = receiver.local_addr().unwrap().to_string();
    let from_stdin = |options: &[&str], bytes: &[u8]| {
        let mut command = udp_send();
        command.args([&addr, "--file", "-"]).args(options);
        run_with(command, bytes)
    };
    for packet in [&b"a\r\n\0\n\xff\n"[..], &[b'\n'; 65_507]] {
        std::fs::write(&file, packet).unwrap();
        send(&[&addr, "--file", file.path().to_str().unwrap()]).expect(0);
        from_stdin(&[], packet).expect(0);
        assert_eq!([next_datagram(&receiver), next_datagram(&receiver)], [packet; 2]);
    }
    from_stdin(&[], &[0; 65_508]).expect(2).expect_stderr(&["at most 65507"]);
    from_stdin(&[], b"").expect(2).expect_stderr(&["is empty"]);
    send(&[&addr, "--file", "/dev/zero", "--hex"]).expect(2).expect_stderr(&["at most 65507"]);
    send(&[&addr, "--file", "/nowhere"]).expect(6).expect_stderr(&["--file /nowhere"]);
    from_stdin(&["--hex"], b"00 0a\nff\n").expect(0);
    assert_eq!(next_datagram(&receiver), b"\0\n\xff");
}

#[test]
fn reply_to_file_is_unchanged_except_on_a_terminal() {
    let server = listener(&["--reply", "echo"]);
    let line = format!(r"printf 'a\n\033' | '{}' {} -f - --wait-reply 1m", executable("udp-send"), server.addr);
    let stdout = |program, option| {
        let mut command = Command::new(program);
        command.args([option, &*line, "/dev/null"]);
        run(command).expect(0).stdout
    };
    assert_eq!(stdout("sh", "-c"), "a\n\x1b");
    if has_linux_kernel("script -c") && has(&["script"]) {
        assert_eq!(stdout("script", "-qec"), "hex 610a1b\r\n");
    }
}

#[test]
fn sender_waits_for_given_number_of_replies_from_any_port() {
    let (mut process, server, from) = request("--wait-reply 1h --replies 2 --from-any");
    let long = "x".repeat(65_507);
    server.send_to(long.as_bytes(), from).unwrap();
    process.out.line_with("x");
    client("127.0.0.1:0").send_to(b"done", from).unwrap();
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), format!("{long}\ndone\n"));
}

#[test]
fn only_a_count_of_replies_can_be_missed() {
    let started = [("all", 0, ""), ("3", 124, "only 2 of 3 replies")].map(|(replies, code, error)| {
        let (process, server, from) = request(&format!("--wait-reply 2s --replies {replies}"));
        server.send_to(b"trying", from).unwrap();
        process.out.line_with("trying");
        server.send_to(b"ok", from).unwrap();
        (process, code, error)
    });
    for (mut process, code, error) in started {
        assert_eq!((process.wait_for_exit().code(), &*process.out.text()), (Some(code), "trying\nok\n"));
        assert!(process.err.text().contains(error));
    }
}

#[test]
fn replies_that_overflow_the_buffer_are_counted() {
    if !has_linux("the count of dropped datagrams") {
        return;
    }
    for replies in ["all", "2"] {
        let (mut process, server, from) = request(&format!("--wait-reply 2s --replies {replies}"));
        pause(&process);
        for _ in 0..200 {
            server.send_to(&[b'x'; 60_000], from).unwrap();
        }
        process.signal("CONT");
        assert_eq!(process.wait_for_exit().code(), Some(124));
        let expected = format!(": {} of the replies reached this machine", 200 - process.out.text().lines().count());
        assert!(
            process.err.text().contains(if replies == "all" { &expected } else { "buffer was full" }),
            "{expected}"
        );
    }
}

#[test]
fn reply_ends_the_wait_for_an_error() {
    let (mut process, server, from) = request("--wait-error 1h");
    server.send_to(b"open", from).unwrap();
    assert_eq!((process.wait_for_exit().code(), &*process.out.text()), (Some(0), ""));
}

#[test]
fn closed_port_is_reported_after_a_round_trip() {
    let Some(net) = Net::of(2, &[]) else { return };
    if !has(&["tc"]) {
        return;
    }
    // The queue delays the second fragment of the datagram, by about 3 ms in the first case and 300 ms in the second.
    for (rate, options) in [("4mbit", &[][..]), ("40kbit", &["--wait-error", "1m"])] {
        let mut tc = Command::new("tc");
        tc.args(format!("qdisc replace dev eth0 root tbf rate {rate} burst 1600 limit 10k").split(' '));
        if run(net.on(1, &tc)).code != Some(0) {
            return crate::common::skip("a kernel that knows tbf");
        }
        let mut command = udp_send();
        command.args(["10.99.0.2:9000", "--size", "2900"]).args(options);
        run(net.on(1, &command)).expect(3).expect_stderr(&["nothing listens"]);
    }
}

#[test]
fn summary_stays_out_of_raw_replies() {
    let server = listener(&["--reply", "echo"]);
    let mut command = udp_send();
    command.args([&server.addr.to_string(), "--file=-", "--count=2", "--wait-reply=1m"]);
    assert_eq!(run_with(command, "abc").expect(0).expect_stderr(&["sent 2 datagrams"]).stdout, "abcabc");
}

#[test]
fn datagram_dropped_by_own_queue_is_reported() {
    let Some(net) = Net::of(1, &[]) else {
        return;
    };
    if !has(&["tc"]) || !has_linux("the count of dropped datagrams") {
        return;
    }
    if run(net.on(1, Command::new("tc").args("qdisc add dev lo root pfifo limit 0".split(' ')))).code != Some(0) {
        return crate::common::skip("a kernel that knows pfifo");
    }
    for (option, code) in [("--quiet", 6), ("--wait-reply=10ms", 124)] {
        run(net.on(1, udp_send().args(["127.0.0.1:9", "x", option]))).expect(code).expect_stderr(&["dropped 1 of 1"]);
    }
}
