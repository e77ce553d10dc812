//! 160-bit ids and the XOR distance between them.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use thiserror::Error;

use super::endpoint::Endpoint;

/// The 160-bit id of a node, an item or a torrent (BEP 5; Kademlia §2.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Id(pub [u8; Self::LEN]);

/// The distance between two ids: their XOR, read as a number (Kademlia §2.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Distance([u8; Id::LEN]);

impl Id {
    pub const LEN: usize = 20;

    pub fn distance(self, other: Self) -> Distance {
        Distance(std::array::from_fn(|at| self.0[at] ^ other.0[at]))
    }
}

impl Distance {
    /// Returns the first 64 bits, which are enough to compare the distances of nodes with random ids.
    pub fn high(self) -> u64 {
        u64::from_be_bytes(std::array::from_fn(|at| self.0[at]))
    }

    /// Returns the bit length of the distance: 0 for equal ids, 160 if their first bits differ.
    pub fn bits(self) -> u32 {
        let zeros = self.0.iter().position(|byte| *byte != 0);
        zeros.map_or(0, |at| 8 * (Id::LEN - at) as u32 - self.0[at].leading_zeros())
    }
}

/// BEP 42 binds the id of a node to its IP address, so that an attacker cannot choose a position in the network. The id's last byte and the
/// address together determine the id's first 21 bits. The other bits are arbitrary.
impl Id {
    /// Returns this id with the first 21 bits set as BEP 42 requires for `ip`.
    #[must_use]
    pub fn for_address(mut self, ip: IpAddr) -> Self {
        let [first, second, third, _] = self.address_crc(ip);
        (self.0[0], self.0[1], self.0[2]) = (first, second, third & 0xf8 | self.0[2] & 7);
        self
    }

    /// Returns true if this id is valid for a node at `ip`. Any id is valid at a local address, because many nodes reuse such addresses.
    pub fn fits(self, ip: IpAddr) -> bool {
        Endpoint::new(ip, 0).is_local() || self.for_address(ip) == self
    }

    /// Masks the address, combines it with the low three bits of the id's last byte, and returns the CRC-32C of the result.
    fn address_crc(self, ip: IpAddr) -> [u8; 4] {
        let salt = self.0[Self::LEN - 1] & 7;
        let crc = match ip.to_canonical() {
            IpAddr::V4(ip) => {
                let masked = ip.to_bits() & 0x030f_3fff | u32::from(salt) << 29;
                crc32c::crc32c(&masked.to_be_bytes())
            }
            IpAddr::V6(ip) => {
                let masked = (ip.to_bits() >> 64) as u64 & 0x0103_070f_1f3f_7fff | u64::from(salt) << 61;
                crc32c::crc32c(&masked.to_be_bytes())
            }
        };
        crc.to_be_bytes()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{0}' is not an id: an id has 40 hexadecimal digits")]
pub struct InvalidId(String);

impl FromStr for Id {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let explain = || InvalidId(text.chars().take(80).collect());
        if text.len() != 2 * Self::LEN || !text.is_ascii() {
            return Err(explain());
        }
        let mut id = Self::default();
        for (byte, digits) in id.0.iter_mut().zip(text.as_bytes().chunks(2)) {
            let digits = std::str::from_utf8(digits).map_err(|_| explain())?;
            let is_digit = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
            if !is_digit {
                return Err(explain());
            }
            *byte = u8::from_str_radix(digits, 16).map_err(|_| explain())?;
        }
        Ok(id)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for Distance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "2^{}", self.bits())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_is_xor_of_both_ids() {
        let id = |first: u8, last: u8| {
            let mut id = Id::default();
            id.0[0] = first;
            id.0[19] = last;
            id
        };
        let distance = |a: Id, b: Id| (a.distance(b).bits(), b.distance(a).bits());
        assert_eq!(distance(id(1, 7), id(1, 7)), (0, 0));
        assert_eq!(distance(id(0, 6), id(0, 7)), (1, 1));
        assert_eq!(distance(id(0x80, 0), id(0, 0)), (160, 160));
        assert!(id(0, 0).distance(id(0, 255)) < id(0, 0).distance(id(1, 0)));
    }

    #[test]
    fn node_id_is_valid_only_for_matching_ip_address() {
        let id: Id = "5fbfbff10c5d6a4ec8a88e4c6ab4c28b95eee401".parse().unwrap(); // the example from BEP 42
        let ip = "124.31.75.21".parse().unwrap();
        assert!(id.fits(ip) && id.fits("::ffff:124.31.75.21".parse().unwrap()) && id.fits("10.0.0.1".parse().unwrap()));
        assert!(!id.fits("124.31.75.22".parse().unwrap()) && !id.fits("2001:db8::1".parse().unwrap()));
        for (id, ip) in [
            ("077c858ae3a5c2e85e86256912782a81e5350935", "2001:db8:85a3:1234::3c"), // ids chosen by libtorrent 2.0.8
            ("29856309dd98d538828aaf6a4354021f09fe3c31", "2a02:1210:7abc:de00::3c"),
        ] {
            let id: Id = id.parse().unwrap();
            let ip: IpAddr = ip.parse().unwrap();
            assert!(id.fits(ip) && !Id([0; 20]).fits(ip), "{ip}");
        }
        let other = Id([0xff; 20]);
        assert!(!other.fits(ip) && other.for_address(ip).fits(ip));
        assert_eq!(other.for_address(ip).0[3..], other.0[3..]);
    }

    #[test]
    fn id_must_have_exactly_40_hex_digits() {
        let text = "5fbfbff10c5d6a4ec8a88e4c6ab4c28b95eee401";
        assert_eq!(text.parse::<Id>().unwrap().to_string(), text);
        for bad in ["", "5f", &text[1..], &format!("+{}", &text[1..]), &"é".repeat(20)] {
            assert!(bad.parse::<Id>().is_err(), "{bad}");
        }
    }
}
