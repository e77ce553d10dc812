//! A header with a sequence number and the send time, from which a listener can detect lost datagrams.
//!
//! A run is one sender's series of numbered datagrams. The header has 48 bytes and precedes any padding. It has these fields, with all
//! numbers in network byte order:
//!
//! | bytes | content |
//! |---|---|
//! | 0 to 6 | `NBSTAMP` |
//! | 7 | 1 for a datagram of a run, 2 for the end marker |
//! | 8 to 15 | random id of the run |
//! | 16 to 23 | sequence number, starting at 1; in the end marker, the number of datagrams sent |
//! | 24 to 31 | send time in nanoseconds since 1970 |
//! | 32 to 39 | send time in nanoseconds since the start of the run, from a monotonic clock |
//! | 40 to 47 | the [mark](Machine::mark) of the sending machine, or 0 if it has none |

use std::time::Duration;

use netbelt_base::helpers::nanoseconds;

pub const STAMP_BYTES: usize = 48;
const MAGIC: &[u8; 7] = b"NBSTAMP";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// True if this datagram marks the end of the sender's series of datagrams. The sender sends this marker several times.
    pub is_end: bool,
    pub run: u64,
    /// Sequence number, starting at 1. If `is_end` is true, this field holds the total number of datagrams sent instead.
    pub number: u64,
    /// Unix time at which the datagram was sent.
    pub at: Duration,
    /// Time from the start of sending until this datagram was sent.
    pub since: Duration,
    /// A hash that identifies the sending computer, see `Machine::mark`.
    pub machine: Option<u64>,
}

impl Stamp {
    pub fn bytes(&self) -> [u8; STAMP_BYTES] {
        let mut bytes = [0; STAMP_BYTES];
        bytes[..7].copy_from_slice(MAGIC);
        bytes[7] = if self.is_end { 2 } else { 1 };
        let fields =
            [self.run, self.number, nanoseconds(self.at), nanoseconds(self.since), self.machine.unwrap_or_default()];
        for (slot, field) in bytes[8..].as_chunks_mut().0.iter_mut().zip(fields) {
            *slot = field.to_be_bytes();
        }
        bytes
    }

    /// Decodes the header at the start of `datagram`. Returns `None` if there is no valid header.
    pub fn read(datagram: &[u8]) -> Option<Self> {
        let header: &[u8; STAMP_BYTES] = datagram.first_chunk()?;
        let is_end = match header.strip_prefix(MAGIC)?[0] {
            1 => false,
            2 => true,
            _ => return None,
        };
        let field = |number: usize| {
            let bytes = header[8 * number..].first_chunk().expect("the header has six fields");
            u64::from_be_bytes(*bytes)
        };
        let stamp = Self {
            is_end,
            run: field(1),
            number: field(2),
            at: Duration::from_nanos(field(3)),
            since: Duration::from_nanos(field(4)),
            machine: Some(field(5)).filter(|mark| *mark != 0),
        };
        (is_end || stamp.number > 0).then_some(stamp)
    }
}

/// The identity of this computer. A receiver compares the send time with its own clock only if the sender runs on the same computer.
#[derive(Debug)]
pub struct Machine {
    /// The random id that the system generates at boot. All containers on a computer see the same id.
    boot_id: Option<Vec<u8>>,
}

impl Machine {
    pub fn here() -> Self {
        Self { boot_id: netbelt_os::machine::boot_id() }
    }

    #[cfg(test)]
    pub(crate) fn example() -> Self {
        Self { boot_id: Some(b"example".to_vec()) }
    }

    /// Returns a hash of the boot id and `run`. A receiver uses the hash to recognise a sender on the same computer. `run` is random
    /// for each sender, so the hash cannot be used to track the computer.
    pub fn mark(&self, run: u64) -> Option<u64> {
        let hash = blake3::Hasher::new().update(self.boot_id.as_ref()?).update(&run.to_be_bytes()).finalize();
        let mark = u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"));
        Some(mark.max(1)) // in the header, 0 means "no hash"
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn header_has_documented_layout() {
        let stamp = Stamp {
            is_end: false,
            run: 0x0102_0304_0506_0708,
            number: 9,
            at: Duration::new(1, 1),
            since: Duration::from_nanos(10),
            machine: None,
        };
        let mut expected = b"NBSTAMP\x01\x01\x02\x03\x04\x05\x06\x07\x08".to_vec();
        for number in [9, 1_000_000_001, 10, 0_u64] {
            expected.extend(number.to_be_bytes());
        }
        assert_eq!(stamp.bytes()[..], expected);
        assert_eq!(Stamp::read(&[&expected[..], b"..."].concat()), Some(stamp));
        assert_eq!(Stamp { is_end: true, ..stamp }.bytes()[7], 2);
    }

    #[test]
    fn short_or_invalid_header_is_rejected() {
        let stamp =
            Stamp { is_end: false, run: 1, number: 1, at: Duration::ZERO, since: Duration::ZERO, machine: Some(1) };
        let whole = stamp.bytes();
        assert_eq!(Stamp::read(&whole), Some(stamp));
        assert_eq!(Stamp::read(&whole[..STAMP_BYTES - 1]), None);
        for (offset, byte) in [(0, b'n'), (6, b'Q'), (7, 0), (7, 3), (23, 0)] {
            let mut other = whole;
            other[offset] = byte;
            assert_eq!(Stamp::read(&other), None, "{offset}");
        }
    }

    #[test]
    fn computer_hash_is_stable_until_run_id_changes() {
        assert!(Machine::here().mark(1).is_some() || netbelt_os::is_portable());
        assert_eq!(Machine::here().mark(1), Machine::here().mark(1));
        let local = Machine::example();
        assert_ne!(local.mark(1), local.mark(2));
        assert_eq!(Machine { boot_id: None }.mark(1), None);
    }

    proptest! {
        #[test]
        fn header_round_trips(is_end: bool, run: u64, number in 1..u64::MAX, at: u64, since: u64, mark: u64) {
            let at = Duration::from_nanos(at);
            let since = Duration::from_nanos(since);
            let stamp = Stamp { is_end, run, number, at, since, machine: Some(mark).filter(|mark| *mark != 0) };
            prop_assert_eq!(Stamp::read(&stamp.bytes()), Some(stamp));
        }
    }
}
