//! Requests to make room on a full disk.

use std::time::Duration;

use netbelt_protocols::protocol::Time;

/// Minimum interval between two attempts to make room.
const INTERVAL: Duration = Duration::from_secs(5);
/// Room for the log and the index, in addition to a file.
const MARGIN: u64 = 1 << 20;

/// The smaller of two requests is served first, because it removes fewer old versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shortage {
    /// A write has failed.
    Unknown,
    /// A file needs this many more bytes than are free.
    Bytes(u64),
}

impl Shortage {
    /// Returns how many of `stored` bytes of old versions can stay. Returns `None` if removing all of them would not make enough room.
    pub(super) fn bytes_to_keep(self, stored: u64) -> Option<u64> {
        match self {
            Self::Unknown => Some(stored / 2),
            Self::Bytes(bytes) => Some(stored.checked_sub(bytes)?.saturating_sub(MARGIN)),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Space {
    shortage: Option<Shortage>,
    next_at: Time,
}

impl Space {
    pub(super) fn request(&mut self, shortage: Shortage) {
        self.shortage = Some(self.shortage.map_or(shortage, |before| before.min(shortage)));
    }

    /// Returns the request, unless the last attempt was recent. A dropped request comes again with the next retry of its path.
    pub(super) fn take_request(&mut self, now: Time) -> Option<Shortage> {
        self.shortage.take().filter(|_| now >= self.next_at).inspect(|_| self.next_at = now + INTERVAL)
    }
}
