//! Tests of `GET /` on the nodes.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use super::{Place, VERSION};
use crate::common::http::{self, Http};
use crate::common::{Server, bully_elect, eventually, netbelt, raft_node, replica_node, run, skip};

fn has_curl() -> bool {
    Command::new("curl").arg("-V").output().inspect_err(|_| skip("curl")).is_ok()
}

/// Runs the examples of `page` in a shell, and returns their output.
fn paste(page: &str, dir: &Path) -> String {
    let examples: Vec<_> = page.lines().filter(|line| line.starts_with("  curl ")).collect();
    std::fs::write(dir.join(".curlrc"), "").unwrap(); // otherwise, curl reads the user's file
    let mut shell = Command::new("sh");
    shell.args(["-ec", &examples.join("\n")]).current_dir(dir).env("CURL_HOME", dir);
    run(shell).expect(0).stdout
}

#[test]
fn examples_write_and_read_on_every_node() {
    if !has_curl() {
        return;
    }
    for kind in ["raft", "replica"] {
        let place = Place::new(kind);
        place.cluster("up 2").expect(0);
        for (node, addr) in (1..).zip(place.line("nodes").split(',')) {
            eventually("a follower has a leader and the value", || {
                let page = http::get(addr.parse().unwrap(), "/").unwrap().expect(200).text();
                assert!(page.starts_with(&format!("{kind}-node {VERSION}: node n{node} of ")), "{page}");
                let page = page.replace("//localhost/", &format!("//{addr}/")); // the test's Host has no port
                let output = paste(&page, place.dir.path());
                let is_done = output.lines().nth(1).is_some_and(|read| read.contains(r#""value":"world""#));
                if is_done && !output.contains(r#""error""#) { Ok(()) } else { Err(output) }
            });
        }
    }
}

#[test]
fn node_with_a_key_requires_it_and_has_it_in_the_examples() {
    if !has_curl() {
        return;
    }
    let place = Place::new("raft");
    for words in ["raft-node keygen --out belt.key", "raft-node keygen --curl belt.key --out belt.curl"] {
        run(place.command(netbelt(), words)).expect(0);
    }
    place.cluster("up 1 --key-file belt.key").expect(0);
    let addr = place.line("nodes");
    let dir = place.dir.path();
    http::get(addr.parse().unwrap(), "/").unwrap().expect(400);
    assert!(paste(&format!("  curl --cacert belt.key https://{addr}/"), dir).contains("the request has no token"));
    let page = paste(&format!("  curl -K belt.curl https://{addr}/"), dir);
    assert!(paste(&page, dir).contains(r#""value":"world""#), "{page}");
}

fn page_for_host(addr: SocketAddr, host: &str) -> String {
    let mut connection = Http::connect(addr).unwrap();
    connection.send(format!("GET / HTTP/1.1\r\nhost: {host}\r\n\r\n")).unwrap();
    let page = connection.read_response(false).unwrap().expect(200);
    assert_eq!(page.header("content-type"), Some("text/plain; charset=utf-8"));
    assert_eq!(page.header("x-content-type-options"), Some("nosniff"));
    page.text()
}

#[test]
fn examples_use_the_host_of_the_request_only_if_it_is_plain() {
    for mut command in [raft_node(), replica_node(), bully_elect()] {
        let dir = tempfile::tempdir().unwrap();
        command.args(["--json", "--id", "1", "--listen", "127.0.0.1:0"]).current_dir(&dir);
        let node = Server::start(command);
        let own = format!("http://{}/status", node.addr);
        for (host, url) in [
            ("localhost:8080", "http://localhost:8080/status"),
            ("[::1]:8080", "'http://[::1]:8080/status'"),
            ("[::1%'$HOME<b>]:8080", &own),
        ] {
            let page = page_for_host(node.addr, host);
            assert!(page.contains(&format!("\n  curl {url}\n")) && !page.contains("HOME"), "{page}");
        }
        http::send_request(node.addr, "POST", "/", "").unwrap().expect(405);
    }
}
