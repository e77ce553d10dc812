//! A compact socket address (18 bytes) for routing tables.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An IP address and a port. An IPv4 address has the same value whether it came from an IPv4 socket or a dual-stack socket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint(
    /// The IPv6 address and the port, in wire format. IPv4 addresses are stored IPv4-mapped (RFC 4291 §2.5.5.2).
    [u8; 18],
);

/// The prefix of an IPv4-mapped IPv6 address.
const V4_MAPPED_PREFIX: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// An address family. The Mainline DHT has a separate network for each family (BEP 32).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    V4,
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
    pub const fn new(ip: IpAddr, port: u16) -> Self {
        let ip = match ip {
            IpAddr::V4(v4) => v4.to_ipv6_mapped(),
            IpAddr::V6(v6) => v6,
        };
        Self::from_octets(ip.octets(), port)
    }

    const fn from_octets(ip: [u8; 16], port: u16) -> Self {
        let mut all = [0; 18];
        all.first_chunk_mut::<16>().expect("18 are more").copy_from_slice(&ip);
        Self(all).with_port(port)
    }

    /// Decodes the compact form, which has 6 bytes for IPv4 and 18 bytes for IPv6 (BEPs 5 and 32).
    pub(super) fn from_compact(bytes: &[u8]) -> Option<Self> {
        match bytes.len() {
            6 => Some(Self::from_v4(bytes.try_into().ok()?)),
            18 => Some(Self::from_v6(bytes.try_into().ok()?)),
            _ => None,
        }
    }

    pub(super) fn from_v4(bytes: [u8; 6]) -> Self {
        let mut all = [0; 18];
        all[..12].copy_from_slice(&V4_MAPPED_PREFIX);
        all[12..].copy_from_slice(&bytes);
        Self(all)
    }

    pub(super) const fn from_v6(bytes: [u8; 18]) -> Self {
        Self(bytes)
    }

    /// Returns the 6-byte compact form, or `None` for an IPv6 address.
    pub(super) fn compact_v4(&self) -> Option<&[u8; 6]> {
        self.0.starts_with(&V4_MAPPED_PREFIX).then(|| self.0.last_chunk().expect("18 are more"))
    }

    /// Returns the 18-byte compact form: the IPv6 or IPv4-mapped address, followed by the port.
    pub(super) const fn compact_v6(&self) -> &[u8; 18] {
        &self.0
    }

    /// Returns the bytes of the IPv6 or IPv4-mapped address.
    fn octets(self) -> [u8; 16] {
        *self.0.first_chunk().expect("18 are more")
    }

    pub fn ip(self) -> IpAddr {
        Ipv6Addr::from(self.octets()).to_canonical()
    }

    pub fn v4(self) -> Option<Ipv4Addr> {
        Ipv6Addr::from(self.octets()).to_ipv4_mapped()
    }

    pub const fn port(self) -> u16 {
        u16::from_be_bytes([self.0[16], self.0[17]])
    }

    pub fn family(self) -> Family {
        if self.0.starts_with(&V4_MAPPED_PREFIX) { Family::V4 } else { Family::V6 }
    }

    #[must_use]
    pub const fn with_port(mut self, port: u16) -> Self {
        [self.0[16], self.0[17]] = port.to_be_bytes();
        self
    }

    /// Returns true for the local ranges that BEP 42 lists, and their IPv6 equivalents. Per-address limits do not apply to these ranges.
    pub fn is_local(self) -> bool {
        match self.ip() {
            IpAddr::V4(v4) => v4.is_loopback() || v4.is_private() || v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local(),
        }
    }

    /// Returns a placeholder address for this node, used as the sender address of items that the node stores locally.
    pub(super) const fn own(family: Family) -> Self {
        let ip = match family {
            Family::V4 => Ipv4Addr::LOCALHOST.to_ipv6_mapped(),
            Family::V6 => Ipv6Addr::LOCALHOST,
        };
        Self::from_octets(ip.octets(), 0)
    }

    /// Returns true if a node can listen on this endpoint: the address is unicast and the port is not 0.
    pub(super) fn is_reachable(self) -> bool {
        let is_one = match self.ip() {
            IpAddr::V4(v4) => !v4.is_unspecified() && !v4.is_multicast() && !v4.is_broadcast(),
            IpAddr::V6(v6) => !v6.is_unspecified() && !v6.is_multicast(),
        };
        is_one && self.port() != 0
    }

    /// Returns the /24 (IPv4) or /48 (IPv6) subnet of the address. Nodes in one subnet do not count as independent.
    pub(super) fn subnet(self) -> IpAddr {
        let mut ip = self.octets();
        ip[if self.family() == Family::V4 { 15 } else { 6 }..].fill(0);
        Ipv6Addr::from(ip).to_canonical()
    }

    /// Returns the key for rate limits and quotas: the IPv4 address, or the first 64 bits of the IPv6 address. On loopback the port is
    /// included, because all nodes of a test share that address.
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

/// The key by which rate limits and quotas are counted. All endpoints that probably belong to one sender have the same key.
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
    fn ipv4_mapped_address_equals_plain_ipv4_address() {
        assert_eq!(at("[::ffff:10.0.0.1]:7"), at("10.0.0.1:7"));
        assert_eq!((at("10.0.0.1:7").family(), at("[::1]:7").family()), (Family::V4, Family::V6));
        assert_eq!(at("[::ffff:10.0.0.1]:7").to_string(), "10.0.0.1:7");
    }

    #[test]
    fn addresses_of_one_host_share_one_rate_limit() {
        assert_eq!(at("192.0.2.1:7").source(), at("192.0.2.1:8").source());
        assert_ne!(at("192.0.2.1:7").source(), at("192.0.2.2:7").source());
        assert_eq!(at("[2001:db8::1]:7").source(), at("[2001:db8::2]:8").source());
        assert_ne!(at("[2001:db8:0:1::]:7").source(), at("[2001:db8::2]:7").source());
        assert_ne!(at("127.0.0.1:7").source(), at("127.0.0.1:8").source());
    }

    #[test]
    fn only_non_public_addresses_count_as_local() {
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
