//! The outcome of a call, and its forms in gRPC and in the JSON gateway.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use netbelt_protocols::kv::request::Denial;
use netbelt_protocols::replicated::RequestError;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::json;

use crate::http::exchange::request::header;
use crate::reply;
use crate::reply::{Body, Refusal, Reply};

pub(crate) const GRPC: &str = "application/grpc";
pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Clients limit the size of trailers.
const MAX_MESSAGE_CHARS: usize = 500;

/// The status with which a streamed response ends. It is an extension of the response, and is set before the body ends.
pub(crate) type Ending = Arc<OnceLock<Status>>;

/// Returns true if the request or response with these headers is gRPC.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let rest = header(headers, &CONTENT_TYPE).and_then(|value| value.as_bytes().strip_prefix(GRPC.as_bytes()));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    Ok = 0,
    Cancelled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    const fn in_gateway(self) -> StatusCode {
        match self {
            Self::Ok => StatusCode::OK,
            Self::Cancelled => StatusCode::REQUEST_TIMEOUT,
            Self::Unknown | Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => StatusCode::BAD_REQUEST,
            Self::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::PermissionDenied => StatusCode::FORBIDDEN,
            Self::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Self::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: Code,
    pub(crate) message: Cow<'static, str>,
    /// The memory that the call has lacked, or 0.
    pub(crate) missing: usize,
}

impl Status {
    pub(crate) const OK: Self = Self { code: Code::Ok, message: Cow::Borrowed(""), missing: 0 };

    pub(crate) fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into(), missing: 0 }
    }

    /// The request had no effect, because the node lacks memory for it.
    pub(crate) fn overloaded() -> Self {
        Self::new(Code::ResourceExhausted, "etcdserver: too many requests")
    }

    /// Like [`Self::overloaded`], for a unary call, which then waits for room and starts again.
    pub(crate) fn lacking(bytes: usize) -> Self {
        Self { missing: bytes.max(1), ..Self::overloaded() }
    }

    /// Returns this error for a call whose write is applied. Clients do not repeat a request after its code.
    pub(crate) fn after_write(&self) -> Self {
        Self::new(Code::Unknown, format!("the write was carried out, but its response failed: {}", self.message))
    }

    pub(crate) fn unavailable(why: &str) -> Self {
        Self::new(Code::Unavailable, why.to_owned())
    }

    pub(crate) fn no_leader() -> Self {
        Self::new(Code::Unavailable, "etcdserver: no leader")
    }

    pub(crate) fn stopped() -> Self {
        Self::new(Code::Unavailable, "etcdserver: server stopped")
    }

    pub(crate) fn trailers(&self) -> HeaderMap {
        let mut trailers = HeaderMap::with_capacity(1);
        if self.code == Code::Ok {
            trailers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
        } else {
            let message: String = self.message.chars().take(MAX_MESSAGE_CHARS).collect();
            let message = utf8_percent_encode(message.trim(), ESCAPED).to_string();
            trailers.insert(GRPC_STATUS, HeaderValue::from(self.code as u16));
            trailers.insert(GRPC_MESSAGE, HeaderValue::try_from(message).expect("the text is printable ASCII"));
        }
        trailers
    }

    /// Returns a response that consists of one HEADERS frame.
    pub(crate) fn into_grpc(self) -> Reply {
        let mut reply = reply::of_type(GRPC, Body::from(Bytes::new()));
        reply.headers_mut().extend(self.trailers());
        reply
    }

    pub(crate) fn into_gateway(self) -> Reply {
        let body = json!({ "error": self.message, "code": self.code as u8, "message": self.message });
        reply::json(self.code.in_gateway(), &body)
    }

    /// Returns the line with which the gateway ends a stream that has failed.
    pub(crate) fn last_line(&self) -> Bytes {
        let code = self.code as u8;
        let http = self.code.in_gateway();
        let error = json!({
            "grpc_code": code, "http_code": http.as_u16(), "message": self.message, "http_status": http.canonical_reason(),
        });
        format!("{}\n", json!({ "error": error })).into()
    }
}

/// etcd's clients log in again after the first two texts.
impl From<Denial> for Status {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::NoLogin => Self::new(Code::InvalidArgument, "etcdserver: user name is empty"),
            Denial::InvalidLogin => Self::new(Code::Unauthenticated, "etcdserver: invalid auth token"),
            Denial::NoPermission => Self::new(Code::PermissionDenied, "etcdserver: permission denied"),
            Denial::Undecided => Self::unavailable(&denial.to_string()),
        }
    }
}

/// Clients recognise etcd's errors by their texts.
impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        if let Some(denial) = refusal.denial() {
            return denial.into();
        }
        let (status, message) = refusal.into_parts();
        // etcd's client repeats no write after this error. After `DeadlineExceeded`, it would.
        let timed_out = || Self::new(Code::Unavailable, "etcdserver: request timed out");
        let code = match status {
            StatusCode::SERVICE_UNAVAILABLE if message == RequestError::NoLeader.to_string() => {
                return Self::no_leader();
            }
            StatusCode::SERVICE_UNAVAILABLE if message == RequestError::TooLate.to_string() => return timed_out(),
            StatusCode::GATEWAY_TIMEOUT => return timed_out(),
            StatusCode::INSUFFICIENT_STORAGE => {
                return Self::new(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
            }
            StatusCode::PAYLOAD_TOO_LARGE => {
                return Self::new(Code::InvalidArgument, "etcdserver: request is too large");
            }
            StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            StatusCode::BAD_REQUEST => Code::InvalidArgument,
            StatusCode::UNAUTHORIZED => Code::Unauthenticated,
            StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => Code::PermissionDenied,
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT => Code::FailedPrecondition,
            StatusCode::GONE => Code::OutOfRange,
            _ => Code::Unknown,
        };
        Self::new(code, message)
    }
}
