//! Ids of devices, authors, events, contents and chunks, and the type for wall-clock times. All peers encode these values in the same way.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{0}' is not an id: an id has {1} digits from 0 to 9 and a to f")]
pub struct InvalidId(String, usize);

impl InvalidId {
    fn new(text: &str, digits: usize) -> Self {
        Self(text.chars().take(80).collect::<String>().escape_debug().to_string(), digits)
    }
}

/// Decodes exactly `N` pairs of hexadecimal digits. This function must be fast, because each line of a log has several ids.
fn decode_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    const VALUES: [u8; 256] = {
        let mut values = [u8::MAX; 256];
        let mut value = 0;
        while value < 16 {
            values[b"0123456789abcdef"[value] as usize] = value as u8;
            value += 1;
        }
        values
    };
    let mut bytes = [0; N];
    let mut all = 0;
    for (byte, pair) in bytes.iter_mut().zip(text.as_bytes().as_chunks::<2>().0) {
        let [high, low] = pair.map(|digit| VALUES[digit as usize]);
        *byte = high << 4 | low;
        all |= high | low;
    }
    (text.len() == 2 * N && all < 16).then_some(bytes)
}

pub(super) fn encode_hex(bytes: &[u8; 32]) -> [[u8; 2]; 32] {
    let digit = |value: u8| value + if value < 10 { b'0' } else { b'a' - 10 };
    let mut digits = [[0; 2]; 32];
    for (pair, byte) in digits.iter_mut().zip(bytes) {
        *pair = [digit(byte >> 4), digit(byte & 15)];
    }
    digits
}

const fn prefix(id: &[u8; 32]) -> u64 {
    u64::from_be_bytes(*id.first_chunk().expect("it has 32 bytes"))
}

/// Defines an id type of 32 bytes, which is written as 64 hexadecimal digits.
macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash)]
        pub struct $name(pub [u8; 32]);

        /// The order of the bytes. The first word nearly always decides, without a call of `memcmp`.
        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                prefix(&self.0).cmp(&prefix(&other.0)).then_with(|| self.0.cmp(&other.0))
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(str::from_utf8(encode_hex(&self.0).as_flattened()).expect("digits are ASCII"))
            }
        }

        /// Prints only the first eight digits, which are enough to distinguish a few ids.
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl FromStr for $name {
            type Err = InvalidId;

            fn from_str(text: &str) -> Result<Self, InvalidId> {
                decode_hex(text).map(Self).ok_or_else(|| InvalidId::new(text, 64))
            }
        }
    };
}

id! {
    /// The id of a device: its Ed25519 public key. The key signs the events of the device and authenticates its connections.
    DeviceId
}
id! {
    /// The id of an event: the BLAKE3 hash of its line in the log.
    EventId
}
id! {
    /// The id of the content of a file: the BLAKE3 hash of the concatenated ids of its chunks.
    ContentId
}
id! {
    /// The id of a page of a backup's listing: the BLAKE3 hash of its bytes.
    ListingId
}
id! {
    /// The id of a chunk: the BLAKE3 hash of its bytes.
    ChunkId
}

impl ContentId {
    /// Returns the first eight bytes, as a short key for a table.
    pub(crate) const fn prefix(&self) -> u64 {
        prefix(&self.0)
    }
}

/// The author of events: a device id plus a random number that identifies the directory on that device. A new, copied or restored directory
/// gets a new random number, so an author never uses a sequence number twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Author {
    pub device: DeviceId,
    /// A random number, chosen when the directory was created, copied or restored.
    pub incarnation: u64,
}

/// Prints the author as in the event log: the device id, a dot, and `incarnation` as 16 hexadecimal digits.
impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.device, self.incarnation)
    }
}

impl fmt::Debug for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}.{:04x}", self.device, self.incarnation >> 48)
    }
}

impl FromStr for Author {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let author = text.split_once('.').and_then(|(device, life)| {
            let device = DeviceId(decode_hex(device)?);
            let life = decode_hex(life)?;
            Some(Self { device, incarnation: u64::from_be_bytes(life) })
        });
        author.ok_or_else(|| InvalidId::new(text, 80))
    }
}

/// A wall-clock time in nanoseconds since the Unix epoch (UTC). Covers the years 1677 to 2262.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct WallTime(pub i64);
