//! Tests that raft-node and replica-node stay within their memory.

mod limit;
mod loading;
mod pressure;

use std::net::SocketAddr;

use crate::common::http::{self, Response};

const MIB: u64 = 1 << 20;

/// The two stores, which have different routes.
#[derive(Clone, Copy, Debug)]
enum Store {
    Raft,
    Replica,
}

impl Store {
    /// Sets `key` to a value of `size` bytes.
    fn put(self, addr: SocketAddr, key: &str, size: usize) -> Response {
        let response = match self {
            Self::Raft => http::send_request(addr, "POST", "/kv", &http::set_body(key, &"x".repeat(size))),
            Self::Replica => http::send_request(addr, "PUT", &self.path(key), &format!("\"{}\"", "x".repeat(size - 2))),
        };
        response.expect("the node answers")
    }

    fn request(self, addr: SocketAddr, method: &str, key: &str) -> Response {
        http::send_request(addr, method, &self.path(key), "").expect("the node answers")
    }

    fn path(self, key: &str) -> String {
        format!("/{}/{key}", if matches!(self, Self::Raft) { "kv" } else { "key" })
    }

    /// Writes the keys k0, k1, ... until one gets 507. Returns the number of stored keys, and that response.
    fn fill(self, addr: SocketAddr, size: usize) -> (usize, Response) {
        let mut stored = 0;
        for _ in 0..500 {
            let response = self.put(addr, &format!("k{stored}"), size);
            match response.status {
                200 => stored += 1,
                503 | 504 => {}
                _ => return (stored, response.expect(507)),
            }
        }
        panic!("{stored} values were stored, and none was rejected");
    }
}

/// Returns the value of the metric `name`, which lacks the prefix of the tool.
fn metric(addr: SocketAddr, name: &str) -> u64 {
    let text = http::get(addr, "/metrics").expect("the node answers").text();
    let is_it =
        |full: &str| ["netbelt_raft_", "netbelt_replica_"].iter().any(|tool| full.strip_prefix(tool) == Some(name));
    let line = text.lines().filter_map(|line| line.split_once(' ')).find(|(full, _)| is_it(full));
    line.unwrap_or_else(|| panic!("no metric {name}")).1.parse().expect("a number")
}
