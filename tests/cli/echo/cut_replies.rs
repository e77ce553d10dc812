//! Tests the faults that cut replies, their switch, and how `send` reports a cut reply.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use super::{assert_echoes, dial, echo, random_bytes, read_bytes, read_until_closed, reset, serving};
use crate::common::{Process, Server, WAIT_TIMEOUT, eventually, run_with, tcp_echo};

/// Starts `send`, and returns it with its stdin and the server's end of its connection.
pub(super) fn sending(arguments: &str) -> (Process, impl Write + use<>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = tcp_echo();
    command.args(["send", &listener.local_addr().unwrap().to_string()]).args(arguments.split_whitespace());
    let (client, stdin) = Process::start_with_stdin(command);
    listener.set_nonblocking(true).unwrap();
    let (server, _) = eventually("the connection", || listener.accept());
    server.set_nonblocking(false).unwrap();
    server.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    (client, stdin, server)
}

#[track_caller]
pub(super) fn assert_silent(stream: &TcpStream) {
    let before = stream.read_timeout().unwrap();
    stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    assert_eq!(stream.peek(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    stream.set_read_timeout(before).unwrap();
}

/// Sends SIGUSR2 number `turn`, and waits for its event.
fn switch(server: &Server, turn: usize) {
    server.process.signal("USR2");
    let event = eventually("the event", || {
        server.process.out.events().into_iter().filter(|event| event["event"] == "faults").nth(turn - 1).ok_or("none")
    });
    assert_eq!(event["on"], turn.is_multiple_of(2));
}

/// Calls `test` with an echo server and with a relay.
fn with_and_without_target(faults: &[&str], test: impl Fn(&Server)) {
    let target = serving(&[]);
    test(&serving(faults));
    test(&serving(&[faults, &["--forward", &target.addr.to_string()]].concat()));
}

#[test]
fn keep_open_sends_no_fin_and_ends_when_server_closes() {
    let (mut client, mut stdin, mut server) = sending("--no-echo --keep-open --timeout 1h");
    stdin.write_all(b"GET").unwrap();
    drop(stdin);
    assert_eq!(read_bytes(&server, 3), b"GET");
    assert_silent(&server);
    server.write_all(b"OK").unwrap();
    drop(server);
    assert_eq!(client.wait_for_exit().code(), Some(0));
    assert_eq!((&*client.out.text(), &*client.err.text()), ("OK", ""));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the wait is what the test is about")]
fn paused_pipe_is_delivered_after_the_server_has_half_closed() {
    let (mut client, mut stdin, server) = sending("--no-echo --keep-open --timeout 1h");
    server.shutdown(Shutdown::Write).unwrap();
    std::thread::sleep(Duration::from_millis(1500)); // longer than the wait for a terminal
    stdin.write_all(b"late").unwrap();
    drop(stdin);
    assert_eq!(read_bytes(&server, 4), b"late");
    assert_eq!(client.wait_for_exit().code(), Some(0));
}

#[test]
fn pipe_that_outlasts_the_connection_fails() {
    let (mut client, _stdin, server) = sending("--no-echo --keep-open --timeout 200ms");
    drop(server);
    assert_eq!(client.wait_for_exit().code(), Some(5));
    client.err.line_with("stdin did not end within 200ms");
}

#[test]
fn silence_ends_a_reply_only_with_the_option_timeout() {
    let started = [("", 124), ("--timeout 5s", 0)].map(|(option, code)| {
        let (client, _, mut server) = sending(&format!("GET --no-echo --keep-open {option}"));
        server.write_all(b"half\n").unwrap();
        (client, server, code)
    });
    for (mut client, _server, code) in started {
        assert_eq!((client.wait_for_exit().code(), &*client.out.text()), (Some(code), "half\n"));
    }
}

#[test]
fn stored_lines_of_concurrent_clients_stay_whole() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("out");
    let server = serving(&["--out", path.to_str().unwrap()]);
    let first = dial(server.addr);
    let second = dial(server.addr);
    let start = "a".repeat(60_000);
    for (mut client, text) in [(&first, "1\n"), (&first, &start), (&second, "2\n3"), (&first, "\n")] {
        client.write_all(text.as_bytes()).unwrap();
        read_bytes(client, text.len());
    }
    drop(second);
    let wanted = format!("1\n2\n{start}\n3");
    eventually("all lines", || std::fs::read_to_string(&path).unwrap().eq(&wanted).ok_or("others"));
}

#[test]
fn keep_open_ends_with_exact_echo_and_fails_without_reply() {
    let server = serving(&[]);
    assert_eq!(
        echo(&["send", &server.addr.to_string(), "hi", "--keep-open", "--timeout", "1h"]).expect(0).stdout,
        "hi\n"
    );
    let sink = serving(&["--discard"]);
    let send = ["send", &sink.addr.to_string(), "hi", "--no-echo"];
    echo(&send).expect(0).expect_stderr(&["no reply: pass --keep-open"]);
    echo(&[&send[..], &["--keep-open", "--timeout", "300ms"]].concat()).expect(124).expect_stderr(&["no reply within"]);
}

#[test]
fn reset_in_long_reply_fails_in_every_mode() {
    for mode in ["", "x", "x --frame lines", "--no-echo", "x --no-echo", "x --keep-open", "--no-echo --keep-open"] {
        let (mut client, stdin, mut server) = sending(&format!("{mode} --timeout 1h"));
        drop(stdin);
        server.write_all(b"the start\n").unwrap();
        client.out.line_with("the start");
        reset(server);
        assert_eq!(client.wait_for_exit().code(), Some(5), "{mode}");
        client.err.line_with("failed after 10 bytes of the reply");
    }
}

#[test]
fn reset_after_exact_echo_is_success() {
    let (mut client, _stdin, mut server) = sending("hi --timeout 1h");
    server.write_all(&read_bytes(&server, 2)).unwrap();
    reset(server);
    assert_eq!(client.wait_for_exit().code(), Some(0));
}

#[test]
fn timeout_in_long_reply_is_reported_in_echo_mode() {
    let (mut client, stdin, mut server) = sending("--timeout 300ms --json -q");
    server.write_all(b"the start").unwrap();
    client.out.event("reply");
    drop(stdin);
    assert_eq!(client.out.event("summary")["timed_out"], true);
    client.err.line_with("did not close");
    assert_eq!(client.wait_for_exit().code(), Some(0));
}

#[test]
fn long_reply_to_text_gets_no_newlines_between_reads() {
    let (mut client, _stdin, mut server) = sending("x --timeout 1h");
    let reply = "a".repeat(500_000);
    read_until_closed(&server).unwrap();
    server.write_all(reply.as_bytes()).unwrap();
    drop(server);
    assert_eq!(client.wait_for_exit().code(), Some(0));
    assert!(client.out.text() == reply + "\n");
    client.err.line_with("pass --keep-open");
}

#[test]
fn missing_echo_of_unterminated_line_fails() {
    let sink = serving(&["--discard"]);
    let mut command = tcp_echo();
    command.args(["send", &sink.addr.to_string(), "--frame", "lines", "--timeout", "1h"]);
    run_with(command, "one").expect(5).expect_stderr(&["0 of 3 bytes"]);
}

#[test]
fn reset_after_passes_request_and_exact_start_of_reply() {
    let data = random_bytes(1, 1_000_001);
    for size in [0, 3, 1_000_000] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay =
            serving(&["--forward", &listener.local_addr().unwrap().to_string(), "--reset-after", &size.to_string()]);
        let mut client = dial(relay.addr);
        client.write_all(b"INCR").unwrap();
        let (mut target, _) = listener.accept().unwrap();
        assert_eq!(read_bytes(&target, 4), b"INCR");
        let mut reply = Vec::new();
        std::thread::scope(|scope| {
            scope.spawn(|| target.write_all(&data[..=size]).unwrap());
            assert_eq!(client.read_to_end(&mut reply).unwrap_err().kind(), ErrorKind::ConnectionReset);
        });
        assert!(reply == data[..size], "{} of {size} bytes", reply.len());
        assert_eq!(relay.process.out.event("disconnect")["reason"], "reset");
    }
}

#[test]
fn stall_ends_and_returns_with_signal_and_loses_nothing() {
    with_and_without_target(&["--stall-after", "2"], |server| {
        let mut client = dial(server.addr);
        for turn in [1, 3] {
            client.write_all(b"hello").unwrap();
            assert_eq!(read_bytes(&client, 2), b"he");
            assert_silent(&client);
            switch(server, turn);
            assert_eq!(read_bytes(&client, 3), b"llo");
            assert_echoes(&dial(server.addr), b"a new client");
            switch(server, turn + 1);
        }
    });
}

#[test]
fn stalled_connection_ends_with_reset_or_idle_timeout() {
    with_and_without_target(&["--stall-after", "1"], |server| {
        let mut client = dial(server.addr);
        client.write_all(b"hello").unwrap();
        read_bytes(&client, 1);
        reset(client);
        assert_eq!(server.process.out.event("disconnect")["reason"], "broken");
    });
    with_and_without_target(&["--stall-after", "0", "--idle-timeout", "200ms"], |server| {
        let mut client = dial(server.addr);
        // On a stalled machine, the timeout precedes the write.
        client.write_all(b"hello").and_then(|()| client.read(&mut [0])).unwrap_err();
        server.process.err.line_with("because of --idle-timeout");
    });
}

#[test]
fn signal_switches_every_fault_off() {
    let faults = ["--delay=1h", "--jitter=1m", "--bandwidth=1", "--drop=100%", "--reset=100%", "--reset-after=0"];
    with_and_without_target(&faults, |server| {
        let client = dial(server.addr);
        switch(server, 1);
        assert_echoes(&client, &[7; 10_000]);
    });
    let plain = serving(&[]);
    plain.process.signal("USR2");
    plain.process.err.line_with("has no faults");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "it is about time")]
fn jitter_delays_replies_and_keeps_their_order() {
    let server = serving(&["--jitter", "50ms", "--seed", "1"]);
    let client = dial(server.addr);
    let start = Instant::now();
    for _ in 0..30 {
        assert_echoes(&client, b"x");
    }
    assert!(start.elapsed() > Duration::from_millis(150), "{:?}", start.elapsed());
    assert_echoes(&client, &random_bytes(1, 2_000_000));
}

#[test]
fn relay_warns_of_drop_only_without_frame() {
    for frame in ["raw", "lines"] {
        let mut relay = serving(&["--forward", "127.0.0.1:1", "--drop", "1%", "--frame", frame]);
        relay.process.signal("TERM");
        relay.process.wait_for_exit();
        assert_eq!(relay.process.err.text().contains("cuts holes"), frame == "raw");
    }
}

#[test]
fn reset_before_end_of_input_fails() {
    let (mut client, mut stdin, mut server) = sending("--check --timeout 1h");
    stdin.write_all(b"a\n").unwrap();
    server.write_all(&read_bytes(&server, 2)).unwrap();
    client.out.line_with("a");
    reset(server);
    assert_eq!(client.wait_for_exit().code(), Some(5));
}

#[test]
fn idle_upload_notices_reset_after_half_close() {
    let (mut client, mut stdin, mut server) = sending("--no-echo --frame lines --timeout 1h");
    server.write_all(b"printed at the close").unwrap();
    server.shutdown(Shutdown::Write).unwrap();
    client.out.line_with("printed");
    stdin.write_all(b"a").unwrap();
    read_bytes(&server, 1);
    assert_silent(&server);
    reset(server);
    assert_eq!(client.wait_for_exit().code(), Some(5));
}
