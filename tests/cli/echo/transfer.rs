//! Tests the two halves of a transfer without an echo: `send --no-echo` and `serve --out`.

use std::fmt::Display;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;

use super::{assert_echoes, dial, echo, random_bytes, read_bytes, read_until_closed, reset, serving};
use crate::common::system::has_linux_kernel;
use crate::common::{Process, ProcessResult, Server, eventually, run_with, tcp_echo};

fn send(addr: impl Display, arguments: &[&str]) -> Command {
    let mut command = tcp_echo();
    command.args(["send", &addr.to_string(), "--no-echo"]).args(arguments);
    command
}

fn upload(server: &Server, data: &[u8]) -> ProcessResult {
    run_with(send(server.addr, &["--timeout", "1h"]), data)
}

#[test]
fn file_is_complete_when_send_exits_and_is_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("copy");
    let out = path.to_str().unwrap();
    let data = random_bytes(1, 3_000_000);
    let server = serving(&["--discard", "--out", out]);
    assert_eq!(upload(&server, &data).expect(0).stdout, "");
    assert!(fs::read(&path).unwrap() == data);
    echo(&["serve", "--listen", "127.0.0.1:0", "--out", out]).expect(6).expect_stderr(&["--append"]);
    upload(&serving(&["--out", out, "--append"]), b"more").expect(0);
    assert!(fs::read(&path).unwrap() == [&data[..], b"more"].concat());
}

#[test]
fn stdout_has_only_data_or_data_events() {
    let mut command = tcp_echo();
    command.args(["serve", "--listen", "127.0.0.1:0", "--out", "-"]);
    let mut plain = Process::start(command);
    let addr = plain.err.line_with("ready on ").rsplit(' ').next().unwrap().trim().parse().unwrap();
    assert_echoes(&dial(addr), b"a\x1b[2J");
    plain.signal("TERM");
    assert_eq!(plain.wait_for_exit().code(), Some(0));
    assert_eq!(plain.out.text(), "a\x1b[2J");
    let target = serving(&[]);
    let relay = serving(&["--out", "-", "--forward", &target.addr.to_string()]);
    assert_echoes(&dial(relay.addr), b"\xff");
    let event = relay.process.out.event("data");
    assert!(event["connection"] == 1 && event["bytes"] == 1 && event["hex"] == "ff", "{event}");
    assert_eq!(relay.process.out.events()[1]["event"], "connect");
}

#[test]
fn terminal_gets_escaped_data() {
    let server = serving(&["--greet", "a\x1b[2Jb\r\n", "--hangup"]);
    let (mut terminal, other_end) = pty_process::blocking::open().unwrap();
    let command = pty_process::blocking::Command::new(tcp_echo().get_program()).env_remove("RUST_LOG");
    let command = command.args(["send", &server.addr.to_string(), "--no-echo", "--timeout", "1h"]);
    let mut child = command.stdin(std::process::Stdio::null()).spawn(other_end).unwrap();
    let mut shown = Vec::new();
    let _ = terminal.read_to_end(&mut shown); // ends with EIO
    assert!(child.wait().unwrap().success());
    assert_eq!(String::from_utf8(shown).unwrap(), "a\\x1b[2Jb\r\n");
}

#[test]
fn full_disk_fails_server_and_sender() {
    if !has_linux_kernel("/dev/full") {
        return;
    }
    let mut server = serving(&["--discard", "--out", "/dev/full"]);
    upload(&server, b"hello").expect(5);
    assert_eq!(server.process.wait_for_exit().code(), Some(6));
    server.process.err.line_with("cannot write --out /dev/full");
    assert_eq!(server.process.out.event("summary")["interrupted"], false);
}

#[test]
fn command_succeeds_with_any_reply_and_fails_on_reset() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    for (is_reset, code) in [(false, 0), (true, 5)] {
        let arguments = ["PING", "--frame", "lines", "--timeout", "1h"];
        let mut client = Process::start(send(listener.local_addr().unwrap(), &arguments));
        let (mut server, _) = listener.accept().unwrap();
        assert_eq!(read_until_closed(&server).unwrap(), b"PING\n");
        server.write_all(b"+OK\n").unwrap();
        if is_reset {
            reset(server);
        } else {
            drop(server);
        }
        assert_eq!(client.wait_for_exit().code(), Some(code));
        assert_eq!(client.out.text(), "+OK\n");
    }
}

#[test]
fn silent_server_is_success_only_if_it_took_all_data() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    run_with(send(addr, &["--timeout", "500ms"]), "hello").expect(0);
    // This fits into the send buffer, so every write succeeds.
    socket2::SockRef::from(&listener).set_recv_buffer_size(4096).unwrap();
    run_with(send(addr, &["--timeout", "200ms"]), vec![0; 100_000]).expect(124).expect_stderr(&["read nothing"]);
}

#[test]
fn input_is_still_sent_after_half_close_of_server() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut client, mut stdin) = Process::start_with_stdin(send(listener.local_addr().unwrap(), &["--timeout", "1h"]));
    let (mut server, _) = listener.accept().unwrap();
    server.write_all(b"go\n").and_then(|()| server.shutdown(Shutdown::Write)).unwrap();
    client.out.line_with("go");
    stdin.write_all(b"late").unwrap();
    assert_eq!(read_bytes(&server, 4), b"late");
    drop(stdin);
    assert_eq!(client.wait_for_exit().code(), Some(0));
}

#[test]
fn upload_that_continues_after_stop_is_saved() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("copy");
    let mut server = serving(&["--discard", "--out", path.to_str().unwrap()]);
    let (mut client, mut stdin) = Process::start_with_stdin(send(server.addr, &["--timeout", "1h"]));
    stdin.write_all(b"first\n").unwrap();
    server.process.out.event("connect");
    server.process.signal("TERM");
    eventually("the end of the listener", || TcpStream::connect(server.addr).err().ok_or("it accepts"));
    stdin.write_all(b"second\n").unwrap();
    drop(stdin);
    assert_eq!(client.wait_for_exit().code(), Some(0));
    assert_eq!(fs::read_to_string(&path).unwrap(), "first\nsecond\n");
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
}

#[test]
fn upload_that_is_not_saved_ends_with_reset() {
    let server = serving(&["--out", "-", "--frame", "lines", "--max-frame", "3", "--max-conns", "1"]);
    let mut first = dial(server.addr);
    assert_echoes(&first, b"a\n");
    let rejected = TcpStream::connect(server.addr).and_then(|client| read_until_closed(&client));
    assert_eq!(rejected.unwrap_err().kind(), ErrorKind::ConnectionReset);
    first.write_all(b"too long\n").unwrap();
    assert_eq!(read_bytes(&first, 10), b"tcp-echo: ");
    assert_eq!(read_until_closed(&first).unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn timeout_prints_unfinished_line_and_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let arguments = ["--frame", "lines", "--timeout", "500ms", "--json"];
    let (mut client, stdin) = Process::start_with_stdin(send(listener.local_addr().unwrap(), &arguments));
    let (mut server, _) = listener.accept().unwrap();
    server.write_all(b"hi\nlogin: ").unwrap();
    client.out.event("reply");
    drop(stdin);
    assert_eq!(client.wait_for_exit().code(), Some(124));
    assert_eq!(client.out.events()[1]["text"], "login: ");
    client.err.line_with("middle of a frame");
}

#[test]
fn half_frame_fails_and_missing_reply_gets_hint() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    for (frame, reply, code, message) in
        [("length", "\0\0\0\x09half", 5, "middle of a frame"), ("raw", "", 0, "--frame lines")]
    {
        let arguments = ["PING", "--frame", frame, "--timeout", "1h"];
        let mut client = Process::start(send(listener.local_addr().unwrap(), &arguments));
        let (mut server, _) = listener.accept().unwrap();
        read_until_closed(&server).unwrap();
        server.write_all(reply.as_bytes()).unwrap();
        drop(server);
        assert_eq!(client.wait_for_exit().code(), Some(code));
        client.err.line_with(message);
    }
}
