//! Tests the output of `udp-listen`.

#![expect(clippy::disallowed_methods, reason = "the kernel's time is compared with that of a real clock")]

use std::net::UdpSocket;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;

use super::{BURST, client, events, listen_command, listener, no_drops, stop_listener, without_drops};
use crate::common::system::{has_ipv6, has_linux_kernel, process_state};
use crate::common::{Process, ReadMode, Server, eventually, udp_listen};

/// Starts a listener with text output. Returns the ready listener and a socket that is connected to it.
fn text_listener(arguments: &[&str]) -> (Process, UdpSocket) {
    let mut command = udp_listen();
    command.args(["--listen", "127.0.0.1:0"]).args(arguments);
    let process = Process::start(command);
    let ready = process.out.line_with("udp-listen ready on ");
    let socket = client("127.0.0.1:0");
    socket.connect(ready.rsplit(' ').next().unwrap()).unwrap();
    (process, socket)
}

#[test]
fn packet_event_has_kernel_timestamp_and_both_addresses() {
    let server = listener(&[]);
    let client = client("127.0.0.1:0");
    let before = SystemTime::now();
    client.send_to(b"hello", server.addr).unwrap();
    let after = SystemTime::now();
    let packet = server.process.out.event("packet");
    let expected = json!({
        "event": "packet", "ts": packet["ts"], "from": client.local_addr().unwrap(), "to": server.addr, "len": 5,
        "text": "hello",
    });
    assert_eq!(packet, expected);

    let ts = packet["ts"].as_str().unwrap();
    assert_eq!(ts.len(), "2026-01-02T03:04:05.123456789Z".len(), "{ts}");
    let time = humantime::parse_rfc3339(ts).unwrap();
    assert!(before <= time && time <= after, "{before:?} {ts} {after:?}");
    assert!(time > UNIX_EPOCH);
}

#[test]
fn text_output_has_one_escaped_line_per_packet() {
    let (mut process, client) = text_listener(&["--count", "4"]);
    let from = client.local_addr().unwrap();
    for payload in [&b"hello"[..], b"a\r\nb\x1b[31m\\", b"\xff\x00", b""] {
        client.send(payload).unwrap();
    }
    assert_eq!(process.wait_for_exit().code(), Some(0));
    let text = process.out.text();
    let lines: Vec<_> = text.lines().skip(1).collect();
    assert_eq!(lines[0], format!("Received 5 bytes from {from}: hello"));
    assert_eq!(lines[1], format!("Received 10 bytes from {from}: a\\r\\nb\\x1b[31m\\\\"));
    assert_eq!(lines[2], format!("Received 2 bytes from {from}: hex ff00"));
    assert_eq!(lines[3], format!("Received 0 bytes from {from}: "));
    assert!(lines[4].starts_with(&without_drops("4 packets, 17 bytes")), "{text}");
    assert_eq!(lines.len(), 5, "{text}");
}

#[test]
fn binary_payload_is_shown_as_hex() {
    let server = listener(&[]);
    client("127.0.0.1:0").send_to(b"\xff\xfe\x00", server.addr).unwrap();
    let packet = server.process.out.event("packet");
    assert_eq!((&packet["hex"], packet.get("text")), (&json!("fffe00"), None));

    let server = listener(&["--hex"]);
    client("127.0.0.1:0").send_to(b"hi", server.addr).unwrap();
    let packet = server.process.out.event("packet");
    assert_eq!((&packet["hex"], packet.get("text")), (&json!("6869"), None));
}

#[test]
fn listener_reports_original_length_of_truncated_datagram() {
    let mut server = listener(&["--size", "4"]);
    let client = client("127.0.0.1:0");
    client.send_to(b"four", server.addr).unwrap();
    client.send_to(b"three and more", server.addr).unwrap();
    let summary = stop_listener(&mut server);
    assert_eq!((&summary["packets"], &summary["bytes"], &summary["truncated"]), (&2.into(), &18.into(), &1.into()));
    let packets = events(&server.process, "packet");
    assert_eq!(
        (&packets[0]["len"], &packets[0]["text"], packets[0].get("truncated")),
        (&4.into(), &"four".into(), None)
    );
    assert_eq!((&packets[1]["len"], &packets[1]["text"]), (&14.into(), &"thre".into()));
    assert_eq!(packets[1]["truncated"], true);

    let (mut process, client) = text_listener(&["--size", "4", "--count", "1"]);
    client.send(b"three and more").unwrap();
    process.wait_for_exit();
    process.out.line_with(&format!("Received 14 bytes from {} (4 kept): thre", client.local_addr().unwrap()));
}

#[test]
fn largest_datagram_is_received_without_truncation() {
    let server = listener(&[]);
    let longest: String = "longest ".chars().cycle().take(65_507).collect();
    client("127.0.0.1:0").send_to(longest.as_bytes(), server.addr).unwrap();
    let packet = server.process.out.event("packet");
    assert_eq!((&packet["len"], packet.get("truncated")), (&65_507.into(), None));
    assert_eq!(packet["text"], longest);
}

#[test]
fn listener_stops_after_given_number_of_packets() {
    let mut server = listener(&["--count", "3"]);
    let client = client("127.0.0.1:0");
    for _ in 0..10 {
        let _ = client.send_to(b"x", server.addr); // may fail after the listener has exited
    }
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    assert_eq!(events(&server.process, "packet").len(), 3);
    let summaries = events(&server.process, "summary");
    assert_eq!(summaries.len(), 1);
    assert_eq!((&summaries[0]["packets"], &summaries[0]["bytes"]), (&3.into(), &3.into()));
    assert_eq!((&summaries[0]["dropped"], &summaries[0]["interrupted"]), (&no_drops(), &false.into()));
}

#[test]
fn listener_stops_after_given_duration() {
    let mut server = listener(&["--duration", "300ms"]);
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    let summary = server.process.out.event("summary");
    assert_eq!((&summary["packets"], &summary["interrupted"]), (&0.into(), &false.into()));
    assert!(summary["seconds"].as_f64().is_some_and(|seconds| seconds >= 0.3), "{summary}");
}

#[test]
fn listener_prints_queued_packets_before_it_exits() {
    for signal in ["INT", "TERM"] {
        let mut server = listener(&[]);
        let client = client("127.0.0.1:0");
        for number in 0..BURST {
            client.send_to(number.to_string().as_bytes(), server.addr).unwrap();
        }
        server.process.signal(signal);
        assert_eq!(server.process.wait_for_exit().code(), Some(0));
        let packets = events(&server.process, "packet");
        let texts: Vec<_> = packets.iter().map(|packet| packet["text"].as_str().unwrap().to_owned()).collect();
        assert_eq!(texts, (0..BURST).map(|number| number.to_string()).collect::<Vec<_>>());
        let all = server.process.out.events();
        let last = all.last().unwrap();
        assert_eq!((&last["event"], &last["packets"]), (&"summary".into(), &BURST.into()));
        assert_eq!((&last["interrupted"], &last["dropped"]), (&true.into(), &no_drops()));
        assert_eq!(events(&server.process, "summary").len(), 1);
    }
}

#[test]
fn listener_prints_statistics_while_running() {
    let mut server = listener(&[]);
    let client = client("127.0.0.1:0");
    client.send_to(b"one", server.addr).unwrap();
    server.process.out.event("packet");
    server.process.signal("USR1");
    let interval = server.process.out.event("interval");
    assert_eq!((&interval["packets"], &interval["bytes"], &interval["dropped"]), (&1.into(), &3.into(), &no_drops()));
    assert!(interval["pps"].is_number() && interval["seconds"].is_number(), "{interval}");
    assert_eq!(stop_listener(&mut server)["packets"], 1);

    let server = listener(&["--stats", "20ms", "--quiet"]);
    client.send_to(b"one", server.addr).unwrap();
    eventually("an interval that counts the packet", || {
        let intervals = events(&server.process, "interval");
        intervals.last().is_some_and(|last| last["packets"] == 1).ok_or(format!("{intervals:?}"))
    });
    let (process, _) = text_listener(&["--stats", "20ms"]);
    process.err.line_with(&without_drops("0 packets, 0 bytes"));
    assert_eq!(process.out.text().lines().count(), 1, "people find it on stderr");
}

#[test]
fn quiet_mode_counts_packets_without_printing_them() {
    let (mut process, client) = text_listener(&["--quiet", "--count", "2"]);
    client.send(b"three").unwrap();
    client.send(&[b'x'; 60_000]).unwrap();
    assert_eq!(process.wait_for_exit().code(), Some(0));
    let text = process.out.text();
    assert!(text.lines().nth(1).unwrap().starts_with(&without_drops("2 packets, 60005 bytes")), "{text}");
    assert_eq!((text.lines().count(), process.err.text().as_str()), (2, ""));
}

#[test]
fn listener_exits_quietly_when_stdout_is_closed() {
    let mut process = Process::start_with_read_mode(listen_command(&[]), ReadMode::OneLine);
    let ready = process.out.event("ready");
    let client = client("127.0.0.1:0");
    eventually("the end of a listener that nobody reads", || {
        let _ = client.send_to(b"hello?", ready["addr"].as_str().unwrap()); // may fail after the listener has exited
        match process_state(process.pid()) {
            Some('Z') => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.err.text(), "");
}

#[test]
fn packets_are_written_to_output_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.jsonl");
    std::fs::write(&file, "").unwrap(); // an existing empty file, such as mktemp creates, must be accepted
    let mut server = listener(&["--out", file.to_str().unwrap()]);
    let client = client("127.0.0.1:0");
    for _ in 0..100 {
        client.send_to(b"x", server.addr).unwrap();
    }
    assert_eq!(stop_listener(&mut server)["packets"], 100);
    assert_eq!(events(&server.process, "packet").len(), 0);
    let kept = std::fs::read_to_string(&file).unwrap();
    assert_eq!(kept.lines().count(), 100);
    assert!(kept.lines().all(|line| line.contains(r#""event":"packet""#)), "{kept}");

    let server = listener(&["--out", "-"]);
    client.send_to(b"x", server.addr).unwrap();
    server.process.out.event("packet");
}

#[test]
fn existing_output_file_is_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("packets.jsonl");
    let path = file.to_str().unwrap();
    std::fs::write(&file, "of an earlier run\n").unwrap();
    let error = Server::try_start(listen_command(&["--out", path])).unwrap_err();
    assert!(
        error.contains(path) && error.contains("already contains 18 bytes") && error.contains("--append"),
        "{error}"
    );
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "of an earlier run\n");

    let mut server = listener(&["--out", path, "--append"]);
    client("127.0.0.1:0").send_to(b"x", server.addr).unwrap();
    stop_listener(&mut server);
    let kept = std::fs::read_to_string(&file).unwrap();
    let lines: Vec<_> = kept.lines().collect();
    assert!(lines.len() == 2 && lines[0] == "of an earlier run" && lines[1].contains("packet"), "{kept}");
    super::listen(&["--append"]).expect(2).expect_stderr(&["--out"]);
}

#[test]
fn idle_listener_exits_when_stdout_is_closed() {
    for arguments in [&["--json"][..], &[]] {
        let mut command = udp_listen();
        command.args(["--listen", "127.0.0.1:0"]).args(arguments);
        let mut process = Process::start_with_read_mode(command, ReadMode::OneLine);
        assert_eq!(process.wait_for_exit().code(), Some(0));
        assert_eq!(process.err.text(), "");
    }
    // With `--quiet` or `--out`, the listener must keep running if a script closes its stdout after start-up.
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("out");
    for arguments in [&["--quiet"][..], &["--out", out.to_str().unwrap()]] {
        let mut process = Process::start_with_read_mode(listen_command(arguments), ReadMode::OneLine);
        let ready = process.out.event("ready");
        client("127.0.0.1:0").send_to(b"x", ready["addr"].as_str().unwrap()).unwrap();
        process.signal("TERM");
        process.wait_for_exit();
    }
    assert_eq!(std::fs::read_to_string(&out).unwrap().lines().count(), 1);
}

#[test]
fn listener_notifies_systemd_of_start_and_stop() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(crate::common::WAIT_TIMEOUT)).unwrap();
    let mut command = listen_command(&[]);
    command.env("NOTIFY_SOCKET", &path);
    let mut server = Server::start(command);
    stop_listener(&mut server);
    for expected in ["READY=1", "STOPPING=1"] {
        let mut message = [0; 100];
        let len = socket.recv(&mut message).expect("a message");
        assert_eq!(&message[..len], expected.as_bytes());
    }
}

#[test]
fn listener_binds_only_ipv4_address_for_localhost() {
    let mut command = udp_listen();
    command.args(["--listen", "localhost:0", "--json"]);
    let server = Server::start(command);
    assert_eq!(server.addr.ip().to_string(), "127.0.0.1");
    let second = format!("localhost:{}", server.addr.port());
    super::listen(&["--listen", &second]).expect(6).expect_stderr(&["127.0.0.1", "in use"]);
}

#[test]
fn listener_fails_if_output_file_is_unwritable() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let stderr = Server::try_start(listen_command(&["--out", path])).unwrap_err();
    assert!(stderr.contains("--out") && stderr.contains(path) && stderr.contains("directory"), "{stderr}");

    if !has_linux_kernel("/dev/full") {
        return;
    }
    let mut server = listener(&["--out", "/dev/full"]);
    client("127.0.0.1:0").send_to(b"x", server.addr).unwrap();
    assert_eq!(server.process.wait_for_exit().code(), Some(6));
    let error = server.process.out.event("error");
    let message = error["message"].as_str().unwrap();
    assert!(error["kind"] == "local" && message.contains("--out /dev/full") && message.contains("No space"), "{error}");
    assert_eq!(events(&server.process, "summary")[0]["packets"], 1, "what came is told all the same");
}

#[test]
fn dual_stack_listener_shows_plain_ipv4_addresses() {
    let (listen, hosts): (_, &[_]) =
        if has_ipv6() { ("[::]:0", &["127.0.0.1", "[::1]"]) } else { ("0.0.0.0:0", &["127.0.0.1"]) };
    let mut command = udp_listen();
    command.args(["--listen", listen, "--json"]);
    let mut server = Server::start(command);
    server.process.err.line_with("is reachable from other machines");
    let send = |host| {
        let client = client(&format!("{host}:0"));
        let to = format!("{host}:{}", server.addr.port());
        client.send_to(b"hello", &to).unwrap();
        json!([client.local_addr().unwrap(), to])
    };
    let sent: Vec<_> = hosts.iter().map(send).collect();
    assert_eq!(stop_listener(&mut server)["packets"], sent.len());
    let packets = events(&server.process, "packet");
    assert_eq!(packets.iter().map(|packet| json!([packet["from"], packet["to"]])).collect::<Vec<_>>(), sent);
}

#[test]
fn listener_writes_startup_event_to_ready_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ready");
    let server = listener(&["--ready-file", file.to_str().unwrap()]);
    let ready: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
    assert_eq!(ready, server.ready);
    assert_eq!((&ready["tool"], ready.get("id")), (&"udp-listen".into(), None));
}
