//! Messages to and from one peer over a byte stream.
//!
//! A link is one-way: each node dials each of its peers and sends only on the connection that it dialled. While a link is down, its
//! messages are dropped. The protocol retransmits the messages that matter.
//!
//! The task that sends a message writes directly to the socket, as much as fits without blocking. A background task writes the rest. Waking
//! the background task for every write would be slower.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::driver::{Handle, Stopped};
use super::session::{Session, SessionError};
use netbelt_base::backoff::Backoff;
pub use netbelt_client::http::socket::KEEP_ALIVE;
use netbelt_protocols::defaults::{LINK_STABLE_AFTER, RECONNECT};
use netbelt_protocols::protocol::Protocol;
use netbelt_protocols::wire::{Wire, WireError};

/// Maximum bytes queued for one slow peer. Further messages to that peer are dropped.
const LINK_QUEUE_BYTES: usize = 32 << 20;

/// A peer is unreachable once the link to it has been down for this time. A shorter gap is a reconnect.
pub(crate) const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);

/// The queue of outgoing messages for one peer.
#[derive(Debug, Default)]
pub struct Outbox {
    queue: Mutex<Queue>,
    wake_task: Notify,
    dropped: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    /// The peer's connection, while it is up.
    stream: Option<Arc<TcpStream>>,
    /// The start of the grace period of a link that is down.
    down_since: Option<Instant>,
    session: Session,
    frames: BytesMut,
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

impl Outbox {
    /// Queues a message. Drops the message if the connection is down or the queue has reached `LINK_QUEUE_BYTES`.
    pub fn put(&self, message: &impl Wire) {
        let Queue { stream, session, frames, .. } = &mut *self.queue();
        if stream.is_some() && frames.len() < LINK_QUEUE_BYTES {
            session.seal(frames, message);
        } else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Sends the queued messages immediately, or as soon as the socket is writable.
    pub fn flush(&self) {
        let mut queue = self.queue();
        if queue.send().is_err() || !queue.frames.is_empty() {
            self.wake_task.notify_one(); // a background task sends the remaining bytes or handles the error
        }
    }

    pub fn is_up(&self) -> bool {
        self.queue().stream.is_some()
    }

    /// Returns true if the link is down, and `grace` has passed since it was created, lost, or given a new grace period.
    pub(crate) fn is_down_for(&self, grace: Duration) -> bool {
        let queue = self.queue();
        queue.stream.is_none() && queue.down_since.is_some_and(|at| at.elapsed() >= grace)
    }

    pub(crate) fn restart_grace(&self) {
        self.queue().down_since = Some(Instant::now());
    }

    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    fn queue(&self) -> std::sync::MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connect(&self, stream: Option<Arc<TcpStream>>, session: Session) {
        let mut queue = self.queue();
        queue.down_since = Some(Instant::now());
        (queue.stream, queue.session) = (stream, session);
        queue.frames.clear();
    }

    /// Sends the data that [`Outbox::flush`] left in the queue. Runs until the stream fails.
    async fn drain_into(&self, stream: &TcpStream) -> io::Result<Infallible> {
        let key_removed = self.queue().session.key_removed();
        let drained = key_removed.run_until_cancelled(self.drain_until_error(stream)).await;
        drained.unwrap_or_else(|| Err(io::Error::other("its key was removed")))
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
}

/// Keeps a connection to the peer `name` open, and reconnects with exponential backoff. A repeated error is logged only once. `connect`
/// returns `Ok(None)` for a failure that should not be logged.
pub async fn keep_up<F, E>(name: &str, outbox: &Outbox, connect: impl Fn() -> F)
where
    F: Future<Output = Result<Option<(TcpStream, Session)>, E>>,
    E: std::fmt::Display,
{
    outbox.restart_grace();
    let mut backoff = Backoff::new(RECONNECT);
    let mut last_warning = String::new();
    loop {
        match connect().await {
            Ok(Some((stream, session))) => {
                let stream = Arc::new(stream);
                outbox.connect(Some(Arc::clone(&stream)), session);
                let (error, was_stable) = run_connection(name, outbox, &stream, &mut last_warning).await;
                outbox.connect(None, Session::default());
                if was_stable {
                    backoff.reset();
                    tracing::info!("lost the connection to {name}: {error}");
                } else {
                    warn_once(
                        format!("lost the connection to {name} soon after it was made: {error}; trying again"),
                        &mut last_warning,
                    );
                }
            }
            Ok(None) => {}
            Err(error) => warn_once(format!("cannot connect to {name}: {error}; trying again"), &mut last_warning),
        }
        backoff.wait().await;
    }
}

/// Sends queued messages until the stream fails. Normally logs "connected" immediately. If the previous connection attempt logged a
/// warning, "connected" is logged only after this connection has lasted for `LINK_STABLE_AFTER`. The flag tells whether it did.
async fn run_connection(
    name: &str,
    outbox: &Outbox,
    stream: &TcpStream,
    last_warning: &mut String,
) -> (io::Error, bool) {
    let mut drained = pin!(outbox.drain_into(stream));
    let was_healthy = last_warning.is_empty();
    if was_healthy {
        tracing::info!("connected to {name}");
    }
    if let Ok(Err(error)) = tokio::time::timeout(LINK_STABLE_AFTER, &mut drained).await {
        return (error, false);
    }
    if !was_healthy {
        tracing::info!("connected to {name}");
        last_warning.clear();
    }
    (drained.await.unwrap_err(), true)
}

fn warn_once(what: String, last_warning: &mut String) {
    if *last_warning != what {
        tracing::warn!("{what}");
        *last_warning = what;
    }
}

#[derive(Debug, Error)]
pub enum ReceiveError {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The data is not a valid frame.
    #[error("{0}")]
    Frame(#[from] SessionError),
    /// A frame does not contain a valid message.
    #[error("not a message: {0}")]
    Message(#[from] WireError),
    /// This node is stopping.
    #[error("{0}")]
    Stopped(#[from] Stopped),
}

/// Reads a peer's messages from the stream, and passes them to the driver until the stream ends. `from` identifies the peer.
///
/// # Errors
/// Fails if the stream breaks or contains invalid data, or if the driver has stopped. The connection is then closed.
pub async fn receive<P>(
    from: P::Peer,
    connection: (impl AsyncRead + Unpin, Session),
    handle: &Handle<P>,
) -> Result<(), ReceiveError>
where
    P: Protocol<Message: Wire>,
{
    receive_screened(from, connection, handle, Some).await
}

/// Like [`receive`], but `screen` may replace or drop each encoded message.
pub(crate) async fn receive_screened<P>(
    from: P::Peer,
    (mut stream, mut session): (impl AsyncRead + Unpin, Session),
    handle: &Handle<P>,
    mut screen: impl FnMut(Bytes) -> Option<Bytes>,
) -> Result<(), ReceiveError>
where
    P: Protocol<Message: Wire>,
{
    // The session runs the scanner itself, not `FrameCodec`: it decrypts first, and rejects a wrong version before the frame is whole.
    let mut buffer = BytesMut::with_capacity(64 << 10);
    loop {
        while let Some(content) = session.open(&mut buffer)? {
            // Copy the message, because one log entry would keep the whole buffer alive, with all the heartbeats around it.
            if let Some(content) = screen(content).map(|content| Bytes::copy_from_slice(&content)) {
                handle.received(from, P::Message::decode(content)?).await?;
            }
        }
        buffer.reserve(16 << 10);
        if stream.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
    }
}
