//! Opens listening UDP sockets, joins multicast groups, and looks up network interfaces.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use netbelt_base::interfaces::{self, ip};
use netbelt_os::udp::{self, ask_for_destinations};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::if_nametoindex;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use crate::error::{Error, setup};
use crate::group::Group;
use crate::receiver::{Details, ask_for_buffer};

#[derive(Clone, Debug)]
pub struct Listen {
    /// Requested size of the kernel's receive buffer, in bytes of payload. [`granted_buffer`] returns the actual size.
    pub buffer: usize,
    /// Multicast groups to join. If the list is not empty, other sockets may share the port, so that they can join the same groups.
    pub groups: Vec<Group>,
    /// The metadata that the kernel reports with each datagram.
    pub details: Details,
}

/// Opens a socket that listens on `addr`. The address `[::]` also receives IPv4.
pub fn listen(addr: SocketAddr, options: &Listen) -> Result<UdpSocket, Error> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP));
    let socket = socket.map_err(setup("create a socket"))?;
    let wildcard_v6 = addr.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED);
    // Set the options before binding, so that they are already in effect when the first datagram arrives.
    let prepared = || -> io::Result<()> {
        if wildcard_v6 {
            socket.set_only_v6(false)?;
        }
        ask_for_buffer(&socket, options.buffer)?;
        if options.details >= Details::Time {
            udp::ask_for_times(&socket)?;
        }
        if options.details >= Details::Destination {
            ask_for_destinations(&socket, addr)?;
        }
        if options.details >= Details::Header {
            udp::ask_for_headers(&socket, addr)?;
        }
        if !options.groups.is_empty() {
            socket.set_reuse_address(true)?;
            udp::share_port(&socket, addr)?;
        }
        socket.set_nonblocking(true)
    };
    prepared().map_err(setup("set up a socket"))?;
    socket.bind(&addr.into()).map_err(|reason| Error::Bind { addr, reason })?;
    for group in &options.groups {
        join(&socket, group)?;
    }
    UdpSocket::from_std(socket.into()).map_err(setup("register a socket"))
}

fn join(socket: &Socket, group: &Group) -> Result<(), Error> {
    let interface = group.interface.as_deref().map(interface).transpose()?;
    let Interface { index, v4 } = interface.unwrap_or(Interface { index: 0, v4: Some(Ipv4Addr::UNSPECIFIED) });
    let joined = match group.address {
        IpAddr::V4(address) => udp::join_v4(socket, address, index, v4),
        IpAddr::V6(address) => socket.join_multicast_v6(&address, index),
    };
    joined.map_err(|reason| Error::Join { group: group.clone(), reason })
}

/// Returns the usable size of the receive buffer in bytes. This is half of the size that Linux reserves. The other half is for the
/// kernel's overhead, which is about 700 bytes per small datagram.
pub fn granted_buffer(socket: &UdpSocket) -> io::Result<usize> {
    udp::granted_buffer(socket)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interface {
    pub index: u32,
    /// The first IPv4 address of the interface.
    pub v4: Option<Ipv4Addr>,
}

/// Returns the interface that has `name` as its name or as one of its addresses.
///
/// # Errors
/// Returns [`Error::NoInterface`], with a list of the existing interfaces, if none matches.
pub fn interface(name: &str) -> Result<Interface, Error> {
    let all: Vec<_> = getifaddrs().map_err(setup("list the network interfaces"))?.collect();
    let wanted: Option<IpAddr> = name.parse().ok();
    let found = all.iter().find(|entry| entry.interface_name == name || (wanted.is_some() && ip(entry) == wanted));
    let index = found.and_then(|found| if_nametoindex(found.interface_name.as_str()).ok());
    let (Some(found), Some(index)) = (found, index) else {
        let mut known: Vec<_> = all.iter().map(|entry| entry.interface_name.as_str()).collect();
        known.sort_unstable();
        known.dedup();
        return Err(Error::NoInterface { name: name.to_owned(), known: known.join(", ") });
    };
    let same = all.iter().filter(|entry| entry.interface_name == found.interface_name);
    let v4 = same.filter_map(ip).find_map(|ip| if let IpAddr::V4(v4) = ip { Some(v4) } else { None });
    Ok(Interface { index, v4 })
}

/// Returns all current IP addresses of this machine.
pub fn own_addresses() -> Result<Vec<IpAddr>, Error> {
    interfaces::own_addresses().map_err(setup("list the network interfaces"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_is_found_by_name_or_address() {
        let lo = interface(netbelt_os::socket::LOOPBACK).unwrap();
        assert_eq!(lo.v4, Some(Ipv4Addr::LOCALHOST));
        assert_eq!(interface("127.0.0.1").unwrap(), lo);
        let error = interface("nosuch0").unwrap_err().to_string();
        assert!(error.contains("'nosuch0'") && error.contains("lo"), "{error}");
        assert!(own_addresses().unwrap().contains(&IpAddr::V4(Ipv4Addr::LOCALHOST)));
    }
}
