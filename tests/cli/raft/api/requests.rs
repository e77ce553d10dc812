//! Tests of HTTP protocol handling that applies to all endpoints.

use super::alone;
use crate::common::http::{Http, request, set_body};

#[test]
fn head_response_matches_get_without_body() {
    let (node, _dir) = alone();
    node.set("a", "1");
    let mut connection = Http::connect(node.addr).unwrap();
    for (path, status) in
        [("/kv/a", 200), ("/kv/b", 404), ("/kv", 200), ("/status", 200), ("/health", 200), ("/x", 404)]
    {
        let [get, head] =
            ["GET", "HEAD"].map(|method| connection.request(method, path, &[], b"").unwrap().expect(status));
        let lengths =
            (head.header("content-length").expect("a length"), get.header("content-length").expect("a length"));
        // The status of a node that has just started changes between the two requests.
        assert!(if path == "/status" { lengths.0 != "0" } else { lengths.0 == lengths.1 }, "{path}: {lengths:?}");
    }
}

#[test]
fn pipelined_requests_are_answered_in_order() {
    let (node, _dir) = alone();
    let mut connection = Http::connect(node.addr).unwrap();
    let requests = [
        request("POST", "/kv", &[], set_body("a", "1").as_bytes()),
        request("GET", "/kv/a", &[], b""),
        request("POST", "/kv", &[], b"{"),
        request("PUT", "/kv/a", &[], b"ignored"),
        request("DELETE", "/kv/a", &[], b""),
        request("GET", "/kv/a", &[], b""),
    ];
    connection.send(requests.concat()).unwrap();
    for status in [200, 200, 400, 405, 200, 404] {
        connection.read_response(false).unwrap().expect(status);
    }
}

#[test]
fn chunked_request_body_is_accepted() {
    let (node, _dir) = alone();
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send("POST /kv HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n").unwrap();
    for part in [r#"{"key":"#, r#""chunked","#, r#""value":"1"}"#] {
        connection.send(format!("{:x}\r\n{part}\r\n", part.len())).unwrap();
    }
    connection.send("0\r\n\r\n").unwrap();
    connection.read_response(false).unwrap().expect(200);
    assert_eq!(connection.request("GET", "/kv/chunked", &[], b"").unwrap().expect(200).json()["value"], "1");
}

#[test]
fn request_with_expect_100_continue_succeeds() {
    let (node, _dir) = alone();
    let body = set_body("a", "1");
    let mut connection = Http::connect(node.addr).unwrap();
    let head = format!(
        "POST /kv HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    connection.send(head).unwrap();
    connection.send(body).unwrap();
    connection.read_response(false).unwrap().expect(200);
}

#[test]
fn http_1_0_connection_is_closed_after_response() {
    let (node, _dir) = alone();
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send("GET /health HTTP/1.0\r\n\r\n").unwrap();
    connection.read_response(false).unwrap().expect(200);
    assert_eq!(connection.until_closed().unwrap(), b"");
}

#[test]
fn half_closed_connection_still_gets_response() {
    let (node, _dir) = alone();
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send(request("POST", "/kv", &[], set_body("a", "1").as_bytes())).unwrap();
    connection.finish_sending().unwrap();
    connection.read_response(false).expect("`nc -N` shuts down its side after the request").expect(200);
}
