//! Tests the datagrams that `udp-send` sends, and its handling of replies.

use std::time::{Duration, SystemTime};

use super::{client, events, listener, next_datagram, send, stop_listener};
use crate::common::system::has_ipv6;
use crate::common::{Process, Server, executable, run, run_with, udp_listen, udp_send};

#[test]
fn arguments_are_joined_into_one_datagram() {
    let receiver = client("127.0.0.1:0");
    let addr = receiver.local_addr().unwrap().to_string();
    let sent = send(&[&addr, "hello", "there"]).expect(0);
    assert_eq!(
        (next_datagram(&receiver), sent.stdout.as_str(), sent.stderr.as_str()),
        (b"hello there".to_vec(), "", "")
    );
    let sent = send(&[&addr, "-n", "3", "again"]).expect(0);
    assert!(sent.stdout.starts_with("sent 3 datagrams, 15 bytes in "), "{}", sent.stdout);
    for _ in 0..3 {
        assert_eq!(next_datagram(&receiver), b"again");
    }
    send(&[&addr, "--hex", "de ad", "BEEF"]).expect(0);
    assert_eq!(next_datagram(&receiver), b"\xde\xad\xbe\xef");
    send(&[&addr, "-5"]).expect(0);
    assert_eq!(next_datagram(&receiver), b"-5");
    send(&[&addr, ""]).expect(0);
    assert_eq!(next_datagram(&receiver), b"");
}

#[test]
fn each_stdin_line_is_sent_as_one_datagram() {
    let receiver = client("127.0.0.1:0");
    let mut command = udp_send();
    command.args(["--json", &receiver.local_addr().unwrap().to_string()]);
    let sent = run_with(command, &b"one\n\n\xff\x00\r\nlast"[..]).expect(0).json();
    assert_eq!((&sent["event"], &sent["sent"], &sent["bytes"]), (&"summary".into(), &4.into(), &10.into()));
    for line in [&b"one"[..], b"", b"\xff\x00\r", b"last"] {
        assert_eq!(next_datagram(&receiver), line);
    }
    let mut some = udp_send();
    some.args(["--count", "2", &receiver.local_addr().unwrap().to_string()]);
    run_with(some, "1\n2\n3\n").expect(0);
    assert_eq!((next_datagram(&receiver), next_datagram(&receiver)), (b"1".to_vec(), b"2".to_vec()));
}

#[test]
fn sender_fails_if_input_line_is_too_long() {
    let receiver = client("127.0.0.1:0");
    let mut command = udp_send();
    command.arg(receiver.local_addr().unwrap().to_string());
    let lines = [vec![b'a'; 65_507], vec![b'b'; 65_508], b"c".to_vec()].join(&b'\n');
    run_with(command, lines).expect(2).expect_stderr(&["line 2", "65507"]);
    assert_eq!(next_datagram(&receiver), vec![b'a'; 65_507]);
    receiver.set_nonblocking(true).unwrap();
    receiver.recv(&mut [0; 9]).unwrap_err();

    let mut command = udp_send();
    command.args(["--hex", &receiver.local_addr().unwrap().to_string()]);
    run_with(command, "ff\nxy\n").expect(2).expect_stderr(&["line 2", "'x'"]);
}

#[test]
fn lone_carriage_return_does_not_join_lines_of_hex() {
    let receiver = client("127.0.0.1:0");
    let addr = receiver.local_addr().unwrap().to_string();
    let from_stdin = |options: &[&str], input: &str| {
        let mut command = udp_send();
        command.arg(&addr).args(options);
        run_with(command, input)
    };
    for input in ["aa\rbb", "aa \r bb\r\n", &"aa\r".repeat(70_000)] {
        from_stdin(&["--hex"], input).expect(2).expect_stderr(&["line 1", "carriage return"]);
    }
    from_stdin(&["--hex"], "61\r\n62\r\r\n\r63\n64\r").expect(0);
    from_stdin(&["--hex", "--file", "-"], "65\r66\r").expect(0);
    from_stdin(&[], "g\rh\r\n").expect(0);
    for wanted in ["a", "b", "c", "d", "ef", "g\rh\r"] {
        assert_eq!(next_datagram(&receiver), wanted.as_bytes());
    }
}

#[test]
fn empty_input_is_an_error() {
    let mut empty = udp_send();
    empty.arg("127.0.0.1:9");
    run_with(empty, "").expect(2).expect_stderr(&["nothing to send", "stdin", "TEXT"]);
    let mut closed = std::process::Command::new("sh");
    closed.args(["-c", "exec \"$0\" 127.0.0.1:9 <&-", executable("udp-send")]);
    run(closed).expect(2).expect_stderr(&["nothing to send", "closed"]);
    let mut directory = std::process::Command::new("sh");
    directory.args(["-c", "exec \"$0\" 127.0.0.1:9 </", executable("udp-send")]);
    run(directory).expect(6).expect_stderr(&["cannot read stdin", "directory"]);
}

#[test]
fn generated_datagrams_are_padded_to_given_size() {
    let receiver = client("127.0.0.1:0");
    let addr = receiver.local_addr().unwrap().to_string();
    send(&[&addr, "--size", "6", "--count", "3"]).expect(0);
    for expected in ["1.....", "2.....", "3....."] {
        assert_eq!(next_datagram(&receiver), expected.as_bytes());
    }
    send(&[&addr, "--size", "65507"]).expect(0);
    assert_eq!(next_datagram(&receiver).len(), 65_507);
    send(&[&addr, "--size", "65508"]).expect(2).expect_stderr(&["--size 65508", "at most 65507"]);
    if has_ipv6() {
        send(&["[::1]:9", "--size", "65528"]).expect(2).expect_stderr(&["--size 65528", "at most 65527"]);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the kernel's time is compared with that of a real clock")]
fn datagrams_are_paced_at_given_rate() {
    let mut server = listener(&[]);
    let start = SystemTime::now();
    let sent = send(&["--json", &server.addr.to_string(), "tick", "--count", "41", "--rate", "100"]).expect(0).json();
    assert_eq!(stop_listener(&mut server)["packets"], 41);
    let time = |packet: &serde_json::Value| -> SystemTime {
        humantime::parse_rfc3339(packet["ts"].as_str().unwrap()).unwrap()
    };
    let packets = events(&server.process, "packet");
    for (number, packet) in packets.iter().enumerate() {
        let due = Duration::from_millis(10 * number as u64);
        let since = time(packet).duration_since(start).unwrap();
        assert!(since >= due, "number {number} came {since:?} after the start");
    }
    assert!(sent["seconds"].as_f64().unwrap() >= 0.4, "{sent}");
    assert!(sent["pps"].as_f64().unwrap() <= 100.1, "{sent}");
}

#[test]
fn sender_stops_after_given_duration() {
    let mut server = listener(&["--quiet"]);
    let sent = send(&["--json", &server.addr.to_string(), "x", "--duration", "200ms", "--rate", "50"]).expect(0).json();
    let count = sent["sent"].as_u64().unwrap();
    assert!((1..=11).contains(&count), "{sent}");
    assert_eq!(stop_listener(&mut server)["packets"], count);
}

#[test]
fn sender_prints_reply_as_text_or_json() {
    let server = listener(&["--reply", "echo"]);
    let addr = server.addr.to_string();
    assert_eq!(send(&[&addr, "hello", "--wait-reply", "10s"]).expect(0).stdout, "hello\n");
    assert_eq!(send(&[&addr, "--hex", "00ff", "--wait-reply", "10s"]).expect(0).stdout, "00ff\n");
    let result = send(&[&addr, "hello", "--wait-reply", "10s", "--json"]).expect(0);
    let lines: Vec<serde_json::Value> = result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&lines[0]["event"], &lines[0]["from"], &lines[0]["len"]), (&"reply".into(), &addr.into(), &5.into()));
    assert!(lines[0]["text"] == "hello" && lines[0]["rtt_us"].as_u64().is_some_and(|rtt| rtt > 0), "{lines:?}");
    assert_eq!((&lines[1]["event"], &lines[1]["replies"]), (&"summary".into(), &1.into()));
    assert_eq!(lines.len(), 2);
    let many = send(&[&server.addr.to_string(), "x", "--count", "20", "--wait-reply", "10s"]).expect(0);
    assert_eq!(many.stdout.lines().filter(|line| *line == "x").count(), 20);
    assert!(many.stdout.lines().last().unwrap().ends_with("; 20 replies"), "{}", many.stdout);
}

#[test]
fn replies_are_printed_while_stdin_is_open() {
    use std::io::Write;
    let server = listener(&["--reply", "echo"]);
    let mut command = udp_send();
    command.args([&server.addr.to_string(), "--wait-reply", "10s"]);
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    for line in ["first", "second"] {
        writeln!(stdin, "{line}").unwrap();
        process.out.line_with(line);
    }
    drop(stdin);
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

#[test]
fn sender_times_out_if_no_reply_arrives() {
    let silent = client("127.0.0.1:0");
    let addr = silent.local_addr().unwrap().to_string();
    let waited = send(&["--json", &addr, "hello", "--wait-reply", "50ms"])
        .expect(124)
        .expect_stderr(&[&addr, "no reply", "50ms"]);
    let lines: Vec<serde_json::Value> = waited.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&lines[0]["event"], &lines[0]["replies"]), (&"summary".into(), &0.into()));
    assert_eq!((&lines[1]["event"], &lines[1]["kind"]), (&"error".into(), &"deadline".into()));
}

#[test]
fn sender_times_out_if_some_replies_are_missing() {
    let server = listener(&["--reply", "echo", "--reply-rate", "3"]);
    let addr = server.addr.to_string();
    let waited = send(&["--json", &addr, "x", "--count", "20", "--wait-reply", "2s"]).expect(124);
    let summary: serde_json::Value = serde_json::from_str(waited.stdout.lines().rev().nth(1).unwrap()).unwrap();
    let replies = summary["replies"].as_u64().unwrap();
    assert!((3..20).contains(&replies), "{summary}"); // normally 3, but on a slow machine the rate limit allows more
    waited.expect_stderr(&[&format!("only {replies} of 20 replies from {addr} within 2s")]);
}

#[test]
fn closed_port_is_reported() {
    // Simulate a closed port. This socket reserves the port, but it is connected to another address and so rejects datagrams of `udp-send`.
    let port_holder = client("127.0.0.1:0");
    port_holder.connect("127.0.0.1:1").unwrap();
    let addr = port_holder.local_addr().unwrap().to_string();
    send(&[&addr, "hello"]).expect(3).expect_stderr(&[&addr, "nothing listens"]);
    send(&[&addr, "hello", "--wait-reply", "20s"]).expect(3).expect_stderr(&[&addr, "nothing listens"]);
    for size in [&["--size", "64"][..], &["text"]] {
        let blast = send(&[&["--json", &addr, "--count", "1000000"], size].concat()).expect(3);
        assert!(blast.stdout.lines().last().unwrap().contains(r#""kind":"refused""#), "{}", blast.stdout);
        assert_eq!(blast.stdout.matches(r#""event":"summary""#).count(), 1);
    }
}

#[test]
fn interrupted_sender_prints_partial_summary() {
    let receiver = client("127.0.0.1:0");
    for (signal, code) in [("INT", 130), ("TERM", 143)] {
        let mut command = udp_send();
        command.args(["--json", &receiver.local_addr().unwrap().to_string(), "x", "--count", "1000", "--rate", "0.01"]);
        let mut process = Process::start(command);
        next_datagram(&receiver);
        process.signal("USR1");
        assert_eq!(process.out.event("interval")["sent"], 1);
        process.signal(signal);
        assert_eq!(process.wait_for_exit().code(), Some(code));
        let summary = process.out.event("summary");
        assert_eq!(summary["interrupted"], true);
        assert!(summary["sent"].as_u64().is_some_and(|sent| sent < 100), "{summary}");
        assert_eq!(events(&process, "summary").len(), 1);
    }
}

#[test]
fn sigint_stops_sender_while_it_waits_for_stdin() {
    use std::io::Write;
    let receiver = client("127.0.0.1:0");
    let mut command = udp_send();
    command.arg(receiver.local_addr().unwrap().to_string());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    writeln!(stdin, "one").unwrap();
    assert_eq!(next_datagram(&receiver), b"one");
    process.signal("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
    assert_eq!(process.err.text(), "udp-send: interrupted\n");
}

#[test]
fn sender_reaches_ipv6_address_and_localhost() {
    let server = listener(&["--reply", "echo"]);
    let result = send(&[&format!("localhost:{}", server.addr.port()), "four", "--wait-reply", "10s"]).expect(0);
    assert_eq!(result.stdout, "four\n");
    if !has_ipv6() {
        return;
    }
    let mut command = udp_listen();
    command.args(["--listen", "[::1]:0", "--json", "--reply", "echo"]);
    let server = Server::start(command);
    let result = send(&[&server.addr.to_string(), "six", "--wait-reply", "10s"]).expect(0);
    assert_eq!(result.stdout, "six\n");
}
