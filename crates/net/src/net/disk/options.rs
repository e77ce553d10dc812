//! Configuration of a log.

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Size in bytes of new segments: a multiple of 8 between [`Options::MIN_SEGMENT_BYTES`] and [`Options::MAX_SEGMENT_BYTES`]. Existing
    /// segments keep their size.
    pub segment_bytes: u64,
    /// An unpredictable number, generated at each start. It is part of every checksum, so a client cannot store a value that looks like a
    /// valid frame.
    pub salt: u64,
}

impl Options {
    /// Small enough that even a slow disk preallocates a segment in a fraction of a second. Large enough that a log needs few files.
    pub const DEFAULT_SEGMENT_BYTES: u64 = 16 << 20;
    /// Enough for the segment header and one frame with a few small records.
    pub const MIN_SEGMENT_BYTES: u64 = 256;
    /// Recovery holds one segment in memory. The limit of 1 GiB stops a damaged header from causing a larger allocation.
    pub const MAX_SEGMENT_BYTES: u64 = 1 << 30;

    pub fn new(salt: u64) -> Options {
        Options { segment_bytes: Options::DEFAULT_SEGMENT_BYTES, salt }
    }

    pub(super) fn is_valid_segment_size(segment_bytes: u64) -> bool {
        (Options::MIN_SEGMENT_BYTES..=Options::MAX_SEGMENT_BYTES).contains(&segment_bytes)
            && segment_bytes.is_multiple_of(8)
    }
}
