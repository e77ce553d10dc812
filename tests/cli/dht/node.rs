//! Tests of the output, state file and bootstrapping of `dht-node`.

use std::fs;

use super::{Network, configure, node_command};
use crate::common::cluster::reserve_port;
use crate::common::{Server, dht_get, dht_node, dht_put, run};

/// Returns a loopback address with an unused UDP port.
fn free_port() -> String {
    format!("127.0.0.1:{}", reserve_port())
}

#[test]
fn node_prints_its_id_and_events() {
    let mut network = Network::start(2);
    network.put(&["greeting", "hello"]).expect(0);
    let node = &mut network.nodes[1];
    assert_eq!((&node.ready["tool"], node.ready["id"].as_str().unwrap().len()), (&"dht-node".into(), 40));
    assert_eq!(node.process.out.event("bootstrapped")["network"], "IPv4");
    let stored = node.process.out.event("stored");
    assert!(stored["seq"].is_i64() && stored["target"].as_str().unwrap().len() == 40, "{stored}");
    assert!(stored["from"].as_str().unwrap().starts_with("127.0.0.1:"), "{stored}");
    node.process.out.line_with(r#""method":"put""#);
    assert_eq!(node.stop().code(), Some(0));
}

#[test]
fn bootstrap_list_may_contain_own_address() {
    let first = Server::start(node_command(&[]));
    let start = |own: &str, all: &str| {
        let mut command = dht_node();
        command.env("DHT_BOOTSTRAP", all).args(["--json", "--listen", own]);
        Server::start(command)
    };
    let own = free_port();
    start(&own, &format!("{},{own},", first.addr)).process.out.event("bootstrapped");
    let own = free_port();
    let alone = start(&own, &own);
    let home = tempfile::tempdir().unwrap();
    run(configure(dht_put(), alone.addr, home.path(), &["greeting", "hello"])).expect(0);
    assert!(!alone.process.err.text().contains("no node answers"), "{}", alone.process.err.text());
}

#[test]
fn node_keeps_id_and_contacts_after_restart() {
    let network = Network::start(2);
    let file = network.home.path().join("state.json");
    let state = file.to_str().unwrap();
    let bootstrap = network.addr().to_string();
    let mut node = Server::start(node_command(&["--state", state, "--bootstrap", &bootstrap]));
    node.process.out.event("bootstrapped");
    let id = node.ready["id"].clone();
    let taken = Server::try_start(node_command(&["--state", state])).unwrap_err();
    assert!(taken.contains("another node uses --state"), "{taken}");
    assert_eq!(node.stop().code(), Some(0));

    let mut node = Server::start(node_command(&["--state", state]));
    assert_eq!(node.ready["id"], id);
    node.process.out.event("bootstrapped");
    node.stop();
    let whole = fs::read_to_string(&file).unwrap();
    fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    let node = Server::start(node_command(&["--state", state]));
    node.process.err.line_with("cannot use --state");
    assert_ne!(node.ready["id"], id, "it begins anew");
}

#[test]
fn node_retries_until_bootstrap_node_starts() {
    let later = free_port();
    let waiting = Server::start(node_command(&["--bootstrap", &later]));
    waiting.process.err.line_with(&format!("no node answers at {later}"));
    let _first = Server::start({
        let mut command = dht_node();
        command.args(["--json", "--listen", &later]);
        command
    });
    waiting.process.out.event("bootstrapped");
}

#[test]
fn read_only_node_stores_no_values() {
    let network = Network::start(2);
    let bootstrap = network.addr().to_string();
    let node = Server::start(node_command(&["--read-only", "--bootstrap", &bootstrap]));
    node.process.out.event("bootstrapped");
    network.put(&["greeting", "hello"]).expect(0).expect_stderr(&["stored on 2 nodes"]);
    let home = tempfile::tempdir().unwrap();
    run(configure(dht_get(), node.addr, home.path(), &["--public", "x", "--timeout", "500ms"])).expect(3);
}

#[test]
fn node_prints_plain_text_without_json_option() {
    let mut command = dht_node();
    command.args(["--listen", "127.0.0.1:0"]);
    let first = crate::common::Process::start(command);
    let ready = first.out.line_with("ready on");
    let addr = ready.rsplit(' ').next().unwrap().parse().unwrap();
    first.err.line_with("first node of a network");
    let home = tempfile::tempdir().unwrap();
    run(configure(dht_put(), addr, home.path(), &["greeting", "hello"])).expect(0);
    first.out.line_with("stored ");
    assert!(!first.out.text().contains("received"), "a line for each query is for -v");
}
