//! Tests of invalid requests, size limits and their error messages.

use std::assert_matches;

use serde_json::{Value, json};

use super::{MIB, alone, post, send_request};
use crate::common::http::{Http, set_body};

#[test]
fn wrong_path_or_method_is_rejected() {
    let (node, _dir) = alone();
    for path in ["/kvs", "/status/", "/KV", "/favicon.ico", "/kv%2Fa"] {
        assert_eq!(node.get(path).expect(404).error(), "not found", "{path}");
    }
    let rows = [
        ("PUT", "/kv", "GET, HEAD, POST"),
        ("DELETE", "/kv", "GET, HEAD, POST"),
        ("PUT", "/kv/a", "DELETE, GET, HEAD"),
        ("POST", "/kv/a", "DELETE, GET, HEAD"),
        ("POST", "/status", "GET, HEAD"),
        ("DELETE", "/health", "GET, HEAD"),
        ("POST", "/livez", "GET, HEAD"),
        ("POST", "/readyz", "GET, HEAD"),
        ("POST", "/metrics", "GET, HEAD"),
        ("PUT", "/debug", "GET, HEAD"),
        ("POST", "/peer", "GET, HEAD"),
        ("BREW", "/status", "GET, HEAD"),
    ];
    for (method, path, allowed) in rows {
        let response = node.request(method, path, "").expect(405);
        assert_eq!(response.header("allow"), Some(allowed), "{method} {path}");
        assert!(response.error().starts_with("method not allowed: "), "{response:?}");
    }
    for (method, path, to_use) in [
        ("PUT", "/kv/a", r#"POST /kv {"key","value"} sets it"#),
        ("PUT", "/kv", r#"POST /kv {"key","value"} sets a key"#),
        ("PUT", "/leader", "POST /leader"),
        ("POST", "/members/n2", "DELETE /members/ID"),
        ("POST", "/status", "GET /status"),
        ("PATCH", "/snapshot", "POST /snapshot"),
    ] {
        let response = node.request(method, path, "").expect(405);
        assert!(response.error().contains(to_use), "{method} {path}: {response:?}");
    }
}

#[test]
fn invalid_body_gets_400_with_reason() {
    let (node, _dir) = alone();
    let rows = [
        ("", "bad JSON"),
        ("{", "bad JSON"),
        ("null", "bad JSON"),
        ("[]", "bad JSON"),
        (r#"["a","1"]"#, "expected an object"),
        (r#" ["a","1",null]"#, "expected an object"),
        (r#"{"key":"a"}"#, "missing field `value`"),
        (r#"{"value":"a"}"#, "missing field `key`"),
        (r#"{"key":"a","value":1}"#, "expected a string"),
        (r#"{"key":["a"],"value":"1"}"#, "expected a string"),
        (r#"{"key":"a","value":null}"#, "expected a string"),
        (r#"{"key":"a","value":"1","if_value":1}"#, "expected a string"),
        (r#"{"key":"a","value":"1","ttl":5}"#, "expected a string"),
        (r#"{"key":"a","value":"1","expires":5}"#, "unknown field `expires`"),
        (r#"{"key":"a","value":"1","value_base64":"MQ=="}"#, "not both"),
        (r#"{"key":"a","value_base64":"M"}"#, "not base64"),
        (r#"{"key":"a","key":"b","value":"1"}"#, "duplicate field"),
        (r#"{"key":"a","value":"1"} x"#, "trailing characters"),
        (r#"{"key":"a","value":"\ud800"}"#, "bad JSON"),
        (r#"{"key":"","value":"1"}"#, "1 to 1024 bytes"),
    ];
    for (body, why) in rows {
        let error = node.request("POST", "/kv", body).expect(400).error();
        assert!(error.contains(why), "{body}: {error}");
    }
    let not_utf8 = Http::connect(node.addr).unwrap().request("POST", "/kv", &[], b"{\"key\":\"\xff\",\"value\":\"1\"}");
    not_utf8.unwrap().expect(400);
    assert_eq!(node.get("/kv").json()["items"], json!([]), "nothing was written");
}

#[test]
fn key_of_invalid_length_gets_400() {
    let (node, _dir) = alone();
    let longest = "k".repeat(1024);
    let too_long = "k".repeat(1025);
    node.set(&longest, "v");
    assert_eq!(node.value(&longest).as_deref(), Some("v"));
    let answers = [
        node.request("POST", "/kv", &set_body(&too_long, "v")),
        node.request("POST", "/kv", &set_body(&"é".repeat(513), "v")),
        node.get(&format!("/kv/{too_long}")),
        node.request("DELETE", &format!("/kv/{too_long}"), ""),
        node.get("/kv/"),
        node.request("DELETE", "/kv/", ""),
    ];
    for response in answers {
        assert!(response.clone().expect(400).error().contains("1 to 1024 bytes"), "{response:?}");
    }
    assert_eq!(node.get("/kv/%ff").expect(404).json()["key_base64"], "/w==");
}

#[test]
fn invalid_percent_encoding_gets_400() {
    let (node, _dir) = alone();
    node.set("%zz", "v");
    node.get("/kv/%25zz").expect(200);
    for wrong in ["%zz", "%", "%4", "a%", "%%41", "%+1", "%e"] {
        for path in [format!("/kv/{wrong}"), format!("/kv?prefix={wrong}"), format!("/kv?after={wrong}")] {
            assert!(node.get(&path).expect(400).error().contains("%25"), "{path}");
        }
        node.request("DELETE", &format!("/kv/{wrong}"), "").expect(400);
        node.request("DELETE", &format!("/members/{wrong}"), "").expect(400);
    }
    assert_eq!(node.value("%zz").as_deref(), Some("v"));
}

#[test]
fn duplicate_parameter_or_header_gets_400() {
    let (node, _dir) = alone();
    for path in ["/kv?limit=1&limit=2", "/kv?prefix=a&prefix=a", "/kv/a?timeout=1s&timeout=1s"] {
        assert!(node.get(path).expect(400).error().contains("there twice"), "{path}");
    }
    let body = json!({ "key": "a", "value": "v" });
    for headers in [
        ["if-match: \"1\"", "if-match: \"2\""],
        ["if-match: \"1\"", "if-match: \"1\""],
        ["if-none-match: *", "if-none-match: *"],
        ["if-none-match: *", "if-match: \"1\""],
        ["idempotency-key: a:1", "idempotency-key: a:2"],
    ] {
        send_request(&node, "POST", "/kv", &headers, &body).expect(400);
        send_request(&node, "DELETE", "/kv/a", &headers, &Value::Null).expect(400);
    }
    node.request("POST", "/kv?timeout=1s&timeout=2s", &body.to_string()).expect(400);
    assert_eq!(node.value("a"), None);
}

#[test]
fn request_gets_400_if_body_is_json_array() {
    let (node, _dir) = alone();
    for (path, body) in
        [("/kv", r#"["a","1"]"#), ("/members", r#"["n2","127.0.0.1:1",null]"#), ("/leader", r#"["n1"]"#)]
    {
        assert!(node.request("POST", path, body).expect(400).error().contains("expected an object"), "{path}");
    }
    assert_eq!(node.get("/members").json()["members"].as_array().map(Vec::len), Some(1));
}

#[test]
fn value_above_one_mib_gets_413() {
    let (node, _dir) = alone();
    let largest = "v".repeat(MIB);
    node.set("large", &largest);
    assert!(node.value("large").as_deref() == Some(&largest));
    // This is the largest possible body, because every character of the value is escaped.
    let escaped = format!(r#"{{"key":"escaped","value":"{}"}}"#, "\\u0000".repeat(MIB));
    node.request("POST", "/kv", &escaped).expect(200);
    assert_eq!(node.value("escaped").map(|value| value.len()), Some(MIB));
    let over = node.request("POST", "/kv", &set_body("over", &"v".repeat(MIB + 1))).expect(413);
    assert!(over.error().contains("1048576 bytes"), "{over:?}");
    let of_2_mb = node.request("POST", "/kv", &set_body("over", &"v".repeat(2_000_000))).expect(413).error();
    assert_eq!(of_2_mb, "a value has at most 1048576 bytes, this one has 2000000");
    assert_eq!(node.value("over"), None);
    let condition = json!({ "key": "a", "value": "v", "if_value": "v".repeat(MIB + 1) });
    post(&node, &condition).expect(413);
}

#[test]
fn huge_body_is_rejected_before_it_is_fully_sent() {
    let (node, _dir) = alone();
    let announce = |length: &str| {
        let mut connection = Http::connect(node.addr).unwrap();
        connection.send(format!("POST /kv HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n")).unwrap();
        connection.read_response(false).unwrap()
    };
    for length in ["6298625", "99999999999", "9223372036854775807"] {
        let response = announce(length).expect(413);
        let error = response.error();
        assert!(error.contains(&format!("has {length} bytes")) && error.contains("at most 6298624"), "{error}");
    }
    for length in ["18446744073709551615", "18446744073709551616", "-1", "1x", "1, 2"] {
        let status = announce(length).status; // hyper itself rejects the length: 431 if it is too large, 400 if it is not a number
        assert_matches!(status, 400 | 431, "{length}: {status}");
    }
    let mut endless = Http::connect(node.addr).unwrap();
    endless.send("POST /kv HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n").unwrap();
    // The node may close the connection before all chunks are sent.
    let chunk = [b"100000\r\n".as_slice(), &vec![b' '; MIB], b"\r\n"].concat();
    let sent = (0..64).take_while(|_| endless.send(&chunk).is_ok()).count();
    if let Ok(response) = endless.read_response(false) {
        response.expect(413);
    }
    assert!(sent < 64, "the node read on and on");
    node.set("a", "1");
}

#[test]
fn invalid_query_parameter_gets_400() {
    let (node, _dir) = alone();
    let rows = [
        ("/kv?limit=0", "from 1 to 1000"),
        ("/kv?limit=1001", "from 1 to 1000"),
        ("/kv?limit=ten", "from 1 to 1000"),
        ("/kv?limit=", "from 1 to 1000"),
        ("/kv?prefx=a", "prefix"),
        ("/kv?limit=%ff", "UTF-8"),
        ("/kv/a?version=-1", "a number"),
        ("/kv/a?consistency=eventual", "linearizable or stale"),
        ("/kv/a?consistency=", "linearizable or stale"),
        ("/kv/a?timeout=5", "500ms"),
        ("/kv/a?timeout=0s", "500ms"),
        ("/kv/a?timeout=1ns", "at least 1ms"),
        ("/kv/a?timeout=999us", "at least 1ms"),
        ("/kv/a?timeout=61s", "at most 60s"),
        ("/kv/a?timeout=-1s", "500ms"),
        ("/kv/a?limit=1", "consistency, timeout"),
    ];
    for (path, why) in rows {
        let error = node.get(path).expect(400).error();
        assert!(error.contains(why), "{path}: {error}");
    }
    node.request("POST", "/kv?consistency=stale", &set_body("a", "1")).expect(400);
    node.request("DELETE", "/kv/a?timeout=soon", "").expect(400);
    node.request("POST", "/kv?timeout=soon", &set_body("a", "1")).expect(400);
    assert_eq!(node.value("a"), None);
}
