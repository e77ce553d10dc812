//! Tests of cross-origin requests. Only the origins in `--allow-origin` may read and write.

use super::{put, send_request, single_node_with};
use crate::common::Server;
use crate::common::http::{Http, Response};

const PAGE: &str = "origin: http://app.example:3000";
const OTHER: &str = "origin: http://other.example";

fn allows_any_origin(response: &Response) -> bool {
    response.header("access-control-allow-origin") == Some("*")
}

fn get_with_host(node: &Server, path: &str, host: &str) -> Response {
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send(format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n")).unwrap();
    connection.read_response(false).unwrap()
}

#[test]
fn web_pages_can_neither_read_nor_write_by_default() {
    let (node, _dir) = single_node_with(&[]);
    put(&node, "/key/k", "1").expect(200);
    let reads = ["/key/k", "/keys", "/status", "/rejected", "/events"].map(|path| ("GET", path));
    let others = [("OPTIONS", "/key/k"), ("PUT", "/key/k"), ("DELETE", "/key/k"), ("POST", "/step-down")];
    for (method, path) in reads.into_iter().chain(others) {
        for header in [OTHER, "sec-fetch-site: cross-site", "origin: null"] {
            let refused =
                send_request(&node, method, path, &[header], if method == "PUT" { "2" } else { "" }).expect(403);
            assert!(!allows_any_origin(&refused) && refused.error().contains("web page"), "{refused:?}");
        }
    }
    let read = send_request(&node, "GET", "/key/k", &[], "").expect(200);
    assert!(read.text().contains("\"value\":1") && !allows_any_origin(&read), "{read:?}");
}

#[test]
fn star_allows_every_origin() {
    let (node, _dir) = single_node_with(&["--allow-origin", "*"]);
    send_request(&node, "PUT", "/key/k", &[PAGE], "1").expect(200);
    assert!(allows_any_origin(&send_request(&node, "GET", "/key/k", &[OTHER], "").expect(200)));
}

#[test]
fn allowed_origin_may_write() {
    let (node, _dir) = single_node_with(&["--allow-origin", "http://app.example:3000"]);
    let preflight =
        send_request(&node, "OPTIONS", "/key/k", &[PAGE, "access-control-request-method: PUT"], "").expect(204);
    assert!(preflight.header("access-control-allow-methods").unwrap().contains("PUT"), "{preflight:?}");
    let written = send_request(&node, "PUT", "/key/k", &[PAGE, "sec-fetch-site: cross-site"], "1").expect(200);
    assert!(allows_any_origin(&written));
    send_request(&node, "PUT", "/key/k", &[OTHER], "2").expect(403);
    send_request(&node, "GET", "/key/k", &[OTHER], "").expect(403);
}

#[test]
fn default_port_of_an_allowed_origin_may_be_omitted() {
    let allowed = ["https://app.example:443", "http://Old.example:80", "http://[::1]:80", "http://odd.example:443"];
    let (node, _dir) = single_node_with(&allowed.map(|origin| ["--allow-origin", origin]).concat());
    for (origin, status) in [
        ("https://app.example", 200),
        ("https://app.example:443", 200),
        ("http://old.example", 200),
        ("http://[::1]", 200),
        ("http://odd.example:443", 200),
        ("http://app.example", 403),
        ("http://app.example:443", 403),
        ("https://app.example:8443", 403),
        ("https://old.example", 403),
        ("http://odd.example", 403),
        ("https://odd.example", 403),
    ] {
        let response = send_request(&node, "PUT", "/key/k", &[&format!("origin: {origin}")], "1");
        assert_eq!(response.status, status, "{origin}");
    }
}

#[test]
fn node_on_loopback_rejects_foreign_host_header() {
    let (node, _dir) = single_node_with(&[]);
    for host in ["127.0.0.1", "localhost:1", "[::1]:80", "node-1"] {
        get_with_host(&node, "/status", host).expect(200);
    }
    let led = get_with_host(&node, "/status", "evil.example").expect(421);
    assert!(led.error().contains("evil.example"), "{led:?}");
}
