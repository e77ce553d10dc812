//! Decides whether the next segment is filled with zeros.
//!
//! Zeros double the bytes that a log writes. Without them, a frame that reaches new blocks changes metadata, which costs a second flush on
//! a file system with a journal. The log omits the zeros only after a segment of large frames, or of a snapshot that no client waited for.

/// The mean size of the frames of clients from which zeros are omitted.
const LARGE_FRAME: u64 = 64 << 10;
/// After this many small frames in a row, the load has changed.
const SMALL_STREAK: u32 = 16;
/// Small frames then write this many zeros ahead, if their segment has none.
const ZEROS_AHEAD: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fill {
    Zeros,
    /// Allocates the blocks without writing them, if the file system can.
    Allocate,
}

/// The frames since the last decision.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    bytes: u64,
    /// The frames that a client has waited for, and their bytes without those of a snapshot.
    client_frames: u64,
    client_bytes: u64,
    small_streak: u32,
}

impl Traffic {
    pub(super) fn on_frame(&mut self, bytes: u64, bulk_bytes: u64) {
        self.bytes += bytes;
        self.client_frames += u64::from(bytes > bulk_bytes);
        self.client_bytes += bytes - bulk_bytes;
        self.small_streak = if bytes < LARGE_FRAME { self.small_streak.saturating_add(1) } else { 0 };
    }

    pub(super) fn next_fill(&mut self, segment_bytes: u64) -> Fill {
        let is_large = self.bytes >= segment_bytes / 4 && self.client_bytes >= self.client_frames * LARGE_FRAME;
        *self = Self { small_streak: self.small_streak, ..Self::default() };
        if is_large { Fill::Allocate } else { Fill::Zeros }
    }

    /// Returns the number of zeros to write after a frame that reaches unwritten blocks.
    pub(super) const fn zeros_ahead(&self) -> u64 {
        if self.small_streak >= SMALL_STREAK { ZEROS_AHEAD } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_omitted_only_if_no_small_write_waits() {
        let (segment, chunk) = (16 << 20, 256 << 10);
        let cases: [(&str, &[(u64, u64)], _); 6] = [
            ("small writes", &[(16 << 10, 0)], Fill::Zeros),
            ("large writes", &[(200 << 10, 0), (5 << 10, 0)], Fill::Allocate),
            ("a snapshot", &[(chunk, chunk)], Fill::Allocate),
            ("large writes beside a snapshot", &[(chunk, chunk), (64 << 10, 0)], Fill::Allocate),
            ("small writes beside a snapshot", &[(chunk, chunk), (300, 0)], Fill::Zeros),
            ("small writes in a snapshot's frames", &[(chunk + 300, chunk)], Fill::Zeros),
        ];
        for (name, frames, expected) in cases {
            let mut traffic = Traffic::default();
            for (bytes, bulk_bytes) in frames.iter().cycle().take(1024) {
                traffic.on_frame(*bytes, *bulk_bytes);
            }
            assert_eq!(traffic.next_fill(segment), expected, "{name}");
            assert_eq!(traffic.next_fill(segment), Fill::Zeros, "{name}: without enough frames to tell");
        }
    }
}
