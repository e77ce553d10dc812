//! The network interfaces of this machine.

use std::io;
use std::net::IpAddr;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::if_nameindex;

/// Returns all current IP addresses of this machine.
pub fn own_addresses() -> io::Result<Vec<IpAddr>> {
    Ok(getifaddrs()?.filter_map(|entry| ip(&entry)).collect())
}

/// Returns the indices of all network interfaces of this machine.
pub fn own_interfaces() -> Vec<u32> {
    if_nameindex().map_or_default(|all| all.iter().map(nix::net::if_::Interface::index).collect())
}

/// Returns the IP address of `entry`, if it has one.
pub fn ip(entry: &InterfaceAddress) -> Option<IpAddr> {
    let address = entry.address?;
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
}
