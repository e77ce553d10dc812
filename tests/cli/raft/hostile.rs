//! Tests with hostile input: port scanners, wrong protocols, broken clients and fake peers. The node must respond or disconnect, and must
//! keep serving other clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tempfile::TempDir;

use crate::common::http::{self, Http, request, set_body};
use crate::common::{TestNode, WAIT_TIMEOUT, data_dir, eventually, node_in, raft_ctl, run, with_128_mib};

fn alone() -> (TestNode, TempDir) {
    let dir = data_dir();
    (TestNode::alone(dir.path()), dir)
}

/// Sends `bytes` and shuts down the write half. Returns all data received until the node closes the connection.
fn send_raw(node: &TestNode, bytes: &[u8]) -> Vec<u8> {
    start_raw(node, bytes).until_closed().unwrap_or_else(|error| panic!("still open after {bytes:?}: {error}"))
}

/// Sends `bytes` on a new connection, and shuts down its write half.
fn start_raw(node: &TestNode, bytes: &[u8]) -> Http {
    let mut connection = Http::connect(node.addr).unwrap();
    // Sending may fail, because the node may close the connection early.
    let _ = connection.send(bytes);
    let _ = connection.finish_sending();
    connection
}

/// Asserts that a write and a read succeed.
#[track_caller]
fn assert_serves(node: &TestNode) {
    node.set("still", "serving");
    assert_eq!(node.value("still").as_deref(), Some("serving"));
}

/// Appends a valid request.
fn before_valid_request(bytes: &[u8]) -> Vec<u8> {
    [bytes, &request("GET", "/health", &["connection: close"], b"")].concat()
}

fn status_of(response: &[u8]) -> Option<u16> {
    let text = std::str::from_utf8(response.get(..12)?).ok()?;
    text.strip_prefix("HTTP/1.1 ").or_else(|| text.strip_prefix("HTTP/1.0 "))?.parse().ok()
}

#[test]
fn non_http_input_is_rejected_or_disconnected() {
    let (node, _dir) = alone();
    let client_hello = b"\x16\x03\x01\x00\xc8\x01\x00\x00\xc4\x03\x03RANDOMRANDOMRANDOMRANDOMRANDOM12\x20";
    let inputs: [&[u8]; 12] = [
        b"",
        b"\n",
        b"\r\n\r\n",
        b"\0\0\0\0\0\0\0\0",
        b"\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        client_hello,
        b"EHLO mail.example\r\n",
        b"SSH-2.0-OpenSSH_9.9\r\n",
        b"PRX * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"GET\r\n\r\n",
        b"GET /status HTTP/9.9\r\n\r\n",
        b"GET http://[::1/ HTTP/1.1\r\n\r\n",
    ];
    for bytes in inputs {
        let response = send_raw(&node, bytes);
        let status = status_of(&response);
        assert!(response.is_empty() || status.is_some_and(|status| status < 500), "{bytes:?}: {response:?}");
        assert_serves(&node);
    }
}

#[test]
fn valid_request_is_answered_even_if_garbage_follows() {
    let (node, _dir) = alone();
    assert_eq!(status_of(&send_raw(&node, &before_valid_request(b"GARBAGE\r\n\r\n"))), Some(400));
    let mut connection = Http::connect(node.addr).unwrap();
    let write = request("POST", "/kv", &[], set_body("a", "1").as_bytes());
    connection.send([write.as_slice(), b"\0\0\r\n\r\n"].concat()).unwrap();
    connection.read_response(false).expect("the write took place, so it is acknowledged").expect(200);
    connection.read_response(false).unwrap().expect(400);
    let mut old = Http::connect(node.addr).unwrap();
    old.send("GET /health HTTP/1.0\r\n\r\nand more").unwrap();
    old.read_response(false).expect("an answer").expect(200);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test measures real time")]
fn truncated_request_has_no_effect() {
    let (node, _dir) = alone();
    let whole = request("POST", "/kv", &[], set_body("half", "x").as_bytes());
    let connections: Vec<_> = (0..whole.len()).map(|end| start_raw(&node, &whole[..end])).collect();
    let sent = Instant::now();
    for (end, mut connection) in connections.into_iter().enumerate() {
        let response = connection.until_closed().unwrap();
        let status = status_of(&response);
        assert!(
            response.is_empty() || status.is_some_and(|status| (400..500).contains(&status)),
            "{end}: {response:?}"
        );
        assert!(sent.elapsed() < Duration::from_secs(30), "{end}: closed only by the timeout for a request head");
    }
    assert_serves(&node);
    assert_eq!(node.value("half"), None);
}

#[test]
fn oversized_request_head_is_rejected() {
    let (node, _dir) = alone();
    let long = "x".repeat(200 << 10);
    let many = (0..500).map(|number| format!("x-{number}: y\r\n")).collect::<String>();
    let heads = [
        format!("GET /kv/{long} HTTP/1.1\r\nhost: localhost\r\n\r\n"),
        format!("GET /status HTTP/1.1\r\nhost: localhost\r\nx-long: {long}\r\n\r\n"),
        format!("GET /status HTTP/1.1\r\nhost: localhost\r\n{many}\r\n"),
        format!("GET /status HTTP/1.1\r\n{long}"),
        long,
    ];
    for head in heads {
        let response = send_raw(&node, head.as_bytes());
        let status = status_of(&response);
        let text = String::from_utf8_lossy(&response);
        assert!(response.is_empty() || status.is_some_and(|status| (400..500).contains(&status)), "{text}");
        assert_serves(&node);
    }
}

#[test]
fn idle_connections_do_not_block_other_clients() {
    let (node, _dir) = alone();
    let silent: Vec<_> = (0..500).map(|_| Http::connect(node.addr).unwrap()).collect();
    assert_serves(&node);
    drop(silent);
    assert_serves(&node);
}

#[test]
fn connections_beyond_open_file_limit_get_503() {
    let dir = data_dir();
    let inner = node_in(dir.path(), "n1");
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 64; exec \"$@\"", "sh"]).arg(inner.get_program()).args(inner.get_args());
    let node = TestNode::start(command);
    node.wait_healthy();
    let crowd: Vec<_> = (0..100).map(|_| Http::connect(node.addr).unwrap()).collect();
    let mut late = TcpStream::connect(node.addr).unwrap();
    late.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut response = String::new();
    late.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 503 ") && response.contains("too many connections"), "{response}");
    drop(crowd);
    // The node needs a moment to notice the closed connections.
    eventually("room for others", || {
        let response = http::send_request(node.addr, "GET", "/status", "").map_err(|error| error.to_string())?;
        if response.status == 200 { Ok(()) } else { Err(response.status.to_string()) }
    });
    assert_serves(&node);
}

// Memory limits

/// Runs `check` while a client that does not read its response holds all response memory of a small node. The node disconnects such a
/// client after 20 s, so each check gets a new one.
fn with_slow_reader<T>(node: &TestNode, check: impl FnOnce() -> T) -> T {
    let mut status = [0; 12];
    let mut reader = TcpStream::connect(node.addr).unwrap();
    reader.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    reader.write_all(&request("GET", "/kv/large", &[], b"")).unwrap();
    reader.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    check()
}

#[test]
#[ignore = "slow"]
fn write_is_acknowledged_even_if_response_memory_is_full() {
    let dir = data_dir();
    let Some(node) = with_128_mib(&node_in(dir.path(), "n1")).map(TestNode::start) else { return };
    node.wait_healthy();
    // This value produces a response of 6 MiB, which exceeds both the node's response memory and the socket's buffers.
    node.request("POST", "/kv", &format!(r#"{{"key":"large","value":"{}"}}"#, "\\u0000".repeat(1 << 20))).expect(200);

    let value = "v".repeat(100_000);
    with_slow_reader(&node, || {
        assert_eq!(node.request("POST", "/kv", &set_body("new", &value)).expect(200).json()["value"], value);
        assert_eq!(node.get("/kv/new").expect(503).error(), "overloaded");
    });
    // The response reports the failed condition, but omits the current value.
    let create = r#"{"key":"new","value":"x","if_value":null}"#;
    let again = with_slow_reader(&node, || node.request("POST", "/kv", create).expect(412).json());
    let expected =
        serde_json::json!({ "error": "condition failed", "key": "new", "value": null, "version": 2, "omitted": true });
    assert_eq!(again, expected);
    let mut ctl = raft_ctl();
    ctl.args(["--nodes", &node.addr.to_string(), "set", "new", "x", "--if-absent"]);
    with_slow_reader(&node, || run(ctl).expect(1).expect_stderr(&["condition failed", "new is at version 2"]));
    with_slow_reader(&node, || {
        node.request("POST", "/kv", &set_body("small", "x")).expect(200);
        node.request("DELETE", "/kv/new", "").expect(200);
    });
}

#[test]
#[ignore = "slow"]
fn stalled_uploads_do_not_block_smaller_requests() {
    // The node has 128 MiB of memory for request bodies. 93 bodies of this size fill it almost exactly.
    const SENT: usize = (128 << 20) / 93;
    let (node, _dir) = alone();

    let begin = r#"{"key":"large","value":"v""#;
    let body = begin.to_owned() + &" ".repeat(SENT - begin.len());
    let end = "}";
    let head = format!("POST /kv HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n", body.len() + end.len());
    let mut unfinished: Vec<_> = (0..100)
        .map(|_| {
            let mut connection = Http::connect(node.addr).unwrap();
            let _ = connection.send(&head).and_then(|()| connection.send(&body)); // the node may reject the request early
            connection
        })
        .collect();
    for size in [100, 20_000, 100_000, 1 << 20] {
        node.set("size", &"v".repeat(size));
        assert_eq!(node.value("size").map(|value| value.len()), Some(size));
    }
    // The uploads that the node accepted can still complete. The node rejected the others because it was overloaded.
    // End all uploads first: the node's limit of 20 s for a body also runs while it parses the other bodies.
    for connection in &mut unfinished {
        let _ = connection.send(end);
    }
    let mut finished = 0;
    let mut refused = 0;
    for connection in &mut unfinished {
        match connection.read_response(false) {
            Ok(response) if response.status == 200 => finished += 1,
            Ok(response) => {
                assert!(response.clone().expect(503).error().contains("overloaded"), "{response:?}");
                refused += 1;
            }
            Err(_) => {} // the node disconnected this client during the upload
        }
    }
    assert!(finished >= 85 && refused >= 1, "{finished} finished, {refused} refused");
}

/// A peer must be able to reconnect even if idle clients occupy all connection slots.
#[test]
fn node_reserves_connections_for_peers_and_monitoring() {
    for files in [64, 128] {
        let dir = data_dir();
        let inner = node_in(dir.path(), "n1");
        let mut command = Command::new("sh");
        command.args(["-c", &format!("ulimit -n {files}; exec \"$@\""), "sh"]);
        command.arg(inner.get_program()).args(inner.get_args()).args([
            "--peer",
            "n2=127.0.0.1:1",
            "--peers-have-no-data",
        ]);
        let node = TestNode::start(command);
        // Occupy all connection slots, including those reserved for peers. Half of the clients pose as peers by starting a `/peer` request.
        let crowd = (0..files).map(|number| {
            let mut connection = Http::connect(node.addr).unwrap();
            if number % 2 == 0 {
                connection.send("GET /peer HTTP/1.1\r\n").unwrap();
            }
            connection
        });
        let crowd: Vec<_> = crowd.collect();
        for _ in 0..files / 4 {
            node.get("/metrics").expect(200);
            assert_eq!(node.get("/health").expect(503).json()["status"], "no leader");
            let headers = handshake(&["netbelt-from: n2", "netbelt-to: n1"]);
            dial(&node, &headers).1.expect(101);
        }
        for path in ["/status", "/healthy", "/kv/x", "/peers"] {
            assert_eq!(node.get(path).expect(503).error(), "too many connections");
        }
        assert_eq!(node.request("POST", "/kv", &set_body("a", "b")).expect(503).error(), "too many connections");
        drop(crowd);
        eventually("a place", || match node.get("/status").status {
            200 => Ok(()),
            status => Err(status),
        });
    }
}

// Peer connections

/// Starts a node whose only peer, `n2`, is not running.
fn member() -> (TestNode, TempDir) {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--peer", "n2=127.0.0.1:1", "--peers-have-no-data"]);
    (TestNode::start(command), dir)
}

/// The headers of a valid handshake, without the names of the two nodes.
const UPGRADE: [&str; 5] = [
    "connection: upgrade",
    "upgrade: netbelt-raft/2",
    "netbelt-incarnation: 0123456789abcdef",
    "netbelt-starts: 1 0123456789abcdef",
    "netbelt-state: begun",
];

fn handshake<'a>(names: &[&'a str]) -> Vec<&'a str> {
    [&UPGRADE, names].concat()
}

fn dial(node: &TestNode, headers: &[&str]) -> (Http, http::Response) {
    let mut connection = Http::connect(node.addr).unwrap();
    let response = connection.request("GET", "/peer", headers, b"").unwrap();
    (connection, response)
}

#[test]
fn invalid_peer_handshake_is_rejected_with_reason() {
    let (node, _dir) = member();
    let rows: [(&[&str], u16, &str); 12] = [
        (&[], 426, "netbelt-raft/2"),
        (&["connection: upgrade", "upgrade: websocket"], 426, "netbelt-raft/2"),
        (&["connection: upgrade", "upgrade: netbelt-raft/3"], 426, "netbelt-raft/2"),
        (&UPGRADE, 400, "are required"),
        (&handshake(&["netbelt-from: n2"]), 400, "are required"),
        (&handshake(&["netbelt-from: n9", "netbelt-to: n1"]), 403, "n9 is not a member"),
        (&handshake(&["netbelt-from: n1", "netbelt-to: n1"]), 403, "n1 is not a peer of itself"),
        (&handshake(&["netbelt-from: n2", "netbelt-to: n7"]), 421, "this is n1, not n7"),
        (&[UPGRADE[0], UPGRADE[1], "netbelt-from: n2", "netbelt-to: n1"], 400, "the incarnation"),
        (&[UPGRADE[0], UPGRADE[1], UPGRADE[2], "netbelt-from: n2", "netbelt-to: n1"], 400, "boot history"),
        (
            &[UPGRADE[0], UPGRADE[1], "netbelt-starts: 7", UPGRADE[2], "netbelt-from: n2", "netbelt-to: n1"],
            400,
            "boot history",
        ),
        (
            &[UPGRADE[0], UPGRADE[1], "netbelt-incarnation: 7", UPGRADE[3], "netbelt-from: n2", "netbelt-to: n1"],
            400,
            "the incarnation",
        ),
    ];
    for (headers, status, why) in rows {
        let (_, response) = dial(&node, headers);
        assert!(response.clone().expect(status).error().contains(why), "{headers:?}: {response:?}");
    }
    node.get("/status").expect(200);
}

#[test]
fn node_disconnects_peer_after_invalid_frame() {
    let (node, _dir) = member();
    let before = node.peak_memory();
    let frame = |content: &[u8]| [&(content.len() as u32).to_be_bytes(), content].concat();
    let nonsense: [Vec<u8>; 8] = [
        u32::MAX.to_be_bytes().to_vec(),
        (1u32 << 30).to_be_bytes().to_vec(),
        frame(b""),
        frame(b"\x07what version seven says"),
        frame(b"\x01"),
        frame(b"\x01\xee\xee\xee\xee\xee\xee\xee"),
        frame(&[b"\x01\x01".as_slice(), &[0xff; 64]].concat()),
        b"GET /status HTTP/1.1\r\n\r\n".to_vec(),
    ];
    for bytes in &nonsense {
        let headers = handshake(&["netbelt-from: n2", "netbelt-to: n1"]);
        let (mut connection, response) = dial(&node, &headers);
        response.expect(101);
        connection.send(bytes).unwrap();
        assert_eq!(connection.until_closed().expect("it hangs up"), b"", "{bytes:?}");
        node.get("/status").expect(200);
    }
    // Repeatedly send an invalid frame in the same packet as the HTTP upgrade request.
    for _ in 0..100 {
        let headers = handshake(&["netbelt-from: n2", "netbelt-to: n1"]);
        let mut connection = Http::connect(node.addr).unwrap();
        connection.send([request("GET", "/peer", &headers, b""), nonsense[0].clone()].concat()).unwrap();
        connection.until_closed().expect("it hangs up");
    }
    let grown = node.peak_memory().saturating_sub(before);
    assert!(grown < 10 << 20, "{grown} bytes more");
    node.get("/status").expect(200);
    assert!(node.process.err.text().contains("disconnected n2"), "{}", node.process.err.text());
}

#[test]
fn node_survives_peers_that_stall_mid_frame() {
    let (node, _dir) = member();
    let headers = handshake(&["netbelt-from: n2", "netbelt-to: n1"]);
    let mut open = Vec::new();
    for _ in 0..50 {
        let (mut connection, response) = dial(&node, &headers);
        response.expect(101);
        connection.send(b"\x00\x30\x00\x00\x01half").unwrap();
        open.push(connection);
    }
    node.get("/status").expect(200);
    drop(open);
    node.get("/status").expect(200);
}

// Fuzzing

/// Returns the valid requests that the fuzz test mutates.
fn templates() -> Vec<Vec<u8>> {
    let body = set_body("key", "value");
    vec![
        request("POST", "/kv", &["content-type: application/json"], body.as_bytes()),
        request("POST", "/kv", &["if-match: \"1\""], body.as_bytes()),
        request("POST", "/kv", &["if-none-match: *", "expect: 100-continue"], body.as_bytes()),
        request("POST", "/kv", &[], br#"{"key":"k","value":"v","if_value":null}"#),
        b"POST /kv HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n17\r\n{\"key\":\"k\",\"value\":\"v\"}\r\n0\r\n\r\n".to_vec(),
        request("GET", "/kv/a%20key?consistency=stale", &["range: bytes=0-1"], b""),
        request("GET", "/kv?prefix=k&after=a&limit=10", &["accept: */*"], b""),
        request("DELETE", "/kv/key", &["connection: keep-alive"], b""),
        request("HEAD", "/kv/key", &[], b""),
        request("GET", "/status", &["connection: close"], b""),
        request("GET", "/peer", &handshake(&["netbelt-from: n2", "netbelt-to: n1"]), b""),
        b"GET /health HTTP/1.0\r\n\r\n".to_vec(),
    ]
}

/// Randomly changes, removes, inserts or duplicates a few bytes.
fn mutate(mut bytes: Vec<u8>, rng: &mut ChaCha8Rng) -> Vec<u8> {
    const INSERTIONS: [&[u8]; 10] = [
        b"\r\n",
        b"\0",
        b"\xff",
        b":",
        b" ",
        b"%",
        b"%00",
        b"content-length: 5\r\n",
        b"\r\n\r\n",
        b"99999999999999999999",
    ];
    for _ in 0..=rng.next_u32() % 4 {
        let at = rng.next_u32() as usize % bytes.len().max(1);
        let end = (at + 1 + rng.next_u32() as usize % 20).min(bytes.len());
        match rng.next_u32() % 6 {
            0 if !bytes.is_empty() => bytes[at] = rng.next_u32() as u8,
            1 if !bytes.is_empty() => bytes[at] ^= 1 << (rng.next_u32() % 8),
            2 => drop(bytes.drain(at..end)),
            3 => bytes
                .splice(at..at, INSERTIONS[rng.next_u32() as usize % INSERTIONS.len()].iter().copied())
                .for_each(drop),
            4 => bytes.extend_from_within(at..end),
            _ => bytes.truncate(end),
        }
    }
    bytes
}

#[test]
fn mutated_requests_never_cause_5xx() {
    const SEED: u64 = 20_260_101;
    let (node, _dir) = alone();
    let mut rng = ChaCha8Rng::seed_from_u64(SEED);
    let templates = templates();
    let mut answered = 0;
    let send = |_| {
        let template = templates[rng.next_u32() as usize % templates.len()].clone();
        let bytes = mutate(template, &mut rng);
        (start_raw(&node, &before_valid_request(&bytes)), bytes)
    };
    let sent: Vec<_> = (0..300).map(send).collect();
    for (number, (mut connection, bytes)) in sent.into_iter().enumerate() {
        let response = connection.until_closed().unwrap();
        let text = String::from_utf8_lossy(&response);
        let statuses: Vec<_> = text.split("HTTP/1.").skip(1).map(|rest| rest.get(2..5).unwrap_or("cut")).collect();
        assert!(
            statuses.iter().all(|status| matches!(status.as_bytes()[0], b'1'..=b'4')),
            "request {number} of seed {SEED}: {:?}\nanswer: {text}",
            String::from_utf8_lossy(&bytes)
        );
        answered += statuses.len();
    }
    assert!(answered > 50, "many of them get an answer, these got {answered}");
    assert_serves(&node);
}
