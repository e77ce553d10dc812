//! Reads of the past, and watches that resume.

use serde_json::{Value, json};

use super::{Alone, Events, post};
use crate::common::cluster::Cluster;

fn put_all(keys: &[&str], value: &str) -> Value {
    json!({ "then": keys.iter().map(|key| json!({ "put": { "key": key, "value": value } })).collect::<Vec<_>>() })
}

#[test]
fn pages_from_different_nodes_show_one_version_despite_writes() {
    let cluster = Cluster::of_three();
    post(cluster.node(0), "/txn", &put_all(&["a", "c", "e", "g"], "old"));
    let whole = cluster.node(0).get("/kv").expect(200).json();
    let (mut items, mut query) = (Vec::new(), String::new());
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
    (0..3).for_each(|number| cluster.kill(number));
    (0..3).for_each(|number| cluster.restart(number));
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
