//! Many datagrams with one system call (`recvmmsg`), each with the kernel's time and its destination.
//!
//! Not UDP_GRO, which hands over many as one and is far faster: a bundle of 64 that is lost counts as one drop.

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

/// A datagram, as long as its batch is looked at.
#[derive(Clone, Copy, Debug)]
pub struct Datagram<'a> {
    /// What was kept of it.
    pub bytes: &'a [u8],
    /// How long it was; more than was kept when it was truncated.
    pub len: usize,
    /// Who sent it, as the socket names it: IPv4 at an IPv6 socket is a mapped address.
    pub from: SocketAddr,
    /// When the kernel took it in, since 1970: from [`Details::Time`] on.
    pub at: Option<Duration>,
    /// Where it was sent: from [`Details::Destination`] on.
    pub to: Option<Destination>,
    /// How many more routers might have passed it on: with [`Details::Header`].
    pub hops: Option<u8>,
    /// Its traffic class, of which six bits are the DSCP: with [`Details::Header`].
    pub class: Option<u8>,
}

impl<'a> Datagram<'a> {
    /// A datagram of which no details are known.
    pub const fn new(bytes: &'a [u8], len: usize, from: SocketAddr) -> Self {
        Self { bytes, len, from, at: None, to: None, hops: None, class: None }
    }

    /// Whether only a part was kept.
    pub const fn is_truncated(&self) -> bool {
        self.len > self.bytes.len()
    }
}

/// What the kernel is to tell of each datagram, beside its length and who sent it. Each costs it some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Details {
    /// Nothing.
    None,
    /// When it came.
    Time,
    /// Where it was sent, too.
    Destination,
    /// And more of its IP header.
    Header,
}

/// Where a datagram was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The address in its header.
    pub ip: IpAddr,
    /// The address of this machine that stands for it: the same, unless it was sent to a group or to everybody.
    pub local: IpAddr,
    /// The interface through which it came.
    pub interface: u32,
}

/// The source address of a datagram that is about to be sent, in the form of the kernel.
pub(crate) enum Source {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl Destination {
    /// Returns the source that an answer to this datagram must have.
    pub(crate) fn as_source(self) -> Source {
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
    pub(crate) const fn control_message(&self) -> ControlMessage<'_> {
        match self {
            Self::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            Self::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        }
    }

    /// Returns a buffer of exactly the size of the control message. The kernel rejects a larger one.
    pub(crate) fn control_space(&self) -> Vec<u8> {
        match self {
            Self::V4(_) => cmsg_space!(in_pktinfo),
            Self::V6(_) => cmsg_space!(in6_pktinfo),
        }
    }
}

/// Takes datagrams from a socket, as many at a time as are there.
#[derive(Debug)]
pub struct Receiver {
    /// `batch` times `kept` bytes. Pages that no datagram reaches are never touched.
    buffer: Vec<u8>,
    kept: usize,
    batch: usize,
    details: Details,
}

impl Receiver {
    /// Takes up to `batch` datagrams at a time, keeps up to `kept` bytes of each, and asks for `details` (the socket must have
    /// been asked, too: [`crate::datagram::socket::Listen`]).
    ///
    /// # Panics
    /// If `batch` is zero.
    pub fn new(batch: usize, kept: usize, details: Details) -> Self {
        assert!(batch > 0, "an empty batch never receives");
        Self { buffer: vec![0; batch * kept.max(1)], kept, batch, details }
    }

    /// Has the kernel tell the time of each from now on, if it does not yet.
    ///
    /// # Errors
    /// The kernel's.
    pub fn ask_for_times(&mut self, socket: &UdpSocket) -> io::Result<()> {
        if self.details < Details::Time {
            setsockopt(socket, sockopt::ReceiveTimestampns, &true)?;
            self.details = Details::Time;
        }
        Ok(())
    }

    /// Waits for datagrams, shows each to `each`, tells how many there were: at least one, at most `at_most`.
    /// Cancelling it loses none.
    ///
    /// # Errors
    /// The kernel's; on a connected socket also what came back for an earlier datagram, such as "connection refused".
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
    /// [`io::ErrorKind::WouldBlock`] when nothing is there.
    pub fn take(
        &mut self,
        socket: &UdpSocket,
        at_most: usize,
        mut each: impl FnMut(Datagram<'_>),
    ) -> io::Result<usize> {
        let batch = self.batch.min(at_most);
        // The headers serve once: the kernel leaves the lengths in them that it used, and nix does not reset them.
        let control = match self.details {
            Details::None => None,
            Details::Time => Some(cmsg_space!(timespec)),
            Details::Destination => Some(cmsg_space!(timespec, in_pktinfo, in6_pktinfo)),
            Details::Header => Some(cmsg_space!(timespec, in_pktinfo, in6_pktinfo, i32, i32, i32, i32)),
        };
        let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(batch, control);
        let parts = self.buffer.chunks_mut(self.kept.max(1)).take(batch);
        let mut slices: Vec<_> = parts.map(|part| [IoSliceMut::new(&mut part[..self.kept])]).collect();
        // MSG_TRUNC: tell the real length, even if less is kept.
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

/// Asks the kernel to keep so many bytes for a slow reader: without privileges it grants up to `net.core.rmem_max`.
///
/// # Errors
/// The kernel's.
pub fn ask_for_buffer(socket: &Socket, bytes: usize) -> io::Result<()> {
    setsockopt(socket, sockopt::RcvBufForce, &bytes).or_else(|_| socket.set_recv_buffer_size(bytes))
}

/// Asks the kernel for the destination of each datagram that arrives at a socket with this address.
pub(crate) fn ask_for_destinations(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    // IPv4 that arrives at an IPv6 socket has its destination and the local address in IP_PKTINFO only.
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

/// Adds what the kernel has told.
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
