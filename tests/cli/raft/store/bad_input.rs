//! Bad input gets a clear error, and changes nothing.

use serde_json::{Value, json};

use super::{Alone, post};
use crate::common::{TestNode, data_dir, node_in, with_128_mib};

const UNKNOWN: &str = "00000000deadbeef";

/// Returns the keys, the version and the number of leases.
fn state(node: &TestNode) -> (Value, usize) {
    let leases = node.get("/leases").expect(200).json()["leases"].as_array().unwrap().len();
    (node.get("/kv").expect(200).json(), leases)
}

/// Returns a transaction in which valid writes precede `op`.
fn after_writes(op: &Value) -> Value {
    json!({ "then": [{ "delete": { "key": "kept" } }, { "put": { "key": "new", "value": "", "ttl": "1h" } }, op] })
}

#[track_caller]
fn rejects(node: &TestNode, request: &str, body: &Value, status: u16, code: Option<&str>) -> Value {
    let (method, path) = request.split_once(' ').unwrap();
    let before = state(node);
    let response = node.request(method, path, &if body.is_null() { String::new() } else { body.to_string() });
    let error = response.json();
    let shown = format!("{:.200}", body.to_string());
    assert!(
        response.status == status && code.is_none_or(|code| error["code"] == code),
        "{request} {shown}: {response:?}"
    );
    assert!(!response.error().is_empty() && state(node) == before, "{request} {shown} has changed the store");
    error
}

#[test]
fn invalid_request_changes_nothing() {
    let Alone { node, .. } = &Alone::start(&[]);
    node.set("kept", "v");
    for request in ["GET /leases/ID", "DELETE /leases/ID", "POST /leases/ID/keep-alive"] {
        rejects(node, &request.replace("ID", UNKNOWN), &Value::Null, 404, Some("no_lease"));
    }
    for request in ["GET /kv/kept?version=2", "GET /kv?version=2"] {
        assert_eq!(rejects(node, request, &Value::Null, 400, Some("future"))["version"], 1);
    }
    for request in ["DELETE /kv?prefix=", "GET /kv?version=x", "GET /leases/x", "GET /watch?previous=x"] {
        rejects(node, request, &Value::Null, 400, None);
    }
    for (request, example) in [("POST /leases", "30s"), ("POST /locks/a", "POST /leases")] {
        assert!(rejects(node, request, &json!({ "ttl": 30 }), 400, None).to_string().contains(example));
    }
    rejects(node, "POST /leases", &json!({ "ttl": "0s" }), 400, Some("bad_ttl"));
    for (put, status, code) in [
        (json!({ "key": "k", "value": "", "lease": UNKNOWN }), 404, Some("no_lease")),
        (json!({ "key": "k", "value": "", "ttl": "0s" }), 400, Some("bad_ttl")),
        (json!({ "key": "k", "value": "", "ttl": "1s", "lease": UNKNOWN }), 400, None),
        (json!({ "key": "k", "key_base64": "aw==", "value": "" }), 400, None),
        (json!({ "key": "k", "value_base64": "?" }), 400, None),
        (json!({ "key": "", "value": "" }), 400, None),
        (json!({ "key": "k" }), 400, None),
    ] {
        rejects(node, "POST /kv", &put, status, code);
        rejects(node, "POST /txn", &after_writes(&json!({ "put": put })), status, code);
    }
    for (op, code) in [
        (json!({ "put": { "key": "new", "value": "" } }), Some("duplicate_key")),
        (json!({ "delete": { "prefix": "n" } }), Some("duplicate_key")),
        (json!({ "get": { "key": "kept", "version": 9 } }), Some("future")),
        (json!({ "delete": {} }), None),
        (json!({ "delete": { "key": "a", "prefix": "b" } }), None),
        (json!({ "erase": { "key": "a" } }), None),
    ] {
        rejects(node, "POST /txn", &after_writes(&op), 400, code);
    }
    let puts = |count, value: &str| {
        let ops = (0..count).map(|number: u32| json!({ "put": { "key": number.to_string(), "value": value } }));
        json!({ "then": ops.collect::<Vec<_>>() })
    };
    rejects(node, "POST /txn", &puts(129, ""), 400, Some("too_many_operations"));
    rejects(node, "POST /txn", &puts(2, &"v".repeat(1 << 20)), 413, Some("too_large"));
    rejects(node, "POST /txn", &json!({ "iff": [], "then": [{ "delete": { "key": "kept" } }] }), 400, None);
    post(node, "/txn", &puts(128, ""));
}

#[test]
fn compacted_version_is_rejected_and_oldest_is_readable() {
    let alone = Alone::start(&["--max-history", "64KiB"]);
    let node = &alone.node;
    node.set("kept", "v");
    for _ in 0..9 {
        node.set("large", &"v".repeat(8 << 10));
    }
    node.request("DELETE", "/kv/large", "").expect(200);
    rejects(node, "GET /kv?version=1", &Value::Null, 410, Some("compacted"));
    rejects(node, "POST /txn", &after_writes(&json!({ "get": { "key": "k", "version": 1 } })), 410, Some("compacted"));
    let oldest =
        rejects(node, "GET /kv/kept?version=1", &Value::Null, 410, Some("compacted"))["oldest"].as_u64().unwrap();
    assert_eq!(alone.prints(&format!("get kept --version {oldest}")), "v\n");
    for command in ["get", "list"] {
        let result = alone.ctl(&format!("{command} kept --version {}", oldest - 1));
        result.expect(1).expect_stderr(&["compacted", &format!("is {oldest}")]);
    }
}

#[test]
fn full_store_rejects_whole_transaction_and_accepts_deletes() {
    let alone = Alone::start(&["--max-data", "100KiB"]);
    let node = &alone.node;
    node.set("kept", "v");
    let lease = post(node, "/leases", &json!({ "ttl": "1h" }))["lease"].as_str().unwrap().to_owned();
    let put = |key: &str| json!({ "key": key, "value": "v".repeat(30 << 10), "lease": lease });
    for key in ["a", "b", "c"] {
        post(node, "/kv", &put(key));
    }
    let txn = after_writes(&json!({ "put": put("d") }));
    rejects(node, "POST /kv", &put("d"), 507, Some("full"));
    rejects(node, "POST /txn", &txn, 507, Some("full"));
    alone.ctl(&format!("txn {txn}")).expect(5).expect_stderr(&["--max-data"]);
    alone.prints(&format!("lease keep-alive --once {lease}"));
    alone.prints("del --prefix a");
    alone.prints(&format!("lease revoke {lease}"));
    node.set("d", &"v".repeat(60 << 10));
}

#[test]
#[ignore = "slow"]
fn costly_transaction_is_rejected_before_it_harms_the_node() {
    let dir = data_dir();
    let Some(node) = &with_128_mib(&node_in(dir.path(), "n1")).map(TestNode::start) else { return };
    node.wait_healthy();
    rejects(node, "POST /txn", &json!({ "if": vec![json!({}); 300_000] }), 400, Some("too_many_operations"));

    for batch in 0..8 {
        let puts = (0..125).map(|number| json!({ "put": { "key": format!("k{batch}/{number}"), "value": "" } }));
        post(node, "/txn", &json!({ "then": puts.collect::<Vec<_>>() }));
    }
    let scans = json!({ "txn": { "if": vec![json!({ "prefix": "k", "exists": true }); 100] } });
    post(node, "/txn", &json!({ "then": vec![&scans; 10] }));
    rejects(node, "POST /txn", &json!({ "then": vec![&scans; 11] }), 400, Some("too_many_operations"));

    node.set("zeros", &"\0".repeat(150_000));
    let reads = json!({ "then": vec![json!({ "get": { "key": "zeros" } }); 128] });
    rejects(node, "POST /txn", &reads, 413, Some("too_large"));
}
