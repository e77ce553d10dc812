//! Decides which requests a node with a key serves. Peers prove their name with a certificate, and clients present a token.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION, CONNECTION, HOST, HeaderValue, WWW_AUTHENTICATE};
use hyper::http::uri::Authority;
use hyper::{Method, Request, StatusCode};

use super::reply::{NEEDS_KEY, Reply, error};
use super::{refusal_log, upgrade};
use crate::net::tls::{Keyring, key_list};
use netbelt_protocols::node_id::NodeId;

/// Paths that need no token, because orchestrators and load balancers request them.
const OPEN_PATHS: [&str; 3] = ["/health", "/livez", "/readyz"];

/// The other side of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub(super) ip: IpAddr,
    pub(super) is_encrypted: bool,
    /// The id in the caller's verified certificate.
    pub(super) node: Option<NodeId>,
}

/// Returns the error response if a node with a key must not serve the request.
pub(super) fn refusal<B>(request: &Request<B>, caller: &Caller, keyring: &Keyring) -> Option<Reply> {
    let path = request.uri().path();
    let is_preflight =
        || request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    if !caller.is_encrypted {
        (!keyring.allows_plain).then(|| refuse_plain(request, caller, keyring))
    } else if path == upgrade::PATH {
        check_peer(request, caller, keyring)
    } else if OPEN_PATHS.contains(&path) || is_preflight() {
        None // a browser sends no token with a preflight request
    } else {
        check_token(request, caller, keyring)
    }
}

fn refuse_plain<B>(request: &Request<B>, caller: &Caller, keyring: &Keyring) -> Reply {
    let own = key_list(&keyring.names());
    let why = format!("it has no key, but this node has {own}. Use the same key file on both sides");
    refusal_log::log(upgrade::dialler(request), caller.ip, &why);
    let why = format!("this port speaks https and needs {own}. Pass --key-file, or for curl use keygen --curl");
    let mut reply = closing_error(StatusCode::BAD_REQUEST, &why);
    reply.headers_mut().insert(NEEDS_KEY, HeaderValue::try_from(why).expect("the text is ASCII"));
    reply
}

fn check_peer<B>(request: &Request<B>, caller: &Caller, keyring: &Keyring) -> Option<Reply> {
    let dialler = upgrade::dialler(request);
    let why = match (caller.node, dialler) {
        (Some(proved), Some(dialler)) if proved != dialler => {
            format!("the certificate of {proved} cannot act as {dialler}. Start each node with its own --id")
        }
        (Some(_), _) => {
            let host = request.headers().get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
            host.inspect(|host| keyring.add_host(host.host().trim_matches(['[', ']'])));
            return None;
        }
        (None, _) => {
            format!(
                "a peer needs a certificate from {}. Start it with the key file for nodes, not with a file for clients",
                key_list(&keyring.names())
            )
        }
    };
    refusal_log::log(caller.node.or(dialler), caller.ip, &why);
    Some(closing_error(StatusCode::FORBIDDEN, &why))
}

fn check_token<B>(request: &Request<B>, caller: &Caller, keyring: &Keyring) -> Option<Reply> {
    let problem = match request.headers().get(AUTHORIZATION) {
        Some(header) if is_authorized(header, keyring) => return None,
        Some(_) => "the token is wrong",
        None => "the request has no token",
    };
    let own = key_list(&keyring.names());
    let why = format!("{problem}. Send the token of {own} as a Bearer token or as the password: see keygen --curl");
    refusal_log::log(caller.node, caller.ip, &why);
    let mut reply = closing_error(StatusCode::UNAUTHORIZED, &why);
    for challenge in ["Basic realm=\"netbelt\"", "Bearer realm=\"netbelt\""] {
        reply.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    Some(reply)
}

/// Returns an error response that ends the connection, so that a refused caller does not keep a connection slot.
fn closing_error(status: StatusCode, why: &str) -> Reply {
    let mut reply = error(status, why);
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    reply
}

/// Accepts `Bearer TOKEN` (RFC 6750), and `Basic` with any user name and the token as the password (RFC 7617).
fn is_authorized(header: &HeaderValue, keyring: &Keyring) -> bool {
    let Some((scheme, credentials)) = header.to_str().ok().and_then(|header| header.split_once(' ')) else {
        return false;
    };
    if scheme.eq_ignore_ascii_case("bearer") {
        return keyring.accepts_token(credentials.trim().as_bytes());
    }
    let decoded = STANDARD.decode(credentials.trim()).unwrap_or_default();
    let password = decoded.splitn(2, |byte| *byte == b':').nth(1);
    scheme.eq_ignore_ascii_case("basic") && password.is_some_and(|password| keyring.accepts_token(password))
}
