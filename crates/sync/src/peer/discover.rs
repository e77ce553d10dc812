//! Discovery on the local network. Each peer periodically multicasts its port on every interface, including loopback.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ed25519_dalek::VerifyingKey;
use netbelt_base::backoff::Backoff;
use netbelt_base::helpers::or_never;
use netbelt_base::interfaces::{own_addresses, own_interfaces};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::if_nametoindex;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, sleep_until};

use super::connect::Connections;
use super::error::Error;
use crate::merge::DeviceId;
use crate::peer::beacon::Beacon;

/// IPv4 multicast group with organisation-local scope, which routers do not forward outside the organisation (RFC 2365).
const GROUP: Ipv4Addr = Ipv4Addr::new(239, 195, 110, 98);
/// IPv6 multicast group with link-local scope (RFC 4291, §2.7).
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff12, 0, 0, 0, 0, 0, 0x6e62, 0x7331);
const PORT: u16 = 27182;
/// Minimum and maximum interval between announcements. The interval starts short, so that peers connect quickly, and then doubles.
const ANNOUNCE_INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_millis(500)..=Duration::from_secs(20);
/// Time for which the peer with the larger id leaves it to the other peer to connect.
const SECOND_DIALLER_DELAY: Duration = Duration::from_secs(1);
/// An address counts as new if no announcement has come from it for this time, which is longer than the longest interval.
const ADDRESS_LIFETIME: Duration = Duration::from_secs(30);

pub(super) struct Group {
    v4: Option<UdpSocket>,
    v6: Option<UdpSocket>,
    /// The only interface to use, where the binding of a socket may not restrict multicast.
    only: Option<String>,
}

impl Group {
    /// Opens the multicast sockets on `interface`, or on all interfaces if it is `None`. Fails only if both IPv4 and IPv6 fail.
    pub(super) fn join(interface: Option<&str>) -> io::Result<Self> {
        let open = |domain: Domain, any: IpAddr| {
            let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
            if domain == Domain::IPV6 {
                socket.set_only_v6(true)?;
            }
            socket.set_reuse_address(true)?; // there may be other peers on this host
            socket.set_nonblocking(true)?;
            if !netbelt_os::has_linux_calls() {
                socket.set_reuse_port(true)?; // BSD also requires this for them
            }
            if let Some(name) = interface {
                netbelt_os::socket::bind_to_interface(&socket, name, domain == Domain::IPV6)?;
            }
            socket.bind(&SocketAddr::from((any, PORT)).into())?;
            UdpSocket::from_std(socket.into())
        };
        let v6 = open(Domain::IPV6, Ipv6Addr::UNSPECIFIED.into()).ok();
        let only = if netbelt_os::has_linux_calls() { None } else { interface.map(str::to_owned) };
        match open(Domain::IPV4, Ipv4Addr::UNSPECIFIED.into()) {
            Err(error) if v6.is_none() => Err(error),
            v4 => Ok(Self { v4: v4.ok(), v6, only }),
        }
    }

    /// Joins the groups and sends `packet` on every interface. The interfaces are listed on each call, because they can change.
    pub(super) async fn announce(&self, packet: &[u8]) {
        let addresses = self.only.as_deref().map_or_else(interfaces, addresses_of);
        let indices = self.only.as_deref().map_or_else(own_interfaces, |name| Vec::from_iter(if_nametoindex(name)));
        for address in addresses {
            let Some(socket) = &self.v4 else { break };
            let _ = socket.join_multicast_v4(GROUP, address); // fails if already joined, or if the interface cannot join
            if SockRef::from(socket).set_multicast_if_v4(&address).is_ok() {
                let _ = socket.send_to(packet, (GROUP, PORT)).await; // the interface may be down
            }
        }
        for index in indices {
            let Some(socket) = &self.v6 else { break };
            let _ = socket.join_multicast_v6(&GROUP_V6, index);
            if SockRef::from(socket).set_multicast_if_v6(index).is_ok() {
                let _ = socket.send_to(packet, (GROUP_V6, PORT)).await;
            }
        }
    }

    /// Waits for a packet, and returns its length and its sender.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> (usize, SocketAddr) {
        loop {
            tokio::select! {
                _ = or_never(self.v4.as_ref().map(UdpSocket::readable)) => {}
                _ = or_never(self.v6.as_ref().map(UdpSocket::readable)) => {}
            }
            // Ignore receive errors, because they only report that an earlier send failed.
            let sockets = [&self.v4, &self.v6].into_iter().flatten();
            if let Some(received) = sockets.filter_map(|socket| socket.try_recv_from(buffer).ok()).next() {
                return received;
            }
        }
    }
}

/// Announces that this peer listens on `port`, and connects to the peers that it discovers. When two peers discover each other, the peer
/// with the smaller id connects first. The other peer connects if that does not happen, because the first may hold a dead connection.
pub async fn discover(connections: Arc<Connections>, port: u16, interface: Option<&str>) -> io::Result<()> {
    let group = Group::join(interface)?;
    let mut pauses = Backoff::new(ANNOUNCE_INTERVALS);
    let mut next = Instant::now();
    let mut buffer = [0; 1500];
    let mut last_dialled = BTreeMap::new();
    let mut has_warned = false;
    let mut sightings = Sightings::default();
    let mut network_changes = connections.network_changes();
    let dial = |peer: DeviceId, addr: SocketAddr, delay: Duration| {
        let connections = Arc::clone(&connections);
        tokio::spawn(async move {
            sleep(delay).await;
            connections.connect_discovered(peer, addr).await;
        });
    };
    loop {
        tokio::select! {
            _ = network_changes.changed() => {
                pauses = Backoff::new(ANNOUNCE_INTERVALS);
                next = Instant::now();
                // A peer that has not noticed the change has no reason to announce itself soon.
                for (peer, addr) in &sightings.latest {
                    dial(*peer, *addr, Duration::ZERO);
                }
            }
            () = sleep_until(next) => {
                // Without a random number, 0 is a safe nonce. It reveals only that two packets come from the same device.
                group.announce(&beacon(&connections).announce(port, getrandom::u64().unwrap_or_default())).await;
                next = Instant::now() + pauses.next_pause();
            }
            (len, from) = group.receive(&mut buffer) => {
                let beacon = beacon(&connections);
                let Some((peer, at)) = beacon.recognise(&buffer[..len]) else { continue };
                let peer = DeviceId(peer);
                if peer == connections.home.id() {
                    let is_own = at == port && own_addresses().map_or(true, |own| own.contains(&from.ip()));
                    if !is_own && !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("{}", (connections.explain)(Error::IsDuplicated(with_port(from, at), connections.home.root.clone())));
                    }
                    continue;
                }
                let addr = with_port(from, at);
                let is_connected = connections.is_connected(peer);
                let is_first = connections.home.id() < peer;
                // Answer soon, so that the peer can connect to this device. A peer at a new address may have lost its connection.
                if sightings.record(peer, addr) || (!is_connected && !is_first) {
                    next = next.min(Instant::now() + *ANNOUNCE_INTERVALS.start());
                }
                // Skip duplicates, because each announcement arrives over both IPv4 and IPv6.
                if !is_connected && last_dialled.insert(peer, Instant::now()).is_none_or(|last| last.elapsed() >= *ANNOUNCE_INTERVALS.start() / 2) {
                    dial(peer, addr, if is_first { Duration::ZERO } else { SECOND_DIALLER_DELAY });
                }
            }
        }
    }
}

/// The addresses from which peers have announced themselves.
#[derive(Default)]
struct Sightings {
    latest: BTreeMap<DeviceId, SocketAddr>,
    recent: BTreeMap<(DeviceId, SocketAddr), Instant>,
}

impl Sightings {
    /// Records an announcement. Returns true if `addr` is a new address of `peer`.
    fn record(&mut self, peer: DeviceId, addr: SocketAddr) -> bool {
        self.latest.insert(peer, addr);
        self.recent.retain(|_, at| at.elapsed() < ADDRESS_LIFETIME);
        self.recent.insert((peer, addr), Instant::now()).is_none()
    }
}

/// Returns `host` with another port. Keeps the IPv6 scope id, which selects the interface.
pub(super) fn with_port(mut host: SocketAddr, port: u16) -> SocketAddr {
    host.set_port(port);
    host
}

fn beacon(connections: &Connections) -> Beacon {
    let trusted = connections.home.trusted().unwrap_or_default();
    // Include this device's own id among the recipients. A copy of this directory has the same id, so the copy can detect the duplicate.
    let ids = trusted.into_keys().chain([connections.home.id()]);
    let keys: Vec<_> = ids.filter_map(|id| VerifyingKey::from_bytes(&id.0).ok()).collect();
    Beacon::new(&connections.home.key, &keys)
}

fn interfaces() -> Vec<Ipv4Addr> {
    let addresses = own_addresses().unwrap_or_default().into_iter();
    let v4 = addresses.filter_map(|address| if let IpAddr::V4(address) = address { Some(address) } else { None });
    let mut all: Vec<_> = v4.chain([Ipv4Addr::LOCALHOST]).collect();
    all.sort_unstable();
    all.dedup();
    all
}

fn addresses_of(interface: &str) -> Vec<Ipv4Addr> {
    let entries = getifaddrs().into_iter().flatten().filter(|entry| entry.interface_name == interface);
    entries.filter_map(|entry| Some(entry.address?.as_sockaddr_in()?.ip())).collect()
}
