//! Tests that misbehaving clients do not disturb the server.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{
    assert_echoes, dial, peak_memory, processor_time, read_bytes, read_text_until_closed, read_until_closed, reset,
    serving, serving_with_file_limit, with_length,
};
use crate::common::{Server, WAIT_TIMEOUT, eventually, within};

/// Waits for the server's `disconnect` event for `connection`, and returns the event.
#[track_caller]
fn disconnect_event(server: &Server, connection: &TcpStream) -> serde_json::Value {
    let peer = connection.local_addr().unwrap().to_string();
    eventually("a disconnect", || {
        let events = server.process.out.events();
        let end = events.into_iter().find(|event| event["event"] == "disconnect" && event["peer"] == peer.as_str());
        end.ok_or_else(|| server.process.out.text())
    })
}

#[test]
fn huge_length_prefix_is_rejected_without_allocating() {
    let server = serving(&["--frame", "length"]);
    let good = dial(server.addr);
    assert_echoes(&good, &with_length(b"good"));
    let before = server.peak_memory();
    for (prefix, len) in [(u32::MAX, "4294967295"), (1 << 31, "2147483648"), ((1 << 20) + 1, "1048577")] {
        for _ in 0..50 {
            let mut bad = dial(server.addr);
            bad.write_all(&[&prefix.to_be_bytes(), b"and some".as_slice()].concat()).unwrap();
            let why = format!("tcp-echo: a frame of {len} bytes exceeds the limit of 1048576");
            assert_eq!(read_until_closed(&bad).unwrap(), with_length(why.as_bytes()));
        }
    }
    let grown = server.peak_memory().saturating_sub(before);
    assert!(grown < 10 << 20, "{grown} bytes more");
    assert_echoes(&good, &with_length(b"still good"));
}

#[test]
fn server_stops_echoing_at_oversized_frame() {
    let line = |len| [vec![b'x'; len], b"\n".to_vec()].concat();
    let framed = |len| with_length(&vec![b'x'; len]);
    let why = |len| format!("tcp-echo: a frame of {len} bytes exceeds the limit of 64");
    for (framing, good, bad, notice) in [
        ("lines", line(64), line(65), format!("{}\n", why(65)).into_bytes()),
        ("lines", line(64), line(1_000), format!("{}\n", why(1_000)).into_bytes()),
        ("length", framed(64), framed(65), with_length(why(65).as_bytes())),
    ] {
        let server = serving(&["--frame", framing, "--max-frame", "64"]);
        let other = dial(server.addr);
        assert_echoes(&other, &good);
        let mut connection = dial(server.addr);
        connection.write_all(&[good.as_slice(), &good, &bad, &good].concat()).unwrap();
        assert_eq!(read_until_closed(&connection).unwrap(), [good.as_slice(), &good, &notice].concat(), "{framing}");
        let error = server.process.out.event("error");
        let end = disconnect_event(&server, &connection);
        assert_eq!((&error["kind"], &error["connection"]), (&"peer".into(), &end["connection"]), "{error}");
        assert!(error["message"].as_str().unwrap().contains("exceeds the limit of 64"), "{error}");
        assert_eq!((&end["reason"], &end["frames"]), (&"protocol".into(), &2.into()), "{end}");
        assert_echoes(&other, &good);
    }
}

#[test]
fn unterminated_line_is_rejected_once_it_exceeds_limit() {
    let server = serving(&["--frame", "lines", "--max-frame", "64"]);
    let mut endless = dial(server.addr);
    assert_echoes(&endless, b"short\n");
    endless.write_all(&[b'x'; 65]).unwrap();
    assert_eq!(read_text_until_closed(&endless), "tcp-echo: a frame of 65 bytes exceeds the limit of 64\n");
}

#[test]
fn client_reset_does_not_affect_other_clients() {
    let server = serving(&["--frame", "length"]);
    let good = dial(server.addr);
    let mut last = None;
    for number in 0..100 {
        let mut bad = dial(server.addr);
        match number % 4 {
            0 => {}
            1 => bad.write_all(b"\0\0").unwrap(),
            2 => bad.write_all(&with_length(b"cut off in the middle")[..10]).unwrap(),
            _ => bad.write_all(&with_length(&[0; 60_000])).unwrap(),
        }
        last = bad.local_addr().ok();
        reset(bad);
        assert_echoes(&good, &with_length(b"good"));
    }
    let last = last.unwrap().to_string();
    eventually("all of them to end", || {
        let ends = server.process.out.events().into_iter().filter(|event| event["event"] == "disconnect");
        let ends: Vec<_> = ends.collect();
        let kinds = ends.iter().all(|end| ["broken", "closed"].contains(&end["reason"].as_str().unwrap()));
        assert!(kinds, "{ends:?}");
        if ends.len() == 100 { Ok(()) } else { Err(format!("{} ended, of {last} too?", ends.len())) }
    });
}

#[test]
#[ignore = "slow"]
fn thousand_simultaneous_connections_are_all_served() {
    let server = serving(&[]);
    let clients: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..8).map(|_| scope.spawn(|| (0..125).map(|_| dial(server.addr)).collect::<Vec<_>>())).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    for (number, mut client) in clients.iter().enumerate() {
        client.write_all(&number.to_be_bytes()).unwrap();
    }
    for (number, client) in clients.iter().enumerate() {
        assert_eq!(read_bytes(client, 8), number.to_be_bytes());
    }
    assert_echoes(&dial(server.addr), b"one more");
    drop(clients);
    eventually("all to leave", || {
        let left = server.process.out.text().matches(r#""event":"disconnect""#).count();
        if left == 1_001 { Ok(()) } else { Err(left) }
    });
}

#[test]
fn server_does_not_busy_loop_at_open_file_limit() {
    let server = serving_with_file_limit(40, &[]);
    let served = dial(server.addr);
    assert_echoes(&served, b"before");
    let crowd: Vec<_> = (0..80).map(|_| dial(server.addr)).collect();
    server.process.err.line_with("cannot accept connections");
    let before = processor_time(&server.process);
    // The server cannot accept the last client until others disconnect, so this read waits for the 600 ms timeout.
    crowd[79].set_read_timeout(Some(Duration::from_millis(600))).unwrap();
    let _ = (&crowd[79]).read(&mut [0]);
    let busy = processor_time(&server.process) - before;
    assert!(busy < Duration::from_millis(150), "{busy:?} of processor time while nothing can be done");
    assert_echoes(&served, b"meanwhile");
    assert_eq!(server.process.err.text().matches("cannot accept").count(), 1, "{}", server.process.err.text());
    drop(crowd);
    eventually("room again", || {
        let mut client = dial(server.addr);
        client.write_all(b"after").unwrap();
        let response = read_bytes(&client, 5);
        if response == b"after" { Ok(()) } else { Err(format!("{response:?}")) }
    });
    assert_echoes(&served, b"after");
}

#[test]
#[ignore = "slow"]
fn incomplete_frames_cannot_exhaust_server_memory() {
    let server = serving(&["--frame", "length", "--max-frame", "64MiB"]);
    let block = [&(60u32 << 20).to_be_bytes(), vec![0; 59 << 20].as_slice()].concat();
    let mut crowd = Vec::new();
    let refused = loop {
        assert!(crowd.len() < 10, "nobody is refused");
        let mut connection = dial(server.addr);
        let all = connection.write_all(&block);
        connection.set_read_timeout(Some(Duration::from_millis(if crowd.len() < 4 { 1 } else { 1_000 }))).unwrap();
        match connection.peek(&mut [0]) {
            Ok(_) => break connection,
            Err(error) => assert!(
                all.is_ok() && matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
                "{error}"
            ),
        }
        crowd.push(connection);
    };
    refused.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let notice = read_bytes(&refused, 70);
    let notice = String::from_utf8_lossy(&notice);
    assert!(notice.contains("all 268435456 bytes"), "{notice}");
    assert!(crowd.len() >= 4, "{} were taken", crowd.len());
    let peak = peak_memory(&server.process);
    assert!(peak < 340 << 20, "{peak} bytes");
    crowd.pop().unwrap().shutdown(Shutdown::Both).unwrap();
    eventually("room for another frame", || {
        let another = dial(server.addr);
        let frame = with_length(&vec![1; 20 << 20]);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let _ = (&another).write_all(&frame); // the server may reject this frame too
            });
            let mut back = vec![0; frame.len()];
            let read = (&another).read_exact(&mut back);
            if read.is_ok() && back == frame { Ok(()) } else { Err("refused") }
        })
    });
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Connect,
    Prefix(u32),
    PartialFrame,
    Flood,
    Garbage(u64),
    HalfClose,
    Reset,
    Close,
}

fn act() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => Just(Action::Connect),
        1 => prop_oneof![Just(u32::MAX), Just(0), any::<u32>()].prop_map(Action::Prefix),
        1 => Just(Action::PartialFrame),
        1 => Just(Action::Flood),
        2 => any::<u64>().prop_map(Action::Garbage),
        1 => Just(Action::HalfClose),
        1 => Just(Action::Reset),
        1 => Just(Action::Close),
    ]
}

/// Performs one client action on the connection with index `on % open.len()`. Ignores write errors.
fn perform(act: Action, on: usize, server: &Server, open: &mut Vec<TcpStream>) {
    if let Action::Connect = act {
        open.push(dial(server.addr));
        return;
    }
    let Some(on) = on.checked_rem(open.len()) else { return };
    open[on].set_write_timeout(Some(Duration::from_millis(1))).unwrap();
    let _ = match act {
        Action::Connect => Ok(()),
        Action::Prefix(len) => open[on].write_all(&len.to_be_bytes()),
        Action::PartialFrame => open[on].write_all(b"\0\0\x01\0half"),
        Action::Flood => open[on].write_all(&b"\0\0\0\x02x\n".repeat(20_000)), // the client never reads the replies
        Action::Garbage(seed) => open[on].write_all(&super::random_bytes(seed, 300)),
        Action::HalfClose => open[on].shutdown(Shutdown::Write),
        Action::Reset => {
            reset(open.swap_remove(on));
            Ok(())
        }
        Action::Close => {
            drop(open.swap_remove(on));
            Ok(())
        }
    };
}

#[test]
#[ignore = "slow"]
fn random_hostile_clients_do_not_disturb_normal_client() {
    for (framing, hello) in
        [("raw", b"hello".to_vec()), ("lines", b"hello\n".to_vec()), ("length", with_length(b"hello"))]
    {
        let server = serving(&["--frame", framing, "--max-frame", "1000", "--max-conns", "200"]);
        let good = dial(server.addr);
        let config = ProptestConfig {
            cases: 24,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        };
        proptest!(config, |(acts in proptest::collection::vec((act(), any::<usize>()), 1..60))| {
            let mut open = Vec::new();
            for (act, on) in acts {
                perform(act, on, &server, &mut open);
                assert_echoes(&good, &hello);
            }
        });
        let log = server.process.err.text();
        assert!(log.lines().count() <= 1 && log.lines().all(|line| line.ends_with("-v logs further cases")), "{log}");
        drop(good);
        within(WAIT_TIMEOUT, "all of them to end", || {
            let text = server.process.out.text();
            let count = |name: &str| text.matches(&format!(r#""event":"{name}""#)).count();
            if count("connect") == count("disconnect") { Ok(()) } else { Err(count("disconnect")) }
        });
    }
}

#[test]
fn rejected_connections_do_not_disturb_accepted_client() {
    let server = serving(&["--max-conns", "1", "--frame", "lines"]);
    let inside = dial(server.addr);
    assert_echoes(&inside, b"inside\n");
    let crowd: Vec<_> = (0..300).map(|_| dial(server.addr)).collect();
    assert_echoes(&inside, b"inside\n");
    let notified_count = crowd
        .iter()
        .filter(|client| read_text_ignoring_errors(client).contains("too many connections (limit 1)"))
        .count();
    assert!(notified_count >= 64, "{notified_count} of 300 were told why");
    eventually("all to be counted", || {
        let rejects = server.process.out.text().matches(r#""event":"reject""#).count();
        if rejects == 300 { Ok(()) } else { Err(rejects) }
    });
    assert_echoes(&inside, b"inside\n");
}

/// Reads text until the connection ends, and ignores errors. The text is empty if the server disconnects without a message.
fn read_text_ignoring_errors(client: &TcpStream) -> String {
    let mut text = String::new();
    let _ = (&*client).read_to_string(&mut text);
    text
}

#[test]
fn server_survives_http_request_and_port_scan() {
    let server = serving(&["--frame", "lines", "--max-frame", "100"]);
    let mut browser = dial(server.addr);
    browser.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").unwrap();
    browser.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_text_until_closed(&browser), "GET / HTTP/1.1\r\nhost: x\r\n\r\n");
    for _ in 0..100 {
        drop(dial(server.addr));
    }
    assert_echoes(&dial(server.addr), b"well\n");
}
