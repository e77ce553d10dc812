//! Tests when `send` half-closes. A busy machine can only delay that, so the tests check lower bounds.
#![expect(clippy::disallowed_methods, reason = "the tests are about time")]

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener};
use std::process::Command;
use std::time::{Duration, Instant};

use super::cut_replies::{assert_silent, sending};
use super::{read_bytes, read_until_closed, serving};
use crate::common::{Process, inside, run_with, tcp_echo, throughout};

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
const HEAD: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n";
const SHORT_SILENCE: Duration = Duration::from_millis(100);
const LONG_SILENCE: Duration = Duration::from_secs(1);

#[test]
fn server_that_waits_for_the_end_gets_it_after_a_silence() {
    for (input, silence) in [("b\na\n", SHORT_SILENCE), ("", LONG_SILENCE)] {
        let (mut client, mut stdin, mut server) = sending("--no-echo --timeout 1h");
        stdin.write_all(input.as_bytes()).unwrap();
        let ended = Instant::now();
        drop(stdin);
        assert_eq!(read_until_closed(&server).unwrap(), input.as_bytes());
        assert!(ended.elapsed() >= silence, "{input}");
        server.write_all(b"a\nb\n").unwrap();
        drop(server);
        assert_eq!(client.wait_for_exit().code(), Some(0));
        assert_eq!((&*client.out.text(), &*client.err.text()), ("a\nb\n", ""));
    }
}

#[test]
fn lone_line_without_a_newline_is_no_echo() {
    let (_client, mut stdin, server) = sending("--frame lines --timeout 1h");
    stdin.write_all(b"get").unwrap();
    let ended = Instant::now();
    drop(stdin);
    assert_eq!(read_until_closed(&server).unwrap(), b"get");
    assert!(ended.elapsed() >= SHORT_SILENCE);
}

#[test]
fn http_request_stays_open_until_its_reply_has_begun_and_paused() {
    let (mut client, mut stdin, mut server) = sending("--no-echo --timeout 1h");
    for part in [&REQUEST[..8], &REQUEST[8..]] {
        stdin.write_all(part).unwrap();
        read_bytes(&server, part.len());
    }
    drop(stdin);
    throughout(LONG_SILENCE + SHORT_SILENCE, || assert_silent(&server));
    server.write_all(HEAD.as_bytes()).unwrap();
    throughout(LONG_SILENCE + SHORT_SILENCE, || assert_silent(&server));
    let continued = Instant::now();
    server.write_all(b"body\n").unwrap();
    assert_eq!(read_until_closed(&server).unwrap(), b"");
    assert!(continued.elapsed() >= LONG_SILENCE);
    drop(server);
    assert_eq!(client.wait_for_exit().code(), Some(0));
    assert_eq!((&*client.out.text(), &*client.err.text()), (&*format!("{HEAD}body\n"), ""));
}

#[test]
fn stalled_http_reply_times_out_without_a_half_close() {
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";
    let replies = ["HTTP/1.1 200 OK\r\nA", "HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.0 200 OK\r\n\r\na", HEAD, chunked];
    let clients = replies.map(|reply| {
        let (client, mut stdin, mut server) = sending("--no-echo --timeout 500ms");
        stdin.write_all(REQUEST).unwrap();
        read_bytes(&server, REQUEST.len());
        server.write_all(reply.as_bytes()).unwrap();
        drop(stdin);
        // Like nginx, the server takes a half-close for a disconnect.
        (client, std::thread::spawn(move || drop(read_until_closed(&server))))
    });
    for (mut client, server) in clients {
        assert_eq!(client.wait_for_exit().code(), Some(124), "{}", client.out.text());
        assert!(client.err.text().contains("the HTTP reply stalled"), "{}", client.err.text());
        server.join().unwrap();
    }
}

#[test]
fn close_fails_only_if_announced_content_is_missing() {
    for (method, reply, code) in [("GET", HEAD, 5), ("HEAD", HEAD, 0), ("GET", "HTTP/1.0 200 OK\r\n\r\na", 0)] {
        let (mut client, mut stdin, mut server) = sending("--no-echo --timeout 1h");
        let request = format!("{method} / HTTP/1.0\r\n\r\n");
        stdin.write_all(request.as_bytes()).unwrap();
        drop(stdin);
        read_bytes(&server, request.len());
        server.write_all(reply.as_bytes()).unwrap();
        server.shutdown(Shutdown::Write).unwrap();
        assert_eq!((client.wait_for_exit().code(), &*client.out.text()), (Some(code), reply), "{method}");
    }
}

#[test]
fn http_request_in_a_large_file_stays_open() {
    const SIZE: u64 = 65 << 20;
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(REQUEST).unwrap();
    file.as_file().set_len(SIZE).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" <"$0""#]).arg(file.path());
    let _client = Process::start(inside(shell, tcp_echo().args(["send", &addr, "--no-echo", "--timeout", "1h"])));
    let (server, _) = listener.accept().unwrap();
    assert_eq!(io::copy(&mut (&server).take(SIZE), &mut io::sink()).unwrap(), SIZE);
    throughout(3 * SHORT_SILENCE, || assert_silent(&server));
}

/// Only a half-close after a silence causes the hint about a long reply without a last newline.
#[test]
fn exact_echo_is_half_closed_without_a_silence() {
    for (arguments, unfinished_line) in [("", ""), ("--frame lines", "last")] {
        let (mut client, mut stdin, mut server) = sending(&format!("{arguments} --timeout 1h"));
        // An HTTP request lets the server take any time for its echo.
        stdin.write_all(&[REQUEST, unfinished_line.as_bytes()].concat()).unwrap();
        drop(stdin);
        server.write_all(&read_bytes(&server, REQUEST.len())).unwrap();
        assert_eq!(read_until_closed(&server).unwrap(), unfinished_line.as_bytes());
        server.write_all(&[b'a'; 40_000]).unwrap();
        drop(server);
        assert_eq!((client.wait_for_exit().code(), &*client.err.text()), (Some(0), ""), "{arguments}");
    }
}

#[test]
fn half_close_precedes_a_short_timeout() {
    let sink = serving(&["--discard"]);
    let mut command = tcp_echo();
    command.args(["send", &sink.addr.to_string(), "--no-echo", "--timeout", "800ms", "--json"]);
    assert_eq!(run_with(command, "").expect(0).json()["timed_out"], false);
}
