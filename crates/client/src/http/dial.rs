//! Opens a connection to a node, with TLS if there is a keyring.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::tcp;
use netbelt_wire::defaults::{CLIENT_STALL, CONNECT_TIMEOUT};
use netbelt_wire::node_id::NodeId;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::socket::{host_header, prepare};
use crate::tls::{self, Certified, ForeignCertificate, Keyring, TrustedKey, key_list};

/// A TLS handshake takes one round trip, and TCP needs further ones to replace lost packets.
const HANDSHAKE_ROUND_TRIPS: u32 = 6;

pub type ClientStream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

pub struct Dialled {
    pub stream: ClientStream,
    /// The local and the remote address. `None` if the connection failed immediately after it was opened.
    pub ends: Option<(SocketAddr, SocketAddr)>,
    /// The value for the header `Host`.
    pub host: String,
    /// The value for the header `Authorization`. `None` without TLS.
    pub authorization: Option<String>,
    /// The id in the node's certificate. `None` without TLS.
    pub node: Option<NodeId>,
    /// The key that has signed the node's certificate. `None` without TLS.
    pub(super) key: Option<Arc<TrustedKey>>,
}

/// The two sides have no key in common. The text explains the mismatch and names the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct KeyMismatch(pub String);

impl KeyMismatch {
    pub fn in_error(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// Connects to `addr` as a client. A near node has [`CONNECT_TIMEOUT`] for each handshake.
pub async fn as_client(addr: &str, keys: Option<&Keyring>) -> io::Result<Dialled> {
    measuring(addr, keys, drop).await
}

/// Like [`as_client`]. Passes the time of TCP's handshake, which is at least one round trip, to `on_open`.
pub(super) async fn measuring(
    addr: &str,
    keys: Option<&Keyring>,
    on_open: impl FnOnce(Duration),
) -> io::Result<Dialled> {
    let start = Instant::now();
    let plain = within(CONNECT_TIMEOUT, open(addr, CLIENT_STALL)).await?;
    let round_trip = start.elapsed();
    on_open(round_trip);
    within(CONNECT_TIMEOUT + HANDSHAKE_ROUND_TRIPS * round_trip, secure(plain, addr, CLIENT_STALL, keys)).await
}

async fn within(limit: Duration, step: impl Future<Output = io::Result<Dialled>>) -> io::Result<Dialled> {
    tokio::time::timeout(limit, step).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Connects to `addr`. `stall` is the longest time for which the node may accept no data.
pub async fn dial(addr: &str, stall: Duration, keys: Option<&Keyring>) -> io::Result<Dialled> {
    secure(open(addr, stall).await?, addr, stall, keys).await
}

async fn secure(plain: Dialled, addr: &str, stall: Duration, keys: Option<&Keyring>) -> io::Result<Dialled> {
    let Some(keyring) = keys else { return Ok(plain) };
    if let Some(certified) = keyring.certified() {
        return Box::pin(encrypt_for_host(plain, addr, certified)).await;
    }
    match Box::pin(encrypt(plain, keyring)).await {
        Err(error) if keyring.allows_plain && is_not_tls(&error) => open(addr, stall).await,
        result => result.map_err(|error| explain(error, keyring)),
    }
}

async fn open(addr: &str, stall: Duration) -> io::Result<Dialled> {
    let stream = tcp::dial(addr).await?;
    prepare(&stream, stall);
    let ends = stream.local_addr().ok().zip(stream.peer_addr().ok());
    let host = host_header(&stream, addr);
    Ok(Dialled { stream: Either::Left(stream), ends, host, authorization: None, node: None, key: None })
}

async fn encrypt(plain: Dialled, keyring: &Keyring) -> io::Result<Dialled> {
    let Either::Left(stream) = plain.stream else { return Ok(plain) };
    let name = ServerName::from(stream.peer_addr()?.ip());
    let stream = TlsConnector::from(Arc::clone(&keyring.client)).connect(name, stream).await?;
    let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let (node, token) = leaf
        .and_then(|leaf| tls::node_name(leaf).zip(keyring.token_for(leaf)))
        .ok_or_else(|| io::Error::other(KeyMismatch("its certificate names no node. Check the address".to_owned())))?;
    let authorization = Some(format!("Bearer {token}"));
    let key = leaf.and_then(|leaf| keyring.signer_of(leaf));
    Ok(Dialled { stream: Either::Right(Box::new(stream)), authorization, node: Some(node), key, ..plain })
}

async fn encrypt_for_host(plain: Dialled, addr: &str, certified: &dyn Certified) -> io::Result<Dialled> {
    let Either::Left(stream) = plain.stream else { return Ok(plain) };
    let host = addr.rsplit_once(':').and_then(|(host, _)| host.trim_matches(['[', ']']).split('%').next());
    let name = ServerName::try_from(host.unwrap_or_default().to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(certified.config()).connect(name, stream).await.map_err(|error| {
        let no_tls =
            || is_not_tls(&error).then(|| "it does not speak https. Use certificates on both sides".to_owned());
        certified.explain(&error).or_else(no_tls).map_or(error, |why| io::Error::other(KeyMismatch(why)))
    })?;
    Ok(Dialled { stream: Either::Right(Box::new(stream)), ..plain })
}

/// Returns true if the server has answered the start of a TLS handshake with something else, such as an HTTP error.
fn is_not_tls(error: &io::Error) -> bool {
    matches!(error.get_ref().and_then(|cause| cause.downcast_ref()), Some(rustls::Error::InvalidMessage(_)))
}

fn explain(error: io::Error, keyring: &Keyring) -> io::Error {
    let own = key_list(&keyring.names());
    let this = if keyring.is_node() { "this node" } else { "this client" };
    let why = match ForeignCertificate::in_error(&error) {
        Some(ForeignCertificate { node: Some(node), key: Some(key) }) if !keyring.names().contains(key) => {
            format!("{node} has the key {key}, but {this} has {own}. Use the same key file on both sides")
        }
        Some(_) => format!(
            "its certificate comes from a foreign CA, not from {own}. Check that the address belongs to your cluster"
        ),
        None if is_not_tls(&error) => {
            format!("it has no key, but {this} has {own}. Use the same key file on both sides")
        }
        None => return error,
    };
    io::Error::other(KeyMismatch(why))
}
