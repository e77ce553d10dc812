//! Detects when the client of an event stream disconnects, and lets the server abort such a connection.
//!
//! hyper ignores end of file while it sends a response, because an HTTP client may half-close its connection and keep reading. Without this
//! module, a disconnected client would count towards the maximum number of event streams until the next event is sent.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::poll_immediate;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::http::access::tether::Tether;

/// Size of the kernel's send buffer for each event stream. It is enough for 0.5 MB/s at a round-trip time of 100 ms. The kernel doubles
/// this value, so 1,000 streams use 128 MiB.
const WATCH_SEND_BUFFER: usize = 64 << 10;
/// Responses up to this size are copied into one buffer, because the copy plus `send` is faster than `writev`.
const SMALL_RESPONSE: usize = 1024;
/// The pause between two looks at an incomplete start. A socket with unread data stays ready, so there is no event to wait for.
const PEEK_PAUSE: Duration = Duration::from_millis(20);

/// A shared counter of the time spent on sending events.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeSpent(Arc<AtomicU64>);

impl TimeSpent {
    pub(crate) fn add(&self, time: Duration) {
        self.0.fetch_add(time.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Returns the accumulated time and resets the counter.
    pub(crate) fn take(&self) -> Duration {
        Duration::from_nanos(self.0.swap(0, Ordering::Relaxed))
    }
}

/// A permit that counts one event stream towards the maximum number of streams. It is attached to the response as an extension. It is
/// released only when the connection closes, because an open connection uses memory.
#[derive(Debug)]
pub(crate) struct StreamSlot {
    pub(crate) abort: CancellationToken,
    pub(crate) time_spent: TimeSpent,
    _slot: OwnedSemaphorePermit,
}

impl StreamSlot {
    /// Creates the permit. Cancelling `abort` aborts the stream's connection. `time_spent` sums the time spent polling that connection.
    pub(crate) const fn new(abort: CancellationToken, time_spent: TimeSpent, slot: OwnedSemaphorePermit) -> Self {
        Self { abort, time_spent, _slot: slot }
    }
}

/// Holds a connection's `StreamSlot` once the connection starts to stream events. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventStream(Arc<OnceLock<Arc<StreamSlot>>>);

impl EventStream {
    /// Marks the connection as an event stream. The mark is permanent, because an event stream is the last response on a connection.
    pub(crate) fn begin(&self, slot: Arc<StreamSlot>) {
        let _ = self.0.set(slot);
    }

    fn slot(&self) -> Option<&StreamSlot> {
        self.0.get().map(|slot| &**slot)
    }

    /// Runs `connection` to completion. Returns `None` if the connection carries an event stream and the server aborts that stream.
    pub(crate) async fn run<T>(&self, mut connection: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        let mut aborted = None;
        std::future::poll_fn(|context| {
            let start = self.slot().map(|slot| (slot, Instant::now()));
            let polled = connection.as_mut().poll(context);
            if let Some((slot, start)) = start {
                slot.time_spent.add(start.elapsed());
            }
            if let (Poll::Pending, Some(slot)) = (&polled, self.slot()) {
                let aborted = aborted.get_or_insert_with(|| Box::pin(slot.abort.clone().cancelled_owned()));
                if aborted.as_mut().poll(context).is_ready() {
                    return Poll::Ready(None);
                }
            }
            polled.map(Some)
        })
        .await
    }
}

/// Makes a connection fail when its client leaves, for the time of one response. It is an extension of the request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Vigil(Arc<AtomicBool>);

impl Vigil {
    /// Starts the vigil, which lasts until the result is dropped. The request must have arrived completely.
    pub(crate) fn begin(self) -> VigilGuard {
        self.0.store(true, Ordering::Relaxed);
        VigilGuard(self)
    }
}

pub(crate) struct VigilGuard(Vigil);

impl Drop for VigilGuard {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Relaxed);
    }
}

/// A TCP connection that detects when the client of an event stream disconnects. After the client has half-closed the connection, `flush`
/// fails. hyper notices this at once, because it calls `flush` whenever the socket wakes hyper's task.
#[derive(Debug)]
pub(crate) struct HangupAware {
    stream: TcpStream,
    pub(crate) events: EventStream,
    is_buffer_limited: bool,
    /// True if the connection carries TLS. The client then sends a closing message before the end of the stream.
    is_encrypted: bool,
    pub(crate) tether: Tether,
    pub(crate) vigil: Vigil,
    /// Set for a streamed body in HTTP/1.0, which nginx uses by default. Only a reset shows that such a body is incomplete.
    pub(crate) resets_unless_complete: Arc<AtomicBool>,
    /// True if closing the socket resets the connection, even if the process is killed.
    is_reset_armed: bool,
}

impl HangupAware {
    pub(crate) fn new(stream: TcpStream) -> Self {
        let (events, tether, vigil, resets_unless_complete) = Default::default();
        Self {
            stream,
            events,
            is_buffer_limited: false,
            is_encrypted: false,
            tether,
            vigil,
            resets_unless_complete,
            is_reset_armed: false,
        }
    }

    /// Returns true if the client's first bytes are `start`, without consuming them.
    pub(crate) async fn starts_with<const N: usize>(&self, start: &[u8; N]) -> io::Result<bool> {
        let mut head = [0; N];
        loop {
            // A peek does not show the end of the stream behind unread bytes.
            let has_ended = self.stream.ready(Interest::READABLE).await?.is_read_closed();
            let length = self.stream.peek(&mut head).await?;
            if has_ended || length == 0 || length == N || head[..length] != start[..length] {
                return Ok(length == N && head == *start);
            }
            tokio::time::sleep(PEEK_PAUSE).await;
        }
    }

    /// Returns true if the client has closed the connection, and all its bytes are read.
    pub(crate) async fn has_ended(&self) -> bool {
        matches!(poll_immediate(self.stream.peek(&mut [0])).await, Some(Ok(0) | Err(_)))
    }

    /// Registers the socket with the runtime of the calling thread. After a failure, the earlier runtime goes on reporting its events.
    pub(crate) fn move_to_this_thread(&mut self) -> io::Result<()> {
        // TLS may own this value, so the socket cannot be taken out. A second descriptor replaces the first.
        self.stream = TcpStream::from_std(SockRef::from(&self.stream).try_clone()?.into())?;
        Ok(())
    }

    pub(crate) const fn set_encrypted(&mut self) {
        self.is_encrypted = true;
    }

    fn check_key(&self, context: &mut Context<'_>) -> io::Result<()> {
        if self.is_encrypted { self.tether.check(context) } else { Ok(()) }
    }

    fn prepare_write(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.limit_send_buffer();
        if !self.is_reset_armed && self.resets_unless_complete.load(Ordering::Relaxed) {
            self.is_reset_armed = true;
            SockRef::from(&self.stream).set_linger(Some(Duration::ZERO))?;
        }
        self.check_key(context)
    }

    /// Shrinks the kernel's send buffer if the connection carries an event stream. This limits the memory per client.
    fn limit_send_buffer(&mut self) {
        if !self.is_buffer_limited && self.events.slot().is_some() {
            self.is_buffer_limited = true;
            if let Err(error) = SockRef::from(&self.stream).set_send_buffer_size(WATCH_SEND_BUFFER) {
                tracing::debug!("cannot bound what is kept for a watcher: {error}");
            }
        }
    }
}

impl Drop for HangupAware {
    fn drop(&mut self) {
        if self.events.slot().is_some_and(|slot| slot.abort.is_cancelled()) {
            // The client has stopped reading, so reset the connection. After a normal close, the kernel would keep the unsent data.
            let _ = SockRef::from(&self.stream).set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for HangupAware {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_key(context)?;
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for HangupAware {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.prepare_write(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.prepare_write(context)?;
        if let [head, body] = slices
            && let Some(joined) = [0; SMALL_RESPONSE].get_mut(..head.len() + body.len())
        {
            joined[..head.len()].copy_from_slice(head);
            joined[head.len()..].copy_from_slice(body);
            return Pin::new(&mut self.stream).poll_write(context, joined);
        }
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_key(context)?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        if (self.events.slot().is_some() || self.vigil.0.load(Ordering::Relaxed))
            && let Poll::Ready(length) = self.stream.poll_peek(context, &mut ReadBuf::new(&mut [0]))?
            && (length == 0 || self.is_encrypted)
        {
            return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_reset_armed {
            SockRef::from(&self.stream).set_linger(None)?; // the body is complete
        }
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
