//! Helpers to send and resume streams of server-sent events (WHATWG HTML, "Server-sent events").

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{CACHE_CONTROL, CONNECTION, HeaderMap, HeaderValue};
use netbelt_wire::sse;
use serde_json::Value;
use tokio::sync::mpsc;

use crate::http::connection::hangup::StreamSlot;
use crate::reply::{Body, BrokenOff, Refusal, Reply, of_type};

/// Interval between keep-alive messages to an idle watcher. It is well below the idle timeouts of proxies.
pub(crate) const WATCH_KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Returns true if this request resumes a stream that the server ended with `event: gone`. Browsers send such requests automatically.
pub(crate) fn is_reconnect_after_gone(headers: &HeaderMap) -> bool {
    headers.get(sse::LAST_EVENT_ID).is_some_and(|id| id == sse::GONE)
}

/// Encodes a keep-alive that contains only the stream's current position as the event id.
pub(crate) fn keep_alive(after: u64) -> Bytes {
    let mut out = BytesMut::new();
    sse::put_id(&mut out, after);
    out.freeze()
}

/// Encodes the `gone` event, which ends a stream if the events that the client needs next were dropped. The event id is `gone` too. A
/// browser sends this id when it reconnects automatically, so the server can make the browser stop reconnecting with a 204 response.
pub(crate) fn gone(why: &Value) -> Bytes {
    let mut out = BytesMut::new();
    sse::put(&mut out, None, sse::GONE, why);
    sse::put_id(&mut out, sse::GONE);
    out.freeze()
}

/// Returns the version after which to resume the stream. The `Last-Event-ID` header overrides the `after` parameter.
pub(crate) fn resume_after(headers: &HeaderMap, after: Option<&str>) -> Result<Option<u64>, Refusal> {
    let resume = match (headers.get(sse::LAST_EVENT_ID).map(HeaderValue::to_str), after) {
        (Some(Ok(id)), _) => Some(id),
        (Some(Err(_)), _) => Some("invalid text"),
        (None, after) => after,
    };
    resume
        .map(str::parse)
        .transpose()
        .map_err(|_| Refusal::bad_request("after and Last-Event-ID must be a version or an event id, such as 42"))
}

/// Returns a response that streams `events`. The permit `slot` limits the number of streams and is held until the connection closes.
pub(crate) fn reply(events: mpsc::Receiver<Result<Bytes, BrokenOff>>, slot: StreamSlot) -> Reply {
    let mut reply = of_type("text/event-stream", Body::Events(events));
    reply.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    // Without this header, nginx holds the events back until its buffer is full.
    reply.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    reply.extensions_mut().insert(Arc::new(slot));
    reply
}
