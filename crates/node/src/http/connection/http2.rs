//! Serves an HTTP/2 connection, and adds gRPC's trailers to its responses.
//!
//! hyper's own limits on streams, resets and small frames break ordinary gRPC clients. They are
//! raised here. Instead, each stream counts against the memory of the node ([`crate::http::connection::share`]), and [`super::paced`] limits the reading.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, MutexGuard, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::header::CONNECTION;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::CLIENT_STALL;
use tokio::time::{Instant, MissedTickBehavior, Sleep, interval_at, sleep};

use super::accept::ServerStream;
use super::hangup::StreamSlot;
use super::inline::{Alarm, Inline};
use super::paced::Paced;
use super::share::{CONNECTION_WINDOW, Charge, GUARANTEED, Kind, Pools, STREAM_WINDOW, Share};
use crate::http::access::gate::{Stranger, is_etcd_path};
use crate::http::access::refusal_log;
use crate::http::exchange::memory::LARGE_ANSWER;
use crate::http::exchange::request::{MAX_HEADER_BYTES, header};
use crate::http::grpc::meter;
use crate::http::grpc::status::{Ending, GRPC_STATUS, Status, is_grpc};
use crate::reply::{Body, BoxedReply, BrokenOff, Refusal, Reply};

/// Maximum number of open streams per connection.
const MAX_STREAMS: u32 = 10_000;
/// A streamed response pauses while this much of it is unsent.
const SEND_BUFFER: usize = 64 << 10;
/// The memory of a stream with its task, a small request and a small response.
const STREAM_BYTES: usize = 4 << 10;
const SMALL_ANSWER: usize = 1 << 10;
/// The memory of a header apart from its text.
const HEADER_BYTES: usize = 128;
/// A connection is closed after this time without a stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// h2 resets a stream that ends with an unread body, and curl then drops the response. So the error for a large or refused upload ends this late.
const LINGER: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

// These are trait objects, so that the server is compiled once instead of once for each handler.
type Refuse = Box<dyn Fn(&mut Request<Incoming>) -> Option<Box<Reply>> + Send>;
type Answer = Box<dyn Fn(Request<Incoming>, Arc<Share>) -> BoxedReply + Send>;

/// Serves requests until the client leaves, idles or stalls, or the server stops. `answer` gets those that pass `refuse`.
pub(crate) async fn serve(stream: ServerStream, ip: IpAddr, pools: Arc<Pools>, refuse: Refuse, answer: Answer) {
    if pools.is_closed.load(Relaxed) {
        return;
    }
    let [share, stranger] = [false, true].map(|is_stranger| Share::new(Arc::clone(&pools), is_stranger));
    let activity = Arc::new(Activity::default());
    let shares = [&share, &stranger].map(Arc::clone);
    let own_activity = Arc::clone(&activity);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let activity = Arc::clone(&own_activity);
        let is_head = request.method() == Method::HEAD;
        activity.has_received.store(true, Relaxed);
        let refusal = refuse(&mut request);
        let share =
            if refusal.is_some() || request.extensions().get::<Stranger>().is_some() { &stranger } else { &share };
        let is_read = is_head || request.method() == Method::GET;
        let counts_itself = is_etcd_path(request.uri().path());
        let is_upload =
            !is_grpc(request.headers()) && body_size(&request) > if refusal.is_some() { 0 } else { GUARANTEED };
        let mut charge = share.charge(Kind::Stream, memory_of(&request));
        let answering = if let Some(refusal) = refusal {
            meter::count_refusal(request.uri().path(), &refusal);
            activity.has_refused.store(refusal.headers().contains_key(CONNECTION), Relaxed);
            Err(refusal)
        } else if charge.is_some() {
            activity.has_served.store(true, Relaxed);
            Ok(answer(request, Arc::clone(share)))
        } else if is_grpc(request.headers()) {
            let refusal = Status::overloaded().into_grpc();
            meter::count_refusal(request.uri().path(), &refusal);
            Err(Box::new(refusal))
        } else {
            Err(Box::new(Refusal::overloaded().into_reply()))
        };
        async move {
            let mut reply = match answering {
                Ok(reply) => reply.await,
                Err(refusal) => *refusal,
            };
            if !counts_itself && let Some(charge) = &mut charge {
                reply = count_response(reply, is_read, charge);
            }
            let lingers = is_upload && charge.is_some() && !reply.status().is_success();
            let mut response = outgoing(reply, is_head, charge, activity);
            response.body_mut().linger = lingers.then(|| Box::pin(sleep(LINGER)));
            Ok::<_, Infallible>(response)
        }
    });
    let socket = Paced::new(stream);
    let inline = Inline::default();
    let connection = Builder::new(inline.executor())
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_STREAMS as usize)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(SEND_BUFFER)
        .max_header_list_size(MAX_HEADER_BYTES as u32)
        .auto_date_header(false)
        .serve_connection(TokioIo::new(socket.clone()), service);
    let mut connection = pin!(connection);
    let mut stopping = pin!(pools.stopping.cancelled());
    let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut idle = Duration::ZERO;
    let mut stalled = Duration::ZERO;
    let mut is_closing = false;
    let explain_resets = || {
        if socket.has_seen_request() && !activity.has_received.swap(true, Relaxed) {
            let why = "its HTTP/2 headers are malformed. Set the authority of a gRPC client (grpc.default_authority) to one HOST:PORT";
            refusal_log::log(None, ip, why);
        }
    };
    let [on_check, on_stop, on_traffic] = [Alarm::new().await, Alarm::new().await, Alarm::new().await];
    loop {
        let should_close = tokio::select! {
            biased;
            _ = poll_fn(|_| on_check.poll(|context| checks.poll_tick(context))) => {
                socket.shrink();
                explain_resets();
                let has_streams = shares.iter().any(|share| share.held(Kind::Stream) > 0);
                let is_idle = !activity.has_served.swap(false, Relaxed) && !has_streams;
                let is_stalled = !activity.has_sent.swap(false, Relaxed) && activity.unsent.load(Relaxed) > GUARANTEED;
                idle = if is_idle { idle + CHECK_INTERVAL } else { Duration::ZERO };
                stalled = if is_stalled { stalled + CHECK_INTERVAL } else { Duration::ZERO };
                let is_unwanted = is_idle && activity.has_refused.load(Relaxed);
                let is_aborted = activity.event_streams().iter().filter_map(Weak::upgrade).any(|slot| slot.abort.is_cancelled());
                if stalled >= CLIENT_STALL || idle > IDLE_TIMEOUT || is_unwanted || is_aborted {
                    return tracing::debug!("broke off a connection on which nothing was taken");
                }
                idle == IDLE_TIMEOUT
            }
            () = poll_fn(|_| on_stop.poll(|context| stopping.as_mut().poll(context))), if !is_closing => true,
            // Needs no waker: a request, the end of a stream or the next check polls it.
            () = poll_fn(|_| if pools.is_closed.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }), if !is_closing => true,
            result = poll_fn(|context| {
                inline.turn(context, &on_traffic, |context| activity.timed(|| socket.turn(connection.as_mut(), context)))
            }) => {
                if let Err(error) = result.and_then(|result| result.map_err(std::io::Error::other)) {
                    tracing::debug!("a connection ended: {error}");
                }
                return explain_resets();
            }
        };
        if should_close && !std::mem::replace(&mut is_closing, true) {
            connection.as_mut().graceful_shutdown();
        }
    }
}

/// Returns the memory that the stream of `request` can hold apart from large messages, which count when they exist.
fn memory_of(request: &Request<Incoming>) -> usize {
    let headers = request.headers().iter().map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len());
    let head =
        STREAM_BYTES + request.uri().path_and_query().map_or(0, |path| path.as_str().len()) + headers.sum::<usize>();
    let path = request.uri().path();
    if is_grpc(request.headers()) && is_etcd_path(path) {
        return head;
    }
    // The other routes count only large bodies, and may leave a body unread.
    // The results of a transaction cannot be refused, because it has taken effect by then.
    head + body_size(request) + if path == "/txn" { LARGE_ANSWER } else { 0 }
}

/// Returns how much of its body a client can send before any of it is read.
fn body_size(request: &Request<Incoming>) -> usize {
    let length = if request.body().is_end_stream() { Some(0) } else { request.body().size_hint().upper() };
    length.unwrap_or(u64::MAX).min(STREAM_WINDOW.into()) as usize
}

/// Adds a response of the plain routes to the memory of its stream. Without room, a request that had no effect gets 503.
fn count_response(reply: Reply, is_read: bool, charge: &mut Charge) -> Reply {
    let size = reply.body().size_hint().lower() as usize;
    let fits = !(SMALL_ANSWER..=LARGE_ANSWER).contains(&size) || charge.grow_to(charge.bytes() + size, false);
    if fits || (!is_read && !reply.status().is_client_error()) { reply } else { Refusal::overloaded().into_reply() }
}

/// The events on a connection since the last check, and the bytes that wait for the client's window.
#[derive(Default)]
struct Activity {
    /// True from the first request that h2 has passed on.
    has_received: AtomicBool,
    has_served: AtomicBool,
    has_sent: AtomicBool,
    unsent: AtomicUsize,
    /// True after a refusal that would have closed a connection of HTTP/1.
    has_refused: AtomicBool,
    event_streams: Mutex<Vec<Weak<StreamSlot>>>,
}

impl Activity {
    fn event_streams(&self) -> MutexGuard<'_, Vec<Weak<StreamSlot>>> {
        self.event_streams.lock()
    }

    /// Counts `work` as the sending of events, if the connection has such a stream.
    fn timed<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = self.event_streams().iter().find_map(Weak::upgrade).map(|slot| (slot, Instant::now()));
        let result = work();
        if let Some((slot, start)) = start {
            slot.time_spent.add(start.elapsed());
        }
        result
    }
}

fn outgoing(reply: Reply, is_head: bool, charge: Option<Charge>, activity: Arc<Activity>) -> Response<Outgoing> {
    let (mut head, body) = reply.into_parts();
    let needs_trailers = is_grpc(&head.headers) && header(&head.headers, &GRPC_STATUS).is_none();
    if !needs_trailers {
        head.headers.remove(CONNECTION);
    }
    let ending = head.extensions.remove();
    let slot = head.extensions.remove::<Arc<StreamSlot>>();
    if let Some(slot) = &slot {
        let mut streams = activity.event_streams();
        streams.retain(|stream| stream.strong_count() > 0);
        streams.push(Arc::downgrade(slot));
    }
    // Without a charge, a body must not wait for the client's window.
    let body = if is_head || charge.is_none() { Body::from(Bytes::new()) } else { body };
    Response::from_parts(head, Outgoing { body, needs_trailers, ending, charge, activity, linger: None, _slot: slot })
}

struct Outgoing {
    body: Body,
    needs_trailers: bool,
    /// The status of a streamed call. A whole body means success.
    ending: Option<Ending>,
    charge: Option<Charge>,
    activity: Arc<Activity>,
    linger: Option<Pin<Box<Sleep>>>,
    _slot: Option<Arc<StreamSlot>>,
}

impl hyper::body::Body for Outgoing {
    type Data = Chunk;
    type Error = BrokenOff;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, BrokenOff>>> {
        let this = self.get_mut();
        if let Some(frame) = ready!(Pin::new(&mut this.body).poll_frame(context)?) {
            // The task of a stream ends when h2 has queued the last chunk, so that chunk takes over the charge.
            let _charge = this.charge.take_if(|_| this.body.is_end_stream() && this.linger.is_none());
            return Poll::Ready(Some(Ok(frame.map_data(|bytes| {
                this.activity.unsent.fetch_add(bytes.len(), Relaxed);
                Chunk { bytes, activity: Arc::clone(&this.activity), _charge }
            }))));
        }
        if let Some(linger) = &mut this.linger {
            ready!(linger.as_mut().poll(context));
        }
        let trailers = || this.ending.as_ref().and_then(|ending| ending.get()).unwrap_or(&Status::OK).trailers();
        Poll::Ready(std::mem::take(&mut this.needs_trailers).then(|| Ok(Frame::trailers(trailers()))))
    }

    fn is_end_stream(&self) -> bool {
        !self.needs_trailers && self.linger.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.needs_trailers { SizeHint::default() } else { self.body.size_hint() }
    }
}

/// A part of a response, which reports how much of it is sent.
struct Chunk {
    bytes: Bytes,
    activity: Arc<Activity>,
    _charge: Option<Charge>,
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        self.activity.unsent.fetch_sub(count, Relaxed);
        self.activity.has_sent.store(true, Relaxed);
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.activity.unsent.fetch_sub(self.bytes.len(), Relaxed);
    }
}
