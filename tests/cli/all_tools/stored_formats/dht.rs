//! State, values, keys and caches of the DHT tools.

use std::fs;
use std::net::UdpSocket;

use super::{copy, in_dir, json_lines, sample_text};
use crate::common::{Server, WAIT_TIMEOUT, dht_get, dht_node, eventually, run};

#[test]
fn dht_node_keeps_id_and_contacts() {
    assert_dht_state_opens("dht-node");
    assert_dht_state_opens("0.2.0/state");
    assert_dht_state_opens("0.3.0/state");
    assert_dht_state_opens("0.5.0/state");
}

fn assert_dht_state_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    let contact = UdpSocket::bind("127.0.0.1:0").unwrap();
    let state = sample_text(sample, "state.json");
    let state = state.replace("127.0.0.1:21951", &contact.local_addr().unwrap().to_string());
    fs::write(dir.path().join("state.json"), &state).unwrap();
    let arguments = ["--json", "--listen", "127.0.0.1:0", "--state", "state.json"];
    let node = Server::start(in_dir(dht_node(), dir.path(), &arguments));
    assert_eq!(node.ready["id"], json_lines(&state)[0]["id4"]);
    contact.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    assert_eq!(contact.recv_from(&mut [0; 2000]).unwrap().1, node.addr);
}

#[test]
fn dht_node_serves_stored_and_kept_values() {
    assert_dht_values_open("dht-node", "dht-node");
    assert_dht_values_open("0.2.0/values", "0.2.0/state");
    assert_dht_values_open("0.3.0/values", "0.3.0/state");
    assert_dht_values_open("0.9.0/values", "0.3.0/state");
}

fn assert_dht_values_open(stored: &str, kept: &str) {
    let dir = tempfile::tempdir().unwrap();
    copy(stored, &["state.json.values"], dir.path());
    copy(kept, &["kept.jsonl", "dht.key"], dir.path());
    let start = |more: &[&str]| {
        Server::start(in_dir(dht_node(), dir.path(), &[&["--json", "--listen", "127.0.0.1:0"], more].concat()))
    };
    let node = start(&["--state", "state.json"]);
    let addr = node.addr.to_string();
    let get = |arguments: &[&str]| run(in_dir(dht_get(), dir.path(), &[&["--bootstrap", &addr], arguments].concat()));
    assert_eq!(get(&["--public", "sample"]).expect(0).stdout, "signed");
    assert_eq!(get(&["e5f96f6f38320f0f33959cb4d3d656452117aadb"]).expect(0).stdout, "Hello World!");
    let large: String = (1..=600).map(|number| format!("{number}\n")).collect();
    assert_eq!(get(&["--public", "large"]).expect(0).stdout, large);

    let _keeper = start(&["--bootstrap", &addr, "--keep", "kept.jsonl"]);
    eventually("the kept value", || {
        let found = get(&["--key", "dht.key", "greeting"]);
        if found.stdout == "hello" { Ok(()) } else { Err(found.stderr) }
    });
}

#[test]
fn dht_get_asks_cached_node() {
    assert_cache_opens("0.2.0/cache");
    assert_cache_opens("0.3.0/cache");
    assert_cache_opens("0.5.0/cache");
}

fn assert_cache_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    copy("0.2.0/values", &["state.json.values"], dir.path());
    let arguments = ["--json", "--listen", "127.0.0.1:0", "--state", "state.json"];
    let node = Server::start(in_dir(dht_node(), dir.path(), &arguments));
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let bootstrap = silent.local_addr().unwrap().to_string();
    let mut cache = sample_text(sample, "dht-nodes.json").replacen("127.0.0.1:21961", &bootstrap, 1);
    let id = json_lines(&cache)[0][0]["ids"]["127.0.0.1:21961"].clone();
    fs::create_dir(dir.path().join("netbelt")).unwrap();
    let get = |cache: &str, timeout| {
        fs::write(dir.path().join("netbelt/dht-nodes.json"), cache.replace("127.0.0.1:21961", &node.addr.to_string()))
            .unwrap();
        run(in_dir(dht_get(), dir.path(), &["--bootstrap", &bootstrap, "--timeout", timeout, "--public", "sample"]))
    };
    if let Some(id) = id.as_str() {
        get(&cache, "1500ms").expect(3); // another node has the address
        cache = cache.replace(id, node.ready["id"].as_str().unwrap());
    }
    assert_eq!(get(&cache, "60s").expect(0).stdout, "signed");
}

#[test]
fn saved_contact_may_have_another_id_only_as_bootstrap_node() {
    let dir = tempfile::tempdir().unwrap();
    let start = |more: &[&str]| {
        Server::start(in_dir(dht_node(), dir.path(), &[&["--json", "--listen", "127.0.0.1:0"], more].concat()))
    };
    let [stranger, first] = [start(&[]), start(&[])];
    let state = sample_text("0.5.0/state", "state.json").replace("127.0.0.1:21951", &stranger.addr.to_string());
    for name in ["a", "b"] {
        fs::write(dir.path().join(name), &state).unwrap();
    }
    let mut node = start(&["--state", "a", "--bootstrap", &first.addr.to_string()]);
    stranger.process.out.event("query");
    node.process.out.event("bootstrapped");
    node.stop();
    assert_eq!(node.process.out.event("summary")["nodes"], 1);
    assert!(!stranger.process.out.text().contains("find_node"));
    start(&["--state", "b"]).process.out.event("bootstrapped");
}
