//! Helpers to send and resume streams of server-sent events (WHATWG HTML, "Server-sent events").

use std::sync::Arc;

use hyper::body::Bytes;
use hyper::header::{CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};
use tokio::sync::mpsc;

use super::hangup::StreamSlot;
use super::reply::{Body, BrokenOff, Refusal, Reply};
use netbelt_protocols::wire::sse;

/// Returns true if this request resumes a stream that the server ended with `event: gone`. Browsers send such requests automatically.
pub(super) fn is_reconnect_after_gone(headers: &HeaderMap) -> bool {
    headers.get(sse::LAST_EVENT_ID).is_some_and(|id| id == sse::GONE)
}

/// Returns a 204 response, which stops a browser from reconnecting.
pub(super) fn stop_reconnecting() -> Reply {
    let mut enough = Response::new(Body::from(Bytes::new()));
    *enough.status_mut() = StatusCode::NO_CONTENT;
    enough
}

/// Returns the version after which to resume the stream. The `Last-Event-ID` header overrides the `after` parameter.
pub(super) fn resume_after(headers: &HeaderMap, after: Option<&str>) -> Result<Option<u64>, Refusal> {
    let resume = match (headers.get(sse::LAST_EVENT_ID).map(HeaderValue::to_str), after) {
        (Some(Ok(id)), _) => Some(id),
        (Some(Err(_)), _) => Some("invalid text"),
        (None, after) => after,
    };
    resume.map(str::parse).transpose().map_err(|_| {
        Refusal::new(StatusCode::BAD_REQUEST, "after and Last-Event-ID must be a version or an event id, such as 42")
    })
}

/// Returns a response that streams `events`. The permit `slot` limits the number of streams and is held until the connection closes.
pub(super) fn reply(events: mpsc::Receiver<Result<Bytes, BrokenOff>>, slot: StreamSlot) -> Reply {
    let mut reply = Response::new(Body::Events(events));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    reply.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    reply.extensions_mut().insert(Arc::new(slot));
    reply
}
