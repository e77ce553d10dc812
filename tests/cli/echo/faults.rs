//! Tests the fault injection of `tcp-echo serve`: `--delay`, `--drop` and `--reset`.

use std::io::{ErrorKind, Write};
use std::net::Shutdown;
use std::time::{Duration, Instant};

use super::{LIGHT_LOAD, dial, echo, read_bytes, read_until_closed, serving};
use crate::common::{Server, eventually};

/// Sends numbered lines and returns the numbers that the server echoes before it closes the connection.
fn echoed_numbers(server: &Server, lines: usize) -> Vec<usize> {
    let mut client = dial(server.addr);
    let all: String = (0..lines).map(|number| format!("{number}\n")).collect();
    client.write_all(all.as_bytes()).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    String::from_utf8(read_until_closed(&client).unwrap()).unwrap().lines().map(|line| line.parse().unwrap()).collect()
}

#[test]
#[expect(clippy::disallowed_methods, reason = "it is about time")]
fn delays_of_replies_do_not_add_up() {
    let server = serving(&["--frame", "lines", "--delay", "300ms"]);
    let mut client = dial(server.addr);
    let start = Instant::now();
    for _ in 0..500 {
        client.write_all(b"x\n").unwrap(); // each write is a separate packet
    }
    read_bytes(&client, 2);
    assert!(start.elapsed() >= Duration::from_millis(300), "{:?}", start.elapsed());
    read_bytes(&client, 998);
    assert!(start.elapsed() < Duration::from_secs(100), "one after the other they take 150 s: {:?}", start.elapsed());
    assert_eq!(echoed_numbers(&server, 1000), (0..1000).collect::<Vec<_>>(), "all come, in order, before it closes");
}

#[test]
fn same_seed_drops_same_messages() {
    let drops = |seed: &str| {
        let server = serving(&["--frame", "lines", "--drop", "20%", "--seed", seed]);
        let connections = [echoed_numbers(&server, 1000), echoed_numbers(&server, 1000)];
        assert!(
            connections.iter().all(|numbers| (700..900).contains(&numbers.len()) && numbers.is_sorted()),
            "{connections:?}"
        );
        assert_ne!(connections[0], connections[1], "each connection has its own");
        connections
    };
    assert_eq!(drops("7"), drops("7"));
    assert_ne!(drops("7"), drops("8"));
}

#[test]
fn logged_seed_reproduces_message_drops() {
    let first = serving(&["--frame", "lines", "--drop", "50%"]);
    let line = first.process.err.line_with("--seed ");
    let seed = line.split("--seed ").nth(1).unwrap().split(' ').next().unwrap();
    let second = serving(&["--frame", "lines", "--drop", "50%", "--seed", seed]);
    assert_eq!(echoed_numbers(&first, 200), echoed_numbers(&second, 200));
}

#[test]
fn resets_are_injected_only_on_active_connections() {
    let server = serving(&["--frame", "lines", "--reset", "100%"]);
    let silent = dial(server.addr);
    for _ in 0..20 {
        let mut client = dial(server.addr);
        client.write_all(b"hello\n").unwrap();
        assert_eq!(read_until_closed(&client).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
    let ends = eventually("the ends", || {
        let events = server.process.out.events();
        let ends: Vec<_> = events.into_iter().filter(|event| event["event"] == "disconnect").collect();
        if ends.len() == 20 { Ok(ends) } else { Err(ends.len()) }
    });
    assert!(ends.iter().all(|end| end["reason"] == "reset"), "{ends:?}");
    silent.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_until_closed(&silent).unwrap(), b"");
}

#[test]
fn client_reports_injected_faults() {
    let server = serving(&["--drop", "100%"]);
    let addr = server.addr.to_string();
    let twice = ["send", &addr, "hello", "--count", "2", "--timeout", "200ms"];
    echo(&twice).expect(124).expect_stderr(&["echoed 0 of 5 bytes, then sent nothing for 200ms"]);
    echo(&["send", &addr, "hello"]).expect(5).expect_stderr(&["echoed 0 of 5 bytes, then the connection was closed"]);
    let server = serving(&["--reset", "100%"]);
    echo(&["send", &server.addr.to_string(), "hello"]).expect(5).expect_stderr(&["0 of 5 bytes", "reset"]);
    let server = serving(&["--frame", "lines", "--reset", "50%", "--seed", "1"]);
    let load = ["bench", &server.addr.to_string(), "--frame", "lines", "--conns", "2", "--json"];
    let result = echo(&[&load[..], &LIGHT_LOAD].concat()).expect(1).expect_stderr(&["error"]);
    assert!(result.stdout.contains("reset"), "{}", result.stdout);
}

#[test]
fn server_sends_delayed_replies_after_sigterm() {
    let mut server = serving(&["--frame", "lines", "--delay", "500ms"]);
    let mut client = dial(server.addr);
    client.write_all(b"late\n").unwrap();
    server.process.out.event("connect");
    server.process.signal("TERM");
    assert_eq!(read_until_closed(&client).unwrap(), b"late\n");
    drop(client);
    assert_eq!(server.process.wait_for_exit().code(), Some(0));
}

#[test]
fn client_is_disconnected_if_it_never_reads() {
    let server = serving(&["--delay", "1ms", "--idle-timeout", "1s"]);
    let mut client = dial(server.addr);
    while client.write_all(&[b'x'; 1 << 16]).is_ok() {} // until the server has closed the connection
    assert_eq!(server.process.out.event("disconnect")["reason"], "idle");
}

#[test]
fn huge_delay_does_not_panic() {
    let server = serving(&["--delay", "500000000000y"]);
    echo(&["send", &server.addr.to_string(), "hello", "--timeout", "200ms"])
        .expect(124)
        .expect_stderr(&["sent nothing for 200ms"]);
}

#[test]
fn invalid_percentages_are_rejected() {
    for (option, value) in
        [("--drop", "200%"), ("--drop", "-1%"), ("--reset", "1"), ("--reset", "nan%"), ("--drop", "%")]
    {
        echo(&["serve", &format!("{option}={value}")]).expect(2).expect_stderr(&[
            option,
            "from 0% to 100%",
            "such as 1%",
        ]);
    }
}

#[test]
fn option_is_rejected_if_it_would_have_no_effect() {
    for (options, words) in [
        (&["--discard", "--delay", "1s"] as &[_], &["--discard", "--delay"] as &[_]),
        (&["--hangup", "--drop", "1%"], &["--hangup", "--drop"]),
        (&["--hangup", "--discard"], &["--hangup", "--discard"]),
        (&["--seed", "7"], &["--seed", "--drop", "--reset"]),
        (&["--delay", "1s", "--seed", "7"], &["--seed", "--drop", "--reset"]),
    ] {
        echo(&[&["serve"], options].concat()).expect(2).expect_stderr(words);
    }
}
