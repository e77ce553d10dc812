//! Tests whether a server accepts connections, or answers an HTTP request with success.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use netbelt_base::address::ResolveError;
use netbelt_base::tcp::{self, ConnectError};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::route::Route;

/// Limits for reading a response. Its body is read only because servers log an early close as an error.
const MAX_RESPONSE: u64 = 1 << 20;
const BODY_WAIT: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// The address or URL, for messages.
    pub(crate) name: String,
    pub(crate) addr: String,
    /// The HTTP request, for a URL.
    pub(crate) request: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Opened {
    /// The time for the handshake, without the look-up of the name.
    pub(crate) time: Duration,
    /// The address that answered, or `None` for a Unix socket.
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) status: Option<u16>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ProbeError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("{url} is not ready: status {status}")]
    Status { url: String, status: u16 },
    #[error("{url} is not ready: {reason}")]
    Response { url: String, reason: io::Error },
}

impl ProbeError {
    pub(crate) const fn may_pass(&self) -> bool {
        match self {
            Self::Connect(error) => may_pass(error),
            Self::Status { .. } | Self::Response { .. } => true,
        }
    }
}

/// Returns a function that classifies the error of an attempt that starts now. The kernel can give up before `limit`.
pub(crate) fn failure_within(addr: &str, limit: Duration) -> impl Fn(io::Error) -> ConnectError + Copy {
    let started = Instant::now();
    move |source| tcp::failed(addr, limit.min(Duration::from_secs(started.elapsed().as_secs() + 1)), source)
}

/// Connects, sends the request of `target` if it has one, and disconnects. `timeout` includes the wait for `route`.
pub(crate) async fn attempt(
    target: &Target,
    route: impl Future<Output = Result<Route, ResolveError>>,
    timeout: Duration,
) -> Result<Opened, ProbeError> {
    let failed = failure_within(&target.name, timeout);
    let deadline = Instant::now() + timeout;
    let connect = async {
        let route = route.await?;
        let started = Instant::now();
        let stream = route.connect().await.map_err(failed)?;
        let opened = Opened { time: started.elapsed(), peer: stream.peer_addr().ok(), status: None };
        // If the system picks the probed port as the source port, TCP connects the socket to itself.
        if opened.peer.is_some() && opened.peer == stream.local_addr().ok() {
            let _ = stream.set_zero_linger(); // frees the port for the server
            return Err(failed(ErrorKind::ConnectionRefused.into()));
        }
        Ok((stream, opened))
    };
    let (mut stream, opened) =
        timeout_at(deadline, connect).await.map_err(|_| failed(ErrorKind::TimedOut.into()))??;
    let Some(request) = &target.request else { return Ok(opened) };
    let late = |_| {
        Err(io::Error::new(ErrorKind::TimedOut, format!("no response within {}", humantime::format_duration(timeout))))
    };
    let status = timeout_at(deadline, request_status(&mut stream, request)).await.unwrap_or_else(late);
    let status = status.map_err(|reason| ProbeError::Response { url: target.name.clone(), reason })?;
    let _ =
        tokio::time::timeout(BODY_WAIT, tokio::io::copy(&mut stream.take(MAX_RESPONSE), &mut tokio::io::sink())).await;
    match status {
        200..300 => Ok(Opened { status: Some(status), ..opened }),
        _ => Err(ProbeError::Status { url: target.name.clone(), status }),
    }
}

/// Sends `request`, and returns the status of the final response.
async fn request_status(stream: &mut TcpStream, request: &str) -> io::Result<u16> {
    stream.write_all(request.as_bytes()).await?;
    let mut lines = BufReader::new(stream.take(MAX_RESPONSE)).split(b'\n');
    while let Some(line) = lines.next_segment().await? {
        let code = line.strip_prefix(b"HTTP/1.").and_then(|rest| rest.split(u8::is_ascii_whitespace).nth(1));
        match code.and_then(|code| str::from_utf8(code).ok()?.parse().ok()) {
            Some(100..200) => {
                while lines.next_segment().await?.is_some_and(|header| !header.trim_ascii().is_empty()) {}
            }
            Some(status) => return Ok(status),
            None => return Err(io::Error::other("the response is not HTTP")),
        }
    }
    Err(io::Error::other("the connection was closed without a response"))
}

/// Returns true if the error can end when the server starts. The name of a container exists only while the container runs.
pub(crate) const fn may_pass(error: &ConnectError) -> bool {
    match error {
        ConnectError::Refused { .. }
        | ConnectError::TimedOut { .. }
        | ConnectError::Unreachable { .. }
        | ConnectError::Resolve(ResolveError::NotFound { .. }) => true,
        ConnectError::Local { .. }
        | ConnectError::Resolve(ResolveError::NoInterface { .. } | ResolveError::NoZone { .. }) => false,
    }
}
