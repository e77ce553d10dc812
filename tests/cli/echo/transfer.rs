//! Tests the two halves of a transfer without an echo: `send --no-echo` and `serve --out`.

use std::fmt::Display;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::{assert_echoes, dial, echo, random_bytes, read_bytes, read_until_closed, reset, serving};
use crate::common::system::has_linux_kernel;
use crate::common::{Process, ProcessResult, Server, eventually, inside, run, run_with, tcp_echo, throughout};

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
    assert_eq!(client.wait_for_exit().code(), Some(0));
    assert_eq!(client.out.events()[1]["text"], "login: ");
    assert_eq!(client.out.event("summary")["timed_out"], true);
    client.err.line_with("did not close");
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

#[test]
fn signal_to_sender_fails_receiver_even_if_stdin_ends_with_it() {
    for signal in [Signal::INT, Signal::TERM, Signal::KILL] {
        for has_relay in [false, true] {
            let mut server = serving(&["--discard", "--out", "-", "--count", "1"]);
            let relay = has_relay.then(|| serving(&["--forward", &server.addr.to_string()]));
            let (client, mut stdin) = Process::start_with_stdin(send(relay.as_ref().unwrap_or(&server).addr, &[]));
            stdin.write_all(b"start").unwrap();
            server.process.out.event("data");
            kill_process(Pid::from_raw(client.pid().cast_signed()).unwrap(), signal).unwrap();
            drop(stdin);
            assert_eq!(server.process.wait_for_exit().code(), Some(5), "{signal:?}, {has_relay}");
        }
    }
}

#[test]
fn error_in_stdin_fails_receiver_after_earlier_data() {
    let mut server = serving(&["--discard", "--out", "-", "--count", "2"]);
    run_with(send(server.addr, &["--frame", "length", "--max-frame", "3"]), "a\ntoo long\n").expect(2);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" </"#, "sh"]);
    run(inside(shell, &send(server.addr, &[]))).expect(6).expect_stderr(&["cannot read stdin"]);
    assert_eq!(server.process.wait_for_exit().code(), Some(5));
    assert_eq!(server.process.out.text().matches(r#""reason":"broken""#).count(), 2);
    server.process.err.line_with("failed after 5 bytes");
}

#[test]
fn timeout_resets_only_upload_that_is_not_written_completely() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&listener).set_recv_buffer_size(4096).unwrap();
    for (size, wanted) in [(12_000, Ok(12_000)), (64 << 20, Err(ErrorKind::ConnectionReset))] {
        run_with(send(listener.local_addr().unwrap(), &["--timeout", "200ms"]), vec![0; size]);
        let received = read_until_closed(&listener.accept().unwrap().0);
        assert_eq!(received.map(|data| data.len()).map_err(|error| error.kind()), wanted);
    }
}

#[test]
fn default_timeout_ends_wait_for_reply_but_no_blocked_upload() {
    const SIZE: usize = 32 << 20;
    let [paused, silent] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let (mut upload, mut stdin) = Process::start_with_stdin(send(paused.local_addr().unwrap(), &[]));
    std::thread::spawn(move || stdin.write_all(&vec![0; SIZE]));
    let silent = silent.local_addr().unwrap();
    let mut subscription = Process::start(send(silent, &["SUBSCRIBE", "--keep-open", "--timeout", "0"]));
    run_with(send(silent, &["--keep-open"]), "GET").expect(124).expect_stderr(&["no reply within 5s"]);
    throughout(Duration::from_millis(1500), || assert!(!upload.has_exited() && !subscription.has_exited()));
    assert_eq!(read_until_closed(&paused.accept().unwrap().0).unwrap().len(), SIZE);
    assert_eq!((upload.wait_for_exit().code(), &*upload.err.text()), (Some(0), ""));
}

#[test]
#[ignore = "slow"]
fn stop_of_receiver_with_count_fails_only_during_upload() {
    let options = ["--discard", "--out", "-", "--count", "1"];
    assert_eq!(serving(&options).stop().code(), Some(0));
    let mut server = serving(&options);
    let mut client = dial(server.addr);
    client.write_all(b"start").unwrap();
    server.process.out.event("data");
    assert_eq!(server.stop().code(), Some(5));
}

#[test]
#[ignore = "slow"]
fn blocked_output_does_not_make_upload_idle() {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec 3<&0; "$@" | { read -r _ <&3; wc -c; }"#, "sh"]);
    let options = "serve --listen 127.0.0.1:0 --discard --out - --count 1 --idle-timeout 2s".split(' ');
    let (server, gate) = Process::start_with_stdin(inside(shell, tcp_echo().args(options)));
    let ready = server.err.line_with("ready on ");
    let (mut client, mut stdin) = Process::start_with_stdin(send(ready.rsplit(' ').next().unwrap(), &[]));
    std::thread::spawn(move || stdin.write_all(&vec![0; 30_000_000]));
    throughout(Duration::from_secs(4), || assert!(!client.has_exited()));
    drop(gate);
    server.out.line_with("30000000");
}

#[test]
fn missing_reply_to_stdin_fails_only_for_http() {
    let sink = serving(&["--discard"]);
    let request = run_with(send(sink.addr, &["--timeout", "300ms"]), "GET / HTTP/1.0\r\n\r\n");
    request.expect(124).expect_stderr(&["300ms"]);
    assert_eq!(upload(&sink, b"a file\n").expect(0).stderr, "");
}

#[test]
fn character_that_reads_split_stays_text_and_unfinished_one_is_hex() {
    let text = "€".repeat(200);
    for is_cut in [false, true] {
        let mut server = serving(&["--out", "-", "--count", "1"]);
        let (mut client, mut stdin) = Process::start_with_stdin(send(server.addr, &["--json", "--timeout", "1h"]));
        stdin.write_all(&text.as_bytes()[..301]).unwrap();
        client.out.event("reply");
        stdin.write_all(&[&text.as_bytes()[301..], b"\xe2"].concat()).unwrap();
        client.out.line_with(r#""reply":2"#);
        if is_cut {
            client.signal("INT");
        }
        drop(stdin);
        for process in [&mut client, &mut server.process] {
            process.wait_for_exit();
            let joined = |key| process.out.events().iter().filter_map(|event| event[key].as_str()).collect::<String>();
            assert_eq!([joined("text"), joined("hex")], [&text, "e2"]);
        }
    }
}
