//! Tests that each refusal is explained on both sides.

use std::process::Command;

use super::{Keys, has};
use crate::common::cluster::Cluster;
use crate::common::system::has_linux_kernel;
use crate::common::{TestNode, run};

const SAME: &str = "Use the same key file on both sides";

fn start_two(keys: &Keys, files: [&[&str]; 2]) -> (Cluster, [TestNode; 2]) {
    let cluster = Cluster::of_three_not_started();
    let nodes = [0, 1].map(|number| TestNode::start(keys.on(cluster.command(number), files[number])));
    (cluster, nodes)
}

#[test]
fn peer_with_another_key_is_refused() {
    let keys = Keys::new();
    let a = keys.name("a");
    let b = keys.name("b");
    let (_cluster, [n1, n2]) = start_two(&keys, [&["a"], &["b"]]);
    n1.process
        .err
        .line_with(&format!("refused n2 at 127.0.0.1: it has the key {b}, but this node has the key {a}. {SAME}"));
    n2.process.err.line_with(&format!(
        "cannot connect to n1 at {}: n1 has the key {a}, but this node has the key {b}. {SAME}",
        n1.addr
    ));
}

#[test]
fn peer_without_a_key_is_refused() {
    let keys = Keys::new();
    let a = keys.name("a");
    let (_cluster, [n1, n2]) = start_two(&keys, [&["a"], &[]]);
    n1.process.err.line_with(&format!("refused n2 at 127.0.0.1: it has no key, but this node has the key {a}. {SAME}"));
    n2.process
        .err
        .line_with(&format!("cannot connect to n1 at {}: this port speaks https and needs the key {a}", n1.addr));
    n2.process.err.line_with(&format!("refused n1 at 127.0.0.1: it has the key {a}, but this node has no key. {SAME}"));
    n1.process.err.line_with(&format!(
        "cannot connect to n2 at {}: it has no key, but this node has the key {a}. {SAME}",
        n2.addr
    ));
}

#[test]
fn client_without_the_key_is_refused() {
    let keys = Keys::new();
    let a = keys.name("a");
    let b = keys.name("b");
    let node = keys.node(&["a"]);
    for command in ["list", "status", "leader"] {
        let command = &[command, "--timeout", "30s"];
        let wrong = format!("n1 has the key {a}, but this client has the key {b}. {SAME}");
        keys.ctl(&[node.addr], &["b"], command).expect(5).expect_stderr(&[&wrong]);
        keys.ctl(&[node.addr], &[], command).expect(5).expect_stderr(&["this port speaks https", "Pass --key-file"]);
    }
    node.process
        .err
        .line_with(&format!("refused a client at 127.0.0.1: it has the key {b}, but this node has the key {a}"));
    node.process.err.line_with("refused a client at 127.0.0.1: it has no key");
    assert!(node.get("/health").expect(400).error().starts_with("this port speaks https"));
    assert_eq!(node.process.err.text().matches("refused a client").count(), 2, "a repeated refusal is logged once");
}

#[test]
fn client_with_a_key_sends_nothing_without_tls() {
    let keys = Keys::new();
    let node = keys.node(&[]);
    let refused = keys.ctl(&[node.addr], &["a"], &["set", "shape", "round"]);
    refused.expect(5).expect_stderr(&["it has no key, but this client has the key"]);
    assert_eq!(node.value("shape"), None);
}

/// Creates `NAME.pem` with a certificate for the node `name`. The key file `signer` signs it; without one, it signs itself.
fn sign(keys: &Keys, name: &str, signer: Option<&str>) {
    let mut command = Command::new("openssl");
    command.args([
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-subj",
        &format!("/CN={name}"),
    ]);
    command.args([
        "-addext",
        "basicConstraints=CA:FALSE",
        "-keyout",
        &format!("{name}.key"),
        "-out",
        &format!("{name}.pem"),
    ]);
    command.args(signer.into_iter().flat_map(|signer| ["-CA", signer, "-CAkey", signer])).current_dir(&keys.0);
    run(command).expect(0);
}

#[test]
fn only_the_certificate_of_a_node_can_act_as_that_node() {
    if !has_linux_kernel("openssl req -CA") || !has(&["curl", "openssl"]) {
        return;
    }
    let keys = Keys::new();
    let node = keys.node(&["a"]);
    let a = keys.name("a");
    sign(&keys, "n2", Some("a"));
    sign(&keys, "n4", None);
    let url = format!("https://{}/peer", node.addr);
    let token = format!("authorization: Bearer {}", keys.token("a"));
    let dial = |from: &str, flags: &[&str]| {
        keys.curl(
            &[&["--cacert", "client", "-H", &token, "-H", &format!("netbelt-from: {from}"), &url], flags].concat(),
        )
    };
    let as_n2 = ["--cert", "n2.pem", "--key", "n2.key"];
    for (flags, why) in
        [(&as_n2[..], "the certificate of n2 cannot act as n3"), (&[], "a peer needs a certificate from the key")]
    {
        let refused = dial("n3", flags).stdout;
        assert!(refused.contains(why) && refused.ends_with("403"), "{refused}");
        node.process.err.line_with(why);
    }
    keys.keygen(&["--etcd", "a", "--out", "etcd"], "stdout");
    let as_client = ["--cert", "etcd/client.crt", "--key", "etcd/client.key"];
    for name in ["n2", "etcd", "client", "client/etcd"] {
        assert!(dial(name, &as_client).stdout.ends_with("403"), "a client acts as {name}");
    }
    assert!(dial("n2", &as_n2).stdout.ends_with("426"), "n2 passes the check of its certificate");
    assert_ne!(dial("n4", &["--cert", "n4.pem", "--key", "n4.key"]).code, Some(0));
    node.process
        .err
        .line_with(&format!("refused n4 at 127.0.0.1: its certificate comes from a foreign CA, not from the key {a}"));
}

#[test]
fn server_with_a_foreign_certificate_is_refused() {
    if !has(&["openssl"]) {
        return;
    }
    let keys = Keys::new();
    sign(&keys, "n1", None);
    let addr = ([127, 0, 0, 1], crate::common::cluster::reserve_port()).into();
    let mut server = Command::new("openssl");
    server
        .args(["s_server", "-www", "-cert", "n1.pem", "-key", "n1.key", "-accept", &format!("{addr}")])
        .current_dir(&keys.0);
    let server = crate::common::Process::start(server);
    server.out.line_with("ACCEPT");
    keys.ctl(&[addr], &["a"], &["get", "colour"]).expect(5).expect_stderr(&["its certificate comes from a foreign CA"]);
}

#[test]
fn wrong_token_is_refused() {
    if !has(&["curl"]) {
        return;
    }
    let keys = Keys::new();
    let node = keys.node(&["a"]);
    let url = format!("https://{}/kv/colour", node.addr);
    let token = format!("authorization: Bearer {}", keys.token("b"));
    let why = format!("the token is wrong. Send the token of the key {}", keys.name("a"));
    assert!(keys.curl(&["--cacert", "a", "-H", &token, &url]).stdout.contains(&why));
    node.process.err.line_with(&why);
    assert!(!node.process.err.text().contains(&keys.token("b")));
}

#[test]
fn forced_cluster_does_not_take_a_refusal_for_an_outage() {
    let keys = Keys::new();
    let cluster = Cluster::of_three_not_started();
    let mut nodes = [0, 1, 2].map(|number| TestNode::start(keys.on(cluster.command(number), &["a"])));
    keys.wait_for_write(&[cluster.addr(0)], &["a"]);
    keys.ctl(&[cluster.addr(0)], &["a"], &["get", "colour"]).expect(0);
    assert!(nodes[0].stop().success());
    let mut force = cluster.command(0);
    force.arg("--force-new-cluster");
    run(force).expect(5).expect_stderr(&["runs, but its data cannot be compared", "Pass --key-file"]);
}
