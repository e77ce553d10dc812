//! Tests of the status, health checks, metrics and events of `replica-node`.

use serde_json::{Value, json as object};

use super::{get, json, put, send_request, single_node, without_leader};
use crate::common::{Server, eventually};

#[test]
fn status_endpoint_reports_role_keys_and_settings() {
    let (node, _dir) = single_node();
    let written = json(put(&node, "/key/a", "1"));
    let status = eventually("the reserve on the disk, and so no warning", || {
        let status = json(get(&node, "/status"));
        if status["warnings"] == object!([]) { Ok(status) } else { Err(status) }
    });
    for (field, value) in [
        ("nodeId", object!("node-1")),
        ("role", object!("leader")),
        ("leaderId", object!("node-1")),
        ("totalKeys", object!(1)),
        ("keys", object!(["a"])),
        ("lag", object!([])),
        ("rule", object!("vote")),
        ("replication", object!("semi-sync")),
        ("health", object!("ok")),
        ("guarantee", object!("an acknowledged write is on a majority of disks, and every new leader has it")),
    ] {
        assert_eq!(status[field], value, "{field}");
    }
    assert_eq!((&status["term"], &status["offset"]), (&written["term"], &written["offset"]));
    assert!(status.get("keysTruncated").is_none() && status.get("warning").is_none(), "{status}");
    for n in 0..1001 {
        put(&node, &format!("/key/many{n}"), "1").expect(200);
    }
    let status = json(get(&node, "/status"));
    assert_eq!((&status["totalKeys"], &status["keysTruncated"]), (&object!(1002), &object!(true)));
    assert_eq!(status["keys"].as_array().unwrap().len(), 1000);
}

#[test]
fn health_check_fails_if_node_has_no_leader() {
    let (node, _dir) = single_node();
    assert_eq!(json(get(&node, "/health")), object!({ "status": "ok" }));
    for path in ["/readyz", "/livez"] {
        get(&node, path).expect(200);
    }
    assert_eq!(json(get(&node, "/leader"))["leaderId"], "node-1");
    assert!(get(&node, "/replica").expect(503).error().contains("is the leader"));
    let verdict = json(send_request(&node, "POST", "/verify", &[], ""));
    assert_eq!(
        (&verdict["same"], &verdict["complete"], &verdict["followers"], &verdict["silent"]),
        (&object!(true), &object!(true), &object!([]), &object!([]))
    );
    assert_eq!(verdict["hash"].as_str().unwrap().len(), 64);
    assert_eq!(json(send_request(&node, "POST", "/promote", &[], ""))["mayLose"], 0, "it leads already");
    send_request(&node, "POST", "/step-down?timeout=100ms", &[], "").expect_timeout(504, "remains the leader");
    put(&node, "/key/a", "1").expect(200);

    let (node, _dir) = without_leader();
    for path in ["/health", "/readyz", "/leader"] {
        get(&node, path).expect(503);
    }
    get(&node, "/livez").expect(200);
    assert!(get(&node, "/replica").expect(503).error().contains("this node has no leader"));
    send_request(&node, "POST", "/promote?timeout=300ms", &[], "").expect_timeout(504, "votes of a majority");
    send_request(&node, "POST", "/verify", &[], "").expect(503);
}

#[test]
fn admin_endpoints_reject_invalid_bodies_and_methods() {
    let (node, _dir) = single_node();
    for (path, body) in
        [("/promote", "{\"forec\":true}"), ("/promote", "[true]"), ("/step-down", "{\"to\":7}"), ("/promote", "{")]
    {
        send_request(&node, "POST", path, &[], body).expect(400);
    }
    let bad = send_request(&node, "POST", "/step-down", &[], r#"{"to":"a b"}"#).expect(400);
    assert!(bad.error().contains("cannot name a node"), "{bad:?}");
    for path in ["/step-down", "/promote", "/verify"] {
        assert_eq!(get(&node, path).expect(405).header("allow"), Some("OPTIONS, POST"));
    }
    for path in ["/status", "/leader", "/replica", "/rejected", "/events", "/health", "/livez", "/metrics"] {
        assert_eq!(put(&node, path, "1").expect(405).header("allow"), Some("GET, HEAD, OPTIONS"), "{path}");
    }
}

fn metric(node: &Server, name: &str) -> f64 {
    let metrics = get(node, "/metrics").expect(200).text();
    let line = metrics.lines().find_map(|line| line.strip_prefix(&format!("netbelt_replica_{name} ")));
    line.unwrap_or_else(|| panic!("no {name} in:\n{metrics}")).parse().unwrap()
}

#[test]
fn metrics_count_reads_and_writes() {
    let (node, _dir) = single_node();
    let before = metric(&node, "writes_total");
    put(&node, "/key/a", "1").expect(200);
    get(&node, "/key/a").expect(200);
    assert!((metric(&node, "writes_total") - before - 1.0).abs() < 0.5);
    assert!(metric(&node, "reads_total") >= 1.0 && metric(&node, "is_leader") > 0.5 && metric(&node, "keys") > 0.5);
    assert!(get(&node, "/metrics").expect(200).text().ends_with("# EOF\n"));
}

#[test]
fn stdout_has_one_json_event_per_line() {
    let (mut node, _dir) = single_node();
    let leads = |event: &Value| event["role"] == "leader";
    let role = eventually("the event", || node.process.out.events().into_iter().find(leads).ok_or("none"));
    let fields: Vec<_> = role.as_object().unwrap().keys().collect();
    assert_eq!(fields, ["event", "role", "term", "leader", "reason", "leaderId", "nodeId", "ts"]);
    assert_eq!(
        (&role["role"], &role["leader"], &role["reason"]),
        (&object!("leader"), &object!("node-1"), &object!("start"))
    );
    assert!(node.stop().success());
    assert!(node.process.out.events().iter().all(Value::is_object));
}

#[test]
fn status_has_round_trip_of_each_peer() {
    let replicas = crate::common::replicas::Replicas::of_three(&[]);
    eventually("round trips", || {
        let peers = replicas.status(0)["peers"].take();
        if [0, 1].iter().all(|peer: &usize| peers[peer]["roundTripMs"].is_f64()) {
            Ok(())
        } else {
            Err(peers.to_string())
        }
    });
}

#[test]
fn leader_without_followers_warns_until_one_returns() {
    let mut replicas =
        crate::common::replicas::Replicas::not_started(2, &["--rule", "lowest", "--replication", "semi-sync"], false);
    replicas.start(0);
    replicas.leader();
    let warnings = replicas.status(0)["warnings"].to_string();
    assert!(warnings.contains("cannot acknowledge writes: it needs 1 up-to-date follower, and has 0"), "{warnings}");
    replicas.start(1);
    eventually("the end of the warning", || {
        let warnings = replicas.status(replicas.leader())["warnings"].to_string();
        if warnings.contains("cannot acknowledge") { Err(warnings) } else { Ok(()) }
    });
}
