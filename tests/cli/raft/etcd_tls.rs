//! The flags of `netbelt etcd` that narrow TLS. `tests/etcd/test_peers.py` compares them with etcd.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use super::etcd_command::{ANY, etcd, reserved};
use crate::common::{TestNode, data_dir, has, netbelt, run, run_with};

const PEER_FILES: &str = "--peer-key-file key --peer-trusted-ca-file ca --peer-cert-file";
const AES_256: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
/// Options of `openssl s_client`.
const OFFERS: [&str; 3] = ["-tls1_2 -cipher AES128", "-tls1_2 -cipher AES256", "-tls1_3"];

/// Writes `ca`, and the certificates `a`, `b` and `c` with these common names and the hosts `a.etcd` to `c.etcd`. All share `key`.
pub(super) fn issue(dir: &Path) {
    let mut command = Command::new("sh");
    command.current_dir(dir).arg("-ec").arg(
        "openssl ecparam -name prime256v1 -genkey -noout -out key
        echo basicConstraints=CA:TRUE >ext
        openssl req -new -key key -subj /CN=ca | openssl x509 -req -sha256 -signkey key -extfile ext -out ca
        for name in a b c; do
            echo subjectAltName=IP:127.0.0.1,DNS:$name.etcd >ext
            openssl req -new -key key -subj /CN=$name | openssl x509 -req -sha256 -CA ca -CAkey key -set_serial 1 -extfile ext -out $name
        done",
    );
    run(command).expect(0);
}

/// Returns true if the port answers a request.
fn answers(dir: &Path, addr: SocketAddr, options: &str) -> bool {
    let mut command = Command::new("openssl");
    command.current_dir(dir).args(format!("s_client -quiet -connect {addr} {options}").split_whitespace());
    run_with(command, "GET /livez HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
        .stdout
        .contains("HTTP/1.1 ")
}

fn member(dir: &Path, name: &str, addr: SocketAddr, flags: &str) -> TestNode {
    let urls = format!("--listen-client-urls {ANY} --listen-peer-urls https://{addr}");
    TestNode::start(etcd(dir, &format!("--name {name} {urls} {flags}")))
}

#[test]
fn versions_and_ciphers_limit_every_port_also_after_a_reload() {
    if !has(&["openssl"]) {
        return;
    }
    let home = data_dir();
    let dir = home.path();
    issue(dir);
    for (flags, wanted) in [
        ("--tls-min-version TLS1.3", [false, false, true]),
        ("--cipher-suites TLS_AES_128_GCM_SHA256", [false, false, true]),
        (&format!("--tls-max-version TLS1.2 --cipher-suites {AES_256}"), [false, true, false]),
        ("--tls-max-version TLS1.4 --auto-tls --peer-auto-tls", [true; 3]),
    ] {
        fs::copy(dir.join("a"), dir.join("own")).unwrap();
        let ports @ [client, metrics, peer] = [(); 3].map(|()| reserved());
        let line = format!(
            "--data-dir {0} --listen-client-urls https://[127.0.0.1]:{0} --listen-metrics-urls https://{metrics} \
             --listen-peer-urls https://{peer} --cert-file own --key-file key {PEER_FILES} own {flags}",
            client.port()
        );
        let node = TestNode::start(etcd(dir, &line));
        let offer = |port| OFFERS.map(|offer| answers(dir, port, &format!("-cert b -key key {offer}")));
        assert_eq!(ports.map(offer), [wanted; 3], "{flags}");
        if flags.contains(AES_256) {
            fs::copy(dir.join("c"), dir.join("own")).unwrap();
            node.process.err.line_with("reloaded");
            assert_eq!(ports.map(offer), [wanted; 3]);
        }
    }
    let only_rsa = "--tls-max-version TLS1.2 --cipher-suites TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
    run(etcd(dir, &format!("{PEER_FILES} a {only_rsa}"))).expect(6).expect_stderr(&["kind of key"]);
}

#[test]
fn links_with_a_key_file_keep_tls13_and_other_callers_are_limited() {
    if !has(&["openssl"]) {
        return;
    }
    let home = data_dir();
    let [a, b] = [reserved(), reserved()];
    let dir = home.path();
    let mut keygen = netbelt();
    keygen.current_dir(dir).args(["raft-node", "keygen", "--out", "belt.key"]);
    run(keygen).expect(0);
    let flags = format!("NETBELT_KEY_FILE=belt.key --initial-cluster a=https://{a},b=https://{b}");
    let first = member(dir, "a", a, &format!("{flags} --tls-min-version TLS1.3"));
    let _second = member(dir, "b", b, &format!("{flags} --tls-max-version TLS1.2 --cipher-suites {AES_256}"));
    first.wait_healthy();
    let offer = |port| OFFERS.map(|offer| answers(dir, port, offer));
    assert_eq!([a, b].map(offer), [[false, false, true], [false, true, true]]);
    run(etcd(dir, "NETBELT_KEY_FILE=belt.key --peer-cert-allowed-cn a")).expect(2).expect_stderr(&["either"]);
}

#[test]
fn peer_ports_answer_only_allowed_names_and_resume_no_session() {
    if !has(&["openssl"]) {
        return;
    }
    let home = data_dir();
    let dir = home.path();
    issue(dir);
    for (name, allowed) in [("a", "a,b"), ("c", "A.etcd, b.etcd")] {
        let ports @ [one, other] = [reserved(), reserved()];
        let urls = format!("https://{one},http://{other}");
        let flags = if name == "a" {
            format!("--listen-peer-urls {urls} {PEER_FILES} a --peer-cert-allowed-cn {allowed}")
        } else {
            let peers = format!("cert-file: c, key-file: key, trusted-ca-file: ca, allowed-hostname: [{allowed}]");
            let text =
                format!("listen-client-urls: {ANY}\nlisten-peer-urls: {urls}\npeer-transport-security: {{{peers}}}");
            fs::write(dir.join("config"), text).unwrap();
            "--config-file config".to_owned()
        };
        let node = member(dir, name, one, &flags);
        for (port, version) in ports.into_iter().zip(["-tls1_2", "-tls1_3"]) {
            let call = |cert| answers(dir, port, &format!("{version} -key key -cert {cert} -sess_out session"));
            assert_eq!(["b", "c"].map(call), [true, false], "{allowed} {version}");
            assert!(!dir.join("session").exists());
        }
        node.process.err.line_with("has no allowed name");
        assert_eq!(node.process.err.text().contains("same allowed names reject"), name == "c");
    }
}

#[test]
fn member_dials_only_allowed_names_and_versions() {
    if !has(&["openssl"]) {
        return;
    }
    let home = data_dir();
    let [a, b] = [reserved(), reserved()];
    let dir = home.path();
    issue(dir);
    let first = member(dir, "a", a, &format!("{PEER_FILES} a --tls-max-version TLS1.2 --peer-cert-allowed-cn a,b"));
    first.wait_healthy();
    let url = format!("https://[127.0.0.1]:{}", b.port());
    first.request("POST", "/v3/cluster/member/add", &json!({ "peerURLs": [url] }).to_string()).expect(200);
    let join = |flags: &str| {
        let members = format!("--initial-cluster a=https://{a},b={url} --initial-cluster-state existing");
        member(dir, "b", b, &format!("{members} {PEER_FILES} {flags}"))
    };
    for (flags, why) in [
        ("c", "which has no name that it allows"),
        ("b --peer-cert-allowed-cn b", "its certificate has no allowed name"),
        ("b --tls-min-version TLS1.3", "shares no TLS version"),
    ] {
        let node = join(flags);
        node.process.err.line_with(why);
    }
    let second = join("b --peer-cert-allowed-hostname a.etcd");
    second.wait_healthy();
    second.set("k", "over TLS 1.2");

    fs::copy(dir.join("c"), dir.join("a")).unwrap();
    assert!(first.process.err.line_with("keeps the old certificates").contains("no allowed name"));
}
