//! etcd's probes and metrics, and `--listen-metrics`. `tests/etcd/test_alerts.py` has those that need gRPC, TLS or Prometheus.

use std::net::SocketAddr;

use serde_json::json;

use crate::common::cluster::{Cluster, reserve_port};
use crate::common::http::{self, Http};
use crate::common::system::{is_proc_hidden, make_fifo, proc};
use crate::common::{Process, TestNode, data_dir, eventually, node_in, run};

#[track_caller]
fn metric(node: &TestNode, series: &str) -> f64 {
    let text = node.get("/metrics").expect(200).text();
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok());
    value.unwrap_or_else(|| panic!("no {series} in\n{text}"))
}

#[test]
fn alarm_fails_health_unless_it_is_excluded() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    assert_eq!(node.get("/health").expect(200).text().trim(), r#"{"health":"true","reason":"","status":"ok"}"#);
    let quota = metric(&node, "netbelt_raft_max_data_bytes");
    node.request("POST", "/v3/maintenance/alarm", r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#).expect(200);
    for path in ["/health", "/health?serializable=true", "/health?exclude=CORRUPT"] {
        assert!(node.get(path).expect(503).text().starts_with(r#"{"health":"false","reason":"ALARM NOSPACE","#));
    }
    for path in ["/health?exclude=CORRUPT&exclude=NOSPACE", "/readyz", "/livez"] {
        node.get(path).expect(200);
    }
    assert_eq!(metric(&node, "etcd_server_quota_backend_bytes"), quota);
}

#[test]
fn node_without_majority_passes_only_local_checks() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    cluster.node(leader).set("a", "1");
    cluster.kill((leader + 1) % 3);
    cluster.kill((leader + 2) % 3);
    let node = cluster.node(leader);
    let failed = metric(node, "etcd_server_proposals_failed_total");
    assert_ne!(node.request("DELETE", "/kv/a?timeout=50ms", "").status, 200);
    assert_eq!(metric(node, "etcd_server_proposals_failed_total"), failed + 1.0);
    eventually("no leader", || (metric(node, "etcd_server_has_leader") == 0.0).ok_or("a leader"));

    assert_eq!(node.get("/health?serializable=false").expect(503).json()["reason"], "RAFT NO LEADER");
    assert_eq!(node.get("/health?exclude=NOSPACE&serializable=true").expect(200).json()["health"], "true");
    assert_eq!(node.get("/readyz?exclude=linearizable_read").expect(200).json(), json!({ "status": "ok" }));
    assert!(
        node.get("/readyz/linearizable_read").expect(503).text().starts_with("[-]linearizable_read failed: no leader")
    );
    assert!(
        node.get("/readyz?verbose").expect(503).text().ends_with("[+]serializable_read ok\n[+]data_corruption ok\n")
    );
    assert_eq!(node.get("/livez?verbose").expect(200).text(), "[+]serializable_read ok\nok\n");
    for path in ["/livez/serializable_read", "/readyz/serializable_read", "/readyz/non_learner"] {
        assert_eq!(node.get(path).expect(200).text(), "ok\n");
    }
    node.get("/readyz/other").expect(404);
}

#[test]
fn node_without_its_log_fails_local_checks() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    std::fs::rename(dir.path().join("n1"), dir.path().join("moved")).unwrap();
    eventually("a halt", || (node.get("/health?serializable=true").status == 503).ok_or("healthy"));
    node.get("/readyz/data_corruption").expect(503);
    node.get("/readyz/serializable_read").expect(503);
    assert_eq!(metric(&node, "etcd_server_is_leader"), 0.0);
}

#[test]
fn metrics_follow_the_calls_and_the_data() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    for (body, status) in [(r#"{"key":"YQ=="}"#, 200), (r#"{"key":"Yg=="}"#, 200), (r#"{"key":"Yw==","lease":7}"#, 404)]
    {
        node.request("POST", "/v3/kv/put", body).expect(status);
    }
    node.request("POST", "/v3/kv/unheard", "{}").expect(501);
    assert!(!node.get("/metrics").text().contains("unheard"));
    let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    for (series, value) in [
        (&*format!("grpc_server_started_total{{{put}}}"), 3.0),
        (&format!("grpc_server_handled_total{{grpc_code=\"OK\",{put}}}"), 2.0),
        (&format!("grpc_server_handled_total{{grpc_code=\"NotFound\",{put}}}"), 1.0),
        (&format!("grpc_server_handling_seconds_count{{{put}}}"), 3.0),
        ("etcd_server_is_leader", 1.0),
        ("etcd_server_leader_changes_seen_total", 1.0),
        ("etcd_server_proposals_pending", 0.0),
        ("etcd_server_proposals_failed_total", 0.0),
        ("etcd_debugging_mvcc_keys_total", 2.0),
        ("etcd_debugging_mvcc_current_revision", 3.0),
        ("etcd_mvcc_db_total_size_in_bytes", 642.0),
    ] {
        assert_eq!(metric(&node, series), value, "{series}");
    }
    assert!(metric(&node, "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"}") >= 3.0);
    let before = open_files(&node);
    let _idle = [(); 50].map(|()| Http::connect(node.addr).unwrap());
    node.get("/livez").expect(200); // the node accepts connections in order
    assert!((40.0..60.0).contains(&(open_files(&node) - before)));
}

#[test]
fn client_traffic_is_the_size_of_the_bodies() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    node.set("own", "not a call of etcd's API");
    let large = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat(50_000));
    let mut received = 0;
    let mut sent = 0;
    // A small response, one in pieces, and a stream.
    for (path, body) in
        [("kv/put", &*large), ("kv/range", r#"{"key":"YQ=="}"#), ("lease/keepalive", r#"{"ID":1}{"ID":2}"#)]
    {
        received += body.len();
        // HTTP/1.0 has no chunks.
        let mut gateway = Http::connect(node.addr).unwrap();
        gateway.send(format!("POST /v3/{path} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len())).unwrap();
        assert!(gateway.line().unwrap().contains("200"));
        while !gateway.line().unwrap().is_empty() {}
        sent += gateway.until_closed().unwrap().len();
        assert_eq!(metric(&node, "etcd_network_client_grpc_received_bytes_total"), received as f64, "{path}");
        assert_eq!(metric(&node, "etcd_network_client_grpc_sent_bytes_total"), sent as f64, "{path}");
    }
}

#[test]
fn peer_traffic_of_a_write_shows_at_both_ends_of_its_links() {
    const SIZE: f64 = 200_000.0;
    let cluster = Cluster::of_three();
    cluster.node(cluster.leader()).set("a", &"v".repeat(SIZE as usize));
    cluster.converged();
    let ids = [0, 1, 2].map(|number| {
        let text = cluster.node(number).get("/metrics").text();
        text.split_once("server_id=").unwrap().1.split_once('}').unwrap().0.to_owned()
    });
    let mut links_with_value = 0;
    for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        let sent = || metric(cluster.node(from), &format!("etcd_network_peer_sent_bytes_total{{To={}}}", ids[to]));
        let received =
            || metric(cluster.node(to), &format!("etcd_network_peer_received_bytes_total{{From={}}}", ids[from]));
        let before = sent();
        eventually("the sent bytes", || Some(received()).filter(|bytes| *bytes >= before).ok_or(before));
        assert!(received() <= sent());
        links_with_value += usize::from(before > SIZE);
    }
    assert!((2..=4).contains(&links_with_value), "{links_with_value}"); // more than 2 after an election
}

/// A node without `/proc` lacks the metric.
fn open_files(node: &TestNode) -> f64 {
    if is_proc_hidden() {
        return proc(format!("{}/fd", node.process.pid())).read_dir().unwrap().count() as f64;
    }
    metric(node, "process_open_fds")
}

#[test]
fn metrics_listener_serves_nothing_else_and_has_few_slots() {
    let dir = data_dir();
    let listening = |id, addr: &str| {
        let mut command = node_in(dir.path(), id);
        command.args(["--listen-metrics", addr]);
        command
    };
    let mut node = TestNode::start(listening("n1", "127.0.0.1:0"));
    node.set("a", "1");
    let addr: SocketAddr = node.ready["metrics_addr"].as_str().unwrap().parse().unwrap();
    for path in ["/", "/kv/a", "/status", "/debug", "/events", "/snapshot", "/members", "/peer", "/v3/kv/range"] {
        for method in ["GET", "POST"] {
            assert!(http::send_request(addr, method, path, "").unwrap().expect(404).error().contains("serves only"));
        }
    }
    Http::connect(addr).unwrap().request("GET", "/metrics", &["sec-fetch-site: cross-site"], b"").unwrap().expect(403);

    let before = open_files(&node);
    let _idle = [(); 100].map(|()| Http::connect(addr).unwrap());
    for path in ["/health", "/livez", "/readyz", "/readyz/linearizable_read", "/metrics"] {
        http::get(addr, path).unwrap().expect(200);
    }
    assert!(open_files(&node) < before + 30.0);

    run(listening("n2", &addr.to_string())).expect(6).expect_stderr(&["--listen-metrics"]);
    run(listening("n2", "0.0.0.0:0")).expect(2).expect_stderr(&["--listen-metrics", "--key-file"]);
    assert!(node.stop().success());
}

#[test]
fn metrics_listener_answers_while_the_node_loads() {
    let dir = data_dir();
    TestNode::alone(dir.path()).stop();
    // A pipe in the place of this file blocks the start.
    let file = dir.path().join("n1/starts.json");
    let content = std::fs::read(&file).unwrap();
    std::fs::remove_file(&file).unwrap();
    make_fifo(&file);
    let addr = SocketAddr::from(([127, 0, 0, 1], reserve_port()));
    let mut command = node_in(dir.path(), "n1");
    command.arg(format!("--listen-metrics={addr}"));
    let _node = Process::start(command);

    eventually("an answer", || http::get(addr, "/livez")).expect(200);
    let get = |path| http::get(addr, path).unwrap();
    assert_eq!(get("/health?serializable=true").expect(200).json()["health"], "true");
    assert_eq!(get("/health").expect(503).json()["health"], "false");
    assert!(get("/readyz/serializable_read").expect(503).text().contains("loading"));
    get("/peer").expect(404);
    std::fs::write(file, content).unwrap();
    eventually("readiness", || http::get(addr, "/readyz").ok().filter(|ready| ready.status == 200).ok_or("not ready"));
}
