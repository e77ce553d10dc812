//! Addresses through rtnetlink.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use netlink_packet_core::{
    Emitable, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_route::address::{AddressAttribute, AddressCacheInfo, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::link::{LinkAttribute, LinkFlags, LinkMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use netlink_sys::{Socket, SocketAddr};
use nix::libc::NETLINK_ROUTE;
use rustix::io::Errno;
use rustix::thread::{CapabilitySet, configure_capability_in_ambient_set};

use super::announcement::Announcer;
use super::types::{Assignment, Interface, Subnet};

/// The network of this process's namespace.
pub struct Network {
    socket: Socket,
    sequence_number: u32,
    announcer: Announcer,
}

impl Network {
    /// Fails with `PermissionDenied` without `CAP_NET_ADMIN` or `CAP_NET_RAW`, and with `Unsupported` on another system.
    pub fn open() -> io::Result<Self> {
        if !crate::has_linux_calls() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let socket = Socket::new(NETLINK_ROUTE)?;
        socket.connect(&SocketAddr::new(0, 0))?;
        let mut network = Self { socket, sequence_number: 0, announcer: Announcer::open()? };
        // The capabilities of a process may belong to another namespace, so only an attempt shows them. No interface has the index 0.
        let nowhere = address_message(0, Subnet::of_host([0, 0, 0, 0].into()));
        match network.ask(RouteNetlinkMessage::DelAddress(nowhere), 0) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
            Ok(_) | Err(_) => Ok(network),
        }
    }

    /// Keeps the programs that this thread starts from inheriting the two capabilities, unless they run as root.
    pub fn withhold_capabilities(&self) -> io::Result<()> {
        for capability in [CapabilitySet::NET_ADMIN, CapabilitySet::NET_RAW] {
            configure_capability_in_ambient_set(capability, false)?;
        }
        Ok(())
    }

    pub fn interface(&mut self, name: &str) -> io::Result<Option<Interface>> {
        let mut link = LinkMessage::default();
        link.attributes.push(LinkAttribute::IfName(name.to_owned()));
        self.find_interface(link)
    }

    pub fn interface_at(&mut self, index: u32) -> io::Result<Option<Interface>> {
        let mut link = LinkMessage::default();
        link.header.index = index;
        self.find_interface(link)
    }

    fn find_interface(&mut self, link: LinkMessage) -> io::Result<Option<Interface>> {
        let link = match self.ask(RouteNetlinkMessage::GetLink(link), 0).map(|mut replies| replies.pop()) {
            Ok(Some(RouteNetlinkMessage::NewLink(link))) => link,
            Ok(_) => return Err(io::Error::other("the kernel has described no interface")),
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NODEV) => return Ok(None),
            Err(error) => return Err(error),
        };
        let flags = link.header.flags;
        let has_carrier = flags.contains(LinkFlags::Up | LinkFlags::LowerUp);
        let mut interface = Interface { index: link.header.index, name: String::new(), has_carrier, mac: None };
        for attribute in link.attributes {
            match attribute {
                LinkAttribute::IfName(name) => interface.name = name,
                LinkAttribute::Address(mac) if !flags.intersects(LinkFlags::NoArp | LinkFlags::Loopback) => {
                    interface.mac = mac.try_into().ok();
                }
                _ => {}
            }
        }
        Ok(Some(interface))
    }

    pub fn assignments(&mut self) -> io::Result<Vec<Assignment>> {
        let mut assignments = Vec::new();
        for reply in self.ask(RouteNetlinkMessage::GetAddress(AddressMessage::default()), NLM_F_DUMP)? {
            let RouteNetlinkMessage::NewAddress(address) = reply else { continue };
            let mut ip = None;
            let mut seconds = u32::MAX;
            for attribute in address.attributes {
                match attribute {
                    // On a point-to-point link, `Address` is that of the other end.
                    AddressAttribute::Local(local) => ip = Some(local),
                    AddressAttribute::Address(address) => ip = ip.or(Some(address)),
                    AddressAttribute::CacheInfo(times) => seconds = times.ifa_valid,
                    _ => {}
                }
            }
            if let Some(ip) = ip {
                let subnet = Subnet { ip, prefix: address.header.prefix_len };
                let lifetime = Duration::from_secs(seconds.into());
                assignments.push(Assignment { subnet, interface: address.header.index, lifetime });
            }
        }
        Ok(assignments)
    }

    /// Adds an address for this many `seconds`, or replaces its lifetime.
    pub fn add(&mut self, interface: &Interface, subnet: Subnet, seconds: u32) -> io::Result<()> {
        let mut address = address_message(interface.index, subnet);
        let mut times = AddressCacheInfo::default();
        times.ifa_valid = seconds;
        match subnet.ip {
            IpAddr::V4(_) => times.ifa_preferred = seconds,
            // A preferred address would become the source of outgoing connections. Duplicate detection would delay it by a second.
            IpAddr::V6(_) => address.header.flags = AddressHeaderFlags::NoDad,
        }
        address.attributes.push(AddressAttribute::CacheInfo(times));
        self.ask(RouteNetlinkMessage::NewAddress(address), NLM_F_CREATE | NLM_F_REPLACE).map(drop)
    }

    /// Succeeds also if the interface lacks the address.
    pub fn remove(&mut self, interface: &Interface, subnet: Subnet) -> io::Result<()> {
        match self.ask(RouteNetlinkMessage::DelAddress(address_message(interface.index, subnet)), 0) {
            Err(error)
                if matches!(Errno::from_io_error(&error), Some(Errno::ADDRNOTAVAIL | Errno::NODEV | Errno::NXIO)) =>
            {
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Makes the neighbours send the packets for `ip` to this interface, which must have that address.
    pub fn announce(&self, interface: &Interface, ip: IpAddr) -> io::Result<()> {
        self.announcer.announce(interface, ip)
    }

    /// Sends a request, and returns its replies.
    fn ask(&mut self, request: RouteNetlinkMessage, flags: u16) -> io::Result<Vec<RouteNetlinkMessage>> {
        self.sequence_number = self.sequence_number.wrapping_add(1);
        let mut request = NetlinkMessage::from(request);
        request.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
        request.header.sequence_number = self.sequence_number;
        let mut bytes = Vec::new();
        request.emit(&mut bytes).map_err(io::Error::other)?;
        self.socket.send(&bytes, 0)?;

        let mut replies = Vec::new();
        loop {
            let (datagram, _) = self.socket.recv_from_full()?;
            let mut rest = &datagram[..];
            while !rest.is_empty() {
                let reply = NetlinkMessage::<RouteNetlinkMessage>::deserialize(rest).map_err(io::Error::other)?;
                rest = rest.get((reply.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
                match reply.payload {
                    _ if reply.header.sequence_number != self.sequence_number => {} // its request has failed early
                    NetlinkPayload::InnerMessage(reply) => replies.push(reply),
                    NetlinkPayload::Error(error) if !error.is_ack() => return Err(error.to_io()),
                    NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(replies),
                    _ => {}
                }
            }
        }
    }
}

fn address_message(interface: u32, subnet: Subnet) -> AddressMessage {
    let mut address = AddressMessage::default();
    address.header.family = if subnet.ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    address.header.index = interface;
    address.header.prefix_len = subnet.prefix;
    address.attributes = vec![AddressAttribute::Local(subnet.ip), AddressAttribute::Address(subnet.ip)];
    address
}
