//! Tests `serve`, `send` and `bench` on Unix sockets, and the handling of socket files.

use std::fs;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::path::Path;

use super::echo;
use super::running_bench::RunningBench;
use crate::common::{Process, WAIT_TIMEOUT, eventually, run, tcp_echo};

/// Starts `tcp-echo serve` on the socket `path` and waits until the server is ready.
#[track_caller]
fn serving_at(path: &Path, arguments: &[&str]) -> Process {
    let server = starting_at(path, arguments);
    assert_eq!(server.out.event("ready")["addr"], unix_addr(path).as_str());
    server
}

fn starting_at(path: &Path, arguments: &[&str]) -> Process {
    let mut command = tcp_echo();
    command.args(["serve", "--json", "--listen", &unix_addr(path)]).args(arguments);
    Process::start(command)
}

fn unix_addr(path: &Path) -> String {
    format!("unix:{}", path.display())
}

/// Sends `sent`, shuts down the write side, and returns the reply.
#[track_caller]
fn round_trip(path: &Path, sent: &[u8]) -> Vec<u8> {
    let mut stream = UnixStream::connect(path).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(sent).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut back = Vec::new();
    stream.read_to_end(&mut back).unwrap();
    back
}

#[test]
fn all_subcommands_work_over_unix_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("echo.sock");
    let mut server = serving_at(&path, &["--workers", "2"]);
    let sent = super::random_bytes(1, 3_000_000);
    let mut stream = UnixStream::connect(&path).unwrap();
    let mut back = stream.try_clone().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            stream.write_all(&sent).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
        });
        let mut all = Vec::new();
        back.read_to_end(&mut all).unwrap();
        assert!(all == sent, "{} bytes came back, or others", all.len());
    });
    assert_eq!(echo(&["send", &unix_addr(&path), "hello", "world", "--check"]).expect(0).stdout, "hello world\n");
    for load_flags in [&["--window", "4"] as &[_], &["--reconnect"], &["--rate", "1000"]] {
        let summary = RunningBench::start(unix_addr(&path), &[&["--conns", "5"], load_flags].concat()).stop_after(6);
        assert!(summary["messages"].as_u64() > Some(5) && summary["errors"] == 0, "{summary}");
        assert!(summary.get("retransmits").is_none(), "that is TCP's: {summary}");
    }
    let peer = server.out.event("connect")["peer"].as_str().unwrap().to_owned();
    assert_eq!(peer, format!("process {}", std::process::id()));
    server.signal("TERM");
    assert_eq!(server.wait_for_exit().code(), Some(0));
    assert!(!path.exists(), "the file stayed");
    echo(&["send", &unix_addr(&path), "x"]).expect(3).expect_stderr(&[&unix_addr(&path), "is the server running?"]);
}

#[test]
fn server_replaces_socket_file_only_if_it_is_stale() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("echo.sock");
    let mut first = serving_at(&path, &[]);
    echo(&["serve", "--listen", &unix_addr(&path)]).expect(6).expect_stderr(&["a server is running there", "--listen"]);
    assert_eq!(round_trip(&path, b"still there"), b"still there");
    first.kill();
    echo(&["send", &unix_addr(&path), "x"]).expect(3).expect_stderr(&["connection refused"]);
    let _second = serving_at(&path, &[]);
    assert_eq!(round_trip(&path, b"taken over"), b"taken over");

    // The server must not replace another program's socket. Test a listener that never accepts connections, and a datagram socket.
    let busy = dir.path().join("busy");
    let datagrams = dir.path().join("datagrams");
    let _busy = UnixListener::bind(&busy).unwrap();
    let _datagrams = UnixDatagram::bind(&datagrams).unwrap();
    // A socket that does not listen refuses clients, as one with a full backlog does on macOS.
    let refusing = dir.path().join("refusing");
    let socket = socket2::Socket::new(socket2::Domain::UNIX, socket2::Type::STREAM, None).unwrap();
    socket.bind(&socket2::SockAddr::unix(&refusing).unwrap()).unwrap();
    for path in [busy, datagrams, refusing] {
        echo(&["serve", "--listen", &unix_addr(&path)]).expect(6).expect_stderr(&["a server is running there"]);
        assert!(path.exists());
    }
}

#[test]
fn server_removes_only_its_own_socket_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notes.txt");
    fs::write(&path, "precious").unwrap();
    echo(&["serve", "--listen", &unix_addr(&path)]).expect(6).expect_stderr(&["not a socket", "--listen"]);
    assert_eq!(fs::read_to_string(&path).unwrap(), "precious");
    let link = dir.path().join("link");
    std::os::unix::fs::symlink(&path, &link).unwrap();
    echo(&["serve", "--listen", &unix_addr(&link)]).expect(6).expect_stderr(&["not a socket"]);
    assert!(link.is_symlink());

    // If another file has replaced the socket, the server must not remove that file at exit.
    let socket = dir.path().join("echo.sock");
    let mut server = serving_at(&socket, &[]);
    fs::remove_file(&socket).unwrap();
    fs::write(&socket, "precious, too").unwrap();
    server.signal("TERM");
    assert_eq!(server.wait_for_exit().code(), Some(0));
    assert_eq!(fs::read_to_string(&socket).unwrap(), "precious, too");
}

#[test]
fn only_one_of_competing_servers_takes_over_stale_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("echo.sock");
    serving_at(&path, &[]).kill();
    let mut servers: Vec<_> = (0..8).map(|_| starting_at(&path, &["--workers", "1"])).collect();
    eventually("seven that give up", || {
        let exit_count = servers.iter_mut().filter_map(|server| server.has_exited().then_some(())).count();
        if exit_count == 7 { Ok(()) } else { Err(exit_count) }
    });
    for server in &mut servers {
        if server.has_exited() {
            assert!(server.err.text().contains("a server is running there"), "{}", server.err.text());
        } else {
            server.out.event("ready");
        }
    }
    assert_eq!(round_trip(&path, b"one"), b"one");
}

#[test]
fn invalid_socket_path_is_rejected_with_hint() {
    let long = format!("unix:/tmp/{}", "x".repeat(120));
    for command in ["serve --listen", "send", "bench"] {
        let arguments: Vec<_> = command.split(' ').collect();
        let with = |place: &str| echo(&[&arguments, &[place] as &[_]].concat());
        with(&long).expect(2).expect_stderr(&["125 bytes", &format!("at most {}", netbelt_os::socket::MAX_UNIX_PATH)]);
        with("unix:").expect(2).expect_stderr(&["has no path", "unix:/run/echo.sock"]);
        with("/run/echo.sock").expect(2).expect_stderr(&["write unix:PATH"]);
    }
    echo(&["serve", "--listen", "unix:/no/such/echo.sock"]).expect(6).expect_stderr(&["does the directory exist?"]);
    echo(&["send", "unix:/run/echo.sock", "x", "--bind", "127.0.0.1"]).expect(2).expect_stderr(&["--bind", "TCP"]);
    echo(&["serve", "--listen", "unix:echo.sock", "--keepalive-time", "9s"])
        .expect(2)
        .expect_stderr(&["--keepalive-time", "TCP"]);
    // The longest allowed path and a relative path are both accepted.
    let dir = tempfile::tempdir().unwrap();
    let name = "x".repeat(106 - dir.path().as_os_str().len());
    drop(serving_at(&dir.path().join(name), &[]));
    let mut command = tcp_echo();
    command.args(["serve", "--listen", "unix:echo.sock", "--ready-file", "/no/such/ready"]).current_dir(&dir);
    run(command).expect(6).expect_stderr(&["--ready-file"]);
    assert!(!dir.path().join("echo.sock").exists(), "it goes with a server that did not begin, too");
}

#[test]
fn count_stops_listening_and_reset_after_warns() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let server = serving_at(&path, &["--count", "1", "--reset-after", "3"]);
    server.err.line_with("has no reset");
    let mut held = UnixStream::connect(&path).unwrap();
    eventually("the end of the listener", || UnixStream::connect(&path).err().ok_or("it accepts"));
    held.write_all(b"x").unwrap();
}
