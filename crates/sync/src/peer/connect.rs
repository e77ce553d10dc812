//! Connections to peers: performs the handshake, then exchanges messages until one side disconnects.
//!
//! A dead connection must not delay a new one. The side whose network has changed closes its connections and connects again. The other side
//! cannot see that its connection is dead, so it switches to a new connection as soon as the peer evidently uses that one.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::BytesMut;
use netbelt_base::backoff::Backoff;
use netbelt_base::tcp;
use netbelt_os::lock::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::engine_thread::{Config, Input, Outbox};
use super::error::Error;
use super::framing::Framing;
use super::home::Home;
use super::inbox::{self, Inbox};
use super::rate::RateLimiter;
use super::roaming::{Network, NetworkChange};
use crate::engine::{Bundle, Packet};
use crate::merge::DeviceId;
use crate::peer::noise::{CompletedHandshake, End, HandshakeError, Introduction, shake_hands};

/// The greeting that both sides send at the start of a connection.
const PROTOCOL: &str = "netbelt sync-peer 1\n";
/// Time limit for connecting, and again for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a tunnel, whose other end may still be preparing its directory.
const TUNNEL_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a connection is closed if the peer accepts no data (`TCP_USER_TIMEOUT`).
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the read buffer.
const CHUNK: usize = 256 << 10;
/// Range of the exponential backoff between attempts to connect to the same address.
pub(super) const RECONNECT_BACKOFF: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(200)..=Duration::from_secs(10);

/// Two processes with the same key keep replacing each other's connection, whereas a restarted peer replaces its connection only once. A
/// key counts as duplicated after this number of replacements in a row, each of a connection younger than `SHORT_CONNECTION`.
const MAX_TAKEOVERS: u32 = 3;
pub(super) const SHORT_CONNECTION: Duration = Duration::from_secs(10);
/// Time for which further connections with a key are rejected after two processes were found to use that key.
const DUPLICATE_KEY_LOCKOUT: Duration = Duration::from_secs(60);

/// Time within which a peer that has accepted a connection sends its first message.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// If both peers connect at once, each closes the redundant connection within this time.
const CROSSING_TIME: Duration = Duration::from_secs(1);

struct Connection {
    number: u64,
    /// The local address. `None` for a tunnel.
    local: Option<IpAddr>,
    close: CancellationToken,
    /// True if the device with the smaller id opened the connection. If both devices connect at once, this connection is kept.
    is_preferred: bool,
    since: Instant,
    /// Number of consecutive times that a new connection from this peer replaced one that was younger than `SHORT_CONNECTION`.
    takeovers: u32,
}

/// The reason why the last connection to an address failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Miss {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Rejected(String),
}

/// The connections of one directory to its peers.
pub struct Connections {
    pub(super) home: Home,
    pub(super) explain: fn(Error) -> String,
    compresses: bool,
    to_engine: Sender<Input>,
    memory: Arc<Semaphore>,
    /// Rate limits for sending and for receiving, in this order.
    rates: Arc<[RateLimiter; 2]>,
    next: AtomicU64,
    last_errors: Mutex<BTreeMap<String, Miss>>,
    /// True if any peer has ever been connected.
    has_connected: AtomicBool,
    connected: Mutex<BTreeMap<DeviceId, Connection>>,
    network_changes: watch::Sender<NetworkChange>,
}

impl Connections {
    pub(super) fn new(home: Home, to_engine: Sender<Input>, rates: Arc<[RateLimiter; 2]>, config: &Config) -> Self {
        Self {
            home,
            explain: config.explain,
            compresses: config.compresses,
            to_engine,
            memory: Arc::new(Semaphore::new(inbox::MAX_BYTES)),
            rates,
            next: AtomicU64::new(1),
            last_errors: Mutex::default(),
            has_connected: AtomicBool::new(false),
            connected: Mutex::default(),
            network_changes: watch::Sender::default(),
        }
    }

    pub(super) fn is_connected(&self, peer: DeviceId) -> bool {
        self.connected().contains_key(&peer)
    }

    /// Closes the connections that a change of the network breaks, and notifies the tasks that open new ones. Never returns.
    pub(super) async fn follow_network(&self) {
        let mut network = Network::now();
        loop {
            let change = network.next_change().await;
            tracing::debug!("the network has changed: {change:?}");
            for (_, broken) in
                self.connected().extract_if(.., |_, it| it.local.is_some_and(|local| change.breaks(local)))
            {
                broken.close.cancel();
            }
            self.network_changes.send_replace(change);
        }
    }

    /// Returns a receiver that is notified after each change of the network, when the broken connections are closed.
    pub(super) fn network_changes(&self) -> watch::Receiver<NetworkChange> {
        self.network_changes.subscribe()
    }

    fn connected(&self) -> MutexGuard<'_, BTreeMap<DeviceId, Connection>> {
        self.connected.lock()
    }

    fn last_errors(&self) -> MutexGuard<'_, BTreeMap<String, Miss>> {
        self.last_errors.lock()
    }

    /// Returns the last error for each address, or `None` if a peer has ever been connected.
    pub fn misses(&self) -> Option<BTreeMap<String, Miss>> {
        (!self.has_connected.load(Ordering::Relaxed)).then(|| self.last_errors().clone())
    }

    /// Connects to `addr`, and reconnects forever. `is_named` is true if the user gave the address. Otherwise the address was
    /// stored at pairing, and may be outdated.
    pub(super) async fn keep_connected(&self, addr: &str, is_named: bool) {
        let mut backoff = Backoff::new(RECONNECT_BACKOFF);
        let mut network_changes = self.network_changes();
        self.last_errors().insert(addr.to_owned(), Miss::Unreachable("no answer yet".to_owned()));
        loop {
            let began = Instant::now();
            let dialled = tokio::select! {
                dialled = timeout(HANDSHAKE_TIMEOUT, tcp::dial(addr)) => dialled,
                _ = network_changes.changed() => {
                    backoff.reset();
                    continue;
                }
            };
            let ended = match dialled {
                Ok(Ok(stream)) => {
                    self.run_connection(stream, End::Dials, None).await.map_err(|error| classify_error(&error))
                }
                Ok(Err(error)) => Err(Miss::Unreachable(format!("cannot connect: {error}"))),
                Err(_) => Err(Miss::Unreachable("cannot connect: no answer".to_owned())),
            };
            match ended {
                Ok(peer) => {
                    self.last_errors()
                        .insert(addr.to_owned(), Miss::Unreachable("the connection was closed".to_owned()));
                    // Do not reconnect while another connection to the same peer is open.
                    while self.is_connected(peer) {
                        sleep(*RECONNECT_BACKOFF.start()).await;
                    }
                    if began.elapsed() >= SHORT_CONNECTION {
                        backoff.reset();
                    }
                }
                Err(why) => self.record_error(addr, &why, is_named),
            }
            if timeout(backoff.next_pause(), network_changes.changed()).await.is_ok() {
                backoff.reset();
            }
        }
    }

    /// Records why a connection to `addr` failed, and logs the reason if it has changed.
    fn record_error(&self, addr: &str, why: &Miss, is_named: bool) {
        let before = self.last_errors().insert(addr.to_owned(), why.clone());
        match why {
            _ if before.as_ref() == Some(why) => {}
            _ if is_named => tracing::warn!("{addr}: {why}"),
            _ => tracing::info!("{addr}, where this peer was paired: {why}"),
        }
    }

    /// Connects to a peer that discovery has found, unless another connection is faster.
    pub(super) async fn connect_discovered(&self, peer: DeviceId, addr: SocketAddr) {
        if self.is_connected(peer) {
            return;
        }
        let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, tcp::connect_to(&[addr])).await else {
            return; // the peer has exited, or is reachable at another address
        };
        if self.is_connected(peer) {
            return;
        }
        match self.run_connection(stream, End::Dials, None).await {
            Ok(_) => {}
            Err(HandshakeError::Broken(error)) => tracing::debug!("{addr}, which was found by discovery: {error}"),
            Err(error) => self.record_error(&addr.to_string(), &classify_error(&error), true),
        }
    }

    /// Performs the handshake and exchanges messages until the connection ends. Returns the id of the peer.
    /// `handshake_permit` limits concurrent handshakes, and is released after the handshake.
    pub(super) async fn run_connection(
        &self,
        mut stream: TcpStream,
        end: End,
        handshake_permit: Option<OwnedSemaphorePermit>,
    ) -> Result<DeviceId, HandshakeError> {
        stream.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(10))
            .with_interval(Duration::from_secs(5))
            .with_retries(3);
        SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
        netbelt_os::tcp::set_user_timeout(&stream, SEND_TIMEOUT)?;
        let local = stream.local_addr()?.ip();
        let mut network_changes = self.network_changes();
        let shaken = self.shake_hands(&mut stream, end, HANDSHAKE_TIMEOUT);
        let CompletedHandshake { state, admitted: peer, .. } =
            unless_broken(&mut network_changes, local, shaken).await??;
        drop(handshake_permit);
        // If both peers connect at the same time, both keep the connection that the peer with the smaller id opened.
        let is_preferred = (self.home.id() < peer) == (end == End::Dials);
        if !is_preferred
            && !unless_broken(&mut network_changes, local, self.may_replace_preferred(peer, &stream)).await?
        {
            return Ok(peer);
        }
        let framings = [Arc::clone(&state), state].map(Framing::noise);
        let _ = self.exchange(stream.into_split(), framings, peer, is_preferred, Some(local)).await; // it logs its error
        Ok(peer)
    }

    /// Like [`Self::run_connection`], for a stream that is already private, such as that of ssh. Fails with `TimedOut` if the peer has
    /// fallen silent.
    pub(super) async fn run_tunnel(
        &self,
        mut reads: impl AsyncRead + Unpin,
        mut writes: impl AsyncWrite + Unpin,
        end: End,
    ) -> Result<(), HandshakeError> {
        let peer = self
            .shake_hands(&mut tokio::io::join(&mut reads, &mut writes), end, TUNNEL_HANDSHAKE_TIMEOUT)
            .await?
            .admitted;
        Ok(self.exchange((reads, writes), [Framing::Tunnel, Framing::Tunnel], peer, true, None).await?)
    }

    async fn shake_hands(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        end: End,
        limit: Duration,
    ) -> Result<CompletedHandshake<DeviceId>, HandshakeError> {
        let own = Introduction { protocol: PROTOCOL, key: &self.home.key, hello: self.home.folder.as_bytes() };
        let shaken = shake_hands(stream, end, &own, |key, folder| self.admit(DeviceId(key.to_bytes()), folder, end));
        timeout(limit, shaken).await.map_err(io::Error::from)?
    }

    /// Returns true if `peer` has no preferred connection, or if that connection ends or proves dead while `stream` waits.
    ///
    /// A peer that still has the preferred connection sends nothing on `stream`, or closes `stream` a moment later.
    async fn may_replace_preferred(&self, peer: DeviceId, stream: &TcpStream) -> bool {
        let preferred_ends = async {
            while self.connected().get(&peer).is_some_and(|connection| connection.is_preferred) {
                sleep(*RECONNECT_BACKOFF.start()).await;
            }
        };
        let is_used_by_peer = async {
            if !matches!(timeout(FIRST_MESSAGE_TIMEOUT, stream.peek(&mut [0])).await, Ok(Ok(1))) {
                return false;
            }
            sleep(CROSSING_TIME).await;
            stream.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed())
        };
        tokio::select! {
            biased;
            () = preferred_ends => true,
            is_used = is_used_by_peer => is_used,
        }
    }

    /// Registers a new connection in the place of an existing one, and returns its number. Returns `None` if the peer's key is duplicated.
    fn register(
        &self,
        peer: DeviceId,
        is_preferred: bool,
        local: Option<IpAddr>,
        close: CancellationToken,
    ) -> Option<u64> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut connected = self.connected();
        let mut takeovers = 0;
        if let Some(before) = connected.get(&peer) {
            if before.takeovers == MAX_TAKEOVERS && before.since.elapsed() < DUPLICATE_KEY_LOCKOUT {
                drop(connected);
                self.record_error(
                    &format!("peer {peer}"),
                    &Miss::Rejected((self.explain)(Error::PeerIsDuplicated)),
                    true,
                );
                return None;
            }
            if before.since.elapsed() < SHORT_CONNECTION {
                let have_crossed = is_preferred && !before.is_preferred;
                takeovers = before.takeovers + u32::from(!have_crossed);
            }
            before.close.cancel();
        }
        connected.insert(peer, Connection { number, local, close, is_preferred, since: Instant::now(), takeovers });
        self.has_connected.store(true, Ordering::Relaxed);
        Some(number)
    }

    /// Returns the id of the peer if it may connect. Both peers may print the error message, so it must make sense to both users.
    fn admit(&self, peer: DeviceId, folder: &[u8], end: End) -> Result<DeviceId, String> {
        if peer == self.home.id() {
            return Err(format!(
                "both sides have the id {peer}: the address leads to this directory itself, or one directory is a copy of the other. A copy \
                 needs a new id: sync-peer init --new-id DIR"
            ));
        }
        let trusted = self.home.trusted().map_err(|_| "the list of trusted peers cannot be read".to_owned())?;
        if !trusted.contains_key(&peer) {
            let own = self.home.id().to_string();
            let short = &own[..8];
            return Err(format!(
                "peer {own} does not trust peer {peer}: on peer {short}, run sync-peer trust DIR {peer}"
            ));
        }
        // Only the listening side checks the folder name. The connecting side receives the rejection, so both users see the error.
        if end == End::Listens {
            self.home.check_folder_name(folder)?;
        }
        Ok(peer)
    }

    /// Registers the connection, and exchanges messages until it ends.
    async fn exchange(
        &self,
        (reads, writes): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
        [opens, seals]: [Framing; 2],
        peer: DeviceId,
        is_preferred: bool,
        local: Option<IpAddr>,
    ) -> io::Result<()> {
        let cut = CancellationToken::new();
        let Some(connection) = self.register(peer, is_preferred, local, cut.clone()) else { return Ok(()) };
        let (messages, queue) = unbounded_channel();
        let bytes = Arc::new(AtomicUsize::new(Packet::Offer.size()));
        let takes_bundles = AtomicBool::new(false);
        let _ = messages.send(vec![Packet::Offer]); // `queue` is open
        let outbox = Outbox { connection, messages, bytes: Arc::clone(&bytes), disconnect: cut.clone() };
        let _ = self.to_engine.send(Input::Joined { peer, outbox }); // if the engine has stopped, `queue` closes
        let why = tokio::select! {
            why = self.write(writes, seals, queue, &bytes, &takes_bundles) => why,
            why = self.read(reads, opens, peer, connection, &takes_bundles) => why,
            () = cut.cancelled() => Ok(()),
        };
        match &why {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!("peer {peer} breaks the protocol: {error}");
            }
            why => tracing::debug!("the connection to peer {peer} was closed: {why:?}"),
        }
        let _ = self.to_engine.send(Input::Left { peer, connection });
        let mut connected = self.connected();
        if connected.get(&peer).is_some_and(|current| current.number == connection) {
            connected.remove(&peer);
        }
        why
    }

    async fn write(
        &self,
        mut stream: impl AsyncWrite + Unpin,
        mut session: Framing,
        mut queue: UnboundedReceiver<Vec<Packet>>,
        bytes: &AtomicUsize,
        takes_bundles: &AtomicBool,
    ) -> io::Result<()> {
        let mut frames = BytesMut::new();
        while let Some(packets) = session.with_heartbeats(&mut stream, &mut queue).await? {
            let sizes = packets.iter().map(Packet::size).sum();
            let is_bundled =
                |packet: &Packet| self.compresses && takes_bundles.load(Ordering::Relaxed) && packet.is_compressible();
            let mut packets = packets.into_iter().peekable();
            while let Some(packet) = packets.next() {
                if is_bundled(&packet) {
                    let more = std::iter::from_fn(|| packets.next_if(is_bundled));
                    session.seal(&mut frames, &Bundle([packet].into_iter().chain(more).collect()));
                } else {
                    session.seal(&mut frames, &packet);
                }
            }
            for piece in frames.chunks(self.rates[0].max_write_size()) {
                self.rates[0].take(piece.len()).await;
                stream.write_all(piece).await?;
            }
            frames.clear();
            bytes.fetch_sub(sizes, Ordering::Relaxed);
            let _ = self.to_engine.send(Input::Writable); // the engine may have stopped
        }
        Ok(())
    }

    async fn read(
        &self,
        mut stream: impl AsyncRead + Unpin,
        mut session: Framing,
        peer: DeviceId,
        connection: u64,
        takes_bundles: &AtomicBool,
    ) -> io::Result<()> {
        let mut arrived = BytesMut::with_capacity(CHUNK);
        let mut inbox = Inbox::new(peer, connection, self.to_engine.clone(), Arc::clone(&self.memory));
        loop {
            while let Some(bytes) = session.open(&mut arrived).map_err(protocol_error)? {
                for message in Packet::decode_all(bytes).map_err(protocol_error)? {
                    let message = message.map_err(protocol_error)?;
                    takes_bundles.fetch_or(message == Packet::Offer, Ordering::Relaxed);
                    inbox.push(message).await?;
                }
            }
            // A tunnel's messages stay in this buffer, and growing it early would copy them.
            if arrived.len() == arrived.capacity() || matches!(session, Framing::Noise(_)) {
                arrived.reserve(CHUNK);
            }
            let read = inbox.wait(session.unless_silent(stream.read_buf(&mut arrived))).await??;
            if read == 0 {
                return Ok(());
            }
            inbox.wait(self.rates[1].take(read)).await?;
        }
    }
}

/// Runs `step`, and fails if a change of the network breaks the connections with the address `local` first.
async fn unless_broken<T>(
    changes: &mut watch::Receiver<NetworkChange>,
    local: IpAddr,
    step: impl Future<Output = T>,
) -> io::Result<T> {
    let broken = async { while changes.changed().await.is_ok() && !changes.borrow().breaks(local) {} };
    tokio::select! {
        biased;
        () = broken => Err(io::Error::new(io::ErrorKind::NetworkDown, "the network of this machine has changed")),
        result = step => Ok(result),
    }
}

fn classify_error(error: &HandshakeError) -> Miss {
    let kind = if let HandshakeError::Broken(_) = error { Miss::Unreachable } else { Miss::Rejected };
    kind(error.to_string())
}

/// Wraps an error that means the peer has violated the protocol.
fn protocol_error(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
