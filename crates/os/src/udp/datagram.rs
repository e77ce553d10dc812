//! A datagram and its addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{ControlMessage, SockaddrStorage};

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
pub(super) enum Source {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl Destination {
    /// Converts the destination of a received datagram into the source address for the response.
    pub(super) fn as_source(self) -> Source {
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
    pub(super) const fn control_message(&self) -> ControlMessage<'_> {
        match self {
            Self::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            Self::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        }
    }
}

pub(super) fn address(address: SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::from(*v4));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::from(*v6)))
}
