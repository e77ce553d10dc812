//! Tests of `GET /watch` and `raft-ctl watch`.

use std::assert_matches;
use std::io::{self, ErrorKind, Read};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Value, json};

use crate::common::cluster::Cluster;
use crate::common::http::{self, Http};
use crate::common::{Process, ReadMode, TestNode, data_dir, node_in, raft_ctl, run};

fn alone() -> (TestNode, tempfile::TempDir) {
    let dir = data_dir();
    (TestNode::alone(dir.path()), dir)
}

/// Starts a node that keeps, even for a watcher, fewer than [`BEYOND_HISTORY`] values of 1 MiB.
fn with_short_history() -> (TestNode, tempfile::TempDir) {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--max-data", "4MiB", "--max-history", "4MiB"]);
    let node = TestNode::start(command);
    node.wait_healthy();
    (node, dir)
}

const BEYOND_HISTORY: u64 = 11;

/// A connection that receives server-sent events.
struct Stream(Http);

impl Stream {
    /// Opens a watch with HTTP/1.0, so that the events arrive without chunked encoding.
    fn open(node: &TestNode, path: &str, headers: &str) -> Self {
        let mut connection = Http::connect(node.addr).unwrap();
        connection.send(format!("GET {path} HTTP/1.0\r\n{headers}\r\n")).unwrap();
        let mut head = Vec::new();
        while head.last().is_none_or(|line: &String| !line.is_empty()) {
            head.push(connection.line().unwrap());
        }
        assert!(head[0].contains("200 OK") && head.contains(&"content-type: text/event-stream".to_owned()), "{head:?}");
        Self(connection)
    }

    fn next(&mut self) -> Vec<String> {
        self.try_next().unwrap()
    }

    fn try_next(&mut self) -> io::Result<Vec<String>> {
        let mut lines = Vec::new();
        loop {
            match self.0.line()? {
                line if line.is_empty() => return Ok(lines),
                line => lines.push(line),
            }
        }
    }
}

#[test]
fn watch_stream_uses_version_numbers_as_event_ids() {
    let (node, _dir) = alone();
    node.set("before", "0");
    let mut stream = Stream::open(&node, "/watch", "");
    assert_eq!(stream.next(), ["id: 1"], "the place to go on from, at once");
    node.set("a", "1\n2");
    node.request("DELETE", "/kv/a", "").expect(200);
    node.request("DELETE", "/kv/a", "").expect(200);
    node.set("a", "3");
    let data = r#"data: {"key":"a","value":"1\n2","version":2}"#;
    assert_eq!(stream.next(), ["id: 2", "event: set", data]);
    assert_eq!(stream.next(), ["id: 3", "event: delete", r#"data: {"key":"a","version":3}"#]);
    assert_eq!(stream.next()[0], "id: 4", "to delete what is not there is no change");
}

#[test]
fn watch_stream_resumes_after_last_event_id() {
    let (node, _dir) = alone();
    for key in ["a/1", "b/1", "a/2", "b/2", "a/3"] {
        node.set(key, "v");
    }
    let keys = |stream: &mut Stream, count: usize| -> Vec<String> {
        let data = (0..count).map(|_| stream.next().last().unwrap().strip_prefix("data: ").unwrap().to_owned());
        let key = |data: String| serde_json::from_str::<Value>(&data).unwrap()["key"].as_str().unwrap().to_owned();
        data.map(key).collect()
    };
    let mut all = Stream::open(&node, "/watch?prefix=a/&after=0", "");
    assert_eq!(all.next(), ["id: 0"]);
    assert_eq!(keys(&mut all, 3), ["a/1", "a/2", "a/3"]);
    let mut rest = Stream::open(&node, "/watch?prefix=a%2F&after=0", "Last-Event-ID: 2\r\n");
    assert_eq!(rest.next(), ["id: 2"], "what a browser sends when it connects anew counts");
    assert_eq!(keys(&mut rest, 2), ["a/2", "a/3"]);
}

#[test]
fn invalid_watch_request_is_rejected() {
    let (node, _dir) = alone();
    assert!(node.get("/watch?after=x").expect(400).error().contains("a version"));
    node.get("/watch?limit=1").expect(400);
    let mut connection = Http::connect(node.addr).unwrap();
    connection.request("GET", "/watch?after=1", &["last-event-id: -1"], b"").unwrap().expect(400);
    assert_eq!(node.request("POST", "/watch", "x").expect(405).header("allow"), Some("GET, HEAD"));
}

#[test]
fn watch_request_fails_if_changes_are_no_longer_stored() {
    let (node, _dir) = with_short_history();
    let value = "v".repeat(1 << 20);
    for _ in 0..BEYOND_HISTORY {
        node.set("k", &value);
    }
    let mut stream = Stream::open(&node, "/watch?after=0", "");
    assert_eq!(stream.next(), ["id: 0"]);
    let gone_event = stream.next();
    assert_eq!(gone_event[0], "event: gone");
    let data: Value = serde_json::from_str(gone_event[1].strip_prefix("data: ").unwrap()).unwrap();
    let oldest = data["oldest"].as_u64().unwrap();
    assert!((2..=BEYOND_HISTORY).contains(&oldest) && data["error"].as_str().unwrap().contains("not stored"), "{data}");
    assert_eq!(stream.next(), ["id: gone"]);
    assert_eq!(stream.0.until_closed().unwrap(), b"");
    run(ctl(&node, &["watch", "--after", "0"])).expect(1).expect_stderr(&["are not stored", "list"]);
    let after = (oldest - 1).to_string();
    let kept = run(ctl(&node, &["watch", "--after", &after, "-n", "1", "--json"])).expect(0);
    assert!(kept.stdout.contains(&format!(r#""version":{oldest}"#)), "what is kept is told");
}

/// Parses a watch event. Returns `(true, version)` for a change, or `(false, oldest stored version)` if changes were discarded.
fn read_change(lines: &[String]) -> (bool, u64) {
    let data: Value = serde_json::from_str(lines.last().unwrap().strip_prefix("data: ").unwrap()).unwrap();
    match data["oldest"].as_u64() {
        Some(oldest) => (false, oldest),
        None => (true, data["version"].as_u64().unwrap()),
    }
}

/// The node ends a watch stream if the requested changes were discarded. A browser's EventSource reconnects whenever a stream ends. The
/// node must respond to that reconnection with status 204, which stops further attempts (see the WHATWG HTML standard).
#[test]
fn expired_watch_stops_browser_from_reconnecting() {
    let (node, _dir) = alone();
    let mut connection = Http::connect(node.addr).unwrap();
    let response = connection.request("GET", "/watch?prefix=a&after=0", &["last-event-id: gone"], b"").unwrap();
    assert_eq!((response.status, response.body), (204, vec![]));
    node.get("/watch?after=gone").expect(400);
    // A newly created EventSource sends no `Last-Event-ID`, so the node responds with a normal stream instead of 204.
    assert_eq!(Stream::open(&node, "/watch", "").next(), ["id: 0"]);
}

#[test]
#[ignore = "slow"]
fn slow_watcher_can_resume_from_oldest_stored_version() {
    const LATEST: u64 = 60 + 2 * BEYOND_HISTORY;
    let (node, _dir) = with_short_history();

    let mut slow = Stream::open(&node, "/watch", "");
    let mut fast = Stream::open(&node, "/watch?prefix=k", "");
    assert_eq!((slow.next(), fast.next()), (vec!["id: 0".to_owned()], vec!["id: 0".to_owned()]));
    slow.0.shrink_receive_buffer();
    // Write enough to fill the slow watcher's buffer, and then enough to exceed the node's change history.
    let small = "v".repeat(15 << 10);
    let large = "v".repeat(1 << 20);

    for version in 1..=LATEST {
        if version > 60 && version % 2 == 0 {
            node.set("large", &large);
            continue;
        }
        node.set("k", &small);
        // Skip events that contain only an ID. The node sends them when a key outside the watched prefix changes.
        let change = std::iter::repeat_with(|| fast.next()).find(|message| message.len() > 1).unwrap();
        assert_eq!(read_change(&change), (true, version), "it does not wait for the slow one");
    }
    // The slow watcher must receive consecutive versions, followed by a `gone` event, which reports that later changes were discarded.
    let mut last = 0;
    let oldest = loop {
        match read_change(&slow.next()) {
            (true, version) => {
                assert_eq!(version, last + 1);
                last = version;
            }
            (false, oldest) => break oldest,
        }
    };
    assert!(0 < last && last + 1 < oldest && oldest <= LATEST, "told up to {last}, and {oldest} is kept");
    assert!(last < 40, "{last} values of 15 KiB were on their way to somebody who does not read");
    assert_eq!(slow.next(), ["id: gone"]);
    assert_eq!(slow.0.until_closed().unwrap(), b"");

    let mut late = Stream::open(&node, "/watch", &format!("Last-Event-ID: {last}\r\n"));
    assert_eq!((late.next(), read_change(&late.next())), (vec![format!("id: {last}")], (false, oldest)));
    let mut again = Stream::open(&node, &format!("/watch?after={}", oldest - 1), "");
    assert_eq!(again.next(), [format!("id: {}", oldest - 1)]);
    assert!((oldest..=LATEST).all(|version| read_change(&again.next()) == (true, version)));
    // A watcher that disconnects while it is up to date misses nothing when it resumes.
    drop(fast);
    node.set("k", "the last");
    let mut resumed = Stream::open(&node, "/watch", &format!("Last-Event-ID: {LATEST}\r\n"));
    resumed.next();
    assert_eq!(read_change(&resumed.next()), (true, LATEST + 1));
}

#[test]
fn watcher_is_disconnected_if_it_stops_reading() {
    let (node, _dir) = with_short_history();
    let mut slow = Stream::open(&node, "/watch", "");
    assert_eq!(slow.next(), ["id: 0"]);
    slow.0.shrink_receive_buffer();
    let value = "v".repeat(1 << 20);
    for _ in 0..BEYOND_HISTORY {
        node.set("k", &value);
    }
    let error = slow.try_next().expect_err("the first event is larger than what is kept for it, and gone by now");
    assert_matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof, "{error}");
    let mut again = Stream::open(&node, "/watch", "Last-Event-ID: 0\r\n");
    assert_eq!((again.next(), again.next()[0].clone()), (vec!["id: 0".to_owned()], "event: gone".to_owned()));
    run(ctl(&node, &["watch", "--after", "0"])).expect(1).expect_stderr(&["are not stored", "list"]);
}

/// The node must encode events only for watchers with free buffer space. Otherwise, 400 watchers of one large value need 2.5 GB.
#[test]
#[ignore = "slow"]
fn stalled_watchers_use_little_memory() {
    let (node, _dir) = alone();
    let stalled: Vec<_> = (0..400).map(|_| Stream::open(&node, "/watch", "")).collect();
    let before = node.peak_memory();
    // JSON escapes each of these control characters as six bytes.
    let values = (0..8).map(|number| char::from(number).to_string().repeat(1 << 20));
    for value in values {
        node.set("large", &value);
    }
    let mut connection = Http::connect(node.addr).unwrap();
    let body = http::set_body("new", &"v".repeat(100 << 10));
    connection.request("POST", "/kv", &["if-none-match: *"], body.as_bytes()).unwrap().expect(200);
    assert_eq!(node.get("/kv?prefix=large").expect(200).json()["items"].as_array().unwrap().len(), 1);
    let grown = node.peak_memory().saturating_sub(before);
    assert!(grown < 128 << 20, "{} MiB more", grown >> 20);
    drop(stalled);
}

/// Reads and discards the data on all `streams` until `stop` is set.
fn read_all(streams: &[Stream], stop: &AtomicBool) {
    let mut buffer = vec![0; 64 << 10];
    while !stop.load(Ordering::Relaxed) {
        let mut waiting: Vec<_> = streams.iter().map(|stream| PollFd::new(stream.0.socket(), PollFlags::IN)).collect();
        poll(&mut waiting, Some(&Timespec { tv_sec: 0, tv_nsec: 100_000_000 })).unwrap();
        for (stream, waiting) in streams.iter().zip(&waiting) {
            if !waiting.revents().is_empty() {
                let _ = stream.0.socket().read(&mut buffer); // ignore errors from disconnected watchers
            }
        }
    }
}

/// Returns the processor time that the node has used, in clock ticks.
fn processor_time(node: &TestNode) -> f64 {
    crate::common::system::processor_time(node.process.pid()).as_secs_f64() * 100.0
}

/// A write must not wake the task of every watcher. If it did, 1,000 watchers would make it 50 times as costly, or three times if they
/// watched unrelated keys. The measure is the node's processor time, which other load hardly changes.
#[test]
#[ignore = "slow"]
fn writes_stay_cheap_with_1000_watchers() {
    let (node, _dir) = alone();
    let cost = |watchers: usize, prefix: fn(usize) -> String| {
        let streams = (0..watchers).map(|number| Stream::open(&node, &format!("/watch?prefix={}", prefix(number)), ""));
        let streams = streams.collect::<Vec<_>>();
        let stop = AtomicBool::new(false);
        let before = processor_time(&node);
        let result = std::thread::scope(|scope| {
            scope.spawn(|| read_all(&streams, &stop));
            let load = [
                "bench",
                "--clients",
                "16",
                "--reads",
                "0",
                "--warm-up",
                "0s",
                "--duration",
                "3s",
                "--timeout",
                "60s",
                "--json",
            ];
            let result = run(ctl(&node, &load));
            stop.store(true, Ordering::Relaxed);
            result
        });
        let summary: Value = serde_json::from_str(result.expect(0).stdout.lines().last().unwrap()).unwrap();
        assert_eq!(summary["errors"], 0, "{summary}");
        let cost = (processor_time(&node) - before) / summary["writes"].as_f64().unwrap();
        for Stream(mut connection) in streams {
            connection.finish_sending().and_then(|()| connection.until_closed()).ok(); // frees the place of the watcher
        }
        cost
    };
    let unwatched = cost(0, |_| String::new());
    let unrelated = cost(1000, |number| format!("other/{number}/")) / unwatched;
    let related = cost(1000, |_| String::new()) / unwatched;
    eprintln!("cost with unrelated watchers: {unrelated:.2}, with related ones: {related:.2}");
    assert!(unrelated < 2.0 && related < 12.0);
}

#[test]
#[ignore = "slow"]
fn node_limits_number_of_watchers() {
    let (node, _dir) = alone();
    let mut streams: Vec<_> = (0..1000).map(|_| Stream::open(&node, "/watch", "")).collect();
    let refused = node.get("/watch").expect(503);
    assert_eq!(refused.error(), "too many watchers");
    assert!(refused.header("retry-after").is_some());
    streams.pop();
    crate::common::eventually("a free place", || match node.request("HEAD", "/watch", "").status {
        200 => Ok(()),
        status => Err(status),
    });
}

/// The number of watchers is limited, so the node must remove a disconnected watcher at once, not at the next event or keep-alive.
#[test]
fn disconnected_watcher_is_removed_immediately() {
    let (node, _dir) = alone();
    let mut leaves = Stream::open(&node, "/watch", "");
    assert_eq!(leaves.next(), ["id: 0"]);
    leaves.0.finish_sending().unwrap();
    assert_eq!(leaves.0.until_closed().unwrap(), b"", "not even a sign of life");

    // An ordinary request on a half-closed connection still gets its response.
    let mut half_closed = Http::connect(node.addr).unwrap();
    half_closed.send(http::request("GET", "/kv?stale=no", &[], b"")).unwrap();
    half_closed.finish_sending().unwrap();
    half_closed.read_response(false).unwrap().expect(400);
    let mut half_closed = Http::connect(node.addr).unwrap();
    half_closed.send(http::request("GET", "/kv", &[], b"")).unwrap();
    half_closed.finish_sending().unwrap();
    half_closed.read_response(false).unwrap().expect(200);
}

fn ctl(node: &TestNode, arguments: &[&str]) -> Command {
    let mut command = raft_ctl();
    command.env("RAFT_NODES", node.addr.to_string()).args(arguments);
    command
}

#[test]
fn raft_ctl_watch_prints_changes_until_sigint() {
    let (node, _dir) = alone();
    node.set("user/1", "ada");
    node.set("colour", "green");
    node.request("DELETE", "/kv/user%2F1", "").expect(200);
    let text = run(ctl(&node, &["watch", "user/", "--after", "0", "-n", "2"])).expect(0);
    assert_eq!(text.stdout, "1\tset\tuser/1\tada\n3\tdelete\tuser/1\n");

    let mut watch = Process::start(ctl(&node, &["watch", "--after", "2", "--json"]));
    watch.out.event("delete");
    node.set("user/2", "bob");
    let set = watch.out.event("set");
    assert_eq!(set, json!({ "event": "set", "key": "user/2", "value": "bob", "version": 4 }));
    watch.signal("INT");
    assert_eq!(watch.wait_for_exit().code(), Some(130));
    let summary = watch.out.event("summary");
    assert_eq!(summary, json!({ "event": "summary", "changes": 2, "version": 4, "interrupted": true }));
}

#[test]
fn raft_ctl_watch_exits_when_stdout_is_closed() {
    let (node, _dir) = alone();
    node.set("k", "v");
    let mut watch = Process::start_with_read_mode(ctl(&node, &["watch", "--after", "0"]), ReadMode::OneLine);
    assert_eq!(watch.wait_for_exit().code(), Some(0));
    assert_eq!((watch.out.text().as_str(), watch.err.text().as_str()), ("1\tset\tk\tv\n", ""));
}

#[test]
fn node_closes_watch_streams_at_shutdown() {
    let mut command = raft_ctl();
    run({
        command.args(["--nodes", "127.0.0.1:1", "--timeout", "300ms", "watch"]);
        command
    })
    .expect(3);
    let (mut node, _dir) = alone();
    let mut stream = Stream::open(&node, "/watch", "");
    stream.next();
    assert_eq!(node.stop().code(), Some(0));
    assert_eq!(stream.next(), ["id: 0"]);
    assert!(!node.process.err.text().contains("not finished"), "{}", node.process.err.text());
    assert_eq!(stream.0.until_closed().unwrap(), b"");
}

#[test]
fn leader_without_majority_ends_watches_until_it_has_one() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let mut stream = Stream::open(cluster.node(leader), "/watch", "");
    assert_eq!(stream.next(), ["id: 0"]);
    for other in [1, 2] {
        cluster.kill((leader + other) % 3);
    }
    assert_eq!(stream.next()[..2], ["id: 0", "event: unavailable"]);
    assert_eq!(stream.0.until_closed().unwrap(), b"");
    assert!(cluster.node(leader).get("/watch?after=0").expect(503).error().contains("no leader"));
    cluster.restart((leader + 1) % 3);
    cluster.leader();
    assert_eq!(Stream::open(cluster.node(leader), "/watch?after=0", "").next(), ["id: 0"]);
}

#[test]
fn election_does_not_end_watches() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let mut stream = Stream::open(cluster.node(follower), "/watch", "");
    stream.next();
    cluster.kill(leader);
    cluster.node(cluster.leader()).set("k", "v");
    assert_eq!(stream.next()[..2], ["id: 1", "event: set"]);
}

#[test]
fn raft_ctl_watch_leaves_removed_node_without_gap() {
    let cluster = Cluster::of_three();
    let number = cluster.leader();
    let leader = cluster.node(number);
    let removed = cluster.node((number + 1) % 3);
    let nodes = format!("{},{}", removed.addr, leader.addr);
    let mut watch = Process::start(ctl(leader, &["--nodes", &nodes, "watch", "--after", "0", "-n", "3"]));
    leader.set("a", "1");
    watch.out.line_with("set\ta");
    run(ctl(leader, &["members", "remove", &removed.id])).expect(0);
    leader.set("b", "2");
    leader.set("c", "3");
    assert_eq!(watch.wait_for_exit().code(), Some(0));
    assert_eq!(watch.out.text(), "1\tset\ta\t1\n2\tset\tb\t2\n3\tset\tc\t3\n");
}

#[test]
fn raft_ctl_watch_tries_other_nodes_before_it_reports_gap() {
    // Members have different histories only before the switch, so two clusters stand in for them.
    let [(whole, _first), (short, _second)] = [alone(), alone()];
    whole.set("a", "1");
    short.request("POST", "/version", r#"{"min":9}"#).expect(200);
    let watch = |nodes: &str| run(ctl(&whole, &["--nodes", nodes, "watch", "--after", "0", "-n", "1"]));
    watch(&short.addr.to_string()).expect(1);
    assert_eq!(watch(&format!("{},{}", short.addr, whole.addr)).expect(0).stdout, "1\tset\ta\t1\n");
}
