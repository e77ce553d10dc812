//! `GET /`: tells a person what the node is, with commands to paste.

use std::fmt::Display;

use hyper::Request;
use hyper::body::Bytes;
use hyper::header::{HOST, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::http::uri::Authority;

use crate::reply::{Refusal, Reply, of_type};

/// Marks a `GET /` that has arrived over TLS, so that its examples need the key, too.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encrypted;

/// The description of a kind of node.
pub(crate) struct Welcome {
    program: &'static str,
    purpose: &'static str,
    /// The options of curl, and the path. Only writes have options.
    examples: &'static [(&'static str, &'static str)],
    manual: &'static str,
}

pub(crate) const RAFT: Welcome = Welcome {
    program: "raft-node",
    purpose: "a replicated key-value store (Raft). Any node accepts any request",
    examples: &[(r#"-d '{"key":"hello","value":"world"}' "#, "/kv"), ("", "/kv/hello"), ("", "/status")],
    manual: "docs/raft-node.md",
};

pub(crate) const REPLICA: Welcome = Welcome {
    program: "replica-node",
    purpose: "a replicated key-value store. Only the leader accepts writes",
    examples: &[(r#"-X PUT -d '"world"' "#, "/key/hello"), ("", "/key/hello"), ("", "/status")],
    manual: "docs/replica-node.md",
};

pub(crate) const BULLY: Welcome = Welcome {
    program: "bully-elect",
    purpose: "a group that elects one leader",
    examples: &[("", "/leader"), ("", "/status")],
    manual: "docs/bully-elect.md",
};

pub(crate) const SERVICE: Welcome = Welcome {
    program: "netbelt",
    purpose: "a replicated state machine (Raft). POST /command changes it, and POST /query reads it",
    examples: &[("", "/status"), ("", "/members")],
    manual: "the documentation of netbelt::service",
};

impl Welcome {
    /// Answers a request for `/` to the node `id`, which listens on `addr`. `leader` is the address for writes, if this node rejects them.
    pub(crate) fn answer<B>(
        &self,
        request: &Request<B>,
        id: impl Display,
        addr: &str,
        leader: Option<&str>,
    ) -> Result<Reply, Refusal> {
        if super::monitor::method_of(request) != hyper::Method::GET {
            return Err(Refusal::method("GET, HEAD, OPTIONS", "use GET /, which shows examples"));
        }
        let Self { program, purpose, examples, manual } = self;
        let mut text = format!("{program} {}: node {id} of {purpose}.\n\n", env!("CARGO_PKG_VERSION"));
        let is_encrypted = request.extensions().get::<Encrypted>().is_some();
        let (curl, scheme) = if is_encrypted { ("curl -K belt.curl", "https") } else { ("curl", "http") };
        let own = host_of(request).filter(|host| is_plain(host)).unwrap_or(addr);
        for (options, path) in *examples {
            let host = leader.filter(|leader| !options.is_empty() && is_plain(leader)).unwrap_or(own);
            let quote = if host.contains('[') { "'" } else { "" };
            text += &format!("  {curl} {options}{quote}{scheme}://{host}{path}{quote}\n");
        }
        if is_encrypted {
            text += "\nCreate belt.curl with `netbelt raft-node keygen --curl KEY_FILE > belt.curl`.";
        }
        text += &format!("\nSee {manual} for more.\n");
        let mut reply = of_type("text/plain; charset=utf-8", Bytes::from(text).into());
        reply.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        Ok(reply)
    }
}

/// Returns the address that the client has used, which may be a forwarded port.
fn host_of<B>(request: &Request<B>) -> Option<&str> {
    request.uri().authority().map(Authority::as_str).or_else(|| request.headers().get(HOST)?.to_str().ok())
}

/// Returns true if `addr` has nothing that a shell interprets, except the brackets of IPv6.
fn is_plain(addr: &str) -> bool {
    !addr.is_empty() && addr.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte))
}
