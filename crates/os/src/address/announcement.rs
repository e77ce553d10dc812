//! Tells the neighbours where an address is: by a gratuitous ARP request (RFC 5227), or a neighbour advertisement (RFC 4861).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::os::fd::{AsRawFd, OwnedFd};
use std::{fs, io};

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, sendto, socket};
use socket2::{Domain, Protocol, Socket, Type};

use super::types::Interface;

const BROADCAST: [u8; 6] = [0xff; 6];
/// The frame's type, and the header of a request for an IPv4 address on Ethernet.
const ARP_REQUEST: [u8; 10] = [0x08, 0x06, 0, 1, 0x08, 0x00, 6, 4, 0, 1];

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
const ROUTER: u8 = 0x80;
const OVERRIDE: u8 = 0x20;
/// The type of the option, and its length in units of 8 bytes.
const TARGET_LINK_ADDRESS: [u8; 2] = [2, 1];

pub(super) struct Announcer {
    /// It has no protocol, and so receives nothing.
    frames: OwnedFd,
}

impl Announcer {
    pub(super) fn open() -> io::Result<Self> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        Ok(Self { frames: socket(AddressFamily::Packet, SockType::Raw, flags, None)? })
    }

    pub(super) fn announce(&self, interface: &Interface, ip: IpAddr) -> io::Result<()> {
        match (interface.mac, ip) {
            (None, _) => Ok(()),
            (Some(mac), IpAddr::V4(ip)) => self.send_arp(interface, mac, ip),
            (Some(mac), IpAddr::V6(ip)) => advertise(interface, mac, ip),
        }
    }

    fn send_arp(&self, interface: &Interface, mac: [u8; 6], ip: Ipv4Addr) -> io::Result<()> {
        // nix has no constructor for the address of a link.
        let mut links = getifaddrs()?.filter_map(|entry| entry.address?.as_link_addr().copied());
        let link = links.find(|link| link.ifindex() == interface.index as usize).ok_or(io::ErrorKind::NotFound)?;
        let frame = [&BROADCAST[..], &mac, &ARP_REQUEST, &mac, &ip.octets(), &[0; 6], &ip.octets()].concat();
        sendto(self.frames.as_raw_fd(), &frame, &link, MsgFlags::empty())?;
        Ok(())
    }
}

fn advertise(interface: &Interface, mac: [u8; 6], ip: Ipv6Addr) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV6, Type::RAW.nonblocking(), Some(Protocol::ICMPV6))?;
    socket.set_multicast_hops_v6(255)?; // receivers drop any other value
    socket.set_multicast_loop_v6(false)?;
    // The interface's own addresses are unusable for a second after its carrier returns.
    socket.bind(&SocketAddrV6::new(ip, 0, 0, interface.index).into())?;
    // Without this flag, a host would stop using the address as its gateway.
    let forwarding = fs::read(format!("/proc/sys/net/ipv6/conf/{}/forwarding", interface.name));
    let flags = if forwarding.is_ok_and(|value| !value.starts_with(b"0")) { OVERRIDE | ROUTER } else { OVERRIDE };
    let header = [NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0]; // the kernel fills in the checksum
    let message = [&header[..], &ip.octets(), &TARGET_LINK_ADDRESS, &mac].concat();
    socket.send_to(&message, &SocketAddrV6::new(ALL_NODES, 0, 0, interface.index).into())?;
    Ok(())
}
