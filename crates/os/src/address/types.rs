//! Interfaces and their addresses.

use std::net::IpAddr;
use std::time::Duration;

/// An address with the length of its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    pub ip: IpAddr,
    pub prefix: u8,
}

impl Subnet {
    /// Returns the subnet that has only `ip`.
    pub const fn of_host(ip: IpAddr) -> Self {
        Self { ip, prefix: if ip.is_ipv4() { 32 } else { 128 } }
    }

    pub fn contains(self, other: IpAddr) -> bool {
        let equal_bits = match (self.ip, other) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V4(_) | IpAddr::V6(_), _) => return false,
        };
        equal_bits >= self.prefix.into()
    }
}

#[derive(Clone, Debug)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    /// False also if the interface is switched off.
    pub has_carrier: bool,
    /// `None` unless its neighbours resolve addresses as on Ethernet.
    pub mac: Option<[u8; 6]>,
}

/// An address that an interface has.
#[derive(Clone, Copy, Debug)]
pub struct Assignment {
    pub subnet: Subnet,
    pub interface: u32,
    /// The time until the kernel removes it. For a permanent one, that is over a century.
    pub lifetime: Duration,
}
