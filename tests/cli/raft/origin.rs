//! Tests that web pages cannot access a node through a browser, and that curl and HTTP libraries are not affected.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use netbelt_os::lock::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::http::{Http, Response, set_body};
use crate::common::{Process, TestNode, data_dir, eventually, node_in, raft_ctl, run};

fn alone() -> (TestNode, TempDir) {
    let dir = data_dir();
    (TestNode::alone(dir.path()), dir)
}

/// Sends a request with only the given headers and `content-length`.
fn send(addr: SocketAddr, method: &str, path: &str, headers: &[&str], body: &str) -> Response {
    let mut request = format!("{method} {path} HTTP/1.1\r\n");
    for header in headers {
        request += &format!("{header}\r\n");
    }
    request += &format!("content-length: {}\r\n\r\n{body}", body.len());
    let mut connection = Http::connect(addr).unwrap();
    connection.send(request).unwrap();
    connection.read_response(method == "HEAD").unwrap()
}

#[test]
fn cross_origin_request_gets_403_on_every_endpoint() {
    let (node, _dir) = alone();
    let host = format!("host: {}", node.addr);
    let others = [
        vec!["sec-fetch-site: cross-site"],
        vec!["sec-fetch-site: same-site"],
        vec!["origin: http://evil.example"],
        vec!["origin: null"],
        vec!["origin: https://127.0.0.1"],
        vec!["origin: http://127.0.0.1:1", "sec-fetch-site: same-origin"],
        vec!["origin: http://localhost"],
        vec!["origin: chrome-extension://abcdefgh"],
        vec!["origin: http://evil.example:80@127.0.0.1"],
        vec!["origin: \u{e4}"],
    ];
    let member = json!({ "id": "evil", "addr": "127.0.0.1:1" }).to_string();
    let write = set_body("evil", "1");
    for other in others {
        let headers: Vec<_> = [host.as_str()].into_iter().chain(other).collect();
        for (method, path, body) in [
            ("POST", "/kv", write.as_str()),
            ("DELETE", "/kv/good", ""),
            ("GET", "/kv/good", ""),
            ("POST", "/members", &member),
            ("POST", "/leader", ""),
            ("POST", "/snapshot", ""),
            ("GET", "/watch", ""),
            ("OPTIONS", "/kv", ""),
            ("GET", "/peer", ""),
            ("GET", "/nothing", ""),
        ] {
            let response = send(node.addr, method, path, &headers, body).expect(403);
            assert!(
                response.error().contains("a web page of another host or port"),
                "{method} {path} {headers:?}: {response:?}"
            );
        }
    }
    assert_eq!(node.value("evil"), None);
    assert_eq!(node.get("/members").json()["members"].as_array().map(Vec::len), Some(1));
}

#[test]
fn node_serves_same_origin_requests() {
    let (node, _dir) = alone();
    let port = node.addr.port();
    let localhost = format!("localhost:{port}");
    let rows = [
        vec![format!("host: {}", node.addr)],
        vec![format!("host: {localhost}"), format!("origin: http://{localhost}")],
        vec![
            format!("host: {localhost}"),
            format!("origin: http://LOCALHOST:{port}"),
            "sec-fetch-site: same-origin".into(),
        ],
        vec![format!("host: {}", node.addr), "sec-fetch-site: none".into()], // a URL typed into the address bar
        vec!["host: localhost".into(), "origin: https://localhost".into()],  // behind an HTTPS proxy
        vec!["host: 127.0.0.1".into(), "origin: http://127.0.0.1:80".into()],
        vec!["host: [::1]:7001".into()],
        vec!["host: LocalHost.:1".into()],
        vec!["host: n1:7001".into()], // the node's own ID
    ];
    for headers in rows {
        let mut headers: Vec<_> = headers.iter().map(String::as_str).collect();
        headers.push("content-type: application/x-www-form-urlencoded"); // the default of `curl -d`
        send(node.addr, "POST", "/kv", &headers, &set_body("a", "1")).expect(200);
        send(node.addr, "GET", "/kv/a", &headers, "").expect(200);
    }
}

#[test]
fn node_on_loopback_rejects_unknown_host_header() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--advertise", "kv.example:7001"]);
    let node = TestNode::start(command);
    node.wait_healthy();
    node.set("secret", "1");
    for host in
        ["evil.example", "evil.example:80", "127.0.0.1.evil.example:7001", "localhost.evil.example", "localhost-"]
    {
        let header = format!("host: {host}");
        for (method, path) in [("GET", "/kv/secret"), ("DELETE", "/kv/secret"), ("GET", "/status"), ("POST", "/leader")]
        {
            let response = send(node.addr, method, path, &[&header], "").expect(421);
            assert!(
                response.error().contains("--server-name") && response.error().contains("localhost"),
                "{response:?}"
            );
        }
        // DNS rebinding: a page loaded from this host name sends same-origin requests, which must be rejected too.
        let same = [header.as_str(), &format!("origin: http://{host}"), "sec-fetch-site: same-origin"];
        send(node.addr, "GET", "/kv/secret", &same, "").expect(421);
    }
    send(node.addr, "GET", "/kv/secret", &["host: kv.example"], "").expect(200);
    // The handshake between nodes is exempt from the `Host` check. This is safe, because a browser cannot send the `upgrade` header.
    let peer = ["host: evil.example", "connection: upgrade", "upgrade: netbelt-raft/2"];
    send(node.addr, "GET", "/peer", &peer, "").expect(400);
    send(node.addr, "GET", "/kv/secret", &peer, "").expect(421);
    send(node.addr, "GET", "/peer", &["host: evil.example", "connection: upgrade", "upgrade: websocket"], "")
        .expect(421);
    // The host in an absolute URL takes precedence over the `Host` header.
    send(node.addr, "GET", "http://evil.example/kv/secret", &["host: localhost"], "").expect(421);
    // `raft-ctl` can address the node by a host name.
    let mut ctl = raft_ctl();
    ctl.args(["--nodes", &format!("localhost:{}", node.addr.port()), "get", "secret"]);
    assert_eq!(run(ctl).expect(0).stdout, "1\n");
}

#[test]
fn request_with_invalid_host_header_gets_400() {
    let (node, _dir) = alone();
    for headers in [
        &[][..],
        &["host: localhost", "host: localhost"],
        &["host: localhost", "host: evil.example"],
        &["host:"],
        &["host: a b"],
        &["host: localhost/kv"],
        &["host: user@localhost"],
        &["host: localhost:port"],
        &["host: localhost:65536"],
        &["host: [::1"],
        &["host: [evil.example]"],
        &["host: localhost, evil.example"],
        &["host: \u{e4}.example"],
    ] {
        let response = send(node.addr, "POST", "/kv", headers, &set_body("a", "1")).expect(400);
        assert!(response.error().contains("Host"), "{headers:?}: {response:?}");
    }
    assert_eq!(node.value("a"), None);
}

// Tests with a real browser

/// A proxy between the browser and a node. The proxy records the method, path and response status of each request.
struct Recorder {
    addr: SocketAddr,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Recorder {
    fn before(node: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let recorder = Self { addr: listener.local_addr().unwrap(), lines: Arc::default() };
        let lines = Arc::clone(&recorder.lines);
        std::thread::spawn(move || {
            for browser in listener.incoming().map_while(Result::ok) {
                let lines = Arc::clone(&lines);
                std::thread::spawn(move || exchange(browser, node, &lines));
            }
        });
        recorder
    }

    fn lines(&self) -> Vec<String> {
        self.lines.lock().clone()
    }
}

/// Forwards the requests of one connection to the node, and records each as a line such as `POST /kv 403`.
fn exchange(mut browser: TcpStream, node: SocketAddr, lines: &Mutex<Vec<String>>) -> Option<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let request = read_request(&mut browser, &mut buffer)?;
        let line = String::from_utf8_lossy(&request).lines().next()?.trim_end_matches(" HTTP/1.1").to_owned();
        let mut connection = TcpStream::connect(node).ok()?;
        connection.write_all(&request).ok()?;
        let mut response = Vec::new();
        connection.shutdown(std::net::Shutdown::Write).ok()?;
        connection.read_to_end(&mut response).ok()?;
        let status = String::from_utf8_lossy(&response).split(' ').nth(1)?.to_owned();
        lines.lock().push(format!("{line} {status}"));
        browser.write_all(&response).ok()?;
    }
}

fn read_request(browser: &mut TcpStream, buffer: &mut [u8]) -> Option<Vec<u8>> {
    let mut request = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&request).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
            });
            if body.len() >= length.unwrap_or(0) {
                return Some(request);
            }
        }
        let count = browser.read(buffer).ok().filter(|count| *count > 0)?;
        request.extend_from_slice(&buffer[..count]);
    }
}

/// Starts a web server that responds to every request with `html`.
fn page(html: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut browser in listener.incoming().map_while(Result::ok) {
            if read_request(&mut browser, &mut vec![0; 64 << 10]).is_some() {
                let head = "HTTP/1.1 200 OK\r\ncontent-type: text/html\r\nconnection: close\r\n";
                let _ = write!(browser, "{head}content-length: {}\r\n\r\n{html}", html.len());
            }
        }
    });
    addr
}

/// Chromium flag that makes the browser print the page and exit.
const PRINT: &str = "--dump-dom";
/// Chromium flag that keeps the browser running.
const STAY: &str = "--remote-debugging-port=0";

/// Opens `url` in headless Chromium, with all `.example` names resolving to 127.0.0.1. Returns `None` if Chromium is not installed.
fn browse(profile: &Path, mode_flag: &str, url: &str) -> Option<Process> {
    let browser = ["chromium", "chromium-browser"]
        .into_iter()
        .find(|name| Command::new(name).arg("--version").output().is_ok_and(|output| output.status.success()))?;
    let mut command = Command::new(browser);
    command.args([
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--host-resolver-rules=MAP *.example 127.0.0.1",
    ]);
    command.arg(format!("--user-data-dir={}", profile.display())).arg(mode_flag).arg(url);
    Some(Process::start(command))
}

#[test]
#[ignore = "slow"]
fn web_page_cannot_access_node_through_real_browser() {
    let (node, dir) = alone();
    node.set("secret", "of the node");
    let recorder = Recorder::before(node.addr);
    let script = r#"<script>
        const tries = [["/kv", '{"key":"evil","value":"1"}'], ["/members", '{"id":"evil","addr":"127.0.0.1:1"}'], ["/leader", ""],
            ["/snapshot", ""]];
        (async () => {
            for (const [path, body] of tries) await fetch("NODE" + path, {method: "POST", mode: "no-cors", body}).catch(() => 0);
            await fetch("NODE/kv", {mode: "no-cors"}).catch(() => 0);
            await fetch("NODE/kv?limit=1").catch(() => 0);
        })();
    </script>"#;
    let page = page(script.replace("NODE", &format!("http://{}", recorder.addr)));
    let wanted: BTreeSet<_> = [
        "POST /kv 403",
        "POST /members 403",
        "POST /leader 403",
        "POST /snapshot 403",
        "GET /kv 403",
        "GET /kv?limit=1 403",
    ]
    .map(str::to_owned)
    .into();
    // Load the page from another site, and then from another port of the same host.
    for (name, from) in [("site", format!("http://evil.example:{}/", page.port())), ("port", format!("http://{page}/"))]
    {
        recorder.lines.lock().clear();
        let Some(browser) = browse(&dir.path().join(name), STAY, &from) else {
            crate::common::skip("chromium");
            return;
        };
        eventually("all that the page tries", || {
            let seen: BTreeSet<_> = recorder.lines().into_iter().filter(|line| !line.contains("favicon")).collect();
            if seen == wanted { Ok(()) } else { Err(format!("{seen:?}; {}", browser.err.text())) }
        });
    }
    assert_eq!(node.value("evil"), None);
    assert_eq!(node.get("/members").json()["members"].as_array().map(Vec::len), Some(1));

    // DNS rebinding: an attacker's host name resolves to the node. The response must not contain the secret.
    let url = format!("http://rebound.example:{}/kv", recorder.addr.port());
    let browser = browse(&dir.path().join("rebound"), PRINT, &url).expect("it was there");
    eventually("what the browser shows", || {
        let shown = browser.out.text();
        if shown.contains("is not a name of this node") {
            Ok(())
        } else {
            Err(format!("{shown}{}", browser.err.text()))
        }
    });
    assert!(!browser.out.text().contains("of the node"), "{}", browser.out.text());
    // As a control, open the node's real address in the browser. This request must return the stored data.
    let browser =
        browse(&dir.path().join("person"), PRINT, &format!("http://{}/kv", recorder.addr)).expect("it was there");
    eventually("what the browser shows", || {
        let shown = browser.out.text();
        if shown.contains("of the node") { Ok(()) } else { Err(format!("{shown}{}", browser.err.text())) }
    });
    let _: Value = node.get("/status").expect(200).json();
}
