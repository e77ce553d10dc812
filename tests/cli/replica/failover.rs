//! Tests of replication and failover with three `replica-node` processes.

use std::assert_matches;

use serde_json::{Value, json};

use crate::common::eventually;
use crate::common::http::{self, Http};
use crate::common::replicas::Replicas;

#[test]
fn followers_serve_reads_but_reject_writes() {
    let replicas = Replicas::of_three(&[]);
    let leader = replicas.leader();
    assert_eq!(leader, 0, "the lowest id leads");
    let written = replicas.put(0, "user%2F1", r#"{"name":"Ada","n":1.0}"#);
    assert_eq!(
        (&written["success"], &written["leaderId"], &json!(written["acks"].as_u64() >= Some(2))),
        (&json!(true), &json!("node-1"), &json!(true))
    );
    let offset = written["offset"].as_u64().unwrap();
    let term = written["term"].as_u64().unwrap();
    for number in 0..3 {
        let read = replicas.get(number, &format!("/key/user/1?after={offset}&timeout=10s")).expect(200);
        assert!(read.text().contains(r#""value":{"name":"Ada","n":1.0}"#), "as it was put: {read:?}");
        let read = read.json();
        let role = if number == leader { "leader" } else { "follower" };
        assert_eq!((&read["key"], &read["nodeRole"]), (&json!("user/1"), &json!(role)));
        assert!(read["offset"].as_u64() >= Some(offset) && read["lagMs"].is_u64(), "{read}");
    }
    for (method, path) in [("PUT", "/key/b"), ("DELETE", "/key/user/1"), ("POST", "/step-down"), ("POST", "/verify")] {
        let body = if method == "PUT" { "1" } else { "" };
        let refused = replicas.request(2, method, path, body).expect(503).json();
        assert_eq!(refused["error"], "Not the leader", "{method} {path}");
        assert_eq!((&refused["currentRole"], &refused["leaderId"]), (&json!("follower"), &json!("node-1")));
        assert_eq!(refused["leaderAddr"], json!(replicas.addr(0).to_string()));
    }
    let deleted = replicas.request(0, "DELETE", "/key/user/1", "").expect(200).json();
    assert_eq!((&deleted["success"], &deleted["term"]), (&json!(true), &json!(term)));
    replicas.wait_for(2, "user/1", None);
    let again = replicas.request(0, "DELETE", "/key/user/1", "").expect(404).json();
    assert_eq!(again, json!({ "error": "Key not found", "key": "user/1" }));
    assert_eq!(replicas.status(1)["totalKeys"], 0);
    replicas.wait_same();
}

#[test]
fn read_blocks_until_follower_reaches_requested_offset() {
    let replicas = Replicas::of_three(&["--cut"]);
    let offset = replicas.put(0, "a", "1")["offset"].as_u64().unwrap();
    replicas.get(1, &format!("/key/a?after={offset}&timeout=30s")).expect(200);
    // Node 1 cannot receive the next write until the partition heals, so a read of that offset must wait.
    replicas.partition(&[&[1], &[0], &[]]);
    let offset = replicas.put(0, "a", "2")["offset"].as_u64().unwrap();
    let early = replicas.get(1, &format!("/key/a?after={offset}&timeout=500ms"));
    assert!(early.is_late() || (early.status == 504 && early.json()["offset"] == offset - 1), "{early:?}");
    let mut waiting = Http::connect(replicas.addr(1)).unwrap();
    waiting.send(http::request("GET", &format!("/key/a?after={offset}&timeout=30s"), &[], b"")).unwrap();
    replicas.partition(&[&[], &[], &[]]);
    assert_eq!(waiting.read_response(false).unwrap().expect(200).json()["value"], 2);
    let never = replicas.get(1, &format!("/key/a?after={}&timeout=1s", offset + 100));
    never.expect_timeout(504, "did not arrive in time");
    assert!(!early.is_late() || !never.is_late(), "{early:?}");
}

#[test]
fn failover_loses_no_write() {
    let mut replicas = Replicas::of_three(&[]);
    let first = replicas.leader();
    for number in 0..20 {
        assert!(replicas.put(first, &format!("k{number}"), &number.to_string())["acks"].as_u64() >= Some(2));
    }
    let term = replicas.status(first)["term"].as_u64().unwrap();
    replicas.kill(first);
    let second = replicas.leader();
    assert!(second != first && replicas.status(second)["term"].as_u64() > Some(term));
    for number in 0..20 {
        replicas.wait_for(second, &format!("k{number}"), Some(&number.to_string()));
    }
    replicas.put(second, "after", "true");
    let old = replicas.request(second, "PUT", &format!("/key/late?term={term}"), "1").expect(409).json();
    assert!(old["term"].as_u64() > Some(term), "{old}");
    replicas.start(first);
    replicas.wait_for(first, "after", Some("true"));
    replicas.wait_same();
    // With two of three nodes down, the leader steps down and rejects writes without applying them.
    let others: Vec<_> = (0..3).filter(|number| *number != second).collect();
    for number in &others {
        replicas.kill(*number);
    }
    eventually("that it leads no longer", || {
        let response = replicas.request(second, "PUT", "/key/alone?timeout=200ms", "1");
        if response.status == 503 { Ok(()) } else { Err(format!("{response:?}")) }
    });
    replicas.get(second, "/leader").expect(503);
    replicas.get(second, "/health").expect(503);
    replicas.get(second, "/key/after").expect(200);
}

#[test]
fn paused_leader_acknowledges_no_write_after_resuming() {
    let replicas = Replicas::of_three(&[]);
    let first = replicas.leader();
    let term = replicas.put(first, "a", "1")["term"].as_u64().unwrap();
    replicas.node(first).process.signal("STOP");
    let others: Vec<_> = (0..3).filter(|number| *number != first).collect();
    let second = replicas.leader_among(&others);
    replicas.put(second, "a", "2");
    // Send the requests while the old leader is paused, so that they are waiting when it resumes.
    let mut connections: Vec<_> = (0..2).map(|_| Http::connect(replicas.addr(first)).unwrap()).collect();
    for (connection, request) in connections.iter_mut().zip([
        http::request("PUT", &format!("/key/a?term={term}"), &[], b"3"),
        http::request("PUT", "/key/a", &[], b"4"),
    ]) {
        connection.send(request).unwrap();
    }
    replicas.node(first).process.signal("CONT");
    for mut connection in connections {
        let response = connection.read_response(false).unwrap();
        // The old leader may read delayed messages from its followers, assume that it is still the leader, and attempt the write. The write
        // then times out (504).
        assert_matches!(response.status, 409 | 503 | 504, "{response:?}");
    }
    let fenced = eventually("that it follows", || {
        let response = replicas.request(first, "PUT", &format!("/key/a?term={term}"), "5");
        if response.status == 409 { Ok(response) } else { Err(format!("{response:?}")) }
    });
    assert!(fenced.error().contains("is over"), "{fenced:?}");
    replicas.wait_for(first, "a", Some("2"));
}

/// In `async` mode, a leader acknowledges writes without waiting for followers. It must still notice that another leader has replaced it.
#[test]
fn replaced_leader_reports_lost_writes_in_async_mode() {
    let replicas = Replicas::of_three(&["--replication", "async"]);
    let first = replicas.leader();
    replicas.put(first, "a", "1");
    replicas.wait_same();
    replicas.node(first).process.signal("STOP");
    let others: Vec<_> = (0..3).filter(|number| *number != first).collect();
    let second = replicas.leader_among(&others);
    replicas.put(second, "a", "2");
    // These writes are queued while the old leader is paused. When it resumes, it may read them before or after its peers' messages.
    let start_request = |method: &str, path: &str, body: &[u8]| {
        let mut connection = Http::connect(replicas.addr(first)).unwrap();
        connection.send(http::request(method, path, &[], body)).unwrap();
        connection
    };
    let mut writes: Vec<_> = (0..4).map(|number| start_request("PUT", &format!("/key/late{number}"), b"3")).collect();
    replicas.node(first).process.signal("CONT");
    let statuses: Vec<_> = writes.iter_mut().map(|write| write.read_response(false).unwrap().status).collect();
    let fenced = replicas.get(first, "/leader");
    let leader_id = fenced.json()["leaderId"].clone();
    replicas.wait_for(first, "a", Some("2"));
    replicas.wait_same();
    let rejected = replicas.get(first, "/rejected").expect(200).text();
    let mut acknowledged = 0;
    for (number, status) in statuses.iter().enumerate() {
        if *status == 200 {
            acknowledged += 1;
            assert!(rejected.contains(&format!("\"late{number}\"")), "acknowledged, and nowhere: {rejected}");
        } else {
            assert_matches!(status, 503 | 504, "{statuses:?}");
        }
        replicas.get(first, &format!("/key/late{number}")).expect(404);
    }
    // After it resumes, the old leader may acknowledge some writes before it reads the messages that show it was replaced. Even then, it
    // must have stepped down by the time it has responded to all writes.
    assert!(acknowledged == 0 || fenced.status == 503, "{statuses:?}, and {leader_id} leads");
    assert!(acknowledged < statuses.len(), "nothing was fenced: {statuses:?}");
}

#[test]
fn leader_can_be_changed_through_http_api() {
    let replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    let unknown = replicas.request(0, "POST", "/step-down", r#"{"to":"node-9"}"#).expect(404);
    assert!(unknown.error().contains("node-9"), "{unknown:?}");
    let done = replicas.request(0, "POST", "/step-down?timeout=10s", r#"{"to":"node-3"}"#).expect(200).json();
    assert_eq!(done, json!({ "success": true, "leaderId": "node-3" }));
    assert_eq!(replicas.leader(), 2);
    replicas.get(2, "/leader").expect(200);
    assert_eq!(replicas.get(0, "/leader").expect(503).json()["leaderId"], "node-3");
    replicas.get(2, "/replica").expect(503);
    eventually("a replica for a load balancer", || {
        let response = replicas.get(0, "/replica?lag=1MiB");
        if response.status == 200 { Ok(()) } else { Err(format!("{response:?}")) }
    });
    // node-1 has the lowest id and so has priority in elections. Even so, it replaces a working leader only after `POST /promote`.
    let promoted = replicas.request(0, "POST", "/promote?timeout=10s", "").expect(200).json();
    assert_eq!((&promoted["success"], &promoted["mayLose"]), (&json!(true), &json!(0)), "{promoted}");
    assert_eq!(replicas.leader(), 0);
    assert!(replicas.put(0, "b", "2")["term"].as_u64() > promoted["term"].as_u64().map(|term| term - 1));
}

#[test]
fn promotion_of_lagging_node_must_be_forced() {
    let replicas = Replicas::of_three(&["--rule", "lowest", "--cut"]);
    // Partition node-1 from node-3. Both stay connected to node-2.
    replicas.put(0, "a", "0");
    replicas.wait_for(2, "a", Some("0"));
    replicas.partition(&[&[2], &[], &[0]]);
    for number in 1..=5 {
        replicas.put(0, "a", &number.to_string());
    }
    replicas.wait_for(1, "a", Some("5"));
    let behind = eventually("that it knows who is ahead", || {
        let response = replicas.request(2, "POST", "/promote?timeout=300ms", "");
        let reports_lag = response.status == 409 && response.json()["entries"].is_u64();
        if reports_lag { Ok(response) } else { Err(format!("{response:?}")) }
    });
    let body = behind.json();
    assert!(body["ahead"] == "node-2" && body["entries"].as_u64() >= Some(5), "{body}");
    eventually("that it hears node-1 no more", || {
        let peers = replicas.status(2)["peers"].clone();
        let is_gone = |peer: &Value| peer["id"] == "node-1" && peer["alive"] == false;
        if peers.as_array().unwrap().iter().any(is_gone) { Ok(()) } else { Err(peers.to_string()) }
    });
    let forced = replicas.request(2, "POST", "/promote?timeout=5s", r#"{"force":true}"#).expect(200).json();
    // `mayLose` is null, because the unreachable node-1 may have more writes than any reachable node.
    assert_eq!((&forced["mayLose"], &forced["unheard"]), (&Value::Null, &json!(["node-1"])), "{forced}");
}

#[test]
fn leader_hands_over_before_shutdown() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    let reasons = |replicas: &Replicas, number: usize| -> Vec<Value> {
        replicas.node(number).process.out.events().into_iter().filter(|event| event["role"] == "leader").collect()
    };
    let led_before: usize = [1, 2].iter().map(|number| reasons(&replicas, *number).len()).sum();
    replicas.wait_same(); // the handover needs an up-to-date follower
    assert!(replicas.stop(0).success());
    let second = replicas.leader();
    // Count only leader changes that result from a handover. On a busy machine, a timeout may cause further leader changes.
    let by_hand = |event: &&Value| event["reason"] == "handed-over";
    let led = eventually("the successor to say that it leads", || {
        let led: Vec<_> = [1, 2].iter().flat_map(|number| reasons(&replicas, *number)).collect();
        if led.len() > led_before && led.iter().any(|event| by_hand(&event)) {
            Ok(led)
        } else {
            Err(format!("{led:?}"))
        }
    });
    let next = led.iter().filter(by_hand).count();
    assert_eq!(next, 1, "{led:?}");
    replicas.start(0);
    replicas.wait_for(0, "a", Some("1"));
    assert_eq!(replicas.leader(), second, "the leader stays");
    assert!(replicas.stop(2).success() && replicas.stop(1).success() && replicas.stop(0).success());
}

#[test]
fn restarted_node_regains_leadership_if_takeover_is_enabled() {
    let mut replicas = Replicas::of_three(&["--take-over"]);
    replicas.put(0, "a", "1");
    replicas.kill(0);
    assert_ne!(replicas.put_at_leader("b", "2"), 0);
    replicas.start(0);
    eventually("that it leads again", || if replicas.leader() == 0 { Ok(()) } else { Err("not yet") });
    replicas.wait_for(0, "b", Some("2"));
}

#[test]
fn data_survives_restart_of_all_nodes() {
    let mut replicas = Replicas::of_three(&["--replication", "sync"]);
    replicas.wait_same(); // the leader waits only for followers that have caught up
    let written = replicas.put(0, "a", "1");
    assert_eq!(written["acks"], 3, "{written}");
    for number in 0..3 {
        replicas.kill(number);
    }
    for number in 0..3 {
        replicas.start(number);
    }
    replicas.leader();
    for number in 0..3 {
        replicas.wait_for(number, "a", Some("1"));
    }
    replicas.put_at_leader("b", "2");
    replicas.wait_same();
}

#[test]
fn wiped_node_receives_all_data_in_default_mode() {
    let mut replicas = Replicas::of_three(&["--backlog", "1MiB"]);
    let value = format!("\"{}\"", "x".repeat(200_000));
    for number in 0..20 {
        replicas.put(0, &format!("k{number}"), &value);
    }
    replicas.wait_same();
    replicas.wipe(2);
    replicas.start(2);
    replicas.wait_for(2, "k19", Some(&value));
    replicas.wait_same();
    assert_eq!(replicas.status(2)["totalKeys"], 20);
    let resync = replicas.node(2).process.out.event("resync");
    assert!(resync["at"]["offset"].is_u64(), "{resync}");
}

#[test]
fn leader_warns_if_all_peers_are_down() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
    replicas.put(0, "a", "1");
    replicas.kill(1);
    replicas.kill(2);
    let warning = eventually("a warning", || {
        let status = replicas.status(0);
        status["warning"].as_str().map(str::to_owned).ok_or(status)
    });
    assert!(warning.contains("none of its 2 peers"), "{warning}");
    assert_eq!(replicas.node(0).process.out.event("warning")["warning"], warning);
    replicas.node(0).process.err.line_with("WARN");
    assert_eq!(replicas.put(0, "b", "2")["success"], true);
    replicas.start(1);
    eventually("that it warns no more", || {
        let status = replicas.status(0);
        if status["warning"].is_null() { Ok(()) } else { Err(status.to_string()) }
    });
}

#[test]
fn event_stream_resumes_after_last_event_id() {
    let replicas = Replicas::of_three(&[]);
    let mut stream = Http::connect(replicas.addr(1)).unwrap();
    stream.send(http::request("GET", "/events", &[], b"")).unwrap();
    while !stream.line().unwrap().is_empty() {} // skip the response headers
    replicas.request(0, "POST", "/step-down?timeout=10s", r#"{"to":"node-2"}"#).expect(200);
    let mut id = None;
    let mut data = None;
    while data.is_none() {
        let line = stream.line().unwrap();
        id = line.strip_prefix("id: ").map(str::to_owned).or(id);
        data = line.strip_prefix("data: ").filter(|data| data.contains(r#""role":"leader""#)).map(str::to_owned);
    }
    let payload: Value = serde_json::from_str(&data.unwrap()).unwrap();
    assert_eq!(
        (&payload["event"], &payload["leader"], &payload["reason"]),
        (&json!("role"), &json!("node-2"), &json!("handed-over"))
    );
    eventually("the same on stdout, which is another pipe", || {
        let events = replicas.node(1).process.out.events();
        if events.contains(&payload) { Ok(()) } else { Err(format!("{events:?}")) }
    });
    let before = id.unwrap().parse::<u64>().unwrap() - 1;
    let mut again = Http::connect(replicas.addr(1)).unwrap();
    again.send(http::request("GET", "/events", &[&format!("last-event-id: {before}")], b"")).unwrap();
    while !again.line().unwrap().contains(r#""reason":"handed-over""#) {}
    let mut forgotten = Http::connect(replicas.addr(1)).unwrap();
    forgotten.send(http::request("GET", "/events?after=1", &[], b"")).unwrap();
    let all = String::from_utf8(forgotten.until_closed().unwrap()).unwrap();
    assert!(all.contains("event: gone"), "{all}");
}
