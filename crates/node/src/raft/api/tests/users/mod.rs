//! A restricted user tries every route of both APIs.

mod every_route;
mod random;
mod streams;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use netbelt_client::Login;
use netbelt_client::http::connection::Client;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::{TIMEOUT, TestNode};

const ROOT: Option<&str> = Some("root");
const APP: Option<&str> = Some("app");

fn base64(text: &str) -> String {
    STANDARD.encode(text)
}

/// An HTTP request.
#[derive(Clone, Debug)]
struct Attempt {
    method: Method,
    path: String,
    body: String,
    headers: Vec<(&'static str, String)>,
}

impl Attempt {
    fn new(method: Method, path: impl Into<String>) -> Self {
        Self { method, path: path.into(), body: String::new(), headers: Vec::new() }
    }

    fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    fn post(path: impl Into<String>, body: &Value) -> Self {
        Self { body: body.to_string(), ..Self::new(Method::POST, path) }
    }

    /// Calls a method of etcd's gateway.
    fn etcd(path: &str, body: &Value) -> Self {
        Self::post(format!("/v3/{path}"), body)
    }

    /// Each user's password is its name.
    fn by(mut self, user: Option<&str>) -> Self {
        self.headers.extend(user.map(|name| ("authorization", Login::new(name, name).authorization())));
        self
    }

    async fn send(&self, node: &TestNode) -> (StatusCode, String) {
        let mut client = Client::connect(&node.addr.to_string(), "raft-node", None).await.unwrap();
        let sent = client.ask(self.method.clone(), &self.path, Bytes::from(self.body.clone()), &self.headers, TIMEOUT);
        let response = sent.await.unwrap_or_else(|error| panic!("{self:?}: {error}"));
        (response.status, String::from_utf8_lossy(&response.body).into_owned())
    }

    /// Sends the request as root, and returns the body of its success.
    async fn administer(self, node: &TestNode) -> Value {
        let (status, body) = self.clone().by(ROOT).send(node).await;
        assert!(status.is_success(), "{self:?}: {status} {body}");
        serde_json::from_str(&body).unwrap()
    }

    async fn open(&self, node: &TestNode) -> Stream {
        let Self { method, path, body, headers } = self;
        let mut request = format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n");
        request.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let mut socket = TcpStream::connect(node.addr).await.unwrap();
        socket.write_all(format!("{request}content-length: {}\r\n\r\n{body}", body.len()).as_bytes()).await.unwrap();
        Stream { socket, received: String::new() }
    }
}

/// A response that need not end.
struct Stream {
    socket: TcpStream,
    received: String,
}

impl Stream {
    /// Reads until the response has one of `texts`, or ends. Returns all of it so far.
    async fn until(&mut self, texts: &[&str]) -> &str {
        let mut buffer = [0; 4096];
        let end = Instant::now() + TIMEOUT;
        while !texts.iter().any(|text| self.received.contains(text)) {
            let read = timeout_at(end, self.socket.read(&mut buffer)).await;
            match read.unwrap_or_else(|_| panic!("none of {texts:?} in {}", self.received)).unwrap() {
                0 => break,
                count => self.received.push_str(&String::from_utf8_lossy(&buffer[..count])),
            }
        }
        &self.received
    }
}

/// Starts a node with the enabled users root and app, which may read and write `prefixes`.
async fn node_with_users(prefixes: &[&str]) -> TestNode {
    let node = TestNode::cluster(1).await.remove(0);
    Attempt::post("/users", &json!({ "name": "root", "password": "root" })).administer(&node).await;
    Attempt::post("/users", &json!({ "name": "app", "password": "app", "prefixes": prefixes })).administer(&node).await;
    Attempt::etcd("auth/enable", &json!({})).administer(&node).await;
    node
}

/// Returns the id of a new lease in decimal, and in the hexadecimal form of the node's own API.
async fn grant(node: &TestNode) -> (String, String) {
    let granted = Attempt::etcd("lease/grant", &json!({ "TTL": 3600 })).administer(node).await;
    let id = granted["ID"].as_str().unwrap();
    (id.to_owned(), format!("{:x}", id.parse::<i64>().unwrap()))
}
