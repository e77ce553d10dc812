//! Reads of the past, and watches that resume.

use serde_json::{Value, json};

use super::{Alone, Events, post};
use crate::common::cluster::Cluster;
use crate::common::eventually;

fn put_all(keys: &[&str], value: &str) -> Value {
    json!({ "then": keys.iter().map(|key| json!({ "put": { "key": key, "value": value } })).collect::<Vec<_>>() })
}

#[test]
fn pages_from_different_nodes_show_one_version_despite_writes() {
    let cluster = Cluster::of_three();
    post(cluster.node(0), "/txn", &put_all(&["a", "c", "e", "g"], "old"));
    let whole = cluster.node(0).get("/kv").expect(200).json();
    let mut items = Vec::new();
    let mut query = String::new();
    for round in 0.. {
        let page = cluster.node(round % 3).get(&format!("/kv?limit=1{query}")).expect(200).json();
        items.extend(page["items"].as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { break };
        query = format!("&after={next}&version={}", page["version"]);
        post(cluster.node(0), "/txn", &put_all(&["b", "c", "d", "g", "h"], "new"));
        cluster.node(1).request("DELETE", "/kv?prefix=e", "").expect(200);
    }
    assert_eq!((items.len(), json!(items)), (4, whole["items"].clone()));
}

#[test]
fn deleted_key_is_readable_at_earlier_version() {
    let Alone { node, .. } = &Alone::start(&[]);
    post(node, "/txn", &put_all(&["a/1", "a/2", "b"], "v"));
    assert_eq!(node.request("DELETE", "/kv?prefix=a/", "").json(), json!({ "deleted": 2, "version": 2 }));
    assert_eq!(node.get("/kv/a/1?version=1").json(), json!({ "key": "a/1", "value": "v", "version": 1 }));
    node.get("/kv/a/1?version=0").expect(404);
    node.get("/kv/a/1?version=2").expect(404);
    node.get("/kv/b?version=2").expect(200);
}

#[test]
fn watch_resumes_after_restart_of_all_nodes_from_log_or_snapshot() {
    let mut cluster = Cluster::of_three();
    post(cluster.node(0), "/txn", &put_all(&["a", "b"], "1"));
    post(cluster.node(0), "/txn", &put_all(&["a", "b"], "2"));
    cluster.node(0).request("DELETE", "/kv/a", "").expect(200);
    cluster.converged();
    for number in [0, 1] {
        cluster.node(number).request("POST", "/snapshot", "").expect(200);
    }
    for number in 0..3 {
        cluster.kill(number);
    }
    for number in 0..3 {
        cluster.restart(number);
    }
    cluster.leader();
    cluster.node(0).set("c", "3");
    let previous = |version: u64| json!({ "value": version.to_string(), "version": version });
    let expected = [
        json!({ "event": "set", "key": "a", "value": "2", "version": 2, "previous": previous(1) }),
        json!({ "event": "set", "key": "b", "value": "2", "version": 2, "previous": previous(1), "id": 2 }),
        json!({ "event": "delete", "key": "a", "version": 3, "previous": previous(2), "id": 3 }),
        json!({ "event": "set", "key": "c", "value": "3", "version": 4, "id": 4 }),
    ];
    for number in 0..3 {
        let mut events = Events::open(cluster.node(number), "after=1&previous=true");
        assert_eq!([(); 4].map(|()| events.next()), expected, "node {number}");
    }
}

#[test]
fn delete_beyond_the_history_limit_ends_no_watch() {
    let Alone { node, .. } = &Alone::start(&["--max-history", "64KiB"]);
    let keys: Vec<_> = (100..200).map(|number| format!("old/{number}")).collect();
    post(node, "/txn", &put_all(&keys.iter().map(String::as_str).collect::<Vec<_>>(), &"v".repeat(10_000)));
    let [mut own, mut other] =
        ["old/&previous=true", "new"].map(|query| Events::open(node, &format!("prefix={query}")));
    node.request("DELETE", "/kv?prefix=old/", "").expect(200);
    node.set("new", "v");
    let status = node.get("/status").json();
    assert_eq!([&status["oldestVersion"], &status["historyBytes"], &status["maxHistoryBytes"]], [2, 260, 65_536]);
    assert!(keys.iter().all(|key| own.next()["key"] == *key));
    assert_eq!(other.next()["key"], "new");
    eventually("the end of the hold", || {
        node.set("other", "v");
        let metrics = node.get("/metrics").text();
        if metrics.contains("\nnetbelt_raft_held_history_bytes 0\n") { Ok(()) } else { Err(metrics) }
    });
}

#[test]
fn only_watch_of_unchanged_keys_resumes_below_the_history() {
    let mut cluster = Cluster::of_three_not_started();
    for number in 0..3 {
        cluster.restart_with(number, &["--max-history", "64KiB"]);
    }
    let node = cluster.node(cluster.leader());
    post(node, "/txn", &put_all(&["deleted", "quiet", "written"], "v"));
    node.request("DELETE", "/kv/deleted", "").expect(200);
    for _ in 0..2 {
        node.set("written", &"v".repeat(64 << 10));
    }
    node.set("quiet", "new");
    cluster.converged();
    cluster.node(0).request("POST", "/snapshot", "").expect(200);
    cluster.kill(0);
    cluster.restart_with(0, &["--max-history", "64KiB"]);
    cluster.leader();
    cluster.converged();
    let first = |prefix| Events::open(cluster.node(0), &format!("after=1&prefix={prefix}")).next()["event"].clone();
    assert_eq!(["deleted", "quiet", "written"].map(first), ["gone", "set", "gone"]);
}
