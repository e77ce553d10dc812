//! Messages as datagrams: one each, to and from whoever has an address.
//!
//! A datagram is a message's bytes ([`Wire`]) and nothing else, so that another program's format can be spoken. Nobody is known
//! by his address: what proves who he is belongs into the message. How long a message may be is for its protocol to say.
//!
//! Many datagrams cost one system call, each way.
//!
//! A socket that listens on all addresses answers from the address at which it was asked. The system would choose the address by the route
//! back, and the peer would then reject the answer.

use std::io::{self, IoSlice};
use std::net::{SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use nix::sys::socket::{MsgFlags, MultiHeaders, SockaddrStorage, sendmmsg};
use prometheus_client::metrics::counter::Counter;
use socket2::{Domain, Protocol as SocketProtocol, Socket, Type};
use tokio::net::UdpSocket;

use super::bind::{BindError, bind_first};
use super::driver::Handle;
use super::transport::Transport;
use crate::net::receiver::{Destination, Details, Receiver, ask_for_buffer, ask_for_destinations};
use netbelt_machines::defaults::{MAX_MESSAGE_DATAGRAM, MESSAGE_RCVBUF, UDP_RECEIVE_BATCH, UDP_SEND_BATCH};
use netbelt_machines::protocol::Protocol;
use netbelt_machines::wire::Wire;

/// A socket over which a machine speaks. Cheap to clone: all clones are the same socket, one for the driver, one to
/// [receive](Udp::receive).
#[derive(Clone, Debug)]
pub struct Udp {
    socket: Arc<UdpSocket>,
    /// Whether IPv4 addresses have to be written as IPv6 ones.
    is_v6: bool,
    /// The queries that the machine answers now. `None` if the socket has only one address.
    asked: Option<Arc<Mutex<Asked>>>,
    metrics: UdpMetrics,
    outbox: Outbox,
}

/// Peers that have sent datagrams to the same address of this machine.
#[derive(Debug, Default)]
struct Asked {
    at: Option<Destination>,
    by: Vec<SocketAddr>,
}

/// Datagrams that are to leave together.
#[derive(Debug, Default)]
struct Outbox {
    /// One after the other.
    bytes: BytesMut,
    /// Where each ends.
    ends: Vec<usize>,
    to: Vec<Option<SockaddrStorage>>,
    /// The source of all of them. With `None`, the system chooses it.
    from: Option<Destination>,
}

/// What became of datagrams. Cheap to clone: all clones count together.
#[derive(Clone, Debug, Default)]
pub struct UdpMetrics {
    /// Received, and no message.
    pub bad: Counter,
    /// Messages that were too long for a datagram, or that the system did not take at once.
    pub unsent: Counter,
}

impl Udp {
    /// A socket at the first of `addrs` that can be bound; `listen` is what they are called. On `[::]` it takes IPv4, too.
    ///
    /// # Errors
    /// Says what the system said of the last.
    pub fn bind(listen: &str, addrs: &[SocketAddr]) -> Result<Self, BindError> {
        let (socket, addr) = bind_first(listen, addrs, |addr| Ok((bind_to(addr)?, addr)))?;
        let (socket, is_v6, asked) = (Arc::new(socket), addr.is_ipv6(), addr.ip().is_unspecified().then(Arc::default));
        Ok(Self { socket, is_v6, asked, metrics: UdpMetrics::default(), outbox: Outbox::default() })
    }

    /// Where it is bound.
    ///
    /// # Errors
    /// The system's.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// What became of datagrams so far.
    pub const fn metrics(&self) -> &UdpMetrics {
        &self.metrics
    }

    /// Hands what arrives to the driver until that stops. A datagram that is no message is dropped and counted. While the driver
    /// is busy datagrams wait in the kernel, which drops what is too much.
    ///
    /// # Errors
    /// When the socket fails.
    pub async fn receive<P>(&self, handle: &Handle<P>) -> io::Result<()>
    where
        P: Protocol<Peer: From<SocketAddr>, Message: Wire>,
    {
        let details = if self.asked.is_some() { Details::Destination } else { Details::None };
        let mut receiver = Receiver::new(UDP_RECEIVE_BATCH, MAX_MESSAGE_DATAGRAM, details);
        let mut arrived = Vec::with_capacity(UDP_RECEIVE_BATCH);
        loop {
            let take = receiver.receive(&self.socket, UDP_RECEIVE_BATCH, |datagram| {
                // A copy for each, so that a message that is kept keeps no other's memory.
                let bytes = Bytes::copy_from_slice(datagram.bytes);
                match P::Message::decode(bytes) {
                    Ok(message) if !datagram.is_truncated() => {
                        arrived.push((datagram.to, canonical(datagram.from), message));
                    }
                    Ok(_) | Err(_) => drop(self.metrics.bad.inc()),
                }
            });
            take.await?;
            while let Some(&(at, ..)) = arrived.first() {
                let count = arrived.iter().take_while(|(other, ..)| *other == at).count();
                if let Some(mut asked) = self.asked() {
                    asked.at = at;
                    asked.by.extend(arrived[..count].iter().map(|(_, from, _)| *from));
                }
                for (_, from, message) in arrived.drain(..count) {
                    if handle.received(from.into(), message).await.is_err() {
                        return Ok(());
                    }
                }
                // The driver sends its answers before this task runs again.
                if self.asked.is_some() && handle.inspect(|_| ()).await.is_err() {
                    return Ok(());
                }
                self.asked().into_iter().for_each(|mut asked| asked.by.clear());
            }
        }
    }

    fn asked(&self) -> Option<MutexGuard<'_, Asked>> {
        self.asked.as_ref().map(|asked| asked.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn send_queued(&mut self) {
        let Outbox { bytes, ends, to, from } = &self.outbox;
        let starts = [0].iter().chain(ends);
        let datagrams: Vec<_> = starts.zip(ends).map(|(start, end)| [IoSlice::new(&bytes[*start..*end])]).collect();
        let source = from.map(Destination::as_source);
        let control = source.as_ref().map(|source| source.control_message());
        let mut gone = 0;
        while gone < datagrams.len() {
            let (rest, to) = (&datagrams[gone..], &to[gone..]);
            let mut headers =
                MultiHeaders::preallocate(rest.len(), source.as_ref().map(super::receiver::Source::control_space));
            // Not tokio's try_send_to, which sends nothing before the runtime has once looked at the socket.
            let sent =
                sendmmsg(self.socket.as_raw_fd(), &mut headers, rest, to, control.as_slice(), MsgFlags::MSG_DONTWAIT);
            gone += match sent.map(Iterator::count) {
                Ok(sent @ 1..) => sent, // what stopped it is said of the next one when that is the first
                Ok(0) | Err(_) => {
                    self.metrics.unsent.inc();
                    1
                }
            };
        }
        self.outbox.clear();
    }
}

impl<P: Protocol<Peer: Into<SocketAddr>, Message: Wire>> Transport<P> for Udp {
    fn put(&mut self, to: P::Peer, message: &P::Message) {
        let to = to.into();
        let from = self.asked().filter(|asked| asked.by.contains(&to)).and_then(|asked| asked.at);
        if from != self.outbox.from {
            self.send_queued();
            self.outbox.from = from;
        }
        let to = match to {
            SocketAddr::V4(v4) if self.is_v6 => SocketAddrV6::new(v4.ip().to_ipv6_mapped(), v4.port(), 0, 0).into(),
            to => to,
        };
        message.encode(&mut self.outbox.bytes);
        self.outbox.ends.push(self.outbox.bytes.len());
        self.outbox.to.push(Some(to.into()));
        if self.outbox.ends.len() == UDP_SEND_BATCH {
            self.send_queued();
        }
    }

    /// What the system does not take at once, because the socket's buffer is full for instance, is dropped.
    fn flush(&mut self) {
        self.send_queued();
    }
}

impl Outbox {
    fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.to.clear();
    }
}

/// An empty one: nothing is sent twice.
impl Clone for Outbox {
    fn clone(&self) -> Self {
        Self::default()
    }
}

fn bind_to(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM.nonblocking(), Some(SocketProtocol::UDP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(!addr.ip().is_unspecified())?;
    }
    ask_for_buffer(&socket, MESSAGE_RCVBUF)?;
    if addr.ip().is_unspecified() {
        ask_for_destinations(&socket, addr)?;
    }
    socket.bind(&addr.into())?;
    UdpSocket::from_std(socket.into())
}

/// One peer has one address: a socket for both writes IPv4 addresses as IPv6 ones.
fn canonical(addr: SocketAddr) -> SocketAddr {
    match addr {
        SocketAddr::V6(v6) => v6.ip().to_ipv4_mapped().map_or(addr, |v4| (v4, v6.port()).into()),
        SocketAddr::V4(_) => addr,
    }
}
