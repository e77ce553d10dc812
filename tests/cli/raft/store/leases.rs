//! The routes of leases.

#![expect(clippy::disallowed_methods, reason = "leases end by a real clock")]

use std::time::{Duration, Instant};

use serde_json::json;

use super::{Alone, Events, post, post_once};
use crate::common::cluster::Cluster;

#[test]
fn expiry_reaches_watcher_at_follower_and_is_never_early() {
    let cluster = Cluster::of_three();
    let follower = cluster.node((cluster.leader() + 1) % 3);
    let mut events = Events::open(follower, "previous=true");
    let sent = Instant::now();
    let lease = post(follower, "/kv", &json!({ "key": "k", "value": "v", "ttl": "1s" }))["lease"].clone();
    assert_eq!(
        events.next(),
        json!({ "event": "set", "id": 1, "key": "k", "value": "v", "version": 1, "lease": lease })
    );
    let expiry = events.next();
    assert!(sent.elapsed() >= Duration::from_secs(1), "{:?}", sent.elapsed());
    assert_eq!(
        [&expiry["event"], &expiry["id"], &expiry["previous"]["value"]],
        [&json!("delete"), &json!(2), &json!("v")]
    );
    assert_eq!(follower.value("k"), None);
    assert_eq!(follower.get("/leases").expect(200).json()["leases"], json!([]));
}

#[test]
fn revoke_deletes_only_keys_that_still_have_the_lease() {
    let Alone { node, .. } = &Alone::start(&[]);
    let lease = post(node, "/leases", &json!({ "ttl": "1h" }))["lease"].as_str().unwrap().to_owned();
    for key in ["a", "b", "c"] {
        post(node, "/kv", &json!({ "key": key, "value": "v", "lease": lease }));
    }
    node.set("b", "without a lease");
    let path = format!("/leases/{lease}");
    assert_eq!(node.get("/kv/a").json()["lease"], lease);
    assert_eq!(node.get(&path).expect(200).json()["keys"], json!([{ "key": "a" }, { "key": "c" }]));
    assert_eq!(node.request("POST", &format!("{path}/keep-alive"), "").expect(200).json()["ttl_ms"], 3_600_000);
    let mut events = Events::open(node, "");
    assert_eq!(node.request("DELETE", &path, "").json(), json!({ "lease": lease, "revoked": true, "version": 5 }));
    assert_eq!(events.next(), json!({ "event": "delete", "key": "a", "version": 5 }));
    assert_eq!(events.next(), json!({ "event": "delete", "key": "c", "version": 5, "id": 5 }));
    assert_eq!(node.value("b").unwrap(), "without a lease");
}

#[test]
fn retried_grant_creates_one_lease_and_list_has_pages() {
    let Alone { node, .. } = &Alone::start(&[]);
    let grant = |key| post_once(node, "/leases", key, &json!({ "ttl": "1h" })).expect(200).json()["lease"].clone();
    let first = grant("c:1");
    let again = grant("c:1");
    let second = grant("c:2");
    assert!(first == again && first != second, "{first} {again} {second}");
    let page = node.get("/leases?limit=1").expect(200).json();
    let rest = node.get(&format!("/leases?after={}", page["next"].as_str().unwrap())).expect(200).json();
    let ids = [&page, &rest].map(|page| page["leases"][0]["lease"].clone());
    assert!(ids.contains(&first) && ids.contains(&second), "{page} {rest}");
    assert_eq!((rest["leases"].as_array().unwrap().len(), &rest["more"]), (1, &json!(false)));
}
