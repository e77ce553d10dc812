//! Parses `IP[/PREFIX][@INTERFACE]`.

use std::net::IpAddr;
use std::str::FromStr;

use netbelt_os::address::Subnet;

const MAX_INTERFACE_NAME: usize = 15;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddressOption {
    pub(super) subnet: Subnet,
    pub(super) interface: Option<String>,
}

impl AddressOption {
    pub(crate) const fn ip(&self) -> IpAddr {
        self.subnet.ip
    }
}

impl FromStr for AddressOption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (subnet, interface) = text.split_once('@').map_or((text, None), |(subnet, name)| (subnet, Some(name)));
        let (ip, prefix) = subnet.split_once('/').map_or((subnet, None), |(ip, prefix)| (ip, Some(prefix)));
        let ip: IpAddr =
            ip.parse().map_err(|_| "write an IP address, such as 192.0.2.100/24 or 2001:db8::100/64@eth0")?;
        if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.to_canonical() != ip {
            return Err(format!("{ip} cannot move between machines: write the address that the clients use"));
        }
        let mut subnet = Subnet::of_host(ip);
        if let Some(prefix) = prefix {
            let bits = subnet.prefix;
            let prefix = prefix.parse().ok().filter(|prefix| (1..=bits).contains(prefix));
            subnet.prefix = prefix.ok_or_else(|| {
                format!("write a prefix length from 1 to {bits}, and an interface as in {ip}/24@eth0")
            })?;
        }
        if let IpAddr::V4(ip) = ip
            && subnet.prefix < 31
        {
            let host_bits = u32::MAX >> subnet.prefix;
            if [0, host_bits].contains(&(ip.to_bits() & host_bits)) {
                return Err(format!(
                    "{ip} is the address of the network, or its broadcast address: write that of a host"
                ));
            }
        }
        if interface.is_some_and(|name| !(1..=MAX_INTERFACE_NAME).contains(&name.len())) {
            return Err(format!(
                "write the name of an interface after @, with at most {MAX_INTERFACE_NAME} characters"
            ));
        }
        Ok(Self { subnet, interface: interface.map(str::to_owned) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_and_interface_are_optional() {
        for (text, ip, prefix, interface) in [
            ("192.0.2.100", "192.0.2.100", 32, None),
            ("192.0.2.100/24", "192.0.2.100", 24, None),
            ("2001:db8::100@eth0.7", "2001:db8::100", 128, Some("eth0.7")),
            ("2001:db8::100/64@eth0", "2001:db8::100", 64, Some("eth0")),
        ] {
            let subnet = Subnet { ip: ip.parse().unwrap(), prefix };
            assert_eq!(text.parse(), Ok(AddressOption { subnet, interface: interface.map(str::to_owned) }));
        }
    }

    #[test]
    fn unusable_address_is_rejected() {
        for text in [
            "",
            "www",
            "192.0.2.100/33",
            "192.0.2.100/0",
            "192.0.2.100@",
            "192.0.2.0/24",
            "192.0.2.255/24",
            "0.0.0.0",
            "::1",
            "::ffff:192.0.2.100",
        ] {
            assert!(text.parse::<AddressOption>().is_err(), "{text}");
        }
    }
}
