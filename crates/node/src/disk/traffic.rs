//! Decides whether the next segment is filled with zeros.
//!
//! Zeros double the bytes that a log writes. Without them, a frame that reaches new blocks changes metadata, which costs a second flush on
//! a file system with a journal. The log omits the zeros only after a segment of large frames, or of a snapshot that no client waited for.

/// The mean size of the frames of clients from which zeros are omitted.
const LARGE_FRAME: u64 = 64 << 10;
/// Zeros stay if most frames of clients are smaller than this, whatever their mean.
const SMALL_FRAME: u64 = 16 << 10;
/// The load has changed at this [`Traffic::small_score`], which 16 frames in a row reach.
const CHANGED: u32 = 32;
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
    small_frames: u64,
    /// Rises with each frame of clients that is not large, and falls with the frames of a snapshot.
    small_score: u32,
}

impl Traffic {
    pub(super) fn on_frame(&mut self, bytes: u64, bulk_bytes: u64) {
        let of_clients = bytes - bulk_bytes;
        self.bytes += bytes;
        self.client_frames += u64::from(of_clients > 0);
        self.client_bytes += of_clients;
        self.small_frames += u64::from((1..SMALL_FRAME).contains(&of_clients));
        self.small_score = match of_clients {
            0 => self.small_score.saturating_sub(1),
            1..LARGE_FRAME => (self.small_score + 2).min(2 * CHANGED),
            LARGE_FRAME.. => 0,
        };
    }

    pub(super) fn next_fill(&mut self, segment_bytes: u64) -> Fill {
        let is_large = self.bytes >= segment_bytes / 4
            && self.client_bytes >= self.client_frames * LARGE_FRAME
            && self.small_frames <= self.client_frames / 2;
        *self = Self { small_score: self.small_score, ..Self::default() };
        if is_large { Fill::Allocate } else { Fill::Zeros }
    }

    /// Returns the number of zeros to write after a frame that reaches unwritten blocks.
    pub(super) const fn zeros_ahead(&self) -> u64 {
        if self.small_score >= CHANGED { ZEROS_AHEAD } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_omitted_only_if_no_small_write_waits() {
        let segment = 16 << 20;
        let chunk = 256 << 10;
        let cases: [(&str, &[(u64, u64)], _); 7] = [
            ("small writes", &[(16 << 10, 0)], Fill::Zeros),
            ("large writes", &[(200 << 10, 0), (5 << 10, 0)], Fill::Allocate),
            ("mostly small writes", &[(1 << 20, 0), (2000, 0), (2000, 0)], Fill::Zeros),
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

    #[test]
    fn zeros_ahead_follow_small_writes_also_during_a_snapshot() {
        let mut traffic = Traffic::default();
        let chunk = 256 << 10;
        let mut after = |frames: &[(u64, u64)]| {
            for (bytes, bulk_bytes) in frames.iter().cycle().take(100) {
                traffic.on_frame(*bytes, *bulk_bytes);
            }
            traffic.zeros_ahead()
        };
        assert_eq!(after(&[(chunk, chunk), (300, 0)]), ZEROS_AHEAD);
        assert_eq!(after(&[(chunk, chunk)]), 0);
        assert_eq!(after(&[(300, 0)]), ZEROS_AHEAD);
        assert_eq!(after(&[(300, 0), (chunk, 0)]), 0);
    }
}
