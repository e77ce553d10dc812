//! Messages to and from one peer over a byte stream.
//!
//! A link is one-way: each node dials each of its peers and sends only on the connection that it dialled. While a link is down, its
//! messages are dropped. The protocol retransmits the messages that matter.
//!
//! Between the nodes of netbelt's tools, a link has a second connection, so that signs of life do not wait behind large messages, or for
//! the retransmission of their packets.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netbelt_base::backoff::Backoff;
use netbelt_base::noise::SessionError;
use netbelt_os::lock::Mutex;
use netbelt_protocols::protocol::{PART_BYTES, Protocol, Report};
use netbelt_wire::defaults::{LINK_STABLE_AFTER, RECONNECT};
use netbelt_wire::{Wire, WireError};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::driver::{Handle, Stopped};
use super::lane::{Lane, LaneKind};
use super::pulse::{Exchange, Pulse, Urgent};
use super::session::Session;

/// A near peer is unreachable once the link to it has been down for this time. A shorter gap is a reconnect.
pub(crate) const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);
/// The round trips of a reconnect: the reset, TCP, TLS and the upgrade.
const RECONNECT_ROUND_TRIPS: u32 = 4;
/// An incomplete message is reported at most once in this time.
const REPORT_INTERVAL: Duration = Duration::from_millis(20);

/// The queue of outgoing messages for one peer.
#[derive(Debug, Default)]
pub struct Outbox {
    main: Lane,
    urgent: Lane,
    reopen_urgent: Notify,
    /// Ends the pause before the next dial.
    redial: Notify,
    /// True if no process has answered the latest dial.
    is_unanswered: AtomicBool,
    timing: Mutex<Timing>,
    dropped: AtomicU64,
    /// The bytes of the messages that were queued, without their frames.
    sent_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct Timing {
    /// The start of the grace period of a link that is down.
    down_since: Option<Instant>,
    round_trip: Duration,
    pulses: Exchange,
    /// The seconds that the pulses have measured, in etcd's buckets.
    round_trips: Option<Histogram>,
}

/// A connection that a peer has accepted.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    pub(crate) session: Session,
    /// The time that the peer took to respond to the upgrade.
    pub(crate) round_trip: Duration,
}

impl Outbox {
    /// Queues a message. Drops the message if the connection is down or the queue is full.
    pub fn put(&self, message: &impl Wire) {
        if !self.main.put(|out| self.encode(message, out)) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Sends a message ahead of the queued ones, if the peer supports that.
    pub(super) fn put_urgent(&self, message: &impl Wire) {
        let encode = |out: &mut BytesMut| {
            Urgent::begin_message(out);
            self.encode(message, out);
        };
        if self.urgent.put(encode) { self.urgent.flush() } else { self.put(message) }
    }

    fn encode(&self, message: &impl Wire, out: &mut BytesMut) {
        let start = out.len();
        message.encode(out);
        self.sent_bytes.fetch_add((out.len() - start) as u64, Ordering::Relaxed);
    }

    pub(super) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Sends the queued messages immediately, or as soon as the socket is writable.
    pub fn flush(&self) {
        self.main.flush();
    }

    pub fn is_up(&self) -> bool {
        self.main.is_up()
    }

    /// Returns true if the link is down, and `grace` and the round trips of a reconnect have passed since it was created, lost, or given a
    /// new grace period.
    pub(crate) fn is_down_for(&self, grace: Duration) -> bool {
        !self.is_up() && {
            let timing = self.timing();
            timing.down_since.is_some_and(|at| at.elapsed() >= grace + timing.round_trip * RECONNECT_ROUND_TRIPS)
        }
    }

    pub(crate) fn restart_grace(&self) {
        self.timing().down_since = Some(Instant::now());
    }

    pub(crate) fn set_unanswered(&self, is_unanswered: bool) {
        self.is_unanswered.store(is_unanswered, Ordering::Relaxed);
    }

    /// Hastens the next dial if the peer's own dial shows that it has returned or started. A rejection alone does not, because two
    /// nodes that reject each other would then never back off.
    pub(super) fn on_dialled_by_peer(&self, is_accepted: bool) {
        if !self.is_up() && (is_accepted || self.is_unanswered.load(Ordering::Relaxed)) {
            self.redial.notify_one();
        }
    }

    /// Dials the urgent lane again. Its messages take the main lane meanwhile.
    pub(super) fn repeat_handshake(&self) {
        self.reopen_urgent.notify_one(); // also reaches a lane whose dial is in flight with the old headers
    }

    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    pub(super) fn send_pulse(&self, is_contact: bool, report: Option<Report>, spare_disk: Option<u64>) {
        let Some(mut pulse) = self.timing().pulses.next(Instant::now(), is_contact, report) else { return };
        pulse.spare_disk = spare_disk;
        if self.urgent.put(|out| pulse.encode(out)) {
            self.urgent.flush();
        }
    }

    /// Handles a pulse of the peer. Returns the round trip, if the pulse measures one.
    pub(super) fn on_pulse(&self, pulse: Pulse) -> Option<Duration> {
        let took = self.timing().pulses.on_pulse(Instant::now(), pulse)?;
        let empty = || Histogram::new(exponential_buckets(1e-4, 2.0, 16));
        self.timing().round_trips.get_or_insert_with(empty).observe(took.as_secs_f64());
        self.on_round_trip(took);
        Some(took)
    }

    pub(super) fn round_trips(&self) -> Option<Histogram> {
        self.timing().round_trips.clone()
    }

    fn on_round_trip(&self, took: Duration) {
        self.timing().round_trip = took;
        self.main.on_round_trip(took);
        self.urgent.on_round_trip(took);
    }

    fn timing(&self) -> MutexGuard<'_, Timing> {
        self.timing.lock()
    }
}

/// Keeps a connection to the peer `name` open, and reconnects with exponential backoff. A repeated error is logged only once. `connect`
/// returns `Ok(None)` for a failure that should not be logged.
pub async fn keep_up<F, E>(name: &str, outbox: &Outbox, connect: impl Fn() -> F)
where
    F: Future<Output = Result<Option<(TcpStream, Session)>, E>>,
    E: std::fmt::Display,
{
    let only_lane = |(stream, session)| Connection { stream, session, round_trip: Duration::ZERO };
    let connect = async |lane| match lane {
        LaneKind::Main => connect().await.map(|connection| connection.map(only_lane)),
        LaneKind::Urgent => std::future::pending().await,
    };
    keep_lanes_up(name, outbox, connect, || ()).await;
}

/// Like [`keep_up`], for both lanes. The urgent lane is up only while the main lane is, so pulses never vouch for a broken link.
/// `on_up` runs each time the main lane begins to accept messages.
pub(crate) async fn keep_lanes_up<F, E>(name: &str, outbox: &Outbox, connect: impl Fn(LaneKind) -> F, on_up: impl Fn())
where
    F: Future<Output = Result<Option<Connection>, E>>,
    E: std::fmt::Display,
{
    outbox.restart_grace();
    let mut backoff = Backoff::new(RECONNECT);
    let mut last_warning = String::new();
    loop {
        let connection = connect(LaneKind::Main).await.map_err(|error| error.to_string());
        match connection {
            Ok(Some(Connection { stream, session, round_trip })) => {
                let failed = outbox.main.connect(stream, session);
                outbox.on_round_trip(round_trip);
                on_up();
                let (error, was_stable) = tokio::select! {
                    ended = run_connection(name, failed, &mut last_warning) => ended,
                    never = keep_urgent_lane_up(name, outbox, &connect) => match never {},
                };
                outbox.restart_grace();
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
            Err(error) => {
                let repeated = error.split_once(": ").filter(|(addr, _)| name.ends_with(addr));
                let why = repeated.map_or(&*error, |(_, why)| why);
                warn_once(format!("cannot connect to {name}: {why}; trying again"), &mut last_warning);
            }
        }
        // Even a hastened dial keeps the shortest pause.
        let pause = backoff.wait();
        tokio::time::sleep(*RECONNECT.start()).await;
        tokio::select! {
            () = pause => {}
            () = outbox.redial.notified() => backoff.reset(),
        }
    }
}

async fn keep_urgent_lane_up<F, E>(name: &str, outbox: &Outbox, connect: &impl Fn(LaneKind) -> F) -> Infallible
where
    F: Future<Output = Result<Option<Connection>, E>>,
{
    let mut backoff = Backoff::new(RECONNECT);
    loop {
        let connection = connect(LaneKind::Urgent).await.ok().flatten();
        if let Some(Connection { stream, session, round_trip }) = connection {
            let failed = outbox.urgent.connect(stream, session);
            outbox.on_round_trip(round_trip);
            tokio::select! {
                error = failed => tracing::debug!("lost the urgent connection to {name}: {error}"),
                () = outbox.reopen_urgent.notified() => continue,
            }
        }
        backoff.wait().await;
    }
}

/// Waits until the connection has `failed`. Normally logs "connected" immediately. If the previous connection attempt logged a
/// warning, "connected" is logged only after this connection has lasted for `LINK_STABLE_AFTER`. The flag tells whether it did.
async fn run_connection(
    name: &str,
    failed: impl Future<Output = io::Error>,
    last_warning: &mut String,
) -> (io::Error, bool) {
    let mut failed = pin!(failed);
    let was_healthy = last_warning.is_empty();
    if was_healthy {
        tracing::info!("connected to {name}");
    }
    if let Ok(error) = tokio::time::timeout(LINK_STABLE_AFTER, &mut failed).await {
        return (error, false);
    }
    if !was_healthy {
        tracing::info!("connected to {name}");
        last_warning.clear();
    }
    (failed.await, true)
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
    receive_lane(from, connection, LaneKind::Main, handle, Some, drop).await
}

/// What has arrived from a peer, apart from its messages.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sign {
    Pulse(Pulse),
    PartOfLargeMessage,
}

/// Like [`receive`], but `screen` may replace or drop each encoded message.
pub(crate) async fn receive_lane<P>(
    from: P::Peer,
    (mut stream, mut session): (impl AsyncRead + Unpin, Session),
    lane: LaneKind,
    handle: &Handle<P>,
    mut screen: impl FnMut(Bytes) -> Option<Bytes>,
    on_sign: impl Fn(Sign),
) -> Result<(), ReceiveError>
where
    P: Protocol<Message: Wire>,
{
    let room = if lane == LaneKind::Main { 16 << 10 } else { 1 << 10 };
    // The session runs the scanner itself, not `FrameCodec`: it decrypts first, and rejects a wrong version before the frame is whole.
    let mut buffer = BytesMut::with_capacity(4 * room);
    let mut next_report = Instant::now();
    let mut unreported = 0;
    loop {
        let mut latest_pulse = None; // the earlier ones have waited for this node
        while let Some(content) = session.open(&mut buffer)? {
            let frame = if lane == LaneKind::Main { Urgent::Message(content) } else { Urgent::decode(content)? };
            match frame {
                Urgent::Pulse(pulse) => latest_pulse = Some(pulse),
                // Copy the message, because one log entry would keep the whole buffer alive, with all the heartbeats around it.
                Urgent::Message(content) => {
                    if let Some(content) = screen(content).map(|content| Bytes::copy_from_slice(&content)) {
                        handle.received(from, P::Message::decode(content)?).await?;
                    }
                }
            }
        }
        if let Some(pulse) = latest_pulse {
            on_sign(Sign::Pulse(pulse));
        }
        if buffer.len().min(unreported) >= PART_BYTES && Instant::now() >= next_report {
            next_report = Instant::now() + REPORT_INTERVAL;
            unreported %= PART_BYTES;
            on_sign(Sign::PartOfLargeMessage);
        }
        buffer.reserve(room);
        match stream.read_buf(&mut buffer).await? {
            0 => return Ok(()),
            count => unreported = unreported.saturating_add(count),
        }
    }
}
