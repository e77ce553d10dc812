//! Tests of cross-origin requests. Any web page may read, but only origins listed in `--allow-origin` may write.

use super::{ask, put, single_node_with};
use crate::common::Server;
use crate::common::http::{Http, Response};

const PAGE: &str = "origin: http://app.example:3000";
const OTHER: &str = "origin: http://other.example";

fn allows_any_origin(answer: &Response) -> bool {
    answer.header("access-control-allow-origin") == Some("*")
}

fn get_with_host(node: &Server, path: &str, host: &str) -> Response {
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send(format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n")).unwrap();
    connection.read_response(false).unwrap()
}

#[test]
fn cross_origin_requests_are_read_only_by_default() {
    let (node, _dir) = single_node_with(&[]);
    put(&node, "/key/k", "1").expect(200);
    for path in ["/key/k", "/status", "/health", "/key/none"] {
        let read = ask(&node, "GET", path, &[OTHER, "sec-fetch-site: cross-site"], "");
        assert!(read.status < 405 && allows_any_origin(&read), "{path}: {read:?}");
    }
    assert!(!allows_any_origin(&ask(&node, "GET", "/key/k", &[], "")), "curl need not be told");
    for (method, path) in [("PUT", "/key/k"), ("DELETE", "/key/k"), ("POST", "/step-down"), ("POST", "/promote")] {
        for said in [OTHER, "sec-fetch-site: cross-site", "origin: null"] {
            let refused = ask(&node, method, path, &[said], if method == "PUT" { "2" } else { "" }).expect(403);
            assert!(!allows_any_origin(&refused) && refused.error().contains("web page"), "{refused:?}");
        }
    }
    assert!(ask(&node, "GET", "/key/k", &[], "").expect(200).text().contains("\"value\":1"));
    let asked = ask(&node, "OPTIONS", "/key/k", &[OTHER, "access-control-request-method: GET"], "").expect(204);
    assert!(
        allows_any_origin(&asked) && asked.header("access-control-allow-methods") == Some("GET, HEAD, OPTIONS"),
        "{asked:?}"
    );
    let asked = ask(&node, "OPTIONS", "/key/k", &[OTHER, "access-control-request-method: PUT"], "").expect(403);
    assert!(asked.error().contains("--allow-origin"), "{asked:?}");
    let plain = ask(&node, "OPTIONS", "/key/k", &[], "").expect(204);
    assert!(allows_any_origin(&plain), "the lesson's line shows it: {plain:?}");
}

#[test]
fn allowed_origin_may_write() {
    let (node, _dir) = single_node_with(&["--allow-origin", "http://app.example:3000"]);
    let asked = ask(&node, "OPTIONS", "/key/k", &[PAGE, "access-control-request-method: PUT"], "").expect(204);
    assert!(asked.header("access-control-allow-methods").unwrap().contains("PUT"), "{asked:?}");
    let written = ask(&node, "PUT", "/key/k", &[PAGE, "sec-fetch-site: cross-site"], "1").expect(200);
    assert!(allows_any_origin(&written));
    ask(&node, "PUT", "/key/k", &[OTHER], "2").expect(403);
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
