//! `sync-peer pair`: makes two directories trust each other after their users have compared a short code.

use std::collections::BTreeSet;
use std::io::{self, BufRead, IsTerminal};
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use rustix::termios::{QueueSelector, tcflush};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::discover::{Group, with_port};
use super::home::Home;
use crate::command::stdio;
use crate::command::{Failure, Kind, Output};
use crate::merge::DeviceId;
use crate::net::noise::{CompletedHandshake, End, HandshakeError, Introduction, shake_hands};
use crate::net::pairing::{Announcement, Code, Pairing, PairingMessage};
use crate::net::session::Session;
use crate::net::tcp;
use crate::sync::Access;
use crate::threads;
use crate::tools::{bind_failure, resolve};

/// The greeting that both sides send at the start of a connection.
const PROTOCOL: &str = "netbelt sync-peer pair 1\n";
const MAX_MESSAGE_BYTES: usize = 64;
/// Interval between announcements, and between attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of concurrent handshakes.
const MAX_HANDSHAKES: usize = 64;
/// Time limit for each of these steps: connecting, the handshake, and agreeing on the code.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct PairOptions {
    /// Address of the other device. If `None`, this device listens for connections and searches the local network.
    pub(super) addr: Option<String>,
    pub(super) listen: String,
    /// Name to record for the other device.
    pub(super) name: Option<String>,
    pub(super) no_discovery: bool,
    pub(super) timeout: Duration,
}

/// An encrypted connection to another `sync-peer pair` process.
struct PairingConnection {
    stream: TcpStream,
    seals: Session,
    opens: Session,
    arrived: BytesMut,
    peer: DeviceId,
    end: End,
    binding: [u8; 32],
}

pub(super) async fn pair(home: &Home, options: PairOptions, output: &Output) -> Result<(), Failure> {
    let late = |what: &str| {
        let why = format!("{what} in time, so no peer was added: try again, or raise --timeout");
        Failure::new(Kind::Deadline, why)
    };
    let hint = Mutex::new(String::new());
    let found = match &options.addr {
        Some(addr) => timeout(options.timeout, dial(home, addr, &hint)).await,
        None => timeout(options.timeout, find(home, &options, &hint, output)).await,
    };
    let mut connection = found.map_err(|_| {
        let hint = hint.lock().unwrap_or_else(PoisonError::into_inner);
        let hint = if hint.is_empty() { ": try again, or raise --timeout" } else { hint.as_str() };
        Failure::new(Kind::Deadline, format!("found no other sync-peer pair in time, so no peer was added{hint}"))
    })??;
    let broken = |error: io::Error| Failure::new(Kind::Closed, format!("{error}. No peer was added: try again"));
    let code = timeout(HANDSHAKE_TIMEOUT, connection.agree_on_code())
        .await
        .map_err(|_| late("the other side did not answer"))?
        .map_err(broken)?;
    if connection.peer == home.id() {
        let dir = home.root.display();
        let why = "both directories have the same key, because one is a copy of the other";
        return Err(Failure::new(
            Kind::No,
            format!("{why}: run sync-peer init --new-id {dir} on one side, and pair them again"),
        ));
    }
    let until = Instant::now() + options.timeout;
    if io::stdin().is_terminal() {
        // Discard buffered input, so that a "yes" typed before the code is shown does not confirm the code.
        tcflush(io::stdin(), QueueSelector::IFlush)
            .map_err(|error| Failure::local(format!("cannot use the terminal: {error}")))?;
    }
    output.result(
        &json!({ "event": "code", "code": format!("{:06}", code.0), "id": connection.peer.to_string() }),
        || format!("{code}\nDoes the other side show the same code? Type yes or no:"),
    )?;
    // Wait until both users have confirmed the code. A "no" from either user ends the wait at once.
    let mut answer = pin!(read_confirmation());
    let (mut own, mut theirs) = (None, None);
    while own.is_none_or(|own| own) && theirs.is_none_or(|theirs| theirs) && (own, theirs) != (Some(true), Some(true)) {
        tokio::select! {
            answered = &mut answer, if own.is_none() => {
                let is_same = answered.map_err(|error| Failure::local(format!("cannot read your answer: {error}. No peer was added")))?;
                connection.send(PairingMessage::Verdict(is_same)).await.map_err(broken)?;
                own = Some(is_same);
            }
            received = connection.receive(), if theirs.is_none() => theirs = Some(received.map_err(broken)? == PairingMessage::Verdict(true)),
            () = sleep_until(until) => return Err(late(if own.is_none() { "you did not answer" } else { "the other side did not answer" })),
        }
    }
    let (own, theirs) = (own != Some(false), theirs != Some(false));
    if !own || !theirs {
        let side = if own { "the other side" } else { "you" };
        return Err(Failure::new(
            Kind::Peer,
            format!(
                "{side} answered that the codes differ: a third device may have connected, or may intercept the connection. No peer was \
                 added; run sync-peer pair again on both sides at the same time"
            ),
        ));
    }
    let mut peers = home.trusted()?;
    peers.entry(connection.peer).or_insert(Access::ReadWrite);
    home.set_trusted(&peers)?;
    if let Some(name) = &options.name {
        home.set_name(connection.peer, name)?;
    }
    if let Some(addr) = &options.addr {
        home.record_addr(connection.peer, addr)?;
    }
    let name = options.name.as_deref();
    output.result(&json!({ "event": "paired", "id": connection.peer.to_string(), "name": name }), || {
        format!("{} trusts {}", home.root.display(), name.map_or_else(|| connection.peer.to_string(), str::to_owned))
    })
}

/// Listens for connections and searches the local network. Returns the first connection that completes the handshake.
async fn find(
    home: &Home,
    options: &PairOptions,
    hint: &Mutex<String>,
    output: &Output,
) -> Result<PairingConnection, Failure> {
    let listener =
        tcp::bind(&options.listen, &resolve(&options.listen).await?).map_err(|error| bind_failure(&error))?;
    let addr = listener.local_addr().map_err(|error| Failure::local(format!("cannot listen: {error}")))?;
    output.result(&json!({ "event": "waits", "addr": addr.to_string() }), || {
        let port = addr.port();
        format!(
            "run sync-peer pair DIR on the other side (from another network: sync-peer pair DIR THIS-MACHINE:{port})"
        )
    })?;
    let mut acceptor = tcp::Acceptor::new(listener);
    let group = if options.no_discovery { None } else { Group::join(None).ok() };
    let number = crate::tools::entropy()?;
    let folder = *blake3::hash(home.folder.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes");
    let packet = Announcement { number, port: addr.port(), folder }.to_packet();
    let mut buffer = [0; 64];
    let mut next = Instant::now();
    // Handshakes run concurrently, so that a client that sends nothing cannot block other clients.
    let (mut handshakes, mut dialled) = (JoinSet::new(), BTreeSet::new());
    loop {
        let announcement = async {
            match &group {
                Some(group) => group.receive(&mut buffer).await,
                None => std::future::pending().await,
            }
        };
        let has_room = handshakes.len() < MAX_HANDSHAKES;
        tokio::select! {
            () = sleep_until(next) => {
                if let Some(group) = &group {
                    group.announce(&packet).await;
                }
                next = Instant::now() + RETRY_INTERVAL;
            }
            (stream, _) = acceptor.next(), if has_room => {
                let home = home.clone();
                handshakes.spawn(async move { (None, handshake(&home, stream, End::Listens).await) });
            }
            (len, from) = announcement => match Announcement::parse(&buffer[..len]) {
                Some(theirs) if theirs.folder != folder => {
                    let other = "a device on the network pairs a different folder name: change one name with sync-peer init DIR --folder NAME";
                    record_hint(hint, other);
                }
                Some(theirs) if number < theirs.number && has_room => {
                    let (home, to) = (home.clone(), with_port(from, theirs.port));
                    if dialled.insert(to) {
                        handshakes.spawn(async move {
                            let connection = match timeout(HANDSHAKE_TIMEOUT, tcp::connect_to(&[to])).await {
                                Ok(Ok(stream)) => handshake(&home, stream, End::Dials).await,
                                _ => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
                            };
                            (Some(to), connection)
                        });
                    }
                }
                _ => {}
            },
            Some(Ok((to, connection))) = handshakes.join_next() => {
                dialled.retain(|addr| Some(*addr) != to); // allow a retry after the next announcement
                match connection {
                    Ok(connection) => return Ok(connection),
                    Err(error) => record_hint(hint, &format!("another device tried to pair: {error}")),
                }
            }
        }
    }
}

/// Saves a possible reason why no peer has been found, so that the timeout error can show it. Logs the reason if it has changed.
fn record_hint(hint: &Mutex<String>, what: &str) {
    let text = format!("; {what}");
    let mut hint = hint.lock().unwrap_or_else(PoisonError::into_inner);
    if *hint != text {
        tracing::warn!("{what}");
        *hint = text;
    }
}

/// Connects to `addr` and performs the handshake. Retries until the other side listens.
async fn dial(home: &Home, addr: &str, hint: &Mutex<String>) -> Result<PairingConnection, Failure> {
    loop {
        match tcp::dial(addr).await {
            Ok(stream) => {
                return handshake(home, stream, End::Dials).await.map_err(|error| {
                    let advice = match error {
                        HandshakeError::Broken(_) => {
                            ". The program at this address must be sync-peer pair, and not sync-peer run"
                        }
                        _ => "",
                    };
                    Failure::new(Kind::Peer, format!("{addr}: {error}{advice}"))
                });
            }
            Err(error) => record_hint(hint, &format!("{addr}: {error}")),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn handshake(home: &Home, mut stream: TcpStream, end: End) -> Result<PairingConnection, HandshakeError> {
    stream.set_nodelay(true)?;
    let own = Introduction { protocol: PROTOCOL, key: &home.key, hello: home.folder.as_bytes() };
    let admit = |key: &ed25519_dalek::VerifyingKey, folder: &[u8]| {
        home.check_folder_name(folder).map(|()| DeviceId(key.to_bytes()))
    };
    let shaken = timeout(HANDSHAKE_TIMEOUT, shake_hands(&mut stream, end, &own, admit)).await;
    let CompletedHandshake { state, admitted: peer, binding } =
        shaken.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    let (seals, opens) = (Session::noise(state.clone(), MAX_MESSAGE_BYTES), Session::noise(state, MAX_MESSAGE_BYTES));
    Ok(PairingConnection { stream, seals, opens, arrived: BytesMut::new(), peer, end, binding })
}

impl PairingConnection {
    /// Runs the pairing protocol, and returns the code that the users compare.
    async fn agree_on_code(&mut self) -> io::Result<Code> {
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        let (mut pairing, mut next) = Pairing::new(self.end, self.binding, nonce);
        loop {
            if let Some(message) = next {
                self.send(message).await?;
            }
            let (answer, code) = pairing.receive(self.receive().await?).map_err(io::Error::other)?;
            next = answer;
            if let Some(code) = code {
                if let Some(message) = next {
                    self.send(message).await?;
                }
                return Ok(code);
            }
        }
    }

    async fn send(&mut self, message: PairingMessage) -> io::Result<()> {
        let mut frames = BytesMut::new();
        self.seals.seal(&mut frames, &message);
        self.stream.write_all(&frames).await
    }

    async fn receive(&mut self) -> io::Result<PairingMessage> {
        loop {
            if let Some(bytes) = self.opens.open(&mut self.arrived).map_err(io::Error::other)? {
                return crate::wire::Wire::decode(bytes).map_err(io::Error::other);
            }
            if self.stream.read_buf(&mut self.arrived).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other side closed the connection"));
            }
        }
    }
}

/// Reads lines from stdin until the user types yes or no. Returns true for yes.
async fn read_confirmation() -> io::Result<bool> {
    let (sender, receiver) = oneshot::channel();
    let read = move || {
        let mut lines = stdio::stdin().lines();
        let answer = loop {
            let Some(line) = lines.next() else { break Err(io::Error::from(io::ErrorKind::UnexpectedEof)) };
            match line.map(|line| line.trim().to_lowercase()).as_deref() {
                Ok("y" | "yes") => break Ok(true),
                Ok("n" | "no") => break Ok(false),
                Ok(_) => tracing::warn!("type yes if all digits are the same, or else no"),
                Err(error) => break Err(io::Error::other(error.to_string())),
            }
        };
        let _ = sender.send(answer); // the pairing may already have ended
    };
    drop(threads::spawn("answer", read)?);
    receiver.await.map_err(io::Error::other)?
}
