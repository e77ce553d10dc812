//! `netbelt etcd`. `tests/etcd/test_command.py` has the cases with TLS.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::common::cluster::reserve_port;
use crate::common::{TestNode, data_dir, eventually, http, netbelt, raft_ctl, run};

pub(super) const ANY: &str = "http://127.0.0.1:0";

pub(super) fn etcd(dir: &Path, line: &str) -> Command {
    tool("etcd", dir, line)
}

/// A word of `line` that starts with a capital sets a variable.
pub(super) fn tool(name: &str, dir: &Path, line: &str) -> Command {
    let mut command = netbelt();
    command.args([name, "--json"]).current_dir(dir);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCD_")) {
        command.env_remove(name);
    }
    for word in line.split_whitespace() {
        match word.split_once('=') {
            Some((name, value)) if word.starts_with(char::is_uppercase) => command.env(name, value),
            _ => command.arg(word),
        };
    }
    command
}

pub(super) fn reserved() -> SocketAddr {
    ([127, 0, 0, 1], reserve_port()).into()
}

#[test]
fn flags_and_variables_start_a_node_that_keeps_its_data() {
    let dir = data_dir();
    let ciphers = ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305"]
        .map(|cipher| format!("TLS_ECDHE_RSA_WITH_{cipher},TLS_ECDHE_ECDSA_WITH_{cipher}"))
        .join(",");
    let line = format!(
        "-name first -name=one ETCD_NAME= ETCD_LISTEN_CLIENT_URLS={ANY} --listen-peer-urls {ANY} -enable-v2 --max-wals -1 \
         ETCD_SNAPSHOT_COUNT=5 ETCD_COLOUR=green --peer-cert-file= ETCD_AUTO_TLS=no --auth-token jwt --client-cert-auth=false \
         --quota-backend-bytes 1000000 --election-timeout 5000 NODE_ID=other DATA_DIR=other --max-txn-ops 128 \
         --max-request-bytes 1572865 --cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA,{ciphers}"
    );
    fs::create_dir(dir.path().join("one.etcd")).unwrap();
    fs::write(dir.path().join("one.etcd/.gitkeep"), "").unwrap();
    let mut node = TestNode::start(etcd(dir.path(), &line));
    node.process.err.line_with("ready to serve client requests");
    node.process.err.line_with("no effect on raft-node: --auth-token, --max-txn-ops, --max-wals, ETCD_SNAPSHOT_COUNT");
    node.process.err.line_with("no v2 API");
    node.process.err.line_with("a request has at most 1572864 bytes");
    node.process.err.line_with("unknown variables: ETCD_COLOUR");
    node.set("a", "1");
    assert!(node.get("/metrics").text().contains("\netcd_server_quota_backend_bytes 1000000\n"));
    assert!(node.stop().success() && dir.path().join("one.etcd/member/log").is_dir());

    let line = format!("{line} --initial-cluster-state existing --quota-backend-bytes {}", i64::MAX);
    let node = TestNode::start(etcd(dir.path(), &line));
    node.wait_healthy();
    assert_eq!(node.value("a").as_deref(), Some("1"));
    node.process.err.line_with("lowering --quota-backend-bytes");
}

#[test]
fn tuning_of_etcd_3_6_is_ignored_and_a_full_store_is_logged_at_its_start() {
    let dir = data_dir();
    let line = format!(
        "--listen-client-urls {ANY} --listen-peer-urls {ANY} --compact-hash-check-time 1m --downgrade-check-time=5s \
         --bootstrap-defrag-threshold-megabytes 100 --memory-mlock"
    );
    let mut node = TestNode::start(etcd(dir.path(), &line));
    node.process.err.line_with(
        "--bootstrap-defrag-threshold-megabytes, --compact-hash-check-time, --downgrade-check-time, --memory-mlock",
    );
    node.set("a", &"x".repeat(2000));
    assert!(node.stop().success() && !node.process.err.text().contains("the store is"));

    let node = TestNode::start(etcd(dir.path(), &format!("{line} --quota-backend-bytes 2000")));
    let warning = node.process.err.line_with("the store is full");
    assert!(warning.contains("WARN") && warning.contains("--quota-backend-bytes"), "{warning}");
    node.wait_healthy();
}

#[test]
fn wrong_or_refused_setting_ends_before_a_port_is_bound() {
    let dir = data_dir();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let ports = format!("--listen-peer-urls=http://{} --listen-client-urls={ANY}", taken.local_addr().unwrap());
    let refused = "ALLOW_NONE_AUTHENTICATION=no ETCD_CFG_NAME=a ETCD_CONF_FILE=f \
        --peer-cert-file=f ETCD_PEER_TRUSTED_CA_FILE=f --peer-auto-tls --peer-client-cert-auth=maybe --peer-crl-file=f --auto-tls \
        ETCD_CLIENT_CRL_FILE=false --client-cert-allowed-hostname=h --cipher-suites=c --tls-min-version=TLS1.1 --host-whitelist=h \
        ETCD_CA_FILE=f NETBELT_TRUSTED_CA_FILE=f --force-new-cluster --proxy=on --discovery-srv=d \
        --client-cert-auth --client-cert-auth= ETCD_CLIENT_CERT_AUTH='true' --trusted-ca-file=f --cert-file=f --trusted-file=f \
        --election-timeout=1s --heartbeat-interval=2000 --quota-backend-bytes=1GB --max-history=0 --initial-cluster-state=existing \
        --listen-client-urls=unix://s:0 --listen-client-urls=, --initial-cluster=a=http://127.0.0.1:1";
    let named = refused.split_whitespace().map(|setting| (setting, setting.split('=').next().unwrap()));
    for (setting, message) in named.chain([
        ("--name=a ETCD_NAME=a", "both --name and ETCD_NAME"),
        ("ALLOW_NONE_AUTHENTICATION=no", "other than yes"),
        (&format!("ETCD_ROOT_PASSWORD={}", "secret".repeat(13)), "1 to 72 bytes"),
        ("ETCD_ROOT_PASSWORD_FILE=/dev/null", "1 to 72 bytes"),
        ("--listen-metrics-urls=https://127.0.0.1:0 --trusted-ca-file=f", "no client port"),
        ("--listen-client-urls=https://127.0.0.1:0 --client-cert-auth", "needs the CAs"),
        ("--peer-cert-file=f --peer-key-file=f", "Set --peer-trusted-ca-file"),
        ("--ca-file=f --trusted-ca-file=g --cert-file=f --key-file=f", "--ca-file"),
        ("--peer-client-cert-auth", "Set --peer-cert-file"),
        ("--peer-cert-allowed-cn=a", "Set --peer-cert-file"),
        ("--peer-cert-allowed-cn=,", "a name is empty"),
        ("--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=a", "it excludes"),
        ("--peer-auto-tls --cert-file=f", "no certificate for peers"),
        ("--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "it is above"),
        ("--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256", "only to TLS 1.2"),
        ("--tls-max-version=TLS1.2 --cipher-suites=TLS_AES_128_GCM_SHA256", "none of these"),
        ("--client-cert-auth false", "unexpected argument"),
        ("--listen-metrics-urls=https://127.0.0.1:0", "needs --cert-file"),
        ("--initial-advertise-peer-urls=https://127.0.0.1:1", "NETBELT_KEY_FILE"),
        ("--trusted-ca-file=f --initial-cluster=default=http://127.0.0.1:1,b=http://127.0.0.1:2", "plain peer port"),
    ]) {
        let result = run(etcd(dir.path(), &format!("{ports} {setting}"))).expect_stderr(&[message]).expect(2);
        assert!(!result.stderr.contains("secret"));
    }
    run(etcd(dir.path(), &ports)).expect(6).expect_stderr(&["cannot listen", "--listen-peer-urls"]);
    let shared = format!("--listen-peer-urls=http://{0} --listen-client-urls=http://{0}", reserved());
    run(etcd(dir.path(), &shared)).expect(2).expect_stderr(&["--listen-peer-urls already uses"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

    fs::create_dir_all(dir.path().join("default.etcd/member/wal")).unwrap();
    fs::write(dir.path().join("default.etcd/member/wal/0.wal"), "").unwrap();
    run(etcd(dir.path(), &ports)).expect(6).expect_stderr(&["raft-ctl import", "--nodes"]);
    assert_eq!(fs::read_dir(dir.path().join("default.etcd")).unwrap().count(), 1);
    fs::write(dir.path().join("default.etcd/netbelt.json"), "").unwrap();
    run(etcd(dir.path(), &ports)).expect(6).expect_stderr(&["both", "move default.etcd/member away"]);
}

#[test]
fn cluster_grows_and_keeps_clients_and_peers_apart() {
    let dir = data_dir();
    let peers = [reserved(), reserved(), reserved()];
    let start = |number: usize, size: usize, state: &str| {
        let members: Vec<_> = (0..size).map(|number| format!("n{number}=http://{}", peers[number])).collect();
        let peer = peers[number];
        let members = members.join(",");
        let line = format!(
            "--name n{number} --listen-client-urls {ANY} --listen-peer-urls http://{peer} --initial-cluster {members} \
             --initial-cluster-state {state}"
        );
        TestNode::start(etcd(dir.path(), &line))
    };
    let nodes = [start(0, 2, "new"), start(1, 2, "new"), start(2, 3, "existing")];
    nodes[2].wait_healthy();
    let mut set = raft_ctl();
    set.args(["--nodes", &nodes[2].addr.to_string(), "--timeout=30s", "set", "a", "1"]);
    run(set).expect(0);
    for (number, node) in nodes.iter().enumerate() {
        let wanted = json!([[format!("http://{}", node.addr)], [format!("http://{}", peers[number])]]);
        eventually("the URLs of a member", || {
            let member = nodes[0].request("POST", "/v3/cluster/member/list", "{}").json()["members"][number].clone();
            (json!([member["clientURLs"], member["peerURLs"]]) == wanted).ok_or(member)
        });
    }
    let mut status = raft_ctl();
    status.args(["--nodes", &nodes[0].addr.to_string(), "--timeout=30s", "status", "--json"]);
    assert_eq!(run(status).expect(0).stdout.lines().count(), 3);
    assert!(nodes[0].get("/peer").expect(403).error().contains("only clients"));
    for (addr, path) in [(peers[0], "/raft"), (peers[0], "/raft/stream/message/1"), (nodes[0].addr, "/raft/snapshot")] {
        assert!(http::send_request(addr, "POST", path, "").unwrap().expect(421).error().contains("raft-ctl import"));
    }
    nodes[0].process.err.line_with("cannot be mixed");
    let mut get = raft_ctl();
    get.args(["--nodes", &peers[0].to_string(), "get", "a"]);
    run(get).expect(5).expect_stderr(&["client URL"]);
    for path in ["/kv", "/kv/a", "/snapshot", "/debug", "/watch", "/txn", "/restore", "/members/n1", "/v3/kv/range"] {
        for method in ["GET", "POST", "DELETE"] {
            assert!(http::send_request(peers[0], method, path, "").unwrap().expect(421).error().contains("only peers"));
        }
    }
}
