//! Where a node is: an address and a port in 18 bytes, as a table of nodes wants them.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An address and a port. One of IPv4 is the same whether it came over a socket of IPv4 or of both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint(
    /// As messages have it: the address as IPv6 writes it, which maps those of IPv4 (RFC 4291 §2.5.5.2), and the port.
    [u8; 18],
);

/// What stands before a mapped address of IPv4.
const MAPPED: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// Mainline has a network of nodes for each (BEP 32).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl Family {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::V4 => Self::V6,
            Self::V6 => Self::V4,
        }
    }
}

impl Endpoint {
    /// An address and a port.
    pub const fn new(ip: IpAddr, port: u16) -> Self {
        let ip = match ip {
            IpAddr::V4(v4) => v4.to_ipv6_mapped(),
            IpAddr::V6(v6) => v6,
        };
        Self::of(ip.octets(), port)
    }

    const fn of(ip: [u8; 16], port: u16) -> Self {
        let mut all = [0; 18];
        all.first_chunk_mut::<16>().expect("18 are more").copy_from_slice(&ip);
        Self(all).with_port(port)
    }

    /// From 6 or 18 bytes (BEPs 5 and 32).
    pub(super) fn from_compact(bytes: &[u8]) -> Option<Self> {
        match bytes.len() {
            6 => Some(Self::from_v4(bytes.try_into().ok()?)),
            18 => Some(Self::from_v6(bytes.try_into().ok()?)),
            _ => None,
        }
    }

    /// From an address of IPv4 and a port.
    pub(super) fn from_v4(bytes: [u8; 6]) -> Self {
        let mut all = [0; 18];
        all[..12].copy_from_slice(&MAPPED);
        all[12..].copy_from_slice(&bytes);
        Self(all)
    }

    /// From an address of IPv6 and a port.
    pub(super) const fn from_v6(bytes: [u8; 18]) -> Self {
        Self(bytes)
    }

    /// The address and the port, when it is one of IPv4.
    pub(super) fn compact_v4(&self) -> Option<&[u8; 6]> {
        self.0.starts_with(&MAPPED).then(|| self.0.last_chunk().expect("18 are more"))
    }

    /// The address as IPv6 writes it, and the port.
    pub(super) const fn compact_v6(&self) -> &[u8; 18] {
        &self.0
    }

    /// The address as IPv6 writes it.
    fn octets(self) -> [u8; 16] {
        *self.0.first_chunk().expect("18 are more")
    }

    /// The address.
    pub fn ip(self) -> IpAddr {
        Ipv6Addr::from(self.octets()).to_canonical()
    }

    /// The address, when it is one of IPv4.
    pub fn v4(self) -> Option<Ipv4Addr> {
        Ipv6Addr::from(self.octets()).to_ipv4_mapped()
    }

    /// The port.
    pub const fn port(self) -> u16 {
        u16::from_be_bytes([self.0[16], self.0[17]])
    }

    /// To which of the two networks it belongs.
    pub fn family(self) -> Family {
        if self.0.starts_with(&MAPPED) { Family::V4 } else { Family::V6 }
    }

    /// The same address with another port.
    #[must_use]
    pub const fn with_port(mut self, port: u16) -> Self {
        [self.0[16], self.0[17]] = port.to_be_bytes();
        self
    }

    /// Whether rules against many nodes on one address do not apply, for its network is one's own: those ranges that BEP 42 names, and
    /// their like in IPv6.
    pub fn is_local(self) -> bool {
        match self.ip() {
            IpAddr::V4(v4) => v4.is_loopback() || v4.is_private() || v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local(),
        }
    }

    /// The node's own, as far as it knows: where an item comes from that it keeps for itself.
    pub(super) const fn own(family: Family) -> Self {
        let ip = match family {
            Family::V4 => Ipv4Addr::LOCALHOST.to_ipv6_mapped(),
            Family::V6 => Ipv6Addr::LOCALHOST,
        };
        Self::of(ip.octets(), 0)
    }

    /// Whether a node can be there: it has a port, and an address that is one party's.
    pub(super) fn can_be_asked(self) -> bool {
        let is_one = match self.ip() {
            IpAddr::V4(v4) => !v4.is_unspecified() && !v4.is_multicast() && !v4.is_broadcast(),
            IpAddr::V6(v6) => !v6.is_unspecified() && !v6.is_multicast(),
        };
        is_one && self.port() != 0
    }

    /// The network around it, in which neighbours are not independent of each other: 24 bits of an address of IPv4, 48 of one of
    /// IPv6.
    pub(super) fn neighbourhood(self) -> IpAddr {
        let mut ip = self.octets();
        ip[if self.family() == Family::V4 { 15 } else { 6 }..].fill(0);
        Ipv6Addr::from(ip).to_canonical()
    }

    /// What one party has whole: an address of IPv4, the first 64 bits of one of IPv6; on loopback, where all nodes of a test are, the
    /// port as well.
    pub fn source(self) -> Source {
        match self.ip() {
            ip if ip.is_loopback() => Source { net: self.octets(), port: self.port() },
            IpAddr::V4(_) => Source { net: self.octets(), port: 0 },
            IpAddr::V6(_) => {
                let mut net = self.octets();
                net[8..].fill(0);
                Source { net, port: 0 }
            }
        }
    }
}

/// Who is behind an endpoint, as far as limits are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Source {
    net: [u8; 16],
    port: u16,
}

impl From<SocketAddr> for Endpoint {
    fn from(addr: SocketAddr) -> Self {
        Self::new(addr.ip(), addr.port())
    }
}

impl From<Endpoint> for SocketAddr {
    fn from(endpoint: Endpoint) -> Self {
        Self::new(endpoint.ip(), endpoint.port())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        SocketAddr::from(*self).fmt(f)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(addr: &str) -> Endpoint {
        addr.parse::<SocketAddr>().unwrap().into()
    }

    #[test]
    fn an_address_of_ipv4_is_one_however_it_came() {
        assert_eq!(at("[::ffff:10.0.0.1]:7"), at("10.0.0.1:7"));
        assert_eq!((at("10.0.0.1:7").family(), at("[::1]:7").family()), (Family::V4, Family::V6));
        assert_eq!(at("[::ffff:10.0.0.1]:7").to_string(), "10.0.0.1:7");
    }

    #[test]
    fn a_source_is_what_one_party_has_whole() {
        assert_eq!(at("192.0.2.1:7").source(), at("192.0.2.1:8").source());
        assert_ne!(at("192.0.2.1:7").source(), at("192.0.2.2:7").source());
        assert_eq!(at("[2001:db8::1]:7").source(), at("[2001:db8::2]:8").source());
        assert_ne!(at("[2001:db8:0:1::]:7").source(), at("[2001:db8::2]:7").source());
        assert_ne!(at("127.0.0.1:7").source(), at("127.0.0.1:8").source());
    }

    #[test]
    fn local_ranges_are_local() {
        for local in [
            "127.0.0.1:1",
            "10.9.8.7:1",
            "172.16.0.1:1",
            "192.168.1.1:1",
            "169.254.0.1:1",
            "[fe80::1]:1",
            "[fd00::1]:1",
        ] {
            assert!(at(local).is_local(), "{local}");
        }
        assert!(!at("172.32.0.1:1").is_local() && !at("[2001:db8::1]:1").is_local());
    }
}
