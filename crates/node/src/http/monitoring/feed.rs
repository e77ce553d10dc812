//! `GET /events` streams the node's events as server-sent events (WHATWG HTML, "Server-sent events").
//!
//! ```text
//! id: 1764099000000001
//! event: role
//! data: {"event":"role","role":"leader","term":3,"reason":"heartbeat-timeout",..}
//! ```
//!
//! A new stream starts with the next event. A client resumes an interrupted stream
//! with `Last-Event-ID` or `?after=`. The node keeps the latest `FEED_EVENTS` events. If a client requests older events or falls too far
//! behind, the stream ends with `event: gone`. The client should then read `/status` before it reconnects.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use hyper::Request;
use hyper::body::{Bytes, Incoming};
use netbelt_client::documents::{NodeEvent, TimedStatus, read, stamped};
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::{CLIENT_STALL, MAX_WATCHERS};
use netbelt_wire::sse;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::leadership::Leadership;
use crate::http::connection::hangup::{StreamSlot, TimeSpent};
use crate::http::exchange::events;
use crate::http::exchange::request::Parameters;
use crate::net::driver::Stopped;
use crate::net::writer::DiskMetrics;
use crate::reply::{BrokenOff, Refusal, Reply, no_content};

/// Number of recent events that a node keeps for `GET /events`. This covers hours in a stable cluster, and minutes in an unstable one.
const FEED_EVENTS: usize = 1024;

/// The node's recent events. Clones are cheap and share the same state.
#[derive(Clone, Debug)]
pub struct Feed {
    latest: Arc<Mutex<Latest>>,
    last_id: Arc<watch::Sender<u64>>,
    slots: Arc<Semaphore>,
    shutdown: CancellationToken,
}

#[derive(Debug)]
struct Latest {
    /// Id of the first event in `events`.
    first: u64,
    events: VecDeque<Bytes>,
    /// Maximum length of `events`.
    capacity: usize,
    leadership: Leadership,
}

/// Error: the requested events were discarded, or date from before the node restarted.
struct Gone;

/// Creates a feed whose first event id is the current time in microseconds. That id exceeds the ids from before a restart, and is small
/// enough for a JavaScript number.
impl Default for Feed {
    fn default() -> Self {
        #[expect(clippy::disallowed_methods, reason = "names events; nothing is decided by it")]
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Self::new(now.map_or(1, |since| since.as_micros() as u64))
    }
}

impl Feed {
    /// Creates an empty feed whose event ids start at `first`.
    pub fn new(first: u64) -> Self {
        let latest =
            Latest { first, events: VecDeque::new(), capacity: FEED_EVENTS, leadership: Leadership::default() };
        Self {
            latest: Arc::new(Mutex::new(latest)),
            last_id: Arc::new(watch::Sender::new(first.saturating_sub(1))),
            slots: Arc::new(Semaphore::new(MAX_WATCHERS)),
            shutdown: CancellationToken::new(),
        }
    }

    /// Creates an empty feed that keeps the latest `events` events, and serves at most `streams` clients at a time.
    pub fn with_limits(events: usize, streams: usize) -> Self {
        let feed = Self { slots: Arc::new(Semaphore::new(streams)), ..Self::default() };
        feed.latest().capacity = events;
        feed
    }

    /// Publishes an event with the name `event` and the data `json`.
    pub fn tell(&self, event: &str, json: &Value) {
        let mut latest = self.latest();
        if event == "role" {
            latest.leadership.on_role_event(read(json));
        }
        let id = latest.first + latest.events.len() as u64;
        let mut out = BytesMut::new();
        sse::put(&mut out, Some(id), event, json);
        latest.events.push_back(out.freeze());
        if latest.events.len() > latest.capacity {
            latest.events.pop_front();
            latest.first += 1;
        }
        drop(latest);
        self.last_id.send_replace(id);
    }

    pub(crate) fn publish(&self, node: impl Serialize, event: &NodeEvent) {
        self.tell(event.name(), &stamped(node, json!(event)));
    }

    /// Ends all event streams and rejects new ones.
    pub fn end(&self) {
        self.shutdown.cancel();
    }

    /// Starts a task that ends the feed when `stop` is cancelled.
    pub(crate) fn end_at(&self, stop: CancellationToken) {
        let feed = self.clone();
        tokio::spawn(async move {
            stop.cancelled().await;
            feed.end();
        });
    }

    /// Adds the duration of the current leadership and of the latest fsync to the body of `/status`.
    pub(crate) fn with_times<S>(&self, status: S, disk: Option<&DiskMetrics>) -> TimedStatus<S> {
        self.latest().leadership.with_times(status, disk)
    }

    /// Handles `GET /events`. A new stream starts with the next event.
    pub(crate) fn start(&self, request: &Request<Incoming>) -> Result<Reply, Refusal> {
        let newest = *self.last_id.borrow();
        self.start_after(request, newest)
    }

    /// Handles `GET /events`. A new stream starts with the oldest event that the feed still has.
    pub(crate) fn replay(&self, request: &Request<Incoming>) -> Result<Reply, Refusal> {
        let oldest = self.latest().first;
        self.start_after(request, oldest.saturating_sub(1))
    }

    fn start_after(&self, request: &Request<Incoming>, default_after: u64) -> Result<Reply, Refusal> {
        let parameters = Parameters::parse(request.uri().query(), &["after"])?;
        if self.shutdown.is_cancelled() {
            return Err(Stopped.into());
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        let slot =
            slot.map_err(|_| Refusal::unavailable("too many clients follow the events of this node").retry_after(5))?;
        if events::is_reconnect_after_gone(request.headers()) {
            return Ok(no_content());
        }
        let after = events::resume_after(request.headers(), parameters.get("after"))?;
        Ok(self.stream(after.unwrap_or(default_after), slot))
    }

    fn stream(&self, after: u64, slot: OwnedSemaphorePermit) -> Reply {
        let (parts, body) = mpsc::channel(1);
        let abort = CancellationToken::new();
        let feed = self.clone();
        let task_abort = abort.clone();
        tokio::spawn(async move {
            let shutdown = feed.shutdown.clone();
            let end = shutdown.run_until_cancelled(feed.run(after, &parts)).await;
            if end == Some(StreamEnd::Stalled) {
                task_abort.cancel();
            }
        });
        events::reply(body, StreamSlot::new(abort, TimeSpent::default(), slot))
    }

    async fn run(&self, mut after: u64, parts: &mpsc::Sender<Result<Bytes, BrokenOff>>) -> StreamEnd {
        let mut last_id = self.last_id.subscribe();
        loop {
            last_id.borrow_and_update();
            let (part, is_last) = match self.after(after) {
                Ok((part, through)) => {
                    after = through;
                    (part, false)
                }
                Err(Gone) => {
                    let why = "this node does not have all events after that one: read /status, then open a new stream";
                    (events::gone(&json!({ "error": why })), true)
                }
            };
            if !part.is_empty() {
                match timeout(CLIENT_STALL, parts.send(Ok(part))).await {
                    Ok(Ok(())) if !is_last => {}
                    Ok(_) => return StreamEnd::Closed,
                    Err(_) => return StreamEnd::Stalled,
                }
            }
            tokio::select! {
                changed = last_id.changed() => if changed.is_err() { return StreamEnd::Closed },
                () = parts.closed() => return StreamEnd::Closed,
                () = tokio::time::sleep(events::WATCH_KEEP_ALIVE) => {
                    if timeout(CLIENT_STALL, parts.send(Ok(events::keep_alive(after)))).await.is_err() {
                        return StreamEnd::Stalled;
                    }
                }
            }
        }
    }

    /// Returns the events whose ids are greater than `after`, concatenated. Also returns the id of the newest event.
    fn after(&self, after: u64) -> Result<(Bytes, u64), Gone> {
        let latest = self.latest();
        let next = latest.first + latest.events.len() as u64;
        let missed = after.saturating_add(1);
        if missed < latest.first || missed > next {
            return Err(Gone); // discarded, or from before a restart
        }
        let mut out = BytesMut::new();
        for event in latest.events.iter().skip((missed - latest.first) as usize) {
            out.extend_from_slice(event);
        }
        Ok((out.freeze(), next - 1))
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamEnd {
    Closed,
    /// The client stopped reading.
    Stalled,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feed_keeps_only_as_many_events_as_its_limit() {
        let feed = Feed::with_limits(3, 1);
        for number in 0..10 {
            feed.tell("frame", &number.into());
        }
        assert_eq!(feed.latest().events.len(), 3);
    }

    #[test]
    fn stream_cannot_resume_if_events_were_discarded() {
        let feed = Feed::new(100);
        assert!(feed.after(99).is_ok_and(|(part, through)| part.is_empty() && through == 99));
        for number in 0..FEED_EVENTS + 2 {
            feed.tell("role", &json!({ "number": number }));
        }
        let last = 100 + FEED_EVENTS as u64 + 1;
        let (part, through) = feed.after(last - 1).ok().unwrap();
        assert!(through == last && String::from_utf8_lossy(&part).starts_with(&format!("id: {last}\nevent: role\n")));
        assert!(feed.after(101).is_ok_and(|(_, through)| through == last));
        assert!(feed.after(100).is_err(), "forgotten");
        assert!(feed.after(last + 1).is_err(), "of another life");
    }
}
