//! One gRPC connection to etcd. The JSON gateway would not do: it is often disabled, and it rejects the names in client
//! certificates.
//!
//! tonic 0.14 yields only whole messages, so a timeout around it cannot distinguish a stall from a large response on a
//! slow link. It would also need a codec for our messages and a connector for our TLS.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, TE};
use hyper::{Request, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use netbelt_base::escape::escaped;
use netbelt_base::tcp;
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use percent_encoding::percent_decode;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;

use super::error::ImportError;
use crate::net::x509;
use crate::raft::etcd::wire::Message;

const PREFIX_BYTES: usize = 5;
const MAX_MESSAGE_BYTES: usize = 256 << 20;
/// HTTP/2's window for each call. That of the connection is larger, so that a watch that is not read does not block other calls.
const WINDOW_BYTES: u32 = 4 << 20;
/// A call fails if no byte of its response arrives for this time.
const MAX_SILENCE: Duration = Duration::from_secs(20);
const UNAVAILABLE: u8 = 14;

/// The address of a member: `HOST:PORT`, optionally after `http://` or `https://`.
#[derive(Clone, Debug)]
pub struct Endpoint {
    addr: String,
    /// `None` without a scheme. TLS is then used if there is a CA certificate.
    is_tls: Option<bool>,
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected HOST:PORT, http://HOST:PORT or https://HOST:PORT of a running etcd. For a snapshot file, restore it into an etcd first";
        let uri: Uri = text.parse().map_err(|_| EXPECTED)?;
        let (Some(host), Some(port), "" | "/", None | Some("http" | "https")) =
            (uri.host(), uri.port(), uri.path(), uri.scheme_str())
        else {
            return Err(EXPECTED);
        };
        Ok(Self { addr: format!("{host}:{port}"), is_tls: uri.scheme_str().map(|scheme| scheme == "https") })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Connection {
    addr: Arc<str>,
    scheme: &'static str,
    sender: SendRequest<Full<Bytes>>,
    pub(super) token: Option<String>,
}

impl Connection {
    pub(super) async fn open(endpoint: &Endpoint, tls: Option<&TlsConnector>) -> Result<Self, ImportError> {
        let Endpoint { addr, is_tls } = endpoint;
        if *is_tls == Some(true) && tls.is_none() {
            return Err(ImportError::NoAuthority(addr.clone()));
        }
        let tls = if *is_tls != Some(false) { tls } else { None };
        let open = async {
            let stream = tcp::dial(addr).await?;
            let stream = if let Some(tls) = tls {
                let host = addr.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
                let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                Either::Right(Box::new(tls.connect(name, stream).await?))
            } else {
                Either::Left(stream)
            };
            let mut builder = Builder::new(TokioExecutor::new());
            builder.initial_stream_window_size(WINDOW_BYTES).initial_connection_window_size(4 * WINDOW_BYTES);
            // etcd closes a connection that pings more often than every 5 s.
            builder.timer(TokioTimer::new()).keep_alive_interval(2 * REQUEST_TIMEOUT);
            builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)
        };
        let opened = tokio::time::timeout(REQUEST_TIMEOUT, open).await.unwrap_or_else(|late| Err(late.into()));
        let (sender, connection) = opened.map_err(|error| match x509::problem_in(&error) {
            Some(problem) => ImportError::Untrusted(addr.clone(), problem),
            None => lost(addr, &error),
        })?;
        tokio::spawn(connection);
        let scheme = if tls.is_some() { "https" } else { "http" };
        Ok(Self { addr: addr.as_str().into(), scheme, sender, token: None })
    }

    /// Calls `method`, such as `KV/Range`, with one request.
    pub(super) async fn start(&mut self, method: &str, request: &impl Message) -> Result<Responses, ImportError> {
        let mut body = BytesMut::from(&[0][..]);
        body.extend_from_slice(&(request.encoded_len() as u32).to_be_bytes());
        request.encode(&mut body);
        let head = Request::post(format!("{}://{}/etcdserverpb.{method}", self.scheme, self.addr));
        // With `hasleader`, a member that is cut off ends the call.
        let head = head.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers").header("hasleader", "true");
        let head = self.token.iter().fold(head, |head, token| head.header(AUTHORIZATION, token));
        let request = head.body(Full::new(body.freeze())).map_err(|error| foreign(&self.addr, &error))?;
        let response = self.sender.send_request(request).await.map_err(|error| lost(&self.addr, &error))?;
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            return Err(foreign(&self.addr, &format!("it answers with {}", head.status)));
        }
        check_status(&self.addr, &head.headers)?;
        Ok(Responses { addr: Arc::clone(&self.addr), body, buffer: BytesMut::new() })
    }

    pub(super) async fn call<R: Message>(&mut self, method: &str, request: &impl Message) -> Result<R, ImportError> {
        let started = tokio::time::timeout(MAX_SILENCE, self.start(method, request)).await;
        started.map_err(|late| lost(&self.addr, &late))??.next(MAX_SILENCE).await
    }
}

#[derive(Debug)]
pub(super) struct Responses {
    pub(super) addr: Arc<str>,
    body: Incoming,
    buffer: BytesMut,
}

impl Responses {
    /// The end of the call is an error, and so is a longer `silence`. Cancelling the future loses nothing.
    pub(super) async fn next<R: Message>(&mut self, silence: Duration) -> Result<R, ImportError> {
        loop {
            if let Some(&[_, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() {
                let length = u32::from_be_bytes(length) as usize;
                if length > MAX_MESSAGE_BYTES {
                    return Err(ImportError::ResponseSize(length));
                } else if self.buffer.len() >= PREFIX_BYTES + length {
                    self.buffer.advance(PREFIX_BYTES);
                    return R::decode(self.buffer.split_to(length).freeze()).map_err(|why| foreign(&self.addr, &why));
                }
            }
            let frame =
                tokio::time::timeout(silence, self.body.frame()).await.map_err(|late| lost(&self.addr, &late))?;
            let frame = frame.ok_or_else(|| lost(&self.addr, &io::Error::from(io::ErrorKind::UnexpectedEof)))?;
            let frame = frame.map_err(|error| lost(&self.addr, &error))?;
            self.buffer.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            frame.trailers_ref().map_or(Ok(()), |trailers| check_status(&self.addr, trailers))?;
        }
    }
}

fn check_status(addr: &str, headers: &HeaderMap) -> Result<(), ImportError> {
    let code = headers.get("grpc-status").and_then(|code| code.to_str().ok()?.parse().ok());
    let Some(code) = code.filter(|code| *code != 0) else { return Ok(()) };
    let text = percent_decode(headers.get("grpc-message").map_or(&[], |text| text.as_bytes())).decode_utf8_lossy();
    let addr = addr.to_owned();
    let text = escaped(&text).to_string();
    Err(if code == UNAVAILABLE {
        ImportError::Unreachable(addr, text)
    } else {
        ImportError::Rejected(addr, code, text)
    })
}

fn lost(addr: &str, error: &(dyn Error + 'static)) -> ImportError {
    let cause = std::iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
    ImportError::Unreachable(addr.to_owned(), cause.to_string())
}

fn foreign(addr: &str, why: &dyn Display) -> ImportError {
    ImportError::Foreign(addr.to_owned(), why.to_string())
}
