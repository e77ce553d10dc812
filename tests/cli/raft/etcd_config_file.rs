//! `netbelt etcd --config-file`. `tests/etcd/test_config_file.py` has the cases with TLS, beside etcd.

use std::fs;

use super::etcd_command::{ANY, etcd};
use crate::common::http::Http;
use crate::common::{TestNode, data_dir, run};

fn with_ports(text: &str) -> String {
    format!("listen-client-urls: {ANY}\nlisten-peer-urls: {ANY}\n{text}")
}

#[test]
fn file_replaces_the_settings_of_etcd_but_not_ours() {
    let dir = data_dir();
    let text = "name: one\ndata-dir: db\nwal-dir:\nquota-backend-bytes: 1e+06\nproxy: off\nlog-outputs: [stderr]\n\
        experimental-watch-progress-notify-interval: 5000000000\nsocket-options:\n  reuse-port: true\nsnapshot_count: 5\n\
        peer-transport-security:\n  cert-file:\n  client-cert-auth:\n  auto-tls: False\nserver-name: of-file\n";
    // k3s keeps these two files in the data directory.
    fs::create_dir(dir.path().join("db")).unwrap();
    fs::write(dir.path().join("db/name"), "one").unwrap();
    fs::write(dir.path().join("db/config"), format!("\u{feff}{}", with_ports(text).replace('\n', "\r\n"))).unwrap();
    let line =
        "--config-file db/config ETCD_CONFIG_FILE=missing --name two ETCD_NAME=three --auto-tls --server-name ours";
    let mut node = TestNode::start(etcd(dir.path(), line));
    let overridden = node.process.err.line_with("as in etcd, only db/config applies");
    assert!(overridden.contains("--name, --auto-tls, ETCD_CONFIG_FILE, ETCD_NAME:"), "{overridden}");
    assert!(overridden.contains("ERROR"), "{overridden}");
    node.process.err.line_with("ignoring the unknown key snapshot_count (db/config:12)");
    node.process.err.line_with("experimental-watch-progress-notify-interval, log-outputs, socket-options.reuse-port");
    node.wait_healthy();
    node.set("a", "1");
    assert_eq!(node.ready["id"], "one");
    assert!(node.get("/metrics").text().contains("\netcd_server_quota_backend_bytes 1000000\n"));
    for (host, status) in [("ours", "200"), ("of-file", "421")] {
        let mut http = Http::connect(node.addr).unwrap();
        http.send(format!("GET /kv/a HTTP/1.1\r\nhost: {host}\r\n\r\n")).unwrap();
        assert!(http.line().unwrap().contains(status), "{host}");
    }
    assert!(node.stop().success());

    let node = TestNode::start(etcd(dir.path(), "ETCD_CONFIG_FILE=db/config"));
    node.process.err.line_with("ready to serve client requests");
    assert_eq!(node.value("a").as_deref(), Some("1"));
    assert!(!node.process.err.text().contains("as in etcd, only"));
}

#[test]
fn wrong_or_refused_file_names_its_key_and_creates_nothing() {
    let dir = data_dir();
    for (text, line, message) in [
        ("name: [", "", "f, line 3: bad YAML"),
        ("election-timeout: 1s", "", "election-timeout (f:3): must be 1 to 50000"),
        ("log-level: loud", "", "log-level (f:3): must be"),
        ("force-new-cluster: yes", "", "cannot apply force-new-cluster (f:3)"),
        ("discovery-config:\n  endpoints: [e]", "", "cannot apply discovery-config.endpoints (f:4)"),
        ("trusted-ca-file: ca", "", "cannot apply trusted-ca-file (f:3)"),
        (
            "client-transport-security:\n  allowed-cn: [a]",
            "",
            "cannot apply client-transport-security.allowed-cn (f:4)",
        ),
        ("client-transport-security:\n  client-cert-auth: ''", "", "must be true or false"),
        ("peer-transport-security:\n  client-cert-auth: true", "", "Set peer-transport-security.cert-file"),
        ("", "ETCD_ROOT_PASSWORD_FILE=/dev/null", "ETCD_ROOT_PASSWORD_FILE"),
        ("", "--max-history=0", "--max-history"),
        ("", "--moved=perhaps", "--moved"),
    ] {
        fs::write(dir.path().join("f"), with_ports(text)).unwrap();
        let result = run(etcd(dir.path(), &format!("--config-file=f {line}"))).expect_stderr(&[message]).expect(2);
        assert_eq!(result.json()["kind"], "usage");
    }
    run(etcd(dir.path(), "--config-file=f NETBELT_KEY_FILE=lost")).expect_stderr(&["lost"]);
    run(etcd(dir.path(), "--config-file=/dev/zero")).expect(2).expect_stderr(&["at most 1 MiB"]);
    run(etcd(dir.path(), "--config-file=lost")).expect(6).expect_stderr(&["cannot read the configuration file lost"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}
