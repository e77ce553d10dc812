//! Upgrades an HTTP connection to a peer link, so that clients and peers share one port. The node that opens the connection is called the
//! dialler. It sends this request:
//!
//! ```text
//! GET /peer HTTP/1.1
//! connection: upgrade
//! upgrade: netbelt-raft/2   the dialler's protocol
//! netbelt-from: n2          the dialler's name
//! netbelt-to: n1            the expected name of the receiver; omitted in a name query
//! netbelt-addr: HOST:PORT   the dialler's own address, if known
//! netbelt-version: 0.8.0    the dialler's netbelt version
//! netbelt-format: 2         the format of the dialler's data directory
//! netbelt-lane: urgent      only for the second connection
//! ```
//!
//! If the response has status 101, the dialler starts to send [envelopes](netbelt_wire::envelope). If `netbelt-to` is not the
//! receiver's name, the receiver rejects the request with a reason, so a mistake in `--peer` is found immediately. A protocol can add more
//! headers, and checks them in its implementation of `Admission`.
//!
//! A node that knows only a peer's address queries the peer's name. The response is 200 with a header such as `netbelt-is: n1`.
//!
//! The number after the protocol name is the protocol version. A dialler that supports several versions lists them, separated by commas.
//! The response names the selected version, or has status 426. Each side also rejects a release before [`OLDEST_PEER`].

use std::time::Duration;
use std::{fmt, io};

use http_body_util::{BodyExt, Collected, Empty, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONNECTION, HOST, HeaderMap, HeaderName, HeaderValue, UPGRADE};
use hyper::upgrade::Upgraded;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use netbelt_base::address::without_zone;
use netbelt_base::release::{OLDEST_PEER, is_too_old};
use netbelt_client::http::NEEDS_KEY;
use netbelt_client::http::dial::{self, ClientStream, Dialled, KeyMismatch};
use netbelt_client::tls::Keyring;
use netbelt_wire::defaults::CONNECT_TIMEOUT;
use netbelt_wire::node_id::NodeId;
use serde::Serialize;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_util::either::Either;

use crate::identity::data_dir::{FORMAT, VERSION};
use crate::limits::quota::Quota;
use crate::net::advertise::ServerAddress;
use crate::net::header::parse_header;
use crate::net::links::Links;
use crate::net::session::Session;
use crate::net::setting_names::SettingNames;
use crate::net::x509;
use crate::reply::{Refusal, Reply, error, json};

/// The path that peers dial.
pub(crate) const PATH: &str = "/peer";

/// The code of a [`DialError::Refused`] that is caused by keys or certificates instead of an HTTP response.
pub(crate) const KEY_REFUSAL: &str = "key";

/// Error code: the release, or a setting that must be the same on all nodes, does not match.
pub(crate) const OTHER_SETTINGS: &str = "other-settings";

/// Maximum length of a peer's version string. A longer string is ignored.
const MAX_VERSION_BYTES: usize = 64;

pub(crate) const APPLIES: &str = "netbelt-applies";
const NETBELT_VERSION: HeaderName = HeaderName::from_static("netbelt-version");
const DATA_FORMAT: HeaderName = HeaderName::from_static("netbelt-format");
const FROM: HeaderName = HeaderName::from_static("netbelt-from");
const TO: HeaderName = HeaderName::from_static("netbelt-to");
const IS: HeaderName = HeaderName::from_static("netbelt-is");
const ADDR: HeaderName = HeaderName::from_static("netbelt-addr");

/// The name and version of a peer protocol, formatted like `netbelt-raft/2`.
#[derive(Clone, Copy, Debug)]
pub struct PeerProtocol {
    pub name: &'static str,
    /// The protocol version, which increases when the messages change.
    pub number: u32,
}

impl PeerProtocol {
    fn header(self) -> HeaderValue {
        HeaderValue::try_from(self.to_string()).expect("a name and a number are a header's value")
    }

    /// Returns true if `offered` names this protocol, in any version.
    fn is_name_of(self, offered: &str) -> bool {
        offered.strip_prefix(self.name).is_some_and(|rest| rest.starts_with('/'))
    }
}

impl fmt::Display for PeerProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.name, self.number)
    }
}

/// Returns the node that the sender of `headers` expects.
pub(crate) fn callee(headers: &HeaderMap) -> Option<NodeId> {
    parse_header(headers, &TO)
}

/// The name, address and keys of the node that dials.
pub(crate) type Dialling<'a> = (NodeId, &'a ServerAddress, Option<&'a Keyring>);

/// Why a node disconnects a peer that it had accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Revoked {
    Cut,
    Removed,
    Replaced,
}

impl Revoked {
    pub(crate) fn log(self, peer: NodeId) {
        match self {
            Self::Cut => tracing::info!("disconnected {peer}, as POST /cut asks"),
            Self::Removed => tracing::info!("disconnected {peer}, which was removed from the cluster"),
            Self::Replaced => tracing::warn!("disconnected {peer}: another node answers at its address"),
        }
    }
}

/// Decides which incoming peer connections a node accepts.
pub(crate) trait Admission {
    /// The identity data that a peer sends in addition to its name.
    type Hello;

    /// The protocol's type for peer ids.
    type Peer: Copy + Ord;

    fn id(&self) -> NodeId;

    fn protocol(&self) -> PeerProtocol;

    /// Returns the name of the option that lists the peers.
    fn peers_option(&self) -> &'static str {
        SettingNames::OPTIONS.peers
    }

    /// Converts the name of an accepted peer into the protocol's peer id.
    fn peer(from: NodeId) -> Self::Peer;

    fn links(&self) -> &Links<Self::Peer>;

    /// Parses a peer's identity from `headers`. The error message describes the missing headers.
    fn hello_in(headers: &HeaderMap) -> Result<Self::Hello, &'static str>;

    /// Decides whether to accept a connecting peer. Returns this node's identity headers if so, and an error response if not.
    fn admit(
        &self,
        from: NodeId,
        hello: &Self::Hello,
        addr: Option<&str>,
        version: Option<Version>,
    ) -> Result<HeaderMap, Box<Reply>>;

    /// Returns the response headers for a peer that queries this node's name, or `None` if this node does not support such queries.
    fn name_query_headers(&self, _from: NodeId) -> Option<HeaderMap> {
        None
    }

    /// Returns the limits of the data, if the nodes store any.
    fn quota(&self) -> Option<&Quota> {
        None
    }

    /// Waits until the messages of a peer that has just connected may be read. Returns a function that may replace or drop each of them.
    fn screen(&self, _from: NodeId) -> impl Future<Output = impl FnMut(Bytes) -> Option<Bytes> + Send> + Send {
        std::future::ready(Some)
    }

    /// Waits until the accepted peer `from` must be disconnected, and returns the reason. By default, it never returns.
    fn wait_until_revoked(&self, _from: NodeId) -> impl Future<Output = Revoked> + Send {
        std::future::pending()
    }

    /// Called when the connection from a peer fails or delivers invalid data. `_was_established` is true if it had been up for a while.
    fn on_receive_error(&self, from: NodeId, why: &str, _was_established: bool) {
        tracing::info!("disconnected {from}: {why}");
    }
}

/// A node's netbelt version and data directory format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    pub netbelt: String,
    pub data_format: u32,
    /// The newest data format whose log a raft-node can apply.
    #[serde(skip)]
    pub(crate) applies: Option<u32>,
}

impl Version {
    pub(crate) fn own() -> Self {
        Self { netbelt: VERSION.to_owned(), data_format: FORMAT, applies: None }
    }

    /// Writes the version of this node into `headers`.
    pub(crate) fn put_own(headers: &mut HeaderMap) {
        headers.insert(NETBELT_VERSION, HeaderValue::from_static(VERSION));
        headers.insert(DATA_FORMAT, HeaderValue::from(FORMAT));
    }

    /// Parses a peer's version from `headers`, if present and valid.
    pub(crate) fn in_headers(headers: &HeaderMap) -> Option<Self> {
        let netbelt =
            parse_header(headers, &NETBELT_VERSION).filter(|text: &String| text.len() <= MAX_VERSION_BYTES)?;
        let applies = parse_header(headers, &HeaderName::from_static(APPLIES));
        Some(Self { netbelt, data_format: parse_header(headers, &DATA_FORMAT)?, applies })
    }
}

/// Returns the reason to reject `peer`, if its `headers` state a release that is too old.
fn old_release(peer: Option<NodeId>, headers: &HeaderMap) -> Option<String> {
    let release = Version::in_headers(headers).map(|version| version.netbelt).filter(|release| is_too_old(release))?;
    Some(format!(
        "{} runs netbelt {release}, which is too old for {VERSION}. Upgrade all nodes to {OLDEST_PEER} first, or stop all nodes \
         for the upgrade",
        peer.as_ref().map_or("the peer", NodeId::as_str)
    ))
}

#[derive(Debug, Error)]
pub enum DialError {
    /// The TCP connection could not be established.
    #[error("{addr}: {source}")]
    Connect { addr: String, source: io::Error },
    /// The HTTP exchange failed after the connection was established.
    #[error("{addr}: {source}")]
    Http { addr: String, source: hyper::Error },
    /// The node at `addr` did not accept this node as a peer.
    #[error("{}", refusal_text(addr, *status, reason, code.as_deref()))]
    Refused {
        addr: String,
        status: StatusCode,
        reason: String,
        /// A machine-readable error code such as `duplicate-id`, if the response contains one.
        code: Option<String>,
    },
    /// No response arrived in time.
    #[error("{addr} did not answer within {CONNECT_TIMEOUT:?}")]
    TimedOut { addr: String },
}

fn refusal_text(addr: &str, status: StatusCode, reason: &str, code: Option<&str>) -> String {
    if code == Some(KEY_REFUSAL) { reason.to_owned() } else { format!("{addr} refused with {status}: {reason}") }
}

/// Queries the name of the node at `addr`. Returns the name and the response headers. The argument `from` identifies this node.
///
/// # Errors
/// Fails if no node responds in time, or if the node uses another protocol.
pub(crate) async fn query_name(
    addr: &str,
    protocol: PeerProtocol,
    from: Dialling<'_>,
) -> Result<(NodeId, HeaderMap), DialError> {
    let Answered { response, .. } = send_request(addr, protocol, from, None, |_| {}).await?;
    match parse_header(response.headers(), &IS) {
        Some(name) if response.status() == StatusCode::OK => Ok((name, response.headers().clone())),
        Some(_) | None => Err(read_rejection(addr, response).await),
    }
}

/// The response to an upgrade request.
pub(crate) struct Answered {
    pub(crate) response: Response<Incoming>,
    /// The address that this node has advertised, if any.
    pub(crate) advertised: Option<String>,
    /// The time from the request to the response.
    pub(crate) took: Duration,
}

/// Limits one step of a dial. All steps together take more than `CONNECT_TIMEOUT` on a far or congested link.
async fn in_time<T>(addr: &str, step: impl Future<Output = T>) -> Result<T, DialError> {
    tokio::time::timeout(CONNECT_TIMEOUT, step).await.map_err(|_| DialError::TimedOut { addr: addr.to_owned() })
}

/// Sends an upgrade request to `addr`. The argument `to` is the peer's expected name. If it is `None`, the request only queries the name.
/// The closure `introduce` adds protocol-specific headers.
pub(crate) async fn send_request(
    addr: &str,
    protocol: PeerProtocol,
    from: Dialling<'_>,
    to: Option<NodeId>,
    introduce: impl FnOnce(&mut HeaderMap),
) -> Result<Answered, DialError> {
    let (from, own_addr, keys) = from;
    let has_certificates = keys.is_some_and(|keys| keys.certified().is_some());
    let http = |source: hyper::Error| match x509::rejection_in(&source) {
        Some(why) if has_certificates => key_refusal(addr, why),
        _ => DialError::Http { addr: addr.to_owned(), source },
    };
    let Dialled { stream, ends, node, .. } = in_time(addr, dial::dial(addr, CONNECT_TIMEOUT, keys)).await?.map_err(
        |source| match KeyMismatch::in_error(&source) {
            Some(why) => key_refusal(addr, why.to_string()),
            None => DialError::Connect { addr: addr.to_owned(), source },
        },
    )?;
    let own = ends.map(|(local, remote)| own_addr.toward(local, remote));
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(http)?;
    tokio::spawn(async move {
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!("a dialled connection ended: {error}");
        }
    });
    let header = |id: NodeId| HeaderValue::from_str(id.as_str()).expect("a node id is printable ASCII");
    let request = Request::get(PATH)
        .header(HOST, without_zone(addr))
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, protocol.header())
        .header(FROM, header(from))
        .body(Empty::<Bytes>::new());
    let mut request = request.expect("the parts are valid");
    to.map(|to| request.headers_mut().insert(TO, header(to)));
    introduce(request.headers_mut());
    let own = own.and_then(Result::ok);
    if let Some(addr) = own.as_ref().and_then(|own| HeaderValue::try_from(own).ok()) {
        request.headers_mut().insert(ADDR, addr);
    }
    let sent = Instant::now();
    let response = in_time(addr, sender.send_request(request)).await?.map_err(http)?;
    if let Some(reason) = old_release(to, response.headers()) {
        let addr = addr.to_owned();
        let code = Some(OTHER_SETTINGS.to_owned());
        return Err(DialError::Refused { addr, status: StatusCode::UPGRADE_REQUIRED, reason, code });
    }
    let stated =
        if response.status() == StatusCode::SWITCHING_PROTOCOLS { to } else { parse_header(response.headers(), &IS) };
    match node.zip(stated) {
        Some((proved, stated)) if proved != stated => {
            Err(key_refusal(addr, format!("the certificate of {proved} cannot act as {stated}. Check its address")))
        }
        Some(_) | None => Ok(Answered { response, advertised: own, took: sent.elapsed() }),
    }
}

/// Reports a problem with keys as a refusal, so that the node shows it in its status.
fn key_refusal(addr: &str, reason: String) -> DialError {
    DialError::Refused {
        addr: addr.to_owned(),
        status: StatusCode::FORBIDDEN,
        reason,
        code: Some(KEY_REFUSAL.to_owned()),
    }
}

/// Returns the id that the sender of an upgrade request states.
pub(crate) fn dialler<B>(request: &Request<B>) -> Option<NodeId> {
    parse_header(request.headers(), &FROM)
}

/// Reads a peer's error response into a `DialError::Refused`.
pub(crate) async fn read_rejection(addr: &str, response: Response<Incoming>) -> DialError {
    if let Some(why) = response.headers().get(NEEDS_KEY).and_then(|why| why.to_str().ok()) {
        return key_refusal(addr, why.to_owned());
    }
    let status = response.status();
    let body = Limited::new(response.into_body(), 4096).collect();
    let body = in_time(addr, body).await.ok().and_then(Result::ok).map_or_default(Collected::to_bytes);
    let json: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let field = |name| json[name].as_str().map(str::to_owned);
    let reason = field("error").unwrap_or_else(|| String::from_utf8_lossy(&body).into_owned());
    DialError::Refused { addr: addr.to_owned(), status, reason, code: field("code") }
}

/// Returns the TCP stream and the session of a connection that the peer has upgraded with status 101.
pub(crate) async fn into_stream(addr: &str, response: Response<Incoming>) -> Result<(TcpStream, Session), DialError> {
    let http = |source| DialError::Http { addr: addr.to_owned(), source };
    let upgraded = hyper::upgrade::on(response).await.map_err(http)?;
    // Messages on this connection flow only to the peer, and this node reads only to detect a close. So any bytes that were buffered after
    // the HTTP response can be discarded.
    let parts = upgraded.downcast::<TokioIo<ClientStream>>().expect("`send_request` has created the connection");
    Ok(match parts.io.into_inner() {
        Either::Left(stream) => (stream, Session::Plain),
        Either::Right(encrypted) => {
            let (stream, connection) = encrypted.into_inner();
            (stream, Session::tls(connection))
        }
    })
}

/// Returns true if `request` is a peer's upgrade request. Web pages cannot forge one, because they cannot set the `Upgrade` header.
pub(crate) fn is_from_peer<B>(request: &Request<B>, protocol: PeerProtocol) -> bool {
    let is_it = |offered: &str| offered.trim() == protocol.to_string();
    request.uri().path() == PATH && offered(request).split(',').any(is_it)
}

fn offered<B>(request: &Request<B>) -> &str {
    request.headers().get(UPGRADE).and_then(|offered| offered.to_str().ok()).unwrap_or_default()
}

/// Responds to a peer's upgrade request. After a successful upgrade, calls `on_upgrade` with the peer's name and stream.
pub(crate) fn accept<A: Admission, T>(
    request: Request<Incoming>,
    admission: &A,
    on_upgrade: impl FnOnce(NodeId, TokioIo<Upgraded>) -> T + Send + 'static,
) -> Reply
where
    T: Future<Output = ()> + Send,
{
    let id = admission.id();
    let protocol = admission.protocol();
    let peers = admission.peers_option();
    if !is_from_peer(&request, protocol) {
        let offered = offered(&request);
        let what = if protocol.is_name_of(offered) {
            let theirs = Version::in_headers(request.headers());
            let theirs = theirs.map_or("of an unknown version".to_owned(), |theirs| theirs.netbelt);
            format!(
                "{id} runs netbelt {VERSION}, which speaks {protocol} with its peers, and was dialled by netbelt {theirs}, \
                 which speaks {offered}: run versions whose protocols are the same (see docs/operation.md, 'Upgrade a cluster')"
            )
        } else if offered.starts_with("netbelt-") {
            format!(
                "{id} speaks {protocol} with its peers, and was dialled by a node that speaks {offered}: check {peers} of both"
            )
        } else {
            format!("peers upgrade this connection to {protocol}")
        };
        let mut reply = error(StatusCode::UPGRADE_REQUIRED, &what);
        reply.headers_mut().insert(UPGRADE, protocol.header());
        return reply;
    }
    if let Some(why) = old_release(dialler(&request), request.headers()) {
        return Refusal::with_code(StatusCode::UPGRADE_REQUIRED, OTHER_SETTINGS, &why).into_reply();
    }
    let from = dialler(&request);
    let to = parse_header::<NodeId>(request.headers(), &TO);
    if !request.headers().contains_key(TO)
        && let Some(own_headers) = from.and_then(|from| admission.name_query_headers(from))
    {
        let mut answer = json(StatusCode::OK, &serde_json::json!({ "nodeId": id.as_str() }));
        answer.headers_mut().extend(own_headers);
        answer.headers_mut().insert(IS, HeaderValue::from_str(id.as_str()).expect("a node id is printable ASCII"));
        return answer;
    }
    let (Some(from), Some(to)) = (from, to) else {
        return error(StatusCode::BAD_REQUEST, "the headers netbelt-from and netbelt-to are required");
    };
    if to != id {
        return error(StatusCode::MISDIRECTED_REQUEST, &format!("this is {id}, not {to}: check {peers} of {from}"));
    }
    let hello = match A::hello_in(request.headers()) {
        Ok(hello) => hello,
        Err(lacks) => return error(StatusCode::BAD_REQUEST, lacks),
    };
    if from == id {
        return error(StatusCode::FORBIDDEN, &format!("{from} is not a peer of itself: check {peers} of all nodes"));
    }
    let addr = request.headers().get(ADDR).and_then(|addr| addr.to_str().ok());
    let admitted = admission.admit(from, &hello, addr, Version::in_headers(request.headers()));
    admission.links().on_dialled_by(A::peer(from), admitted.is_ok());
    let own = match admitted {
        Ok(own) => own,
        Err(refusal) => return *refusal,
    };
    tokio::spawn(async move {
        match hyper::upgrade::on(request).await {
            Ok(stream) => on_upgrade(from, TokioIo::new(stream)).await,
            Err(error) => tracing::debug!("{from} dialled and did not upgrade: {error}"),
        }
    });
    let answer = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, protocol.header())
        .body(Bytes::new().into());
    let mut answer = answer.expect("the parts are valid");
    answer.headers_mut().extend(own);
    answer
}
