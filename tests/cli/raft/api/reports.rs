//! Tests of the status, health and metrics endpoints, and of requests to a node without a leader.

use serde_json::{Value, json};

use super::{alone, without_leader};
use crate::common::cluster::Cluster;
use crate::common::http::{Http, request, set_body};
use crate::common::{TestNode, data_dir, eventually, node_in};

#[test]
fn status_endpoint_returns_all_documented_fields() {
    let (node, _dir) = alone();
    node.set("a", "1");
    node.set("b", "2");
    node.wait_for_disk();
    let mut status = node.get("/status").expect(200).json();
    let mut debug = node.get("/debug").expect(200).json();
    assert_eq!(debug["stateMachine"], json!({ "a": "1", "b": "2" }));
    assert_eq!(debug["stateMachineTruncated"], false);
    for field in ["stateMachine", "stateMachineTruncated"] {
        debug.as_object_mut().unwrap().remove(field);
    }
    for answer in [&mut debug, &mut status] {
        for time in ["leaderForMs", "lastFsyncUs", "historySeconds"] {
            assert!(answer.as_object_mut().unwrap().remove(time).unwrap().is_u64(), "{time}");
        }
    }
    assert_eq!(debug, status);
    let version = status.as_object_mut().unwrap().remove("netbelt").unwrap();
    let data_format = status.as_object_mut().unwrap().remove("dataFormat").unwrap();
    assert_eq!((&version, data_format.is_u64()), (&json!(env!("CARGO_PKG_VERSION")), true));
    assert!(status.as_object_mut().unwrap().remove("protocol").unwrap().is_u64());
    let own = json!({ "id": "n1", "addr": node.addr.to_string(), "voter": true, "netbelt": version, "dataFormat": data_format });
    let members = json!([own]);
    for random in ["clusterId", "incarnation"] {
        let token = status.as_object_mut().unwrap().remove(random);
        assert!(token.as_ref().and_then(Value::as_str).is_some_and(|token| token.len() == 16), "{random}: {token:?}");
    }
    for limit in ["maxDataBytes", "maxHistoryBytes"] {
        assert!(status.as_object_mut().unwrap().remove(limit).unwrap().is_u64(), "{limit}");
    }
    let term = status.as_object_mut().unwrap().remove("term").and_then(|term| term.as_u64());
    assert!(term.is_some_and(|term| term >= 1));
    assert_eq!(status.as_object_mut().unwrap().remove("lastTerm").and_then(|term| term.as_u64()), term);
    // The Raft log has six entries: the leader's first entry, the cluster ID, the switch, the limit of the history and two writes.
    let expected = json!({
        "nodeId": "n1", "state": "leader", "role": "leader", "leaderId": "n1", "votedFor": "n1", "logLength": 6, "firstIndex": 1,
        "lastIndex": 6, "commitIndex": 6, "lastApplied": 6, "snapshotIndex": 0, "members": members, "health": "ok",
        "warnings": [], "keys": 2, "dataBytes": 644, "version": 2, "electionReason": "start",
        "electionTimeoutMs": [150, 300], "oldestVersion": 0, "historyBytes": 516,
    });
    assert_eq!(status, expected);
    for path in ["/readyz", "/livez"] {
        assert_eq!(node.get(path).expect(200).json(), json!({ "status": "ok" }));
    }
}

#[test]
fn node_without_leader_is_live_but_not_ready() {
    let (node, _dir) = without_leader();
    assert_eq!(node.get("/livez").expect(200).json(), json!({ "status": "ok" }), "a restart would not help");
    assert_eq!(node.get("/readyz").expect(503).json(), json!({ "status": "no leader" }));
    assert_eq!(node.get("/status").json()["warnings"], json!(["n2 at 127.0.0.1:1 is not connected"]));
    assert!(node.get("/metrics").text().contains("\nnetbelt_raft_warnings 1\n"));
}

#[test]
fn status_endpoint_warns_about_rejected_member() {
    let dir = data_dir();
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (cluster.leader() + 1) % 3;
    let warnings = |cluster: &Cluster, number: usize| cluster.node(number).get("/status").json()["warnings"].clone();
    eventually("no warnings", || match warnings(&cluster, leader) {
        none if none == json!([]) => Ok(()),
        some => Err(some),
    });
    cluster.kill(victim);
    let data = cluster.dir().join(Cluster::id(victim));
    std::fs::rename(&data, dir.path().join("kept")).unwrap();
    cluster.restart(victim);
    let id = Cluster::id(victim);
    let refuser = Cluster::id(leader);
    eventually("a warning at the leader", || {
        let warnings = warnings(&cluster, leader);
        let is_told =
            warnings[0].as_str().is_some_and(|w| w.starts_with(&format!("{id} at ")) && w.contains("is refused: "));
        if is_told { Ok(()) } else { Err(warnings) }
    });
    eventually("a warning at the one that is refused", || {
        let all = warnings(&cluster, victim);
        let warning_texts = all.as_array().unwrap().iter().filter_map(Value::as_str);
        let is_told = warning_texts
            .clone()
            .any(|w| w.starts_with(&format!("{refuser} at ")) && w.contains(" refuses this node: "));
        if is_told { Ok(()) } else { Err(all) }
    });
    cluster.kill(victim);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(dir.path().join("kept"), &data).unwrap();
    cluster.restart(victim);
    for number in [leader, victim] {
        eventually("no warnings", || match warnings(&cluster, number) {
            none if none == json!([]) => Ok(()),
            some => Err(some),
        });
    }
}

#[test]
fn metrics_use_prometheus_text_format() {
    let (node, _dir) = alone();
    node.set("a", "1");
    node.value("a");
    let response = node.get("/metrics").expect(200);
    assert!(response.header("content-type").is_some_and(|kind| kind.starts_with("application/openmetrics-text")));
    let text = response.text();
    for line in [
        "netbelt_raft_is_leader 1",
        "netbelt_raft_keys 1",
        "netbelt_raft_proposals_total 2",
        "netbelt_raft_reads_total 1",
        "netbelt_raft_forwarded_total 0",
        "netbelt_raft_elections_total 1",
        "netbelt_raft_snapshots_total 0",
        "netbelt_raft_term 1",
        "netbelt_raft_role{role=\"leader\"} 1",
        "netbelt_raft_role{role=\"follower\"} 0",
        "netbelt_raft_commit_index 5",
        "netbelt_raft_apply_lag 0",
        "netbelt_raft_sessions 0",
        "netbelt_raft_members 1",
        "netbelt_raft_log_segments 1",
    ] {
        assert!(text.lines().any(|found| found == line), "no {line} in\n{text}");
    }
    for histogram in ["netbelt_raft_fsync_seconds_bucket{", "netbelt_raft_fsync_entries_bucket{"] {
        assert!(text.contains(histogram), "no {histogram} in\n{text}");
    }
    assert!(text.ends_with("# EOF\n"), "{text}");
}

#[test]
fn leaderless_node_returns_503_for_key_requests() {
    let (node, _dir) = without_leader();
    let body = set_body("a", "1");
    let responses = [
        node.get("/kv/a?timeout=300ms"),
        node.get("/kv?timeout=300ms"),
        node.request("POST", "/kv?timeout=300ms", &body),
        node.request("DELETE", "/kv/a?timeout=300ms", ""),
    ];
    assert!(responses.iter().any(|response| !response.is_late()), "{responses:?}");
    for response in responses.iter().filter(|response| !response.is_late()) {
        assert_eq!(response.clone().expect(503).json(), json!({ "error": "no leader" }));
        assert!(response.header("retry-after").is_some_and(|after| after.parse::<u32>().is_ok()), "{response:?}");
    }
    for path in ["/kv/a?consistency=stale", "/kv?consistency=stale", "/snapshot?consistency=stale"] {
        let response = node.get(path).expect(503);
        assert!(
            response.error().contains("has no data"),
            "an empty answer could be taken for that of the cluster: {response:?}"
        );
    }
    assert_eq!(node.get("/health").expect(503).json()["status"], "no leader");
    let status = node.get("/status").expect(200).json();
    assert_eq!((&status["leaderId"], &status["health"]), (&Value::Null, &json!("no leader")));
    assert_eq!(status["healthCode"], "no_leader");
    assert_eq!(status["members"][1], json!({ "id": "n2", "addr": "127.0.0.1:1", "voter": true, "connected": false }));
}

#[test]
fn request_times_out_while_older_request_still_waits() {
    let (node, _dir) = without_leader();
    let mut patient = Http::connect(node.addr).unwrap();
    patient.send(request("GET", "/kv/a?timeout=60s", &[], b"")).unwrap();
    eventually("the patient request", || {
        let metrics = node.get("/metrics").text();
        if metrics.contains("netbelt_raft_requests_in_hand 1") { Ok(()) } else { Err(metrics) }
    });
    // This request must time out without waiting for the pending request with the 60 s timeout.
    node.get("/kv/b?timeout=300ms").expect(503);
}

#[test]
fn portable_node_reports_its_limits() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.env(netbelt_os::SWITCH, "1");
    let node = TestNode::start(command);
    node.process.err.line_with("a full disk can stop the node");
    let metrics = node.get("/metrics").text();
    assert!(metrics.contains(&format!("process_max_fds {}\n", netbelt_os::files::highest_limit())), "{metrics}");
}
