//! Finds another directory that is being paired, and agrees with it on the code that the users compare.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::BytesMut;
use netbelt_base::helpers::or_never;
use netbelt_base::noise::Noise;
use netbelt_base::tcp;
use netbelt_wire::Wire;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::discover::{Group, with_port};
use super::error::Error;
use super::home::{Home, entropy};
use crate::merge::DeviceId;
use crate::peer::noise::{CompletedHandshake, End, HandshakeError, Introduction, shake_hands};
use crate::peer::pairing::{Announcement, Code, Pairing, PairingMessage};

/// The greeting that both sides send at the start of a connection.
const PROTOCOL: &str = "netbelt sync-peer pair 1\n";
const MAX_MESSAGE_BYTES: usize = 64;
/// Interval between announcements, and between attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of concurrent handshakes.
const MAX_HANDSHAKES: usize = 64;
/// Time limit for each of these steps: connecting, the handshake, and agreeing on the code.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A possible reason why no peer has been found yet.
#[derive(Debug, thiserror::Error)]
pub enum Hint {
    #[error("a device on the network pairs a different folder name")]
    OtherFolder,
    #[error("another device tried to pair: {0}")]
    Handshake(HandshakeError),
    #[error("{0}: {1}")]
    Unreachable(String, io::Error),
}

/// An encrypted connection to another `sync-peer pair` process.
pub struct PairingConnection {
    stream: TcpStream,
    seals: Noise,
    opens: Noise,
    arrived: BytesMut,
    pub peer: DeviceId,
    end: End,
    binding: [u8; 32],
}

/// Listens for connections and searches the local network. Returns the first connection that completes the handshake.
pub async fn find(
    home: &Home,
    listener: TcpListener,
    port: u16,
    discovers: bool,
    mut on_hint: impl FnMut(Hint),
) -> Result<PairingConnection, Error> {
    let mut acceptor = tcp::Acceptor::new(listener);
    let group = if discovers { Group::join(None).ok() } else { None };
    let number = entropy()?;
    let folder = *blake3::hash(home.folder.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes");
    let packet = Announcement { number, port, folder }.to_packet();
    let mut buffer = [0; 64];
    let mut next = Instant::now();
    // Handshakes run concurrently, so that a client that sends nothing cannot block other clients.
    let mut handshakes = JoinSet::new();
    let mut dialled = BTreeSet::new();
    loop {
        let announcement = or_never(group.as_ref().map(|group| group.receive(&mut buffer)));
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
                Some(theirs) if theirs.folder != folder => on_hint(Hint::OtherFolder),
                Some(theirs) if number < theirs.number && has_room => {
                    let home = home.clone();
                    let to = with_port(from, theirs.port);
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
                    Err(error) => on_hint(Hint::Handshake(error)),
                }
            }
        }
    }
}

/// Connects to `addr` and performs the handshake. Retries until the other side listens.
pub async fn dial(home: &Home, addr: &str, mut on_hint: impl FnMut(Hint)) -> Result<PairingConnection, HandshakeError> {
    loop {
        match tcp::dial(addr).await {
            Ok(stream) => return handshake(home, stream, End::Dials).await,
            Err(error) => on_hint(Hint::Unreachable(addr.to_owned(), error)),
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
    let seals = Noise::new(state.clone(), MAX_MESSAGE_BYTES);
    let opens = Noise::new(state, MAX_MESSAGE_BYTES);
    Ok(PairingConnection { stream, seals, opens, arrived: BytesMut::new(), peer, end, binding })
}

impl PairingConnection {
    /// Runs the pairing protocol, and returns the code that the users compare.
    pub async fn agree_on_code(&mut self) -> io::Result<Code> {
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        let (mut pairing, mut next) = Pairing::new(self.end, self.binding, nonce);
        let mut code = None;
        loop {
            if let Some(message) = next {
                self.send(message).await?;
            }
            if let Some(code) = code {
                return Ok(code);
            }
            (next, code) = pairing.receive(self.receive().await?).map_err(io::Error::other)?;
        }
    }

    pub async fn send(&mut self, message: PairingMessage) -> io::Result<()> {
        let mut frames = BytesMut::new();
        self.seals.seal(&mut frames, &message);
        self.stream.write_all(&frames).await
    }

    pub async fn receive(&mut self) -> io::Result<PairingMessage> {
        loop {
            if let Some(bytes) = self.opens.open(&mut self.arrived).map_err(io::Error::other)? {
                return Wire::decode(bytes).map_err(io::Error::other);
            }
            if self.stream.read_buf(&mut self.arrived).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other side closed the connection"));
            }
        }
    }
}
