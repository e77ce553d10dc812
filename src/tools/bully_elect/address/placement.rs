//! Finds the interface of each floating address at the start, and rejects an address that this node cannot hold safely.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use netbelt_cli::Failure;
use netbelt_os::address::{Assignment, Network, Subnet};

use super::option::AddressOption;

/// The longest lifetime of a floating address. An address with a longer one belongs to the machine.
pub(super) const MAX_LIFETIME: Duration = Duration::from_secs(3);

pub(super) struct Floating {
    pub(super) subnet: Subnet,
    /// Not its index, which changes if the interface is created again.
    pub(super) interface: String,
}

pub(crate) struct Placement {
    pub(super) network: Network,
    pub(super) addresses: Vec<Floating>,
}

impl Placement {
    /// Call this on the thread that starts the check and the command.
    pub(crate) fn find(options: &[AddressOption]) -> Result<Self, Failure> {
        let mut network = Network::open().map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported => Failure::usage("--address works only on Linux"),
            io::ErrorKind::PermissionDenied => Failure::local(
                "--address needs the capabilities CAP_NET_ADMIN and CAP_NET_RAW: grant them, or run as root",
            ),
            _ => failure(&error),
        })?;
        network.withhold_capabilities().map_err(|error| failure(&error))?;
        let mut own = network.assignments().map_err(|error| failure(&error))?;
        own.retain(|assignment| assignment.lifetime > MAX_LIFETIME);
        let mut addresses: Vec<Floating> = Vec::new();
        for option in options {
            let ip = option.subnet.ip;
            if addresses.iter().any(|earlier| earlier.subnet.ip == ip) {
                return Err(Failure::usage(format!("--address names {ip} twice: remove one")));
            }
            addresses.push(place(&mut network, option, &own)?);
        }
        Ok(Self { network, addresses })
    }
}

fn place(network: &mut Network, option: &AddressOption, own: &[Assignment]) -> Result<Floating, Failure> {
    let ip = option.subnet.ip;
    if own.iter().any(|assignment| assignment.subnet.ip == ip) {
        return Err(Failure::local(format!(
            "this machine has {ip} as an address of its own, which would be lost: choose an unused address, or remove it from the interface"
        )));
    }
    let neighbours = own.iter().filter(|assignment| assignment.subnet.contains(ip));
    let in_subnet: BTreeSet<_> = neighbours.map(|assignment| assignment.interface).collect();
    let interface = match (&option.interface, in_subnet.first()) {
        (Some(name), _) => network.interface(name),
        (None, Some(index)) if in_subnet.len() == 1 => network.interface_at(*index),
        (None, first) => {
            let count = if first.is_some() { "several interfaces have" } else { "no interface has" };
            return Err(Failure::local(format!(
                "{count} an address in the network of {ip}: name one, as in --address {ip}@eth0"
            )));
        }
    };
    let interface = interface.map_err(|error| failure(&error))?.ok_or_else(|| {
        let name = option.interface.as_deref().unwrap_or_default();
        Failure::local(format!("there is no interface '{name}' for {ip}: 'ip link' lists them"))
    })?;
    // Linux removes the later addresses of a subnet with its first one, which the floating address could become.
    let subnet = if in_subnet.contains(&interface.index) { Subnet::of_host(ip) } else { option.subnet };
    Ok(Floating { subnet, interface: interface.name })
}

fn failure(error: &io::Error) -> Failure {
    Failure::local(format!("cannot use the network interfaces for --address: {error}"))
}
