//! Tests `tcp-echo serve` with well-behaved clients.

use std::io::{ErrorKind, Write};
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::{
    assert_echoes, dial, echo, random_bytes, read_bytes, read_text_until_closed, read_until_closed, serving,
    serving_at, with_file_limit, with_length, write_until_stuck,
};
use crate::common::system::has_ipv6;
use crate::common::{Process, ReadMode, Server, WAIT_TIMEOUT, eventually, run, tcp_echo};

/// Writes `stream` in chunks of irregular sizes while it reads the echo. Returns all bytes received before the server closes.
fn round_trip(server: &Server, stream: &[u8]) -> Vec<u8> {
    let connection = dial(server.addr);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut rest = stream;
            let mut output = &connection;
            for size in [1, 2, 7, 4095, 65_537, 3, 131_073, 300_001].into_iter().cycle() {
                let (part, after) = rest.split_at(rest.len().min(size));
                output.write_all(part).unwrap();
                rest = after;
                if rest.is_empty() {
                    break;
                }
            }
            output.shutdown(Shutdown::Write).unwrap();
        });
        read_until_closed(&connection).unwrap()
    })
}

#[test]
fn large_stream_is_echoed_unchanged() {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    let sizes = [5_000; 200].into_iter().chain([60_000; 200]).map(|most| (rng.next_u32() % most) as usize);
    let frames: Vec<_> = sizes.chain([0, 1 << 20]).zip(1..).map(|(len, seed)| random_bytes(seed, len)).collect();
    let lines = frames.iter().map(|frame| {
        let line = frame.iter().map(|byte| if *byte == b'\n' { b' ' } else { *byte });
        line.chain(*b"\n").collect::<Vec<_>>()
    });
    let streams = [
        ("raw", frames.concat()),
        ("lines", lines.collect::<Vec<_>>().concat()),
        ("length", frames.iter().map(|frame| with_length(frame)).collect::<Vec<_>>().concat()),
    ];
    for (framing, stream) in streams {
        let server = serving(&["--frame", framing]);
        assert!(stream.len() > 5 << 20, "{} bytes", stream.len());
        assert!(round_trip(&server, &stream) == stream, "{framing}: other bytes came back");
        let end = server.process.out.event("disconnect");
        assert_eq!((&end["bytes"], &end["reason"]), (&stream.len().into(), &"closed".into()), "{end}");
        if framing != "raw" {
            assert_eq!(end["frames"], frames.len(), "{end}");
        }
    }
}

#[test]
fn frame_is_echoed_only_when_complete() {
    for (framing, whole, next) in
        [("lines", b"one\n".to_vec(), b"second\n".to_vec()), ("length", with_length(b"one"), with_length(b"second"))]
    {
        let server = serving(&["--frame", framing]);
        let mut connection = dial(server.addr);
        for cut in 1..next.len() {
            connection.write_all(&[&whole, &next[..cut]].concat()).unwrap();
            assert_eq!(read_bytes(&connection, whole.len()), whole);
            connection.set_read_timeout(Some(Duration::from_millis(5))).unwrap();
            let nothing = connection.peek(&mut [0]).expect_err("half a frame came back");
            let waited = [ErrorKind::WouldBlock, ErrorKind::TimedOut, ErrorKind::Interrupted];
            assert!(waited.contains(&nothing.kind()), "{nothing}");
            connection.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
            connection.write_all(&next[cut..]).unwrap();
            assert_eq!(read_bytes(&connection, next.len()), next);
        }
    }
}

#[test]
fn unterminated_last_line_is_echoed_at_end_of_stream() {
    let server = serving(&["--frame", "lines"]);
    assert_eq!(round_trip(&server, b"one\ntwo"), b"one\ntwo");
    assert_eq!(round_trip(&server, b""), b"");
    assert_eq!(server.process.out.event("disconnect")["reason"], "closed");
}

#[test]
fn partial_frame_at_end_of_stream_is_reported_to_client() {
    let server = serving(&["--frame", "length"]);
    let response = round_trip(&server, &[with_length(b"whole"), with_length(b"cut off")[..7].to_vec()].concat());
    let notice = "tcp-echo: the client closed the connection in the middle of a frame, after 7 bytes of it";
    assert_eq!(response, [with_length(b"whole"), with_length(notice.as_bytes())].concat());
    assert_eq!(server.process.out.event("error")["kind"], "peer");
    assert_eq!(server.process.out.event("disconnect")["reason"], "protocol");
}

#[test]
fn server_rejects_clients_while_at_connection_limit() {
    const WHY: &str = "tcp-echo: too many connections (limit 2): try again later";
    for (framing, hello, refusal) in [
        ("raw", b"hello".to_vec(), format!("{WHY}\n").into_bytes()),
        ("lines", b"hello\n".to_vec(), format!("{WHY}\n").into_bytes()),
        ("length", with_length(b"hello"), with_length(WHY.as_bytes())),
    ] {
        let server = serving(&["--max-conns", "2", "--frame", framing]);
        let first = dial(server.addr);
        let second = dial(server.addr);
        assert_echoes(&first, &hello);
        assert_echoes(&second, &hello);
        let mut third = dial(server.addr);
        third.write_all(&hello).unwrap(); // the server never reads this data, but the client must get the rejection, not a TCP reset
        assert_eq!(read_until_closed(&third).unwrap(), refusal);
        let reject = server.process.out.event("reject");
        assert_eq!(
            (&reject["peer"], &reject["max_conns"]),
            (&third.local_addr().unwrap().to_string().into(), &2.into())
        );
        assert_echoes(&first, &hello);
        drop(first);
        eventually("room for another", || {
            let mut another = dial(server.addr);
            another.write_all(&hello).unwrap();
            let response = read_bytes(&another, hello.len());
            if response == hello { Ok(()) } else { Err(format!("{response:?}")) }
        });
        assert_echoes(&second, &hello);
    }
}

#[test]
fn only_idle_or_stalled_connections_are_closed() {
    let server = serving(&["--frame", "lines", "--idle-timeout", "3s"]);
    let silent = dial(server.addr);
    let mut half = dial(server.addr);
    let active = dial(server.addr);
    let non_reader = dial(server.addr);
    half.write_all(b"half").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let block = [[b'x'; 1023].as_slice(), b"\n"].concat().repeat(64);
            while (&non_reader).write_all(&block).is_ok() {}
        });
        let disconnect_event = |connection: &std::net::TcpStream| {
            let peer = connection.local_addr().unwrap().to_string();
            let events = server.process.out.events();
            events.into_iter().find(|event| event["event"] == "disconnect" && event["peer"] == peer.as_str())
        };
        eventually("three that are closed", || {
            assert_echoes(&active, b"ping\n");
            let ends: Vec<_> = [&silent, &half, &non_reader].into_iter().filter_map(disconnect_event).collect();
            if ends.len() < 3 {
                return Err(format!("{ends:?}"));
            }
            for end in ends {
                assert_eq!(end["reason"], "idle", "{end}");
                assert!(end["seconds"].as_f64().unwrap() >= 3.0, "{end}");
            }
            Ok(())
        });
    });
    assert_eq!(read_until_closed(&silent).unwrap(), b"");
    assert_echoes(&active, b"still here\n");
}

#[test]
fn slow_reader_loses_no_data() {
    for framing in ["raw", "lines"] {
        let server = serving(&["--frame", framing]);
        let connection = dial(server.addr);
        let before = server.peak_memory();
        let blocks = || (0u64..2_000).map(|number| format!("{number:>31}\n").repeat(2_000).into_bytes());
        let taken = write_until_stuck(&connection, &mut blocks());
        let grown = server.peak_memory().saturating_sub(before);
        assert!(grown < 8 << 20, "{grown} bytes more, for {taken}");
        connection.shutdown(Shutdown::Write).unwrap();
        let back = read_until_closed(&connection).unwrap();
        let sent: Vec<u8> = blocks().flatten().take(taken).collect();
        assert!(back == sent, "{framing}: {} of {taken} bytes came back, or others", back.len());
    }
}

#[test]
fn server_echoes_pending_data_after_sigterm() {
    let mut server = serving(&[]);
    let sent: Vec<_> = (0..40).map(|seed| random_bytes(seed, 30_000)).collect();
    let clients: Vec<_> = sent.iter().map(|_| dial(server.addr)).collect();
    for (mut client, sent) in clients.iter().zip(&sent) {
        client.write_all(sent).unwrap();
    }
    server.process.signal("TERM");
    for (client, sent) in clients.iter().zip(&sent) {
        assert!(read_until_closed(client).unwrap() == *sent);
    }
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    let events = server.process.out.events();
    let summary = events.last().unwrap();
    assert_eq!(summary["event"], "summary", "{summary}");
    assert_eq!(events.iter().filter(|event| event["event"] == "summary").count(), 1);
    assert_eq!(
        (&summary["connections"], &summary["open"], &summary["bytes"], &summary["interrupted"]),
        (&40.into(), &0.into(), &(40 * 30_000).into(), &true.into())
    );
}

#[test]
fn server_drains_accept_queue_after_sigterm() {
    let mut server = serving(&["--workers", "1"]);
    server.process.signal("STOP");
    let clients: Vec<_> = (0..300).map(|_| dial(server.addr)).collect();
    for mut client in &clients {
        client.write_all(b"early").unwrap();
    }
    server.process.signal("TERM");
    server.process.signal("CONT");
    for client in &clients {
        assert_eq!(read_until_closed(client).unwrap(), b"early");
    }
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
}

/// The server has begun a reply that is larger than the socket buffers, and the client does not read it.
fn server_with_stalled_client() -> (Server, std::net::TcpStream) {
    let server = serving(&["--frame", "length", "--max-frame", "16MiB"]);
    let mut client = dial(server.addr);
    socket2::SockRef::from(&client).set_recv_buffer_size(64 << 10).unwrap();
    client.write_all(&with_length(&vec![0; 16 << 20])).unwrap();
    read_bytes(&client, 1);
    (server, client)
}

#[test]
fn stalled_client_delays_shutdown_by_at_most_five_seconds() {
    let (mut server, _non_reader) = server_with_stalled_client();
    server.process.signal("TERM");
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    assert!(
        server.process.err.text().contains("closed 1 connection that did not finish within 5s"),
        "{}",
        server.process.err.text()
    );
    let events = server.process.out.events();
    let end = &events[events.len() - 2];
    let summary = &events[events.len() - 1];
    assert_eq!((&end["event"], &end["reason"]), (&"disconnect".into(), &"cut".into()), "it ends like any other: {end}");
    assert_eq!((&summary["event"], &summary["interrupted"]), (&"summary".into(), &true.into()), "{summary}");
    let seconds = summary["seconds"].as_f64().unwrap();
    assert!((4.5..60.0).contains(&seconds), "{summary}");
}

/// `timeout` sends each signal twice.
#[test]
#[expect(clippy::disallowed_methods, reason = "the wait is what the test is about")]
fn copy_of_a_signal_is_dropped() {
    let (mut server, non_reader) = server_with_stalled_client();
    let began = Instant::now();
    server.process.signal("TERM");
    eventually("a closed port", || std::net::TcpStream::connect(server.addr).err().ok_or("it is open"));
    server.process.signal("TERM");
    drop(non_reader);
    match server.process.wait_for_exit().code() {
        Some(0) => assert_eq!(server.process.out.event("summary")["interrupted"], true),
        code => assert!(code == Some(143) && began.elapsed() >= Duration::from_millis(100), "{code:?}"), // a busy machine
    }
}

#[test]
fn second_signal_stops_server_at_once() {
    for (name, code) in [("TERM", 143), ("INT", 130)] {
        let (mut server, _non_reader) = server_with_stalled_client();
        server.process.signal(name);
        eventually("a closed port", || std::net::TcpStream::connect(server.addr).err().ok_or("it is open"));
        server.process.signal_again(name);
        assert_eq!(server.process.wait_for_exit().code(), Some(code));
        assert!(!server.process.err.text().contains("did not finish within"), "{}", server.process.err.text());
    }
}

#[test]
fn server_listens_on_ipv6_dual_stack_and_localhost() {
    let server = serving_at("localhost:0", &[]);
    assert_eq!(server.addr.ip().to_string(), "127.0.0.1", "as every tool reads it");
    assert_echoes(&dial(server.addr), b"by name");
    let second = format!("localhost:{}", server.addr.port());
    echo(&["serve", "--listen", &second]).expect(6).expect_stderr(&[&second, "in use"]);
    assert_eq!(echo(&["send", &second, "by name"]).expect(0).stdout, "by name\n");
    if !has_ipv6() {
        return;
    }
    let server = serving_at("[::1]:0", &[]);
    assert!(server.addr.is_ipv6());
    assert_echoes(&dial(server.addr), b"six");
    let server = serving_at("[::]:0", &[]);
    for host in ["127.0.0.1", "::1"] {
        assert_echoes(&dial(SocketAddr::new(host.parse().unwrap(), server.addr.port())), host.as_bytes());
    }
    assert!(server.process.err.text().contains("other machines"), "{}", server.process.err.text());
}

#[test]
fn greeting_arrives_even_if_server_closes_immediately() {
    let server = serving(&["--greet", "Hello from server"]);
    let connection = dial(server.addr);
    assert_eq!(read_bytes(&connection, 17), b"Hello from server");
    assert_echoes(&connection, b"and an echo");
    let lines = serving(&["--greet", "Hello", "--frame", "lines"]);
    assert_eq!(read_bytes(&dial(lines.addr), 6), b"Hello\n");

    let greeting = "Hello from server. ".repeat(5_000);
    let server = serving(&["--greet", &greeting, "--hangup"]);
    let mut eager = dial(server.addr);
    let _ = eager.write_all(&[0; 50_000]); // the server never reads this, which can cause a TCP reset; the greeting must still arrive
    assert_eq!(read_text_until_closed(&eager), greeting);
    let end = server.process.out.event("disconnect");
    assert_eq!((&end["reason"], &end["bytes"]), (&"hangup".into(), &greeting.len().into()), "{end}");
    assert_eq!(read_text_until_closed(&dial(serving(&["--hangup"]).addr)), "");
}

#[test]
fn port_in_use_is_reported_with_hint() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let result = echo(&["serve", "--listen", &addr, "--json"]).expect(6).expect_stderr(&[&addr, "in use", "--listen"]);
    assert_eq!(result.json()["kind"], "local");
    let other = serving(&[]);
    echo(&["serve", "--listen", &other.addr.to_string()]).expect(6).expect_stderr(&["in use"]);
}

#[test]
fn unusable_listen_address_is_reported() {
    echo(&["serve", "--listen", "192.0.2.1:0"]).expect(6).expect_stderr(&["192.0.2.1:0", "an address of this machine"]);
    echo(&["serve", "--listen", "nosuchhost.invalid:0"]).expect(3).expect_stderr(&["nosuchhost.invalid:0", "name"]);
}

#[test]
fn usage_error_names_invalid_option() {
    for (arguments, words) in [
        (&["serve", "--max-conns", "0"] as &[_], &["--max-conns", "at least 1"] as &[_]),
        (&["serve", "--frame", "foo"], &["--frame", "raw", "lines", "length"]),
        (&["serve", "--max-frame", "0"], &["--max-frame"]),
        (&["serve", "--max-frame", "much"], &["--max-frame", "64KiB"]),
        (&["serve", "--max-frame", "1GiB"], &["--max-frame"]),
        (&["serve", "--idle-timeout", "0s"], &["--idle-timeout", "above zero"]),
        (&["serve", "--idle-timeout", "5"], &["--idle-timeout", "500ms"]),
        (&["serve", "--workers", "0"], &["--workers"]),
        (&["serve", "--listen", ":7000"], &["--listen", "HOST:PORT"]),
        (&[], &["serve", "send", "bench"]),
    ] {
        let result = echo(arguments).expect(2).expect_stderr(words);
        assert_eq!(result.stdout, "");
    }
}

#[test]
fn help_and_version_go_to_stdout() {
    for tool in [&["--help"] as &[_], &["serve", "--help"], &["send", "--help"], &["bench", "--help"]] {
        let help = echo(tool).expect(0);
        assert!(help.stdout.contains("Usage:") && help.stdout.contains("Examples:"), "{}", help.stdout);
        assert_eq!(help.stderr, "");
    }
    assert!(echo(&["--help"]).stdout.contains("Exit codes:"));
    assert_eq!(echo(&["--version"]).expect(0).stdout, format!("tcp-echo {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn server_writes_ready_file_and_notifies_systemd() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ready.json");
    let socket = dir.path().join("notify");
    std::fs::write(&file, "of an earlier life").unwrap();
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut command = tcp_echo();
    command.args(["serve", "--json", "--listen", "127.0.0.1:0", "--ready-file"]).arg(&file);
    command.env("NOTIFY_SOCKET", &socket);
    let mut server = Server::start(command);
    let ready: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
    assert_eq!(ready, server.ready);
    assert_eq!((&ready["tool"], &ready["pid"]), (&"tcp-echo".into(), &server.process.pid().into()));
    server.stop();
    for expected in ["READY=1", "STOPPING=1"] {
        let mut notification = [0; 100];
        let len = systemd.recv(&mut notification).unwrap();
        assert_eq!(&notification[..len], expected.as_bytes());
    }
    let mut text = tcp_echo();
    text.args(["serve", "--listen", "127.0.0.1:0", "--ready-file", "/no/such/ready"]);
    run(text).expect(6).expect_stderr(&["--ready-file", "/no/such/ready"]);
}

#[test]
fn server_prints_totals_on_sigusr1() {
    let mut command = tcp_echo();
    command.args(["serve", "--listen", "127.0.0.1:0"]);
    let mut server = Process::start(command);
    let ready = server.out.line_with("ready");
    let addr = ready.strip_prefix("tcp-echo ready on ").unwrap().parse().unwrap();
    let client = dial(addr);
    assert_echoes(&client, b"hello");
    server.signal("USR1");
    let line = server.out.line_with("1 connection (");
    assert!(line.starts_with("1 connection (1 open), 5 bytes, 0 rejected"), "{line}");
    drop(client);
    server.signal("INT");
    assert_eq!(server.wait_for_exit().code(), Some(0));
    assert_eq!(server.out.text().lines().count(), 3, "{}", server.out.text());

    let mut server = serving(&[]);
    server.process.signal("USR1");
    let interval = server.process.out.event("interval");
    assert_eq!((&interval["connections"], &interval["open"]), (&0.into(), &0.into()), "{interval}");
    assert_eq!(server.stop().code(), Some(0));
}

#[test]
fn server_exits_quietly_when_stdout_is_closed() {
    let mut command = tcp_echo();
    command.args(["serve", "--json", "--listen", "127.0.0.1:0"]);
    let mut server = Process::start_with_read_mode(command, ReadMode::OneLine);
    let ready: serde_json::Value = serde_json::from_str(&server.out.line_with("ready")).unwrap();
    let addr = ready["addr"].as_str().unwrap().parse().unwrap();
    eventually("the end", || match std::net::TcpStream::connect_timeout(&addr, WAIT_TIMEOUT) {
        Ok(_) => Err("it takes connections"),
        Err(_) => Ok(()),
    });
    assert_eq!(server.wait_for_exit().code(), Some(141));
    assert_eq!(server.err.text(), "");
}

#[test]
fn idle_server_exits_when_stdout_is_closed() {
    let mut command = tcp_echo();
    command.args(["serve", "--json", "--listen", "127.0.0.1:0"]);
    let mut server = Process::start_with_read_mode(command, ReadMode::OneLine);
    assert_eq!(server.wait_for_exit().code(), Some(141));
    assert_eq!(server.err.text(), "");
}

#[test]
fn echo_stays_intact_if_client_sends_during_shutdown() {
    let mut server = serving(&[]);
    let connection = dial(server.addr);
    let numbers = || (0u32..).flat_map(u32::to_be_bytes);
    let back = std::thread::scope(|scope| {
        scope.spawn(|| {
            // Keep data in flight until a write fails.
            let mut numbers = numbers();
            while (&connection).write_all(&numbers.by_ref().take(4000).collect::<Vec<_>>()).is_ok() {}
        });
        let mut back = read_bytes(&connection, 1 << 20);
        server.process.signal("TERM");
        let mut buffer = vec![0; 10_000];
        while let Ok(read @ 1..) = std::io::Read::read(&mut &connection, &mut buffer) {
            back.extend_from_slice(&buffer[..read]);
        }
        drop(connection.shutdown(Shutdown::Both)); // stops the writer thread if the server has not closed the connection
        back
    });
    assert!(numbers().take(back.len()).eq(back.iter().copied()), "what came back is not what was sent");
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
    let events = server.process.out.events();
    let summary = events.last().unwrap();
    assert_eq!(summary["bytes"], back.len(), "what was echoed arrives: {summary}");
}

#[test]
fn blocked_stdout_does_not_stall_clients() {
    // The server's stdout is a pipe, and the test reads only the first line from it.
    let (reader, writer) = std::io::pipe().unwrap();
    let mut command = tcp_echo();
    command.args(["serve", "--json", "--listen", "127.0.0.1:0"]).stdout(writer);
    let mut child = command.stderr(std::process::Stdio::null()).spawn().unwrap();
    drop(command);
    let mut line = String::new();
    let mut reader = std::io::BufReader::with_capacity(1, reader);
    std::io::BufRead::read_line(&mut reader, &mut line).unwrap();
    let ready: serde_json::Value = serde_json::from_str(&line).unwrap();
    let addr: SocketAddr = ready["addr"].as_str().unwrap().parse().unwrap();
    for _ in 0..1000 {
        drop(dial(addr)); // the server prints two events per connection, which eventually fill the pipe
    }
    let mut client = dial(addr);
    client.write_all(b"still there?").unwrap();
    assert_eq!(read_bytes(&client, 12), b"still there?");
    drop(client);
    for _ in 0..2 {
        crate::common::signal(child.id(), "TERM");
    }
    eventually("the end of the server", || match child.try_wait().unwrap() {
        Some(status) => Ok(status),
        None => Err("it runs"),
    });
}

#[test]
fn startup_fails_if_threads_cannot_be_created() {
    let mut command = with_file_limit(60);
    command.args(["serve", "--listen", "127.0.0.1:0", "--workers", "100"]);
    let result = run(command).expect(6).expect_stderr(&["cannot start 100 threads", "--workers", "ulimit -n"]);
    assert_eq!(result.stdout, "");
}
