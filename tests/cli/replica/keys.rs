//! Tests of the `/key/KEY` endpoint.

use serde_json::json as object;

use super::{get, json, put, send_request, single_node, without_leader};
use crate::common::http::Http;

const MIB: usize = 1 << 20;

#[test]
fn any_json_value_is_returned_verbatim() {
    let (node, _dir) = single_node();
    let values =
        ["1.0", "1e400", r#"{"b":1,"a":[2,{"c":null}],"b":3}"#, "null", "false", r#""é\u00e9\ud800""#, "-0", "\"\""];
    for value in values {
        let written = put(&node, "/key/k", &format!(" {value}\n")).expect(200);
        assert!(written.text().contains(&format!(r#""value":{value},"#)), "{written:?}");
        let read = get(&node, "/key/k").expect(200);
        assert!(read.text().contains(&format!(r#""value":{value},"#)), "{read:?}");
    }
    let written = json(put(&node, "/key/k", "7"));
    let fields: Vec<_> = written.as_object().unwrap().keys().collect();
    assert_eq!(fields, ["success", "key", "value", "leaderId", "term", "offset", "acks"]);
    let read = json(get(&node, "/key/k"));
    let fields: Vec<_> = read.as_object().unwrap().keys().collect();
    assert_eq!(fields, ["key", "value", "nodeRole", "offset", "lagMs"]);
    assert_eq!(
        (&read["nodeRole"], &read["offset"], &read["lagMs"]),
        (&object!("leader"), &written["offset"], &object!(0))
    );
    let deep = "[".repeat(50_000) + &"]".repeat(50_000);
    put(&node, "/key/deep", &deep).expect(200);
    assert!(get(&node, "/key/deep").expect(200).text().contains(&deep));
}

#[test]
fn keys_may_contain_special_characters() {
    let (node, _dir) = single_node();
    for (path, key) in [
        ("a/b", "a/b"),
        ("a%2Fc", "a/c"),
        ("100%25", "100%"),
        ("%C3%A9", "é"),
        ("a%20b%3F%23", "a b?#"),
        ("//", "//"),
        ("%00", "\0"),
    ] {
        assert_eq!(json(put(&node, &format!("/key/{path}"), "1"))["key"], key);
        assert_eq!(json(get(&node, &format!("/key/{path}")))["key"], key);
    }
    assert_eq!(get(&node, "/key/a%2Fb").expect(200).json()["key"], "a/b", "the same key");
    let status = json(get(&node, "/status"));
    assert_eq!(status["totalKeys"], 7);
    assert!(status["keys"].as_array().unwrap().contains(&object!("a b?#")), "{status}");
    assert_eq!(json(send_request(&node, "DELETE", "/key/a/b", &[], ""))["key"], "a/b");
    get(&node, "/key/a%2Fb").expect(404);
    for (path, expected) in [
        ("/key/100%", "not a valid percent code"),
        ("/key/%zz", "not a valid percent code"),
        ("/key/%ff", "is not UTF-8"),
        ("/key/", "1 to 1024"),
    ] {
        for method in ["GET", "PUT", "DELETE"] {
            let refused = send_request(&node, method, path, &[], if method == "PUT" { "1" } else { "" }).expect(400);
            assert!(refused.error().contains(expected), "{refused:?}");
        }
    }
    let long = format!("/key/{}", "k".repeat(1025));
    assert!(put(&node, &long, "1").expect(400).error().contains("1024 bytes"));
}

#[test]
fn invalid_values_are_rejected() {
    let (node, _dir) = single_node();
    put(&node, "/key/k", "1").expect(200);
    for none in ["", "{", "1 2", "nul", "'a'", "{\"a\":1,}", "\u{feff}1", "NaN"] {
        let refused = put(&node, "/key/k", none).expect(400).json();
        assert_eq!(refused["error"], "Invalid JSON", "{none}: {refused}");
        assert!(refused["detail"].is_string());
    }
    let mut connection = Http::connect(node.addr).unwrap();
    assert_eq!(
        connection.request("PUT", "/key/k", &[], b"\"\xff\"").unwrap().expect(400).json()["error"],
        "Invalid JSON"
    );
    let largest = format!("\"{}\"", "x".repeat(MIB - 2));
    put(&node, "/key/large", &largest).expect(200);
    assert!(get(&node, "/key/large").expect(200).text().contains(&largest));
    let refused = put(&node, "/key/k", &format!("\"{}\"", "x".repeat(MIB - 1))).expect(413);
    assert!(refused.error().contains("at most 1048576 bytes"), "{refused:?}");
    // A request whose `content-length` exceeds the body limit is rejected before the body is read.
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send("PUT /key/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 99999999\r\n\r\n").unwrap();
    connection.read_response(false).unwrap().expect(413);
    assert_eq!(json(get(&node, "/key/k"))["value"], 1);
}

#[test]
fn invalid_requests_get_correct_http_status() {
    let (node, _dir) = single_node();
    assert_eq!(
        get(&node, "/key/no/such").expect(404).json(),
        object!({ "error": "Key not found", "key": "no/such", "nodeRole": "leader", "offset": 1, "lagMs": 0 })
    );
    let deleted = send_request(&node, "DELETE", "/key/no", &[], "").expect(404).json();
    assert_eq!(deleted, object!({ "error": "Key not found", "key": "no" }));
    let refused = send_request(&node, "POST", "/key/k", &[], "1").expect(405);
    assert_eq!(refused.header("allow"), Some("DELETE, GET, HEAD, OPTIONS, PUT"));
    assert!(refused.error().contains("PUT /key/KEY"), "{refused:?}");
    for path in ["/key", "/keys/", "/kv/a", "/status/", "/cut"] {
        let nothing = send_request(&node, "GET", path, &[], "").expect(404).json();
        assert_eq!(nothing, object!({ "error": "Not found" }), "{path}");
    }
    for (path, expected) in [
        ("/key/k?after=x", "after must be an offset"),
        ("/key/k?after=-1", "after must be an offset"),
        ("/key/k?timeout=soon", "timeout must be a duration"),
        ("/key/k?frob=1", "unknown parameter"),
        ("/key/k?after=1&after=2", "there twice"),
        ("/replica?lag=much", "lag must be a size"),
        ("/rejected?after=x", "after must be the value of next"),
        ("/rejected?limit=0", "limit must be a number"),
        ("/events?after=x", "must be a version"),
    ] {
        let refused = get(&node, path).expect(400);
        assert!(refused.error().contains(expected), "{path}: {refused:?}");
    }
    assert!(put(&node, "/key/k?term=x", "1").expect(400).error().contains("term must be a term"));
    assert!(get(&node, "/key/k").expect(404).error().contains("not found"));
    // HEAD is GET without the body.
    put(&node, "/key/k", "1").expect(200);
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send("HEAD /key/k HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    assert_eq!(connection.read_response(true).unwrap().expect(200).body, b"");
}

#[test]
fn write_with_wrong_term_is_rejected() {
    let (node, _dir) = single_node();
    let term = json(put(&node, "/key/k", "1"))["term"].as_u64().unwrap();
    put(&node, &format!("/key/k?term={term}"), "2").expect(200);
    for other in [term + 1, term - 1] {
        for (method, body) in [("PUT", "3"), ("DELETE", "")] {
            let refused = send_request(&node, method, &format!("/key/k?term={other}"), &[], body).expect(409).json();
            assert_eq!(refused["term"], term, "{refused}");
        }
    }
    assert_eq!(json(get(&node, "/key/k"))["value"], 2);
}

#[test]
fn node_without_leader_and_data_rejects_writes_and_reads() {
    let (node, _dir) = without_leader();
    for (method, body) in [("PUT", "1"), ("DELETE", "")] {
        let refused = send_request(&node, method, "/key/k", &[], body).expect(503);
        assert_eq!(refused.header("retry-after"), Some("1"));
        let refused = refused.json();
        assert_eq!((&refused["error"], &refused["leaderId"]), (&object!("Not the leader"), &object!(null)));
        assert!(["follower", "candidate"].contains(&refused["currentRole"].as_str().unwrap()), "{refused}");
    }
    for path in ["/key/k", "/key/k?after=0", "/keys"] {
        assert!(get(&node, path).expect(503).error().contains("has not received the data"), "{path}");
    }
    get(&node, "/key/k?after=1&timeout=50ms").expect_timeout(504, "");
}

#[test]
fn conditional_write_succeeds_only_if_version_matches() {
    let (node, _dir) = single_node();
    let write = |method, headers: &[&str], value| send_request(&node, method, "/key/k", headers, value);
    let written = write("PUT", &["if-none-match: *"], "1").expect(200);
    let tag = written.header("etag").unwrap().to_owned();
    assert_eq!(get(&node, "/key/k").expect(200).header("etag"), Some(&*tag));
    let refused = write("PUT", &["if-none-match: *"], "2").expect(412).json();
    assert_eq!(refused, object!({ "error": "condition failed", "key": "k", "version": 1 }));
    write("PUT", &["if-match: \"7\""], "2").expect(412);
    write("DELETE", &["if-match: \"7\""], "").expect(412);
    assert_eq!(json(get(&node, "/key/k"))["value"], 1);
    let matches = format!("if-match: {tag}");
    write("PUT", &[&matches], "2").expect(200);
    write("DELETE", &[&matches], "").expect(412);
    assert_eq!(json(get(&node, "/key/k"))["value"], 2);
    write("PUT", &["if-match: soon"], "3").expect(400);
}
