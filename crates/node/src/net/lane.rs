//! One connection of a [link](super::link), and the frames that wait for it.
//!
//! The task that sends a message writes directly to the socket, as much as fits without blocking. A background task writes the rest. Waking
//! the background task for every write would be slower.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use netbelt_os::lock::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::session::Session;

/// Maximum bytes queued for one slow peer. Further messages to that peer are dropped.
const LINK_QUEUE_BYTES: usize = 32 << 20;
/// A connection to a near peer is closed and reopened if it makes no progress for this time. After a partition, this is faster than waiting
/// for TCP's exponential retransmission backoff.
const PEER_STALL: Duration = Duration::from_secs(1);
/// The time is longer by so many round trips, which TCP needs to retransmit a packet three times.
const STALL_ROUND_TRIPS: u32 = 12;
const MAX_STALL: Duration = Duration::from_secs(20);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LaneKind {
    /// All messages, in order.
    Main,
    /// Pulses and small messages that must not wait behind large ones.
    Urgent,
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    queue: Mutex<Queue>,
    wake_task: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    /// The connection, while it is up.
    stream: Option<Arc<TcpStream>>,
    session: Session,
    frames: BytesMut,
    /// The time for which the connection may stall, once it is set.
    stall: Duration,
}

impl Queue {
    /// Writes as much as the socket accepts without blocking. The rest stays queued.
    fn send(&mut self) -> io::Result<()> {
        let Some(stream) = &self.stream else { return Ok(()) };
        while !self.frames.is_empty() {
            match stream.try_write(&self.frames) {
                Ok(sent) if sent == self.frames.len() => self.frames.clear(), // keeps the allocation
                Ok(sent) => self.frames.advance(sent),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Disconnects a lane when it is dropped.
struct Connected<'a>(&'a Lane);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        *self.0.queue() = Queue::default();
    }
}

impl Lane {
    /// Queues one frame. Returns false if the connection is down or the queue is full.
    pub(super) fn put(&self, encode: impl FnOnce(&mut BytesMut)) -> bool {
        let Queue { stream, session, frames, .. } = &mut *self.queue();
        let has_room = stream.is_some() && frames.len() < LINK_QUEUE_BYTES;
        if has_room {
            session.seal_with(frames, encode);
        }
        has_room
    }

    /// Sends the queued frames immediately, or as soon as the socket is writable.
    pub(super) fn flush(&self) {
        let mut queue = self.queue();
        if queue.send().is_err() || !queue.frames.is_empty() {
            self.wake_task.notify_one(); // a background task sends the remaining bytes or handles the error
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.queue().stream.is_some()
    }

    /// Adapts the time after which a stalled connection is closed.
    pub(super) fn on_round_trip(&self, took: Duration) {
        // Whole seconds, so that few measurements need a system call.
        let extra = (took.saturating_mul(STALL_ROUND_TRIPS) + Duration::from_millis(500)).as_secs();
        let stall = MAX_STALL.min(PEER_STALL + Duration::from_secs(extra));
        let queue = &mut *self.queue();
        if let Some(stream) = &queue.stream
            && std::mem::replace(&mut queue.stall, stall) != stall
            && let Err(error) = netbelt_os::tcp::set_user_timeout(stream, stall)
        {
            tracing::debug!("cannot set the timeout of a connection: {error}");
        }
    }

    /// Uses `stream` from this call on, until the returned future fails or is dropped. The future sends what [`Lane::flush`] has left.
    pub(super) fn connect(&self, stream: TcpStream, session: Session) -> impl Future<Output = io::Error> {
        let stream = Arc::new(stream);
        let key_removed = session.key_removed();
        *self.queue() = Queue { stream: Some(Arc::clone(&stream)), session, ..Queue::default() };
        let connected = Connected(self);
        async move {
            let drained = key_removed.run_until_cancelled(self.drain_until_error(&stream)).await;
            drop(connected);
            drained.map_or_else(|| io::Error::other("its key was removed"), Result::unwrap_err)
        }
    }

    async fn drain_until_error(&self, stream: &TcpStream) -> io::Result<Infallible> {
        loop {
            tokio::select! {
                () = self.wake_task.notified() => loop {
                    stream.writable().await?;
                    let mut queue = self.queue();
                    queue.send()?;
                    if queue.frames.is_empty() {
                        queue.frames = BytesMut::new(); // a backlog has grown the buffer
                        break;
                    }
                },
                readable = stream.readable() => {
                    readable?;
                    match stream.try_read(&mut [0]) {
                        // The peer never sends on this connection, so a successful read means that it has closed.
                        Ok(_) => return Err(io::ErrorKind::ConnectionReset.into()),
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}
