//! Batches, segmentation offload, and the options of ip(7) and ipv6(7).

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::cmsg_space;
use nix::libc::{in_addr, in_pktinfo, in6_pktinfo, timespec};
pub(super) use nix::sys::socket::sockopt::Ipv4RecvTtl;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, MultiHeaders, RecvMsg, SockaddrStorage, recvmmsg, sendmmsg, sendmsg,
    setsockopt, sockopt,
};
use rustix::net::sockopt as ip;
use socket2::Socket;
use tokio::net::UdpSocket;

use super::datagram::{Datagram, Destination, Details, Source, address};

pub(super) fn receive(
    socket: &UdpSocket,
    buffer: &mut [u8],
    slot_bytes: usize,
    batch: usize,
    details: Details,
    mut each: impl FnMut(Datagram<'_>),
) -> io::Result<usize> {
    // The message headers cannot be reused: the kernel overwrites their length fields, and the `nix` crate does not reset them.
    let control = match details {
        Details::None => None,
        Details::Time => Some(cmsg_space!(timespec)),
        Details::Destination => Some(cmsg_space!(timespec, in_pktinfo, in6_pktinfo)),
        Details::Header => Some(cmsg_space!(timespec, in_pktinfo, in6_pktinfo, i32, i32, i32, i32)),
    };
    let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(batch, control);
    let parts = buffer.chunks_mut(slot_bytes.max(1)).take(batch);
    let mut slices: Vec<_> = parts.map(|part| [IoSliceMut::new(&mut part[..slot_bytes])]).collect();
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
            other => read_header_field(&other, &mut datagram),
        }
    }
    datagram.to = v4.or(datagram.to);
    datagram
}

pub(super) fn read_header_field(control: &ControlMessageOwned, datagram: &mut Datagram<'_>) {
    match *control {
        ControlMessageOwned::Ipv4Ttl(hops) | ControlMessageOwned::Ipv6HopLimit(hops) => {
            datagram.hops = u8::try_from(hops).ok();
        }
        ControlMessageOwned::Ipv4Tos(class) => datagram.class = Some(class),
        ControlMessageOwned::Ipv6TClass(class) => datagram.class = u8::try_from(class).ok(),
        _ => {}
    }
}

pub(super) fn send_batch(
    socket: &UdpSocket,
    datagrams: &[[IoSlice<'_>; 1]],
    to: &[Option<SockaddrStorage>],
    from: Option<Destination>,
) -> nix::Result<usize> {
    let source = from.map(Destination::as_source);
    // The space must fit exactly, because the kernel rejects a larger buffer.
    let space = source.as_ref().map(|source| match source {
        Source::V4(_) => cmsg_space!(in_pktinfo),
        Source::V6(_) => cmsg_space!(in6_pktinfo),
    });
    let mut headers = MultiHeaders::preallocate(datagrams.len(), space);
    let control = source.as_ref().map(Source::control_message);
    sendmmsg(socket.as_raw_fd(), &mut headers, datagrams, to, control.as_slice(), MsgFlags::MSG_DONTWAIT)
        .map(Iterator::count)
}

pub(super) fn send_segments(
    socket: &UdpSocket,
    datagrams: &[&[u8]],
    size: u16,
    to: Option<&SockaddrStorage>,
) -> nix::Result<usize> {
    let slices: Vec<_> = datagrams.iter().map(|bytes| IoSlice::new(bytes)).collect();
    sendmsg(socket.as_raw_fd(), &slices, &[ControlMessage::UdpGsoSegments(&size)], MsgFlags::MSG_DONTWAIT, to)
}

const fn takes_v4(addr: SocketAddr) -> bool {
    addr.is_ipv4() || addr.ip().is_unspecified()
}

pub(super) fn ask_for_destinations(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    // A dual-stack socket also needs the IPv4 option IP_PKTINFO. No other option reports both the destination address and the local address
    // of an IPv4 datagram.
    if takes_v4(addr) {
        setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?;
    }
    if addr.is_ipv6() {
        setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    }
    Ok(())
}

pub(super) fn ask_for_headers(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    if takes_v4(addr) {
        setsockopt(socket, Ipv4RecvTtl, &true)?;
        setsockopt(socket, sockopt::IpRecvTos, &true)?;
    }
    if addr.is_ipv6() {
        setsockopt(socket, sockopt::Ipv6RecvHopLimit, &true)?;
        setsockopt(socket, sockopt::Ipv6RecvTClass, &true)?;
    }
    Ok(())
}

pub(super) fn share_port(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    // By default, Linux also delivers datagrams for groups that other processes on this machine have joined.
    if takes_v4(addr) {
        socket.set_multicast_all_v4(false)?;
    }
    if addr.is_ipv6() {
        socket.set_multicast_all_v6(false)?;
    }
    Ok(())
}

pub(super) fn forbid_fragments(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    let set = match addr {
        SocketAddr::V4(_) => ip::set_ip_mtu_discover(socket, ip::Ipv4PathMtuDiscovery::DO),
        SocketAddr::V6(_) => ip::set_ipv6_mtu_discover(socket, ip::Ipv6PathMtuDiscovery::DO),
    };
    set.map_err(io::Error::from)
}

pub(super) fn prepare_sender(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    // Enable IP_RECVERR (ip(7)). By default, the kernel reports only the ICMP error for a closed port, and discards errors such as
    // "host unreachable" or "no route".
    let keep_errors = match addr {
        SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4RecvErr, &true),
        SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvErr, &true),
    };
    keep_errors.map_err(io::Error::from)
}

pub(super) fn discard_errors(socket: &UdpSocket) {
    const MOST: usize = 4096;
    for _ in 0..MOST {
        if nix::sys::socket::recv(socket.as_raw_fd(), &mut [], MsgFlags::MSG_ERRQUEUE).is_err() {
            break;
        }
    }
}

pub(super) fn path_mtu(socket: &UdpSocket) -> Option<usize> {
    let mtu = match socket.peer_addr().ok()? {
        SocketAddr::V4(_) => ip::ip_mtu(socket),
        SocketAddr::V6(_) => ip::ipv6_mtu(socket),
    };
    mtu.ok().map(|mtu| mtu as usize)
}
