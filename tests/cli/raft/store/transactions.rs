//! `POST /txn`.

use serde_json::json;

use super::{post, post_once};
use crate::common::cluster::Cluster;

#[test]
fn retry_through_another_node_returns_first_results() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    cluster.node(leader).set("a", "old");
    let txn = json!({
        "if": [{ "key": "a", "value": "old" }],
        "then": [{ "put": { "key": "a", "value": "new", "previous": true } }, { "get": { "prefix": "" } }],
        "else": [{ "put": { "key": "ran twice", "value": "" } }]
    });
    let first = post_once(cluster.node(leader), "/txn", "shop:1", &txn).expect(200).json();
    let item =
        |value, version| json!({ "key": "a", "value": value, "version": version, "created": 1, "writes": version });
    let results = json!([
        { "put": { "version": 2, "previous": item("old", 1) } },
        { "get": { "items": [item("new", 2)], "more": false } }
    ]);
    assert_eq!(first, json!({ "succeeded": true, "version": 2, "results": results }));

    cluster.node(leader).set("a", "later");
    cluster.kill(leader);
    let others = [1, 2].map(|step| (leader + step) % 3);
    cluster.leader_among(&others);
    for node in others.map(|number| cluster.node(number)) {
        assert_eq!(post_once(node, "/txn", "shop:1", &txn).expect(200).json(), first);
        post_once(node, "/txn", "shop:1", &json!({ "then": [{ "delete": { "key": "a" } }] })).expect(422);
        assert_eq!((node.value("a").unwrap().as_str(), node.value("ran twice")), ("later", None));
    }
}

#[test]
fn follower_shows_its_acknowledged_write_to_stale_read() {
    let cluster = Cluster::of_three();
    let follower = cluster.node((cluster.leader() + 1) % 3);
    post(follower, "/txn", &json!({ "then": [{ "put": { "key": "k", "value": "" } }] }));
    for round in 0..50 {
        let put = json!({ "key": "k", "value": round.to_string() });
        let (path, body) = if round % 2 == 0 { ("/kv", put) } else { ("/txn", json!({ "then": [{ "put": put }] })) };
        post_once(follower, path, &format!("c:{}", round + 1), &body).expect(200);
        assert_eq!(follower.get("/kv/k?consistency=stale").json()["value"], round.to_string(), "{path}");
    }
}

#[test]
fn stale_transaction_reads_without_a_leader() {
    let mut cluster = Cluster::of_three();
    post(cluster.node(0), "/txn", &json!({ "then": [{ "put": { "key": "k", "value": "v" } }] }));
    cluster.kill(1);
    cluster.kill(2);
    let txn = json!({ "if": [{ "key": "k", "exists": false }], "else": [{ "get": { "key": "k" } }] });
    let result = post(cluster.node(0), "/txn?consistency=stale", &txn);
    assert_eq!((&result["succeeded"], &result["results"][0]["get"]["items"][0]["value"]), (&json!(false), &json!("v")));
    assert!(cluster.node(0).request("POST", "/txn?timeout=100ms", &txn.to_string()).status >= 503);
}
