//! Decides which requests a node with a key serves. Peers prove their name with a certificate. Clients present a token, a certificate
//! for clients, or the password of a user. The gate passes what a request has proved to the store, as a [`Claim`].

use std::net::IpAddr;
use std::sync::Arc;

use hyper::header::{AUTHORIZATION, CONNECTION, HOST, HeaderName, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, Request, StatusCode, Version};
use netbelt_client::http::NEEDS_KEY;
use netbelt_client::tls::{Access, Keyring, TrustedKey, key_list};
use netbelt_protocols::kv::caller::{Caller, Name, Proof};
use netbelt_protocols::kv::request::Denial;
use netbelt_wire::node_id::NodeId;

use super::credentials::{Authorization, Claim, Credential};
use super::logins::{LastLogin, Logins};
use super::refusal_log;
use crate::http::exchange::request::header;
use crate::http::grpc::status::{Code, Status, is_grpc};
use crate::http::monitoring::{probe, welcome};
use crate::peering::upgrade;
use crate::reply::{Refusal, Reply, error};

/// The header in which gRPC clients of etcd send their token.
const TOKEN: HeaderName = HeaderName::from_static("token");

/// Marks a request that is served without a token, with the address of its sender.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stranger(pub(crate) IpAddr);

/// The other side of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    pub(crate) ip: IpAddr,
    pub(crate) is_encrypted: bool,
    /// The id in the caller's verified certificate, and the key that has signed it.
    pub(crate) certificate: Option<(NodeId, Arc<TrustedKey>)>,
    /// The key that has signed the caller's verified certificate, if that is one for clients.
    pub(crate) client_key: Option<Arc<TrustedKey>>,
    /// Present if one of the operator's CAs has signed the caller's verified certificate.
    pub(crate) subject: Option<Subject>,
    pub(crate) last_login: Arc<LastLogin>,
}

/// The holder of an operator's certificate.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    Peer,
    Client { common_name: Option<Name> },
}

/// What the handler behind a port offers.
#[derive(Clone, Copy)]
pub(crate) struct Offer<'a> {
    pub(crate) has_etcd: bool,
    /// Present if users can log in at this port.
    pub(crate) logins: Option<&'a Logins>,
}

impl Remote {
    fn node(&self) -> Option<NodeId> {
        self.certificate.as_ref().map(|(node, _)| *node)
    }
}

/// The key that admits a request, if the request needs one. The error is the response.
type Admitted = Result<Option<Arc<TrustedKey>>, Box<Reply>>;

/// Decides whether a node with a key serves the request.
pub(crate) fn admit<B>(request: &mut Request<B>, remote: &Remote, keyring: &Keyring, offer: Offer<'_>) -> Admitted {
    let path = request.uri().path();
    let is_public = |request: &Request<B>| {
        probe::is_preflight(request)
            || (offer.has_etcd && is_etcd_probe(request))
            || (offer.has_etcd && offer.logins.is_some() && is_login(path))
    };
    if !remote.is_encrypted {
        if !keyring.allows_plain {
            return Err(refuse_plain(request, remote, keyring));
        }
        identify(request, remote, offer);
        Ok(None)
    } else if path == upgrade::PATH {
        check_peer(request, remote, keyring)
    } else if probe::is_check(path) || is_public(request) {
        // A watch of the health lasts, so those of known clients must not fill the small memory for strangers.
        let is_known = remote.subject.is_some() || remote.client_key.is_some();
        if !(is_known && path.ends_with("Health/Watch")) {
            request.extensions_mut().insert(Stranger(remote.ip));
        }
        Ok(None)
    } else {
        if path == "/" {
            request.extensions_mut().insert(welcome::Encrypted);
        }
        check_token(request, remote, keyring, offer)
    }
}

/// Attaches the claim of a request at a port without a key.
pub(crate) fn identify<B>(request: &mut Request<B>, remote: &Remote, offer: Offer<'_>) {
    let Some(logins) = offer.logins else { return };
    let header = credentials_in(request, offer.has_etcd).filter(|header| !header.is_empty());
    if header.is_none() && remote.subject.is_none() && !logins.are_enabled() {
        return;
    }
    let path = request.uri().path();
    // etcd's clients send their old token with a login, and a probe must not wait for a password.
    let claim = if probe::is_check(path) || is_etcd_probe(request) {
        return;
    } else if is_login(path) {
        Claim::Proved(Caller::Anonymous)
    } else if let Some(header) = header {
        claim_of(header, remote, logins, false)
    } else {
        Claim::Proved(caller_of(remote, offer))
    };
    let is_known = matches!(&claim, Claim::Proved(caller) if *caller != Caller::Anonymous);
    if !is_known && logins.are_enabled() {
        request.extensions_mut().insert(Stranger(remote.ip));
    }
    request.extensions_mut().insert(claim);
}

fn credentials_in<B>(request: &Request<B>, has_etcd: bool) -> Option<&HeaderValue> {
    let headers = request.headers();
    let token = if has_etcd && is_etcd_path(request.uri().path()) { header(headers, &TOKEN) } else { None };
    token.or_else(|| header(headers, &AUTHORIZATION))
}

fn claim_of(header: &HeaderValue, remote: &Remote, logins: &Logins, replaces_key: bool) -> Claim {
    remote.last_login.recall(header.as_bytes(), logins, || {
        let credential = Authorization::parse(header).into_credential();
        logins.recognise(&credential, replaces_key).map_or(Claim::Unproved { credential, replaces_key }, Claim::Proved)
    })
}

/// Returns the caller that an operator's certificate proves.
fn caller_of(remote: &Remote, offer: Offer<'_>) -> Caller {
    match &remote.subject {
        Some(Subject::Peer) => Caller::Root,
        Some(Subject::Client { common_name: Some(name) })
            if offer.logins.is_some_and(|logins| logins.trusts_common_names) =>
        {
            Caller::User(Arc::clone(name), Proof::Certificate)
        }
        Some(Subject::Client { .. }) | None => Caller::Anonymous,
    }
}

/// Returns true for the paths of etcd's services and of its gateway.
pub(crate) fn is_etcd_path(path: &str) -> bool {
    path.starts_with("/v3") || path.starts_with("/etcdserverpb.") || path.starts_with("/grpc.health.")
}

/// Returns true for the requests beside the login that a client of etcd sends before it has a token.
fn is_etcd_probe<B>(request: &Request<B>) -> bool {
    match request.uri().path() {
        "/version" => request.method() == Method::GET,
        "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch" => true,
        _ => false,
    }
}

fn is_login(path: &str) -> bool {
    matches!(path, "/etcdserverpb.Auth/Authenticate" | "/v3/auth/authenticate" | "/v3beta/auth/authenticate")
}

pub(crate) fn speaks_grpc<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_2 && is_grpc(request.headers())
}

/// Returns true if the request changes nothing. `POST /query` reads the state machine of a service.
fn is_read<B>(request: &Request<B>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
        || (request.method() == Method::POST && request.uri().path() == "/query")
}

fn refuse_plain<B>(request: &Request<B>, remote: &Remote, keyring: &Keyring) -> Box<Reply> {
    let own = key_list(&keyring.names());
    let why = format!("it has no key, but this node has {own}. Use the same key file on both sides");
    refusal_log::log(upgrade::dialler(request), remote.ip, &why);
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

fn check_peer<B>(request: &Request<B>, remote: &Remote, keyring: &Keyring) -> Admitted {
    let dialler = upgrade::dialler(request);
    let why = match (remote.certificate.as_ref().filter(|(_, key)| !key.removed.is_cancelled()), dialler) {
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
    refusal_log::log(remote.node().or(dialler), remote.ip, &why);
    Err(closing_error(StatusCode::FORBIDDEN, &why))
}

fn check_token<B>(request: &mut Request<B>, remote: &Remote, keyring: &Keyring, offer: Offer<'_>) -> Admitted {
    let is_etcd = offer.has_etcd && is_etcd_path(request.uri().path());
    let (key, claim) = match prove(credentials_in(request, offer.has_etcd), remote, keyring, offer) {
        Ok(proved) => proved,
        Err(denial) => return Err(refuse_token(request, remote, keyring, offer, denial)),
    };
    match claim {
        // Only its service can tell whether a call of etcd's API writes.
        Claim::Proved(Caller::Reader) if !is_etcd && !is_read(request) => {
            let why = "the token is read-only, so nothing was changed. Use the key file of the nodes, or one from keygen --client";
            refusal_log::log(remote.node(), remote.ip, why);
            return Err(closing_error(StatusCode::FORBIDDEN, why));
        }
        Claim::Proved(_) => {}
        Claim::Unproved { .. } => _ = request.extensions_mut().insert(Stranger(remote.ip)),
    }
    if offer.has_etcd {
        request.extensions_mut().insert(claim);
    }
    Ok(key)
}

/// Returns the claim of a request at a port with a key, and the key that it depends on.
fn prove(
    header: Option<&HeaderValue>,
    remote: &Remote,
    keyring: &Keyring,
    offer: Offer<'_>,
) -> Result<(Option<Arc<TrustedKey>>, Claim), Denial> {
    let Some(header) = header else {
        if remote.subject.is_some() {
            return Ok((None, Claim::Proved(caller_of(remote, offer))));
        }
        let key = remote.client_key.clone().filter(|key| !key.removed.is_cancelled()).ok_or(Denial::NoLogin)?;
        return Ok((Some(key), Claim::Proved(Caller::Root)));
    };
    match keyring.access(Authorization::parse(header).secret()) {
        Some((key, Access::Full)) => Ok((Some(key), Claim::Proved(Caller::Root))),
        Some((key, Access::ReadOnly)) => Ok((Some(key), Claim::Proved(Caller::Reader))),
        None => match offer.logins.map(|logins| claim_of(header, remote, logins, true)) {
            None | Some(Claim::Unproved { credential: Credential::Malformed, .. }) => Err(Denial::InvalidLogin),
            Some(claim) => Ok((None, claim)),
        },
    }
}

fn refuse_token<B>(
    request: &Request<B>,
    remote: &Remote,
    keyring: &Keyring,
    offer: Offer<'_>,
    denial: Denial,
) -> Box<Reply> {
    let problem = if denial == Denial::NoLogin { "the request has no token" } else { "the token is wrong" };
    let or_user = if offer.logins.is_some_and(Logins::are_enabled) { ", or log in as a user" } else { "" };
    let why = format!("{problem}. {}{or_user}", token_advice(keyring));
    refusal_log::log(remote.node(), remote.ip, &why);
    if speaks_grpc(request) {
        Box::new(Status::from(denial).into_grpc())
    } else if offer.has_etcd && is_etcd_path(request.uri().path()) {
        closing(Status::from(denial).into_gateway())
    } else {
        Box::new(Refusal::new(StatusCode::UNAUTHORIZED, &why).asking_for_login().into_reply())
    }
}

pub(crate) fn token_advice(keyring: &Keyring) -> String {
    format!("Send the token of {} as a Bearer token or as the password: see keygen --curl", key_list(&keyring.names()))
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
