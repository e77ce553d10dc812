//! The UDP transport, which sends each message as one datagram.
//!
//! A datagram contains only the encoded message ([`Wire`]), so a protocol can use the format of another program. The source address does
//! not authenticate the sender, so any proof of identity must be in the message. Each protocol limits its own message size.
//!
//! Datagrams are sent and received in batches, on Linux with one system call per batch.
//!
//! A socket that listens on all addresses responds from the address at which the request arrived. Otherwise the kernel would choose the
//! source address by the return route, and the peer would reject the response.

use std::io::{self, IoSlice};
use std::net::{SocketAddr, SocketAddrV6};
use std::sync::{Arc, MutexGuard};

use bytes::{Bytes, BytesMut};
use netbelt_base::address::canonical;
use netbelt_base::bind::{BindError, bind_first};
use netbelt_os::lock::Mutex;
use netbelt_os::socket::nonblocking;
use netbelt_os::udp::{ask_for_destinations, send_batch};
use netbelt_protocols::protocol::Protocol;
use netbelt_udp::receiver::{Destination, Details, Receiver, ask_for_buffer};
use netbelt_wire::Wire;
use netbelt_wire::defaults::{UDP_RECEIVE_BATCH, UDP_SEND_BATCH};
use nix::sys::socket::SockaddrStorage;
use prometheus_client::metrics::counter::Counter;
use socket2::{Domain, Protocol as SocketProtocol, Type};
use tokio::net::UdpSocket;

use super::driver::Handle;
use super::transport::Transport;

/// Maximum size of a message received over UDP. It is larger than an Ethernet frame, because other programs send messages that large.
const MAX_MESSAGE_DATAGRAM: usize = 4 << 10;
/// Size of the UDP socket's kernel receive buffer. At 100,000 small messages per second, the buffer fills in 20 ms. A larger buffer would
/// not help, because messages would only wait longer and their responses would be late.
const MESSAGE_RCVBUF: usize = 1 << 20;

/// The UDP socket of a node. Clones share the socket, so that one task can send while another [receives](Udp::receive).
#[derive(Clone, Debug)]
pub struct Udp {
    socket: Arc<UdpSocket>,
    /// True for an IPv6 socket, which needs IPv4 addresses in IPv4-mapped form.
    is_v6: bool,
    /// A response must come from the local address at which its request arrived, so this field records that address. `None` if the socket
    /// has only one address.
    requesters: Option<Arc<Mutex<Requesters>>>,
    metrics: UdpMetrics,
    outbox: Outbox,
}

/// The senders of the datagrams that are being processed, and the local address at which those datagrams arrived. Responses to these
/// senders use that address as their source.
#[derive(Debug, Default)]
struct Requesters {
    destination: Option<Destination>,
    peers: Vec<SocketAddr>,
}

/// Datagrams that will be sent with one system call.
#[derive(Debug, Default)]
struct Outbox {
    bytes: BytesMut,
    /// End offset of each datagram in `bytes`.
    ends: Vec<usize>,
    to: Vec<Option<SockaddrStorage>>,
    /// Source address of all datagrams in this batch. If `None`, the kernel chooses the address.
    from: Option<Destination>,
}

/// Counters of dropped datagrams. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct UdpMetrics {
    /// Received datagrams that were not valid messages.
    pub bad: Counter,
    /// Messages that were too long for a datagram, or that the kernel did not accept immediately.
    pub unsent: Counter,
}

impl Udp {
    /// Binds to the first usable address in `addrs`, or returns the last error. `listen` is the address text for error messages. A socket
    /// on `[::]` also accepts IPv4.
    pub fn bind(listen: &str, addrs: &[SocketAddr]) -> Result<Self, BindError> {
        let (socket, addr) = bind_first(listen, addrs, |addr| Ok((bind_to(addr)?, addr)))?;
        let socket = Arc::new(socket);
        let is_v6 = addr.is_ipv6();
        let requesters = addr.ip().is_unspecified().then(Arc::default);
        Ok(Self { socket, is_v6, requesters, metrics: UdpMetrics::default(), outbox: Outbox::default() })
    }

    /// Returns the bound address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Returns the counters of dropped datagrams.
    pub const fn metrics(&self) -> &UdpMetrics {
        &self.metrics
    }

    /// Passes received messages to the driver until the driver stops. Invalid datagrams are dropped and counted. While the driver is busy,
    /// datagrams wait in the kernel's buffer, and are dropped if that buffer is full.
    pub async fn receive<P>(&self, handle: &Handle<P>) -> io::Result<()>
    where
        P: Protocol<Peer: From<SocketAddr>, Message: Wire>,
    {
        let details = if self.requesters.is_some() { Details::Destination } else { Details::None };
        let mut receiver = Receiver::new(UDP_RECEIVE_BATCH, MAX_MESSAGE_DATAGRAM, details);
        let mut arrived = Vec::with_capacity(UDP_RECEIVE_BATCH);
        loop {
            let take = receiver.receive(&self.socket, UDP_RECEIVE_BATCH, |datagram| {
                // Copy each datagram, so that a stored message does not keep the memory of the whole batch alive.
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
                if let Some(mut requesters) = self.requesters() {
                    requesters.destination = at;
                    requesters.peers.extend(arrived[..count].iter().map(|(_, from, _)| *from));
                }
                for (_, from, message) in arrived.drain(..count) {
                    if handle.received(from.into(), message).await.is_err() {
                        return Ok(());
                    }
                }
                // The source address for responses is stored in `requesters`. Wait until the driver has processed these datagrams, and only
                // then clear `requesters`.
                if self.requesters.is_some() && handle.inspect(|_| ()).await.is_err() {
                    return Ok(());
                }
                if let Some(mut requesters) = self.requesters() {
                    requesters.peers.clear();
                }
            }
        }
    }

    fn requesters(&self) -> Option<MutexGuard<'_, Requesters>> {
        self.requesters.as_ref().map(|requesters| requesters.lock())
    }

    fn send_queued(&mut self) {
        let Outbox { bytes, ends, to, from } = &self.outbox;
        let starts = [0].iter().chain(ends);
        let datagrams: Vec<_> = starts.zip(ends).map(|(start, end)| [IoSlice::new(&bytes[*start..*end])]).collect();
        let mut done = 0;
        while done < datagrams.len() {
            // Avoid tokio's `try_send_to`, which sends nothing until the runtime has polled the socket once.
            done += match send_batch(&self.socket, &datagrams[done..], &to[done..], *from) {
                Ok(sent @ 1..) => sent, // if a datagram failed, the next call starts with it and returns the error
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
        let from = self
            .requesters()
            .filter(|requesters| requesters.peers.contains(&to))
            .and_then(|requesters| requesters.destination);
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

    /// Drops any datagram that the kernel does not accept immediately, for example because the socket's buffer is full.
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

/// A clone starts empty, so that no datagram is sent twice.
impl Clone for Outbox {
    fn clone(&self) -> Self {
        Self::default()
    }
}

fn bind_to(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = nonblocking(Domain::for_address(addr), Type::DGRAM, Some(SocketProtocol::UDP))?;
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
