//! The start of an incoming connection: detects whether the client uses TLS, and performs the handshake.

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;

use netbelt_client::tls::{self, ForeignCertificate, Greeting, Keyring, key_list};
use rustls::server::Acceptor;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::handshakes::{Handshakes, Priority};
use super::hangup::HangupAware;
use crate::http::access::credentials::name_of;
use crate::http::access::gate::{Remote, Subject};
use crate::http::access::refusal_log;
use crate::net::x509::{self, Certificates};

pub(crate) type ServerStream = Either<HangupAware, Box<TlsStream<HangupAware>>>;

/// The first byte of a TLS handshake (RFC 8446 §5.1). No HTTP request starts with it.
pub(crate) const TLS_HANDSHAKE: u8 = 22;

/// The start of HTTP/2 without TLS (RFC 9113 §3.4).
const HTTP2_PREFACE: &[u8; 4] = b"PRI ";

/// The start of a peer's request without TLS.
const PEER_REQUEST: &[u8; 9] = b"GET /peer";

static HANDSHAKES: Handshakes = Handshakes::new();

/// How the server admits one connection.
#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub(super) allows_http2: bool,
    /// A peer is urgent at every listener.
    pub(super) priority: Priority,
    /// The end of the client's time, if the handshake need not queue.
    pub(super) deadline: Instant,
}

pub(crate) struct Accepted {
    pub(crate) stream: ServerStream,
    pub(crate) remote: Remote,
    pub(crate) is_http2: bool,
    /// True if the TLS handshake has the signs of a peer.
    has_greeted_as_peer: bool,
}

impl Accepted {
    pub(super) fn socket(&mut self) -> &mut HangupAware {
        match &mut self.stream {
            Either::Left(socket) => socket,
            Either::Right(encrypted) => encrypted.get_mut().0,
        }
    }

    /// Returns true if the caller claims to be a peer. Returns `None` if its first request does not begin by `deadline`.
    pub(super) async fn claims_to_be_peer(&self, deadline: Instant) -> Option<bool> {
        match &self.stream {
            Either::Left(_) if self.is_http2 => Some(false),
            Either::Left(socket) => timeout_at(deadline, socket.starts_with(PEER_REQUEST)).await.ok()?.ok(),
            Either::Right(_) => Some(self.has_greeted_as_peer),
        }
    }
}

/// What a node proves and verifies in a handshake.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    pub(crate) keys: Option<Arc<Keyring>>,
    pub(crate) certificates: Option<Arc<Certificates>>,
}

/// Returns the stream for HTTP, and what the handshake has proved about the caller at `ip`. Returns `None` if the handshake fails.
pub(super) async fn accept(
    mut stream: HangupAware,
    ip: IpAddr,
    credentials: &Credentials,
    terms: Terms,
) -> Option<Accepted> {
    let Terms { allows_http2, deadline, .. } = terms;
    if !timeout_at(deadline, stream.starts_with(&[TLS_HANDSHAKE])).await.ok()?.ok()? {
        let is_http2 = allows_http2 && timeout_at(deadline, stream.starts_with(HTTP2_PREFACE)).await.ok()?.ok()?;
        let remote = Remote {
            ip,
            is_encrypted: false,
            certificate: None,
            client_key: None,
            subject: None,
            last_login: Arc::default(),
        };
        return Some(Accepted { stream: Either::Left(stream), remote, is_http2, has_greeted_as_peer: false });
    }
    stream.set_encrypted();
    Box::pin(handshake(stream, ip, credentials, terms)).await
}

async fn handshake(stream: HangupAware, ip: IpAddr, credentials: &Credentials, terms: Terms) -> Option<Accepted> {
    let Terms { allows_http2, priority, deadline } = terms;
    let keys = credentials.keys.as_deref();
    let start = timeout_at(deadline, LazyConfigAcceptor::new(Acceptor::default(), stream)).await.ok()?;
    let mut start = start.inspect_err(|error| log_failure(ip, keys, None, error)).ok()?;
    let greeting = Greeting::of(&start.client_hello());
    let is_http2 = allows_http2 && greeting.offers_http2;
    let is_netbelt = greeting.node.is_some() || !greeting.keys.is_empty();
    let operator = if !is_netbelt { credentials.certificates.as_deref().map(Certificates::current) } else { None };
    let config = operator.as_ref().map(|operator| operator.configs.get(is_http2));
    let Some(config) = config.or_else(|| keys?.server(is_http2)) else {
        let has = if greeting.keys.is_empty() {
            "uses https".to_owned()
        } else {
            format!("has {}", key_list(&greeting.keys))
        };
        refusal_log::log(
            greeting.node,
            ip,
            &format!("it {has}, but this node has no key. Use the same key file on both sides"),
        );
        // Answer as a release without TLS does. The client detects from this answer that the node has no key.
        let answer = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        let _ = timeout_at(deadline, start.io.write_all(answer)).await;
        return None;
    };
    let log = |error: &io::Error| match &operator {
        Some(operator) if operator.is_for_peers() => log_peer_failure(ip, error),
        Some(_) if ForeignCertificate::in_error(error).is_none() => log_client_failure(ip, error),
        Some(_) | None => log_failure(ip, keys, Some(&greeting), error),
    };
    let is_peer = greeting.node.is_some() || matches!(&operator, Some(operator) if operator.is_for_peers());
    let priority = if is_peer { Priority::Urgent } else { priority };
    let compute = async move {
        // Clients that give up and reconnect would otherwise keep the queue full.
        if start.io.has_ended().await {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        start.into_stream(config).await.map(Box::new)
    };
    let stream = HANDSHAKES.run(priority, deadline, compute).await.inspect_err(log).ok()?;
    let (socket, session) = stream.get_ref();
    let leaf = session.peer_certificates().and_then(<[_]>::first);
    let signer = leaf.and_then(|leaf| keys?.signer_of(leaf));
    let certificate = if operator.is_none() { leaf.and_then(tls::node_name).zip(signer.clone()) } else { None };
    let client_key = if leaf.is_some_and(tls::is_for_client) { signer } else { None };
    let certifier = match leaf {
        Some(leaf) if keys.is_none() || tls::issuer_name(leaf).is_none() => operator,
        _ => None,
    };
    let subject = certifier.as_ref().zip(leaf).map(|(certifier, leaf)| {
        let common_name = x509::common_name(leaf).and_then(|name| name_of(name.as_bytes()));
        if certifier.is_for_peers() { Subject::Peer } else { Subject::Client { common_name } }
    });
    let remote = Remote { ip, is_encrypted: true, certificate, client_key, subject, last_login: Arc::default() };
    if let Some(certifier) = certifier {
        socket.tether.tie_to_authorities(certifier.distrusted);
    }
    Some(Accepted { stream: Either::Right(stream), remote, is_http2, has_greeted_as_peer: is_peer })
}

/// Logs the failure of a handshake with the operator's certificate.
fn log_client_failure(ip: IpAddr, error: &io::Error) {
    let general = || {
        format!(
            "the handshake failed ({error}). A client must trust the CA and a name of --cert-file, and use an allowed TLS version and cipher, without P-521"
        )
    };
    if error.kind() == ErrorKind::InvalidData {
        refusal_log::log(None, ip, &x509::problem_in(error).unwrap_or_else(general));
    } else {
        tracing::debug!("a handshake with {ip} ended: {error}");
    }
}

fn log_peer_failure(ip: IpAddr, error: &io::Error) {
    match x509::peer_problem_in(error) {
        Some(why) => refusal_log::log_as("a caller of the peer port", ip, &why),
        None => tracing::debug!("a handshake with {ip} ended: {error}"),
    }
}

fn log_failure(ip: IpAddr, keys: Option<&Keyring>, greeting: Option<&Greeting>, error: &io::Error) {
    let names = keys.map_or_default(Keyring::names);
    let own = key_list(&names);
    let theirs = greeting.map_or(&[][..], |greeting| &greeting.keys);
    let foreign = ForeignCertificate::in_error(error);
    let why = if foreign.is_some() {
        format!(
            "its certificate comes from a foreign CA, not from {own}. Peers need this key file, and clients need no certificate or one from keygen --etcd"
        )
    } else if !theirs.is_empty() && !theirs.iter().any(|key| names.contains(key)) {
        format!("it has {}, but this node has {own}. Use the same key file on both sides", key_list(theirs))
    } else if error.kind() == ErrorKind::InvalidData && !names.is_empty() {
        format!("the handshake failed ({error}). A client must use TLS 1.2 or 1.3, and trust {own}: see keygen --curl")
    } else {
        return tracing::debug!("a handshake with {ip} ended: {error}");
    };
    refusal_log::log(
        greeting.and_then(|greeting| greeting.node).or(foreign.and_then(|foreign| foreign.node)),
        ip,
        &why,
    );
}
