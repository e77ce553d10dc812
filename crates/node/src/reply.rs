//! HTTP responses: complete bodies, streams and errors.

use std::borrow::Cow;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use http_body_util::Full;
use hyper::body::{Bytes, Frame, SizeHint};
use hyper::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use netbelt_protocols::kv::request::Denial;
use serde::Serialize;
use tokio::sync::mpsc;

use crate::net::driver::Stopped;

const MAX_ERROR_BYTES: usize = 2000;

pub type Reply = Response<Body>;
pub(crate) type BoxedReply = Pin<Box<dyn Future<Output = Reply> + Send>>;

#[derive(Debug)]
pub enum Body {
    /// A body that is completely in memory.
    Whole(Full<Bytes>),
    /// A body that is streamed in parts. An error aborts the connection, so the client can detect that the body is incomplete.
    Stream(mpsc::Receiver<Result<Bytes, BrokenOff>>),
    /// Like `Stream`, but may stay idle indefinitely. The stream is aborted when the client closes its side of the connection.
    Events(mpsc::Receiver<Result<Bytes, BrokenOff>>),
}

/// The error that aborts a streamed response before its end.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the answer was interrupted")]
pub struct BrokenOff;

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(Full::new(bytes))
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = BrokenOff;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        match self.get_mut() {
            Self::Whole(full) => {
                Pin::new(full).poll_frame(context).map_err(|impossible: Infallible| match impossible {})
            }
            Self::Stream(parts) | Self::Events(parts) => {
                parts.poll_recv(context).map(|part| part.map(|part| part.map(Frame::data)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole(full) => full.is_end_stream(),
            Self::Stream(_) | Self::Events(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(full) => full.size_hint(),
            Self::Stream(_) | Self::Events(_) => SizeHint::default(),
        }
    }
}

/// An HTTP error response.
pub(crate) struct Refusal(Box<Reply>);

impl Refusal {
    pub(crate) fn new(code: StatusCode, message: &str) -> Self {
        Self(Box::new(error(code, message)))
    }

    pub(crate) fn bad_request(message: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn unavailable(message: &str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Returns a 405 error that lists the `allowed` methods. `usage` is a hint for the error message.
    pub(crate) fn method(allowed: &'static str, usage: &str) -> Self {
        let message = format!("method not allowed: {usage}");
        let mut refusal = Self::new(StatusCode::METHOD_NOT_ALLOWED, &message);
        refusal.0.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        refusal
    }

    /// Returns an error that programs recognise by its `code`.
    pub(crate) fn with_code(status: StatusCode, code: &str, message: &str) -> Self {
        Self::with_body(status, &serde_json::json!({ "error": shortened(message), "code": code }))
    }

    /// Returns an error with a custom JSON body.
    pub(crate) fn with_body(code: StatusCode, body: &impl Serialize) -> Self {
        Self(Box::new(json(code, body)))
    }

    /// Returns a 503 error that asks the client to retry after one second.
    pub(crate) fn overloaded() -> Self {
        Self::unavailable("overloaded").retry_after(1)
    }

    /// Returns a 504 error for a request that may or may not have taken effect.
    pub(crate) fn outcome_unknown() -> Self {
        Self::new(StatusCode::GATEWAY_TIMEOUT, "outcome unknown")
    }

    pub(crate) fn retry_after(mut self, seconds: u16) -> Self {
        self.0.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
        self
    }

    /// Also ends the connection, so that a refused caller does not keep a connection slot.
    pub(crate) fn asking_for_login(mut self) -> Self {
        self.0.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        for challenge in ["Basic realm=\"netbelt\"", "Bearer realm=\"netbelt\""] {
            self.0.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        self
    }

    /// Returns the error for `denial`, with another message.
    pub(crate) fn denied(denial: Denial, message: &str) -> Self {
        let mut refusal = match denial {
            Denial::NoLogin => Self::with_code(StatusCode::UNAUTHORIZED, "no_login", message).asking_for_login(),
            Denial::InvalidLogin => {
                Self::with_code(StatusCode::UNAUTHORIZED, "wrong_login", message).asking_for_login()
            }
            Denial::NoPermission => Self::with_code(StatusCode::FORBIDDEN, "no_permission", message),
            Denial::Undecided => Self::unavailable(message).retry_after(1),
        };
        refusal.0.extensions_mut().insert(denial);
        refusal
    }

    pub(crate) fn denial(&self) -> Option<Denial> {
        self.0.extensions().get().copied()
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.0.status()
    }

    /// Returns the status and the message.
    pub(crate) fn into_parts(self) -> (StatusCode, String) {
        let (head, mut body) = self.0.into_parts();
        let frame = hyper::body::Body::poll_frame(Pin::new(&mut body), &mut Context::from_waker(Waker::noop()));
        let json =
            if let Poll::Ready(Some(Ok(frame))) = frame { frame.into_data().unwrap_or_default() } else { Bytes::new() };
        let json: serde_json::Value = serde_json::from_slice(&json).unwrap_or_default();
        (head.status, json["error"].as_str().unwrap_or_default().to_owned())
    }

    pub(crate) fn into_reply(self) -> Reply {
        *self.0
    }
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        Self::denied(denial, &denial.to_string())
    }
}

impl From<Stopped> for Refusal {
    fn from(_: Stopped) -> Self {
        Self::unavailable("the node is stopping").retry_after(1)
    }
}

/// Returns a response with status `code` and body `{"error": message}`.
pub(crate) fn error(code: StatusCode, message: &str) -> Reply {
    json(code, &serde_json::json!({ "error": shortened(message) }))
}

/// Leaves out the middle of a message that quotes a long input.
fn shortened(message: &str) -> Cow<'_, str> {
    if message.len() <= MAX_ERROR_BYTES {
        return message.into();
    }
    let boundary = |at| (at..).find(|at| message.is_char_boundary(*at)).unwrap_or(message.len());
    let [head, tail] = [MAX_ERROR_BYTES / 4, message.len() - MAX_ERROR_BYTES / 4].map(boundary);
    format!("{} ... {}", &message[..head], &message[tail..]).into()
}

/// Initial buffer size for JSON responses. A typical response fits, so it needs only one allocation.
const TYPICAL_RESPONSE_BYTES: usize = 512;

/// Larger JSON is measured first, because a growing buffer would take up to three times its size.
const MEASURED_ABOVE: usize = 2 << 20;

/// Counts all bytes, but keeps them only up to a limit.
struct Measuring {
    bytes: Vec<u8>,
    size: usize,
    limit: usize,
}

impl Measuring {
    fn of(body: &impl Serialize, capacity: usize, limit: usize) -> Self {
        let mut this = Self { bytes: Vec::with_capacity(capacity), size: 0, limit };
        serde_json::to_writer(&mut this, body).expect("answers have string keys");
        this
    }

    fn into_reply(mut self, code: StatusCode, body: &impl Serialize) -> Reply {
        if self.size > self.limit {
            self = Self::of(body, self.size + 1, self.size);
        }
        self.bytes.push(b'\n');
        let mut reply = of_type("application/json", Body::from(Bytes::from(self.bytes)));
        *reply.status_mut() = code;
        reply
    }
}

impl io::Write for Measuring {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.size += bytes.len();
        if self.size <= self.limit {
            self.bytes.extend_from_slice(bytes);
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn json(code: StatusCode, body: &impl Serialize) -> Reply {
    Measuring::of(body, TYPICAL_RESPONSE_BYTES, MEASURED_ABOVE).into_reply(code, body)
}

/// Like [`json`] with status 200, if the body has at most `limit` bytes.
pub(crate) fn json_within(limit: usize, body: &impl Serialize) -> Result<Reply, Refusal> {
    let measured = Measuring::of(body, TYPICAL_RESPONSE_BYTES, MEASURED_ABOVE);
    let size = measured.size;
    if size > limit {
        let why =
            format!("the response would have {size} bytes, and this node's memory allows {limit}. Read fewer keys");
        return Err(Refusal::with_code(StatusCode::PAYLOAD_TOO_LARGE, "too_large", &why));
    }
    Ok(measured.into_reply(StatusCode::OK, body))
}

#[inline] // so that the header is checked at compile time
pub(crate) fn of_type(content_type: &'static str, body: Body) -> Reply {
    let mut reply = Response::new(body);
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}

pub(crate) fn no_content() -> Reply {
    let mut reply = Response::new(Body::from(Bytes::new()));
    *reply.status_mut() = StatusCode::NO_CONTENT;
    reply
}
