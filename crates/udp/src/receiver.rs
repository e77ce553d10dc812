//! Receives many datagrams with one system call (`recvmmsg`), optionally with their kernel timestamps and destinations.
//!
//! The socket option `UDP_GRO`, with which the kernel bundles datagrams, would be much faster. It is not used, because the kernel would
//! count a lost bundle of 64 datagrams as a single dropped datagram.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::cmsg_space;
use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo, timespec};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, MultiHeaders, RecvMsg, SockaddrStorage, recvmmsg,
};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::Socket;
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// A received datagram, borrowed from the receiver's buffer.
#[derive(Clone, Copy, Debug)]
pub struct Datagram<'a> {
    /// The payload, possibly truncated.
    pub bytes: &'a [u8],
    /// Original length, which exceeds `bytes.len()` if the datagram was truncated.
    pub len: usize,
    /// Address of the sender. On an IPv6 socket, an IPv4 sender has an IPv4-mapped address.
    pub from: SocketAddr,
    /// Kernel receive timestamp, as time since 1970. Present only if the receiver uses [`Details::Time`] or a more detailed level.
    pub at: Option<Duration>,
    /// Destination address. Present only if the receiver uses [`Details::Destination`] or a more detailed level.
    pub to: Option<Destination>,
    /// Remaining TTL or hop limit. Requires [`Details::Header`].
    pub hops: Option<u8>,
    /// Traffic class, of which six bits are the DSCP. Requires [`Details::Header`].
    pub class: Option<u8>,
}

impl<'a> Datagram<'a> {
    pub const fn new(bytes: &'a [u8], len: usize, from: SocketAddr) -> Self {
        Self { bytes, len, from, at: None, to: None, hops: None, class: None }
    }

    pub const fn is_truncated(&self) -> bool {
        self.len > self.bytes.len()
    }
}

/// Selects the extra metadata that the kernel reports for each datagram. More metadata costs more processor time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Details {
    None,
    /// The receive timestamp.
    Time,
    /// The timestamp and the destination address.
    Destination,
    /// The timestamp, destination address, hop limit and traffic class.
    Header,
}

/// The destination of a received datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// Destination address in the IP header.
    pub ip: IpAddr,
    /// Local address on which the datagram arrived. It equals `ip`, unless the datagram is a multicast or a broadcast.
    pub local: IpAddr,
    /// Index of the receiving interface.
    pub interface: u32,
}

/// The source address of an outgoing datagram, in the kernel's `pktinfo` format.
#[doc(hidden)]
pub enum Source {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl Destination {
    /// Converts the destination of a received datagram into the source address for the response.
    #[doc(hidden)]
    pub fn as_source(self) -> Source {
        let v4 = |ip: Ipv4Addr| in_addr { s_addr: u32::from_ne_bytes(ip.octets()) };
        match self.local {
            IpAddr::V4(ip) => {
                Source::V4(in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: v4(ip), ipi_addr: v4(Ipv4Addr::UNSPECIFIED) })
            }
            IpAddr::V6(ip) => {
                Source::V6(in6_pktinfo { ipi6_addr: in6_addr { s6_addr: ip.octets() }, ipi6_ifindex: self.interface })
            }
        }
    }
}

impl Source {
    #[doc(hidden)]
    pub const fn control_message(&self) -> ControlMessage<'_> {
        match self {
            Self::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            Self::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        }
    }

    /// Returns a buffer for the control message that sets this source address. It fits exactly, because the kernel rejects larger buffers.
    #[doc(hidden)]
    pub fn control_space(&self) -> Vec<u8> {
        match self {
            Self::V4(_) => cmsg_space!(in_pktinfo),
            Self::V6(_) => cmsg_space!(in6_pktinfo),
        }
    }
}

/// Receives datagrams from a socket in batches.
#[derive(Debug)]
pub struct Receiver {
    /// One slot of `slot_bytes` for each datagram of a batch. Memory pages that receive no data are never touched.
    buffer: Vec<u8>,
    slot_bytes: usize,
    batch: usize,
    details: Details,
}

impl Receiver {
    /// Creates a receiver for up to `batch` datagrams per call, each truncated to `slot_bytes`. The requested `details` must also be
    /// enabled on the socket ([`crate::socket::Listen`]).
    ///
    /// # Panics
    /// If `batch` is zero.
    pub fn new(batch: usize, slot_bytes: usize, details: Details) -> Self {
        assert!(batch > 0, "an empty batch never receives");
        Self { buffer: vec![0; batch * slot_bytes.max(1)], slot_bytes, batch, details }
    }

    /// Enables kernel receive timestamps, unless they are already enabled.
    pub fn ask_for_times(&mut self, socket: &UdpSocket) -> io::Result<()> {
        if self.details < Details::Time {
            setsockopt(socket, sockopt::ReceiveTimestampns, &true)?;
            self.details = Details::Time;
        }
        Ok(())
    }

    /// Waits for datagrams, calls `each` for every one, and returns their number, which is between 1 and `at_most`. Cancelling the future
    /// does not lose a datagram.
    ///
    /// # Errors
    /// If receiving fails. A connected socket also reports errors caused by an earlier datagram, such as "connection refused".
    pub async fn receive(
        &mut self,
        socket: &UdpSocket,
        at_most: usize,
        mut each: impl FnMut(Datagram<'_>),
    ) -> io::Result<usize> {
        socket.async_io(Interest::READABLE | Interest::ERROR, || self.take(socket, at_most, &mut each)).await
    }

    /// Like [`receive`](Self::receive), but does not wait.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if no datagram is queued.
    pub fn take(
        &mut self,
        socket: &UdpSocket,
        at_most: usize,
        mut each: impl FnMut(Datagram<'_>),
    ) -> io::Result<usize> {
        let batch = self.batch.min(at_most);
        // The message headers cannot be reused: the kernel overwrites their length fields, and the `nix` crate does not reset them.
        let control = match self.details {
            Details::None => None,
            Details::Time => Some(cmsg_space!(timespec)),
            Details::Destination => Some(cmsg_space!(timespec, in_pktinfo, in6_pktinfo)),
            Details::Header => Some(cmsg_space!(timespec, in_pktinfo, in6_pktinfo, i32, i32, i32, i32)),
        };
        let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(batch, control);
        let parts = self.buffer.chunks_mut(self.slot_bytes.max(1)).take(batch);
        let mut slices: Vec<_> = parts.map(|part| [IoSliceMut::new(&mut part[..self.slot_bytes])]).collect();
        // MSG_TRUNC makes the kernel report the original length of a truncated datagram.
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_TRUNC;
        let mut count = 0;
        for message in recvmmsg(socket.as_raw_fd(), &mut headers, slices.iter_mut(), flags, None)? {
            count += 1;
            if let Some(from) = message.address.and_then(address) {
                let bytes = message.iovs().next().unwrap_or_default();
                each(with_details(&message, Datagram::new(bytes, message.bytes, from)));
            }
        }
        Ok(count)
    }
}

/// Sets the size of the socket's receive buffer. Without privileges, the kernel caps the size at `net.core.rmem_max`.
pub fn ask_for_buffer(socket: &Socket, bytes: usize) -> io::Result<()> {
    setsockopt(socket, sockopt::RcvBufForce, &bytes).or_else(|_| socket.set_recv_buffer_size(bytes))
}

/// Makes the kernel report the destination address of each datagram on `socket`. `addr` is the local address of the socket.
#[doc(hidden)]
pub fn ask_for_destinations(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    // A dual-stack socket also needs the IPv4 option IP_PKTINFO. No other option reports both the destination address and the local address
    // of an IPv4 datagram.
    if addr.is_ipv4() || addr.ip().is_unspecified() {
        setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?;
    }
    if addr.is_ipv6() {
        setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    }
    Ok(())
}

fn address(address: SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::from(*v4));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::from(*v6)))
}

/// Adds the metadata from the kernel's control messages to `datagram`.
fn with_details<'a>(message: &RecvMsg<'_, '_, SockaddrStorage>, mut datagram: Datagram<'a>) -> Datagram<'a> {
    let mut v4 = None;
    for control in message.cmsgs().into_iter().flatten() {
        match control {
            ControlMessageOwned::ScmTimestampns(time) => datagram.at = Some(Duration::from(time)),
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                let ip = |address: in_addr| IpAddr::V4(Ipv4Addr::from(address.s_addr.to_ne_bytes()));
                v4 = Some(Destination {
                    ip: ip(info.ipi_addr),
                    local: ip(info.ipi_spec_dst),
                    interface: info.ipi_ifindex as u32,
                });
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => {
                let ip = IpAddr::V6(Ipv6Addr::from(info.ipi6_addr.s6_addr)).to_canonical();
                datagram.to = Some(Destination { ip, local: ip, interface: info.ipi6_ifindex });
            }
            ControlMessageOwned::Ipv4Ttl(hops) | ControlMessageOwned::Ipv6HopLimit(hops) => {
                datagram.hops = u8::try_from(hops).ok();
            }
            ControlMessageOwned::Ipv4Tos(class) => datagram.class = Some(class),
            ControlMessageOwned::Ipv6TClass(class) => datagram.class = u8::try_from(class).ok(),
            _ => {}
        }
    }
    datagram.to = v4.or(datagram.to);
    datagram
}
