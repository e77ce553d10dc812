//! Tests `tcp-echo send` against correct and faulty servers.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::Value;

use super::{dial, echo, random_bytes, read_bytes, reset, serving};
use crate::common::cluster::reserve_port;
use crate::common::system::has_linux_kernel;
use crate::common::{Process, ProcessResult, ReadMode, Server, WAIT_TIMEOUT, run, run_with, tcp_echo};

fn send(server: &Server, arguments: &[&str]) -> ProcessResult {
    echo(&[&["send", &server.addr.to_string()], arguments].concat())
}

fn send_stdin(server: &Server, arguments: &[&str], stdin: impl Into<Vec<u8>>) -> ProcessResult {
    let mut command = tcp_echo();
    command.args(["send", &server.addr.to_string()]).args(arguments);
    run_with(command, stdin)
}

/// Starts a server thread that calls `behave` with its first connection.
fn fake_server(behave: impl FnOnce(TcpStream) + Send + 'static) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let thread = std::thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        behave(stream);
    });
    (addr, thread)
}

fn lines(result: &ProcessResult) -> Vec<Value> {
    result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn arguments_are_joined_into_one_message() {
    for framing in ["raw", "lines", "length"] {
        let server = serving(&["--frame", framing]);
        let reply = send(&server, &["--frame", framing, "--check", "hello", "world"]).expect(0);
        assert_eq!((reply.stdout.as_str(), reply.stderr.as_str()), ("hello world\n", ""));
        assert_eq!(send(&server, &["--frame", framing, "--check", ""]).expect(0).stdout, "\n");
        assert_eq!(send(&server, &["--frame", framing, "-n", "3", "ping"]).expect(0).stdout, "ping\nping\nping\n");
        assert_eq!(
            send(&server, &["--frame", framing, "-n", "2", "--", "--json"]).expect(0).stdout,
            "--json\n--json\n"
        );
    }
}

#[test]
fn json_output_has_round_trip_time_of_each_reply() {
    let server = serving(&["--frame", "lines"]);
    let result = send(&server, &["--frame", "lines", "--count", "3", "--json", "ping"]).expect(0);
    let events = lines(&result);
    for (number, reply) in events[..3].iter().enumerate() {
        assert_eq!((&reply["event"], &reply["reply"]), (&"reply".into(), &(number + 1).into()), "{reply}");
        assert_eq!((&reply["bytes"], &reply["text"]), (&4.into(), &"ping".into()), "{reply}");
        assert!(reply["rtt_us"].as_f64().is_some_and(|time| time > 0.0), "{reply}");
    }
    let summary = &events[3];
    assert_eq!((events.len(), &summary["event"], &summary["interrupted"]), (4, &"summary".into(), &false.into()));
    assert_eq!((&summary["sent_bytes"], &summary["received_bytes"]), (&15.into(), &15.into()), "{summary}");
    let server = serving(&["--frame", "length"]);
    let binary = send_stdin(&server, &["--frame", "length", "--json"], b"\xff\x00\n".as_slice()).expect(0);
    assert_eq!((&lines(&binary)[0]["hex"], &lines(&binary)[0]["bytes"]), (&"ff00".into(), &2.into()));
}

#[test]
fn stdin_of_any_size_is_echoed_unchanged() {
    let server = serving(&[]);
    for bytes in [Vec::new(), b"no end".to_vec(), b"line\n".to_vec(), random_bytes(1, 9_000_001)] {
        let mut command = tcp_echo();
        command.args(["send", &server.addr.to_string(), "--check"]);
        let output = assert_cmd::Command::from_std(command).timeout(WAIT_TIMEOUT).write_stdin(bytes.clone()).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(output.stdout == bytes, "{} of {} bytes, or others", output.stdout.len(), bytes.len());
    }
    let text = "one\n\nthree\n".repeat(10_000);
    let lines = serving(&["--frame", "lines"]);
    assert!(send_stdin(&lines, &["--frame", "lines", "--check"], text.clone()).expect(0).stdout == text);
    let text = "one\n\nthree\n".repeat(300); // each line passes between threads on its own
    let length = serving(&["--frame", "length"]);
    assert!(send_stdin(&length, &["--frame", "length", "--check"], text.clone()).expect(0).stdout == text);
}

#[test]
#[ignore = "slow"]
fn large_file_arrives_from_its_offset_and_a_later_write_does_not_change_it() {
    let mut file = tempfile::tempfile().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bytes = random_bytes(1, 1_000_003).repeat(80);
    file.write_all(&bytes).and_then(|()| file.seek(SeekFrom::Start(5))).unwrap();
    let mut command = tcp_echo();
    command.args(["send", &listener.local_addr().unwrap().to_string(), "--no-echo", "--json"]);
    let sender = command.stdin(file.try_clone().unwrap()).stdout(Stdio::piped()).spawn().unwrap();
    let mut stream = listener.accept().unwrap().0;
    let mut received = vec![0; bytes.len() - 5 - 1000];
    stream.shutdown(Shutdown::Write).and_then(|()| stream.read_exact(&mut received)).unwrap();
    let summary: Value = serde_json::from_slice(&sender.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(summary["sent_bytes"], bytes.len() - 5);
    file.write_all_at(&vec![0; bytes.len()], 0).and_then(|()| stream.read_to_end(&mut received)).unwrap();
    assert!(received == bytes[5..]);
}

#[test]
fn oversized_message_is_rejected_before_sending() {
    for (arguments, words) in [
        (&["--frame", "lines", "--max-frame", "3", "four"] as &[_], &["4 bytes", "--max-frame allows 3"] as &[_]),
        (&["--frame", "length", "--max-frame", "3", "four"], &["4 bytes", "--max-frame allows 3"]),
        (&["--frame", "lines", "two\nlines"], &["single line", "--frame length"]),
        (&["--max-frame", "0", "x"], &["--max-frame"]),
        (&["--count", "2"], &["TEXT"]),
        (&["--frame", "foo", "x"], &["--frame", "length"]),
    ] {
        // No server listens on port 1, so exit code 2 shows that the arguments are checked before connecting.
        echo(&[&["send", "127.0.0.1:1"], arguments].concat()).expect(2).expect_stderr(words);
    }
    echo(&["send"]).expect(2).expect_stderr(&["<HOST:PORT>"]);
    echo(&["send", "localhost", "x"]).expect(2).expect_stderr(&["HOST:PORT"]);
    let server = serving(&["--frame", "length"]);
    let result =
        send_stdin(&server, &["--frame", "length", "--max-frame", "5"], "short\ntoo long\nnever sent\n").expect(2);
    result.expect_stderr(&["line 2 of stdin", "--max-frame", "5 bytes"]);
    let exact = send_stdin(&server, &["--frame", "length", "--max-frame", "5"], "12345\n12345").expect(0);
    assert_eq!(exact.stdout, "12345\n12345\n");
}

#[test]
fn client_prints_reason_if_server_rejects_frame() {
    let server = serving(&["--frame", "lines", "--max-frame", "10"]);
    let result = send(&server, &["--frame", "lines", "--check", "longer than ten"]).expect(5);
    result.expect_stderr(&["rejected the request: a frame of 15 bytes exceeds the limit of 10"]);
    let result = send_stdin(&server, &["--frame", "lines"], "good\nlonger than ten\nnever\n").expect(5);
    assert!(result.stdout.starts_with("good\ntcp-echo: a frame of "), "{}", result.stdout);
}

#[test]
fn rejection_by_server_is_not_mistaken_for_echo() {
    let server = serving(&["--max-conns", "1"]);
    let _held = dial(server.addr);
    server.process.out.event("connect");
    let result = send(&server, &["hello", "--json"])
        .expect(5)
        .expect_stderr(&["rejected the request: too many connections (limit 1)"]);
    assert_eq!(result.json()["kind"], "peer");
    send_stdin(&server, &["--frame", "lines"], "one\n")
        .expect(5)
        .expect_stderr(&["rejected the request: too many connections (limit 1)"]);
    // An echoed message that only looks like a rejection is not an error.
    let other = serving(&[]);
    send(&other, &["tcp-echo: hello"]).expect(0);
}

#[test]
fn unterminated_last_line_does_not_cause_panic() {
    let server = serving(&["--frame", "lines"]);
    assert_eq!(send_stdin(&server, &["--frame", "lines"], "one\ntwo").expect(0).stdout, "one\ntwo\n");
    let (addr, other) = fake_server(|mut stream| stream.write_all(b"abc").unwrap());
    echo(&["send", &addr.to_string(), "--frame", "lines", "hi"]).expect(5);
    other.join().unwrap();
}

#[test]
fn unwritable_stderr_does_not_change_exit_code() {
    if !has_linux_kernel("/dev/full") {
        return;
    }
    let mut command = Command::new("sh");
    command.args(["-c", "exec \"$@\" 2>/dev/full", "sh"]).arg(tcp_echo().get_program());
    command.args(["send", "127.0.0.1:1", "x", "--retries", "1"]).env_remove("RUST_LOG");
    run(command).expect(3);
}

#[test]
fn error_says_why_connection_attempt_failed() {
    let refused = echo(&["send", "127.0.0.1:1", "x", "--json"]).expect(3);
    let refused = refused.expect_stderr(&["cannot connect to 127.0.0.1:1: connection refused", "tcp-echo serve"]);
    assert_eq!(refused.json()["kind"], "refused");
    for name in ["nosuchhost.invalid:7000", "a..b:7000"] {
        let unknown = echo(&["send", name, "x", "--json"]).expect(3).expect_stderr(&["cannot find", name]);
        assert_eq!(unknown.json()["kind"], "name_not_found");
    }
    // A listener with a full accept queue does not respond to new connections.
    let full = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    full.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    full.listen(0).unwrap();
    let addr = full.local_addr().unwrap().as_socket().unwrap();
    let mut queue = Vec::new();
    while let Ok(stream) = TcpStream::connect_timeout(&addr, Duration::from_millis(100)) {
        queue.push(stream);
    }
    let late = echo(&["send", &addr.to_string(), "x", "--connect-timeout", "100ms", "--json"]).expect(124);
    let late = late.expect_stderr(&[&addr.to_string(), "no answer within 100ms", "--connect-timeout"]);
    assert_eq!(late.json()["kind"], "deadline");
}

#[test]
fn client_times_out_if_server_never_replies() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap(); // never accepts a connection
    let addr = listener.local_addr().unwrap();
    let result = echo(&["send", &addr.to_string(), "hello", "--timeout", "100ms", "--json"]).expect(124);
    let result = result.expect_stderr(&[&addr.to_string(), "sent nothing for 100ms", "0 of 5 bytes", "--timeout"]);
    assert_eq!(result.json()["kind"], "deadline");
}

#[test]
fn client_reports_byte_count_if_server_disconnects_early() {
    let (addr, _) = fake_server(|mut stream| {
        read_bytes(&stream, 5);
        stream.write_all(b"hel").unwrap();
    });
    let result = echo(&["send", &addr.to_string(), "hello", "--json"]).expect(5);
    let result = result.expect_stderr(&[&addr.to_string(), "echoed 3 of 5 bytes, then the connection was closed"]);
    assert_eq!(result.json()["kind"], "closed");
    let (addr, _) = fake_server(|stream| {
        read_bytes(&stream, 2);
        reset(stream);
    });
    let result =
        echo(&["send", &addr.to_string(), "hello", "--json"]).expect(5).expect_stderr(&["0 of 5 bytes", "reset"]);
    assert_eq!(result.json()["kind"], "closed");
    let (addr, _) = fake_server(|mut stream| {
        read_bytes(&stream, 100_000);
        stream.write_all(&[0; 1000]).unwrap();
    });
    let mut command = tcp_echo();
    command.args(["send", &addr.to_string(), "--json"]);
    let result = run_with(command, vec![0; 1 << 20]).expect(5);
    assert_eq!(lines(&result).last().unwrap()["kind"], "closed");
}

#[test]
fn client_fails_if_server_closes_before_input_is_sent() {
    let (addr, server) = fake_server(drop);
    let mut command = tcp_echo();
    command.args(["send", &addr.to_string(), "--json"]);
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    server.join().unwrap(); // the server has closed the connection while no reply was pending
    let _ = stdin.write_all(b"hello");
    drop(stdin);
    assert_eq!(process.wait_for_exit().code(), Some(5), "{}", process.out.text());
    assert_eq!(process.out.event("error")["kind"], "closed");
}

#[test]
fn client_succeeds_if_server_closes_after_greeting() {
    let server = serving(&["--greet", "Hello from server", "--hangup"]);
    let result = send_stdin(&server, &[], "").expect(0);
    assert_eq!(result.stdout, "Hello from server");
    assert_eq!(send(&server, &["hi"]).expect(0).stdout, "Hello from server\n");
}

#[test]
fn echo_check_fails_if_reply_differs() {
    let other = |stream: TcpStream| {
        read_bytes(&stream, 5);
        let mut stream = stream;
        stream.write_all(b"jello").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        drop(stream.read_to_end(&mut Vec::new()));
    };
    let (addr, _) = fake_server(other);
    let result = echo(&["send", &addr.to_string(), "--check", "hello", "--json"]).expect(1);
    let result = result.expect_stderr(&["returned 5 bytes", "differ from the 5 bytes"]);
    assert_eq!(lines(&result).last().unwrap()["kind"], "no");
    let (addr, _) = fake_server(other);
    assert_eq!(echo(&["send", &addr.to_string(), "hello"]).expect(0).stdout, "jello\n");
}

#[test]
fn client_retries_until_server_starts() {
    let addr = SocketAddr::from(([127, 0, 0, 1], reserve_port()));
    let mut command = tcp_echo();
    command.args(["send", &addr.to_string(), "hello", "--retries", "100"]);
    let mut client = Process::start(command);
    client.err.line_with("connection refused; retrying");
    let mut serve = tcp_echo();
    serve.args(["serve", "--json", "--listen", &addr.to_string()]);
    let _server = Server::start(serve);
    assert_eq!(client.wait_for_exit().code(), Some(0));
    assert_eq!(client.out.text(), "hello\n");
    let result = echo(&["send", "127.0.0.1:1", "x", "--retries", "2"]).expect(3);
    assert_eq!(result.stderr.matches("retrying").count(), 2, "{}", result.stderr);
}

#[test]
fn client_prints_summary_when_stopped_by_signal() {
    let server = serving(&[]);
    for (name, code) in [("INT", 130), ("TERM", 143)] {
        let mut command = tcp_echo();
        command.args(["send", &server.addr.to_string(), "--json"]);
        let (mut process, mut stdin) = Process::start_with_stdin(command);
        stdin.write_all(b"hello").unwrap();
        process.out.event("reply");
        process.signal(name);
        assert_eq!(process.wait_for_exit().code(), Some(code));
        let summary = process.out.event("summary");
        assert_eq!((&summary["sent_bytes"], &summary["received_bytes"]), (&5.into(), &5.into()), "{summary}");
        assert_eq!(summary["interrupted"], true, "{summary}");
        let count = process.out.text().matches(r#""event":"summary""#).count();
        assert_eq!(count, 1, "{}", process.out.text());
    }
}

#[test]
fn client_reports_io_errors_on_stdin_and_stdout() {
    let server = serving(&["--frame", "lines"]);
    let mut command = tcp_echo();
    command.args(["send", &server.addr.to_string(), "--frame", "lines", "-n", "1000000", "hello"]);
    let mut process = Process::start_with_read_mode(command, ReadMode::OneLine);
    assert_eq!(process.wait_for_exit().code(), Some(141));
    assert_eq!(process.err.text(), "");
    // An empty or closed stdin is not an error.
    for redirection in ["</dev/null", "<&-", "<&- >&-"] {
        let mut shell = Command::new("sh");
        let tool = tcp_echo();
        shell.args(["-c", &format!("exec \"$0\" send {} {redirection}", server.addr)]).arg(tool.get_program());
        let result = run(shell).expect(0);
        assert_eq!((result.stdout.as_str(), result.stderr.as_str()), ("", ""), "{redirection}");
    }
    let mut directory = tcp_echo();
    directory.args(["send", &server.addr.to_string()]).stdin(File::open("/").unwrap());
    let output = directory.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(6), "{stderr}");
    assert!(stderr.contains("cannot read stdin: Is a directory"), "{stderr}");
    if !has_linux_kernel("/dev/full") {
        return;
    }
    let mut full = tcp_echo();
    full.args(["send", &server.addr.to_string(), "--frame", "lines", "x"]);
    full.stdout(File::create("/dev/full").unwrap());
    let output = full.output().unwrap();
    assert_eq!(output.status.code(), Some(6));
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot write to stdout"));
}

#[test]
fn slow_stdin_does_not_trigger_timeout() {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let server = serving(&["--frame", "lines"]);
    let mut command = tcp_echo();
    command.args(["send", &server.addr.to_string(), "--frame", "lines", "--timeout", &format!("{TIMEOUT:?}")]);
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"one\n").unwrap();
    process.out.line_with("one");
    // Wait longer than `--timeout` while no reply is pending.
    let (_pause, mut end) = UnixStream::pair().unwrap();
    end.set_read_timeout(Some(TIMEOUT * 3 / 2)).unwrap();
    let _ = end.read(&mut [0]);
    stdin.write_all(b"two\n").unwrap();
    drop(stdin);
    assert_eq!(process.wait_for_exit().code(), Some(0), "{}", process.err.text());
    assert_eq!(process.out.text(), "one\ntwo\n");
}
