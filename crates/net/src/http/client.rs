//! An HTTP client that uses one connection and sends one request at a time.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderMap, HeaderValue};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use thiserror::Error;

use super::dial::{self, Dialled, KeyMismatch};
use super::reply::NEEDS_KEY;
use crate::net::tls::Keyring;
use netbelt_protocols::defaults::{MAX_LIST_BYTES, MAX_VALUE_BYTES};

/// Maximum response size that a client accepts. One page of a key listing fits, even if JSON escapes every byte as `\u0000`.
pub(super) const MAX_ANSWER_BYTES: usize = 8 * (MAX_LIST_BYTES + MAX_VALUE_BYTES);

#[derive(Debug)]
pub struct Client {
    addr: String,
    server: &'static str,
    host: HeaderValue,
    authorization: Option<HeaderValue>,
    ends: Option<(SocketAddr, SocketAddr)>,
    sender: SendRequest<Full<Bytes>>,
}

/// A complete HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    pub status: StatusCode,
    pub body: Bytes,
}

/// An HTTP response whose body is read incrementally.
#[derive(Debug)]
pub struct Stream {
    pub status: StatusCode,
    pub headers: HeaderMap,
    addr: String,
    server: &'static str,
    body: Incoming,
}

#[derive(Debug, Error)]
pub enum ClientError {
    /// Connecting failed, or the server requires a key. The server has not executed a request.
    #[error("cannot connect to {addr}: {source}")]
    Connect { addr: String, source: io::Error },
    /// The connection failed after the request was sent. The server may have executed the request.
    #[error("lost the connection to {addr}: {source}")]
    Lost { addr: String, source: io::Error },
    /// No response arrived in time. The server may have executed the request.
    #[error("{addr} did not answer within {after:.1?}")]
    TimedOut { addr: String, after: Duration },
    /// The response violates the expected protocol.
    #[error("{addr} is not a {server}: {why}")]
    Protocol {
        addr: String,
        /// Name of the expected program, such as `raft-node`.
        server: &'static str,
        why: String,
    },
}

impl ClientError {
    /// Returns true if the server and this process have no key in common. The message of such an error names the remedy.
    pub fn is_key_mismatch(&self) -> bool {
        matches!(self, Self::Connect { source, .. } if KeyMismatch::in_error(source).is_some())
    }
}

impl Client {
    /// Connects to `addr` (`host:port`). `server` names the expected program, such as `raft-node`, for error messages.
    pub async fn connect(addr: &str, server: &'static str) -> Result<Self, ClientError> {
        Self::connect_with(addr, server, Keyring::installed()).await
    }

    pub(crate) async fn connect_with(
        addr: &str,
        server: &'static str,
        keys: Option<&Keyring>,
    ) -> Result<Self, ClientError> {
        let failed = |source| ClientError::Connect { addr: addr.to_owned(), source };
        let Dialled { stream, ends, host, authorization, .. } = dial::as_client(addr, keys).await.map_err(failed)?;
        let header = |text| HeaderValue::try_from(text).map_err(|_| failed(io::ErrorKind::InvalidInput.into()));
        let (host, mut authorization) = (header(host)?, authorization.map(header).transpose()?);
        authorization.iter_mut().for_each(|header| header.set_sensitive(true));
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = handshake.map_err(|error| failed(io::Error::other(error)))?;
        tokio::spawn(connection);
        Ok(Self { addr: addr.to_owned(), server, host, authorization, ends, sender })
    }

    /// Returns the local and the remote address, or `None` if the connection failed immediately after it was opened.
    pub const fn ends(&self) -> Option<(SocketAddr, SocketAddr)> {
        self.ends
    }

    /// Sends a request with the additional `headers`, and waits up to `timeout` for the complete response.
    ///
    /// # Errors
    /// Fails if no complete response arrives in time. The connection is then unusable.
    pub async fn ask(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        headers: &[(&str, String)],
        timeout: Duration,
    ) -> Result<Response, ClientError> {
        let mut request = Request::builder().method(method).uri(path).header(HOST, self.host.clone());
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request.body(Full::new(body)).map_err(|error| protocol(&self.addr, self.server, &error))?;
        let exchange = async {
            let response = self.send(request).await?;
            let status = response.status();
            let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES).collect().await;
            Ok(Response { status, body: body.map_err(|error| body_error(&self.addr, self.server, error))?.to_bytes() })
        };
        match tokio::time::timeout(timeout, exchange).await {
            Ok(answer) => answer,
            Err(_) => Err(ClientError::TimedOut { addr: self.addr.clone(), after: timeout }),
        }
    }

    /// Sends a GET request and returns the response as a stream.
    ///
    /// # Errors
    /// Fails if the response head does not arrive within `timeout`.
    pub async fn open(
        mut self,
        path: &str,
        headers: &[(&str, String)],
        timeout: Duration,
    ) -> Result<Stream, ClientError> {
        let mut request = Request::get(path).header(HOST, self.host.clone());
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request.body(Full::default()).map_err(|error| protocol(&self.addr, self.server, &error))?;
        match tokio::time::timeout(timeout, self.send(request)).await {
            Ok(response) => {
                let (head, body) = response?.into_parts();
                Ok(Stream { status: head.status, headers: head.headers, addr: self.addr, server: self.server, body })
            }
            Err(_) => Err(ClientError::TimedOut { addr: self.addr, after: timeout }),
        }
    }

    async fn send(&mut self, mut request: Request<Full<Bytes>>) -> Result<hyper::Response<Incoming>, ClientError> {
        let server = self.server;
        let failed = |addr: &str, source: hyper::Error| {
            if source.is_parse() {
                protocol(addr, server, &source)
            } else {
                ClientError::Lost { addr: addr.to_owned(), source: io::Error::other(source) }
            }
        };
        let ready = self.sender.ready().await;
        ready.map_err(|source| failed(&self.addr, source))?;
        request.headers_mut().extend(self.authorization.clone().map(|header| (AUTHORIZATION, header)));
        let response = self.sender.send_request(request).await.map_err(|source| failed(&self.addr, source))?;
        let Some(why) = response.headers().get(NEEDS_KEY).and_then(|why| why.to_str().ok()) else {
            return Ok(response);
        };
        Err(ClientError::Connect { addr: self.addr.clone(), source: io::Error::other(KeyMismatch(why.to_owned())) })
    }
}

impl Stream {
    /// Returns the next part of the body, or `None` at the end.
    ///
    /// # Errors
    /// Fails if the connection is lost or no data arrives within `timeout`.
    pub async fn next(&mut self, timeout: Duration) -> Result<Option<Bytes>, ClientError> {
        loop {
            let frame = tokio::time::timeout(timeout, self.body.frame()).await;
            let frame = frame.map_err(|_| ClientError::TimedOut { addr: self.addr.clone(), after: timeout })?;
            let Some(frame) = frame else { return Ok(None) };
            let frame = frame
                .map_err(|source| ClientError::Lost { addr: self.addr.clone(), source: io::Error::other(source) })?;
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data)); // trailers are skipped
            }
        }
    }

    /// Reads the rest of the body and returns it as a complete response.
    ///
    /// # Errors
    /// Fails if the body is too large or does not arrive within `timeout`.
    pub async fn whole(self, timeout: Duration) -> Result<Response, ClientError> {
        let body = Limited::new(self.body, MAX_ANSWER_BYTES).collect();
        match tokio::time::timeout(timeout, body).await {
            Ok(body) => {
                let body = body.map_err(|error| body_error(&self.addr, self.server, error))?;
                Ok(Response { status: self.status, body: body.to_bytes() })
            }
            Err(_) => Err(ClientError::TimedOut { addr: self.addr, after: timeout }),
        }
    }
}

fn body_error(addr: &str, server: &'static str, error: Box<dyn Error + Send + Sync>) -> ClientError {
    match error.downcast_ref() {
        Some(LengthLimitError { .. }) => protocol(addr, server, &error),
        None => ClientError::Lost { addr: addr.to_owned(), source: io::Error::other(error) },
    }
}

fn protocol(addr: &str, server: &'static str, why: &dyn std::fmt::Display) -> ClientError {
    ClientError::Protocol { addr: addr.to_owned(), server, why: why.to_string() }
}
