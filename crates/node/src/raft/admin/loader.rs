//! A minimal HTTP/1.1 client for load generators.
//!
//! A load generator on the server's computer takes CPU time away from the server, so this client does as little as possible. It keeps one
//! connection and sends one request at a time. A response without `Content-Length`, such as a chunked response, is an error.

use std::io::{self, Write};
use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::BytesMut;
use netbelt_client::Login;
use netbelt_client::http::connection::{ClientError, MAX_ANSWER_BYTES, protocol, timed_out};
use netbelt_client::http::dial::{self, ClientStream, Dialled};
use netbelt_client::tls::Keyring;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, Sleep};

use crate::http::exchange::request::MAX_HEADER_BYTES;

#[derive(Debug)]
pub struct Connection {
    addr: String,
    server: &'static str,
    wire: Socket,
    timeout: Duration,
    /// Timer for the response timeout. To save work, it is not reset for each request, so it may fire before the current deadline.
    timer: Pin<Box<Sleep>>,
}

/// An HTTP response whose body borrows from the connection's buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    pub status: u16,
    pub body: &'a [u8],
}

struct Socket {
    stream: ClientStream,
    /// The header lines that every request has: the host, and the token if there is one.
    headers: String,
    request: Vec<u8>,
    response: BytesMut,
}

/// Omits the request, because it can contain the token.
impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Socket").finish_non_exhaustive()
    }
}

/// Status and sizes parsed from a response head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Head {
    status: u16,
    /// Length of the head in bytes.
    head_len: usize,
    body_len: usize,
}

impl Connection {
    /// Connects to `addr` (`host:port`). `server` names the expected program, such as `raft-node`. `timeout` applies to each response.
    pub(crate) async fn open(
        addr: &str,
        server: &'static str,
        timeout: Duration,
        keys: Option<&Keyring>,
        login: Option<&Login>,
    ) -> Result<Self, ClientError> {
        let failed = |source| ClientError::Connect { addr: addr.to_owned(), source };
        let Dialled { stream, host, authorization, .. } = dial::as_client(addr, keys).await.map_err(failed)?;
        let authorization = login
            .map(Login::authorization)
            .or(authorization)
            .map_or_default(|value| format!("authorization: {value}\r\n"));
        let headers = format!("host: {host}\r\n{authorization}");
        let wire = Socket { stream, headers, request: Vec::new(), response: BytesMut::with_capacity(4 << 10) };
        Ok(Self { addr: addr.to_owned(), server, wire, timeout, timer: Box::pin(tokio::time::sleep(timeout)) })
    }

    /// Sends a GET request for `path`. The timeout starts at `now`.
    ///
    /// # Errors
    /// Fails if no complete response arrives in time. The connection is then unusable.
    pub async fn get(&mut self, path: &str, now: Instant) -> Result<Response<'_>, ClientError> {
        self.send("GET", path, None, now).await
    }

    /// Sends a POST request with a JSON `body` to `path`. The timeout starts at `now`.
    ///
    /// # Errors
    /// Fails if no complete response arrives in time. The connection is then unusable.
    pub async fn post(&mut self, path: &str, body: &[u8], now: Instant) -> Result<Response<'_>, ClientError> {
        self.send("POST", path, Some(body), now).await
    }

    async fn send(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&[u8]>,
        now: Instant,
    ) -> Result<Response<'_>, ClientError> {
        let Self { addr, server, wire, timeout, timer } = self;
        let Socket { request, headers, .. } = &mut *wire;
        let deadline = now + *timeout;
        request.clear();
        let _ = write!(request, "{method} {path} HTTP/1.1\r\n{headers}"); // writing to a `Vec` cannot fail
        if let Some(body) = body {
            let _ = write!(request, "content-type: application/json\r\ncontent-length: {}\r\n", body.len());
        }
        request.extend_from_slice(b"\r\n");
        request.extend_from_slice(body.unwrap_or_default());
        let Head { status, head_len, body_len } = {
            let mut exchange = pin!(wire.exchange(addr, server));
            loop {
                tokio::select! {
                    biased;
                    head = &mut exchange => break head?,
                    () = timer.as_mut() => {
                        if Instant::now() >= deadline {
                            return Err(timed_out(addr, *timeout));
                        }
                        timer.as_mut().reset(deadline); // the timer was set for an earlier request
                    }
                }
            }
        };
        Ok(Response { status, body: &wire.response[head_len..head_len + body_len] })
    }
}

impl Socket {
    /// Sends the request and reads the complete response. Extra bytes after the response are an error.
    async fn exchange(&mut self, addr: &str, server: &'static str) -> Result<Head, ClientError> {
        let lost = |source| ClientError::Lost { addr: addr.to_owned(), source };
        self.response.clear();
        self.stream.write_all(&self.request).await.map_err(lost)?;
        self.stream.flush().await.map_err(lost)?;
        let mut head = None;
        loop {
            self.response.reserve(
                head.map_or(1 << 10, |Head { head_len, body_len, .. }| head_len + body_len - self.response.len()),
            );
            if self.stream.read_buf(&mut self.response).await.map_err(lost)? == 0 {
                return Err(lost(io::ErrorKind::UnexpectedEof.into()));
            }
            if head.is_none() {
                head = parse(&self.response).map_err(|why| protocol(addr, server, &why))?;
            }
            let Some(whole @ Head { head_len, body_len, .. }) = head else { continue };
            match self.response.len().cmp(&(head_len + body_len)) {
                std::cmp::Ordering::Less => {}
                std::cmp::Ordering::Equal => return Ok(whole),
                std::cmp::Ordering::Greater => {
                    return Err(protocol(addr, server, &"more bytes than the answer has"));
                }
            }
        }
    }
}

/// Parses a response head. Returns `None` if the head is incomplete.
fn parse(bytes: &[u8]) -> Result<Option<Head>, String> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head_len) = response.parse(bytes).map_err(|error| error.to_string())? else {
        if bytes.len() > MAX_HEADER_BYTES {
            return Err(format!("a head of more than {MAX_HEADER_BYTES} bytes"));
        }
        return Ok(None);
    };
    let mut body_len = None;
    for header in &*response.headers {
        if header.name.eq_ignore_ascii_case("content-length") {
            let length = std::str::from_utf8(header.value).ok().and_then(|text| text.parse::<usize>().ok());
            if body_len.is_some() || length.is_none() {
                return Err("a content-length that is no number".to_owned());
            }
            body_len = length;
        } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
            return Err("a body in chunks".to_owned());
        }
    }
    let status = response.code.expect("a whole head has a status");
    match body_len {
        Some(body_len) if body_len <= MAX_ANSWER_BYTES => Ok(Some(Head { status, head_len, body_len })),
        Some(body_len) => Err(format!("a body of {body_len} bytes, more than {MAX_ANSWER_BYTES}")),
        None => Err(format!("status {status} without a content-length")),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::net::TcpListener;

    use super::*;

    /// Connects to a test server that responds to every request with `parts`, using one write per part.
    async fn connect_to_stub(parts: &'static [&'static str], timeout: Duration) -> Connection {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            let mut request = [0; 1024];
            while let Ok(1..) = stream.read(&mut request).await {
                for part in parts {
                    let _ = stream.write_all(part.as_bytes()).await;
                    tokio::task::yield_now().await;
                }
            }
        });
        Connection::open(&addr, "raft-node", timeout, None, None).await.unwrap()
    }

    const TIMEOUT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn response_can_arrive_in_several_pieces() {
        let parts = &["HTTP/1.1 200 OK\r\nConte", "nt-Length: 5\r\n", "etag: \"7\"\r\n\r\nhe", "llo"];
        let mut connection = connect_to_stub(parts, TIMEOUT).await;
        for _ in 0..3 {
            let answer = connection.get("/kv/a", Instant::now()).await.unwrap();
            assert_eq!(answer, Response { status: 200, body: b"hello" });
        }
        let answer = connection.post("/kv", b"{}", Instant::now()).await.unwrap();
        assert_eq!(answer, Response { status: 200, body: b"hello" });
    }

    #[tokio::test]
    async fn error_explains_why_response_is_unsupported() {
        for (answer, why) in [
            (&["220 mail.example ESMTP\r\n"], "version"),
            (&["HTTP/1.1 200 OK\r\n\r\n"], "without a content-length"),
            (&["HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"], "chunks"),
            (&["HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n"], "no number"),
            (&["HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n"], "no number"),
            (&["HTTP/1.1 200 OK\r\ncontent-length: 999999999999\r\n\r\n"], "more than"),
            (&["HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nxx"], "more bytes"),
        ] {
            let error = connect_to_stub(answer, TIMEOUT).await.get("/", Instant::now()).await.unwrap_err();
            assert!(matches!(&error, ClientError::Protocol { .. }) && error.to_string().contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn incomplete_response_times_out() {
        let started = Instant::now();
        let timeout = Duration::from_millis(50);
        let mut connection = connect_to_stub(&["HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf"], timeout).await;
        let error = connection.get("/", Instant::now()).await.unwrap_err();
        assert_matches!(error, ClientError::TimedOut { .. }, "{error}");
        assert!(started.elapsed() >= timeout && started.elapsed() < TIMEOUT);
    }

    #[test]
    fn response_is_rejected_if_headers_are_too_large() {
        let head = format!("HTTP/1.1 200 OK\r\nx: {}", "x".repeat(MAX_HEADER_BYTES));
        assert!(parse(head.as_bytes()).unwrap_err().contains("head of more than"));
        assert_eq!(parse(&head.as_bytes()[..100]), Ok(None));
    }
}
