//! Decides which requests a node with a key serves. Peers prove their name with a certificate. Clients present a token, or a
//! certificate for clients.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, HeaderName, HeaderValue, WWW_AUTHENTICATE};
use hyper::http::uri::Authority;
use hyper::{Method, Request, StatusCode, Version};
use netbelt_client::http::NEEDS_KEY;
use netbelt_client::tls::{Access, Keyring, TrustedKey, key_list};
use netbelt_wire::node_id::NodeId;

use super::refusal_log;
use crate::http::grpc::status::{Code, Status, is_grpc};
use crate::http::monitoring::{probe, welcome};
use crate::peering::upgrade;
use crate::reply::{Reply, error};

/// The header in which gRPC clients of etcd send their token.
const TOKEN: HeaderName = HeaderName::from_static("token");

/// Marks a call of etcd's API that has the read-only token. Only its service can tell whether it writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOnly;

/// Marks a request that is served without a token, with the address of its sender.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stranger(pub(crate) IpAddr);

/// The other side of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) ip: IpAddr,
    pub(crate) is_encrypted: bool,
    /// The id in the caller's verified certificate, and the key that has signed it.
    pub(crate) certificate: Option<(NodeId, Arc<TrustedKey>)>,
    /// The key that has signed the caller's verified certificate, if that is one for clients.
    pub(crate) client_key: Option<Arc<TrustedKey>>,
    /// True if one of the operator's CAs has signed the caller's verified certificate.
    pub(crate) is_certified: bool,
}

impl Caller {
    fn node(&self) -> Option<NodeId> {
        self.certificate.as_ref().map(|(node, _)| *node)
    }
}

/// The key that admits a request, if the request needs one. The error is the response.
type Admitted = Result<Option<Arc<TrustedKey>>, Box<Reply>>;

/// Decides whether a node with a key serves the request.
pub(crate) fn admit<B>(request: &mut Request<B>, caller: &Caller, keyring: &Keyring, has_etcd: bool) -> Admitted {
    let path = request.uri().path();
    if !caller.is_encrypted {
        if keyring.allows_plain { Ok(None) } else { Err(refuse_plain(request, caller, keyring)) }
    } else if path == upgrade::PATH {
        check_peer(request, caller, keyring)
    } else if probe::is_check(path) || probe::is_preflight(request) || (has_etcd && precedes_login(request)) {
        // A watch of the health lasts, so those of known clients must not fill the small memory for strangers.
        let is_known = caller.is_certified || caller.client_key.is_some();
        if !(is_known && path.ends_with("Health/Watch")) {
            request.extensions_mut().insert(Stranger(caller.ip));
        }
        Ok(None)
    } else {
        let is_etcd = has_etcd && is_etcd_path(path);
        if path == "/" {
            request.extensions_mut().insert(welcome::Encrypted);
        }
        check_token(request, caller, keyring, is_etcd)
    }
}

/// Returns true for the paths of etcd's services and of its gateway.
pub(crate) fn is_etcd_path(path: &str) -> bool {
    path.starts_with("/v3") || path.starts_with("/etcdserverpb.") || path.starts_with("/grpc.health.")
}

/// Returns true for the requests that a client of etcd sends before it has a token.
fn precedes_login<B>(request: &Request<B>) -> bool {
    match request.uri().path() {
        "/version" => request.method() == Method::GET,
        "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch" => true,
        "/etcdserverpb.Auth/Authenticate" | "/v3/auth/authenticate" | "/v3beta/auth/authenticate" => true,
        _ => false,
    }
}

pub(crate) fn speaks_grpc<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_2 && is_grpc(request.headers())
}

/// Returns true if the request changes nothing. `POST /query` reads the state machine of a service.
fn is_read<B>(request: &Request<B>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
        || (request.method() == Method::POST && request.uri().path() == "/query")
}

fn refuse_plain<B>(request: &Request<B>, caller: &Caller, keyring: &Keyring) -> Box<Reply> {
    let own = key_list(&keyring.names());
    let why = format!("it has no key, but this node has {own}. Use the same key file on both sides");
    refusal_log::log(upgrade::dialler(request), caller.ip, &why);
    // A node that joins calls `/members`. Under the name `etcd`, its --key-file has another meaning.
    let why = if matches!(request.uri().path(), upgrade::PATH | "/members") {
        format!(
            "this port speaks https and needs {own}. Give the same key file as NETBELT_KEY_FILE, or to raft-node and raft-ctl as --key-file"
        )
    } else {
        format!("this port speaks https and needs {own}. Pass --key-file, or for curl use keygen --curl")
    };
    if speaks_grpc(request) {
        let why = format!(
            "this port speaks https and needs {own}. If it is a peer URL, use the client URL; otherwise the files from keygen --etcd"
        );
        return Box::new(Status::new(Code::Unauthenticated, why).into_grpc());
    }
    let mut reply = closing_error(StatusCode::BAD_REQUEST, &why);
    reply.headers_mut().insert(NEEDS_KEY, HeaderValue::try_from(why).expect("the text is ASCII"));
    reply
}

fn check_peer<B>(request: &Request<B>, caller: &Caller, keyring: &Keyring) -> Admitted {
    let dialler = upgrade::dialler(request);
    let why = match (caller.certificate.as_ref().filter(|(_, key)| !key.removed.is_cancelled()), dialler) {
        (Some((proved, _)), Some(dialler)) if *proved != dialler => {
            format!("the certificate of {proved} cannot act as {dialler}. Start each node with its own --id")
        }
        (Some((_, key)), _) => {
            let host = request.headers().get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
            host.inspect(|host| keyring.add_host(host.host().trim_matches(['[', ']'])));
            return Ok(Some(Arc::clone(key)));
        }
        (None, _) => {
            format!(
                "a peer needs a certificate from {}. Start it with the key file for nodes, not with a file for clients",
                key_list(&keyring.names())
            )
        }
    };
    refusal_log::log(caller.node().or(dialler), caller.ip, &why);
    Err(closing_error(StatusCode::FORBIDDEN, &why))
}

fn check_token<B>(request: &mut Request<B>, caller: &Caller, keyring: &Keyring, is_etcd: bool) -> Admitted {
    let headers = request.headers();
    let header = is_etcd.then(|| headers.get(TOKEN)).flatten().or_else(|| headers.get(AUTHORIZATION));
    if header.is_none() && caller.is_certified {
        return Ok(None);
    }
    let by_certificate = || {
        let key = caller.client_key.as_ref().filter(|key| !key.removed.is_cancelled())?;
        Some(Some((Arc::clone(key), Access::Full)))
    };
    // Clients of etcd log in again if they get one of these texts.
    let (problem, code, etcd_text) = match header.map(|header| access(header, keyring)).or_else(by_certificate) {
        Some(Some((key, Access::ReadOnly))) if is_etcd => {
            request.extensions_mut().insert(ReadOnly);
            return Ok(Some(key));
        }
        Some(Some((_, Access::ReadOnly))) if !is_read(request) => {
            let why = "the token is read-only, so nothing was changed. Use the key file of the nodes, or one from keygen --client";
            refusal_log::log(caller.node(), caller.ip, why);
            return Err(closing_error(StatusCode::FORBIDDEN, why));
        }
        Some(Some((key, _))) => return Ok(Some(key)),
        Some(None) => ("the token is wrong", Code::Unauthenticated, "etcdserver: invalid auth token"),
        None => ("the request has no token", Code::InvalidArgument, "etcdserver: user name is empty"),
    };
    let own = key_list(&keyring.names());
    let why = format!("{problem}. Send the token of {own} as a Bearer token or as the password: see keygen --curl");
    refusal_log::log(caller.node(), caller.ip, &why);
    if speaks_grpc(request) {
        return Err(Box::new(Status::new(code, etcd_text).into_grpc()));
    } else if is_etcd {
        return Err(closing(Status::new(code, etcd_text).into_gateway()));
    }
    let mut reply = closing_error(StatusCode::UNAUTHORIZED, &why);
    for challenge in ["Basic realm=\"netbelt\"", "Bearer realm=\"netbelt\""] {
        reply.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    Err(reply)
}

/// Returns an error response that ends the connection, so that a refused caller does not keep a connection slot.
pub(super) fn closing_error(status: StatusCode, why: &str) -> Box<Reply> {
    closing(error(status, why))
}

fn closing(reply: Reply) -> Box<Reply> {
    let mut reply = Box::new(reply);
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    reply
}

/// Accepts `Bearer TOKEN` (RFC 6750), `Basic` with any user name and the token as the password (RFC 7617), and etcd's bare token.
fn access(header: &HeaderValue, keyring: &Keyring) -> Option<(Arc<TrustedKey>, Access)> {
    let Some((scheme, credentials)) = header.to_str().ok()?.split_once(' ') else {
        return keyring.access(header.as_bytes());
    };
    if scheme.eq_ignore_ascii_case("bearer") {
        return keyring.access(credentials.trim().as_bytes());
    }
    let decoded = STANDARD.decode(credentials.trim()).ok()?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    keyring.access(decoded.splitn(2, |byte| *byte == b':').nth(1)?)
}
