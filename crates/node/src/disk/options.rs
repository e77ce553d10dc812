//! Configuration of a log.

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Size in bytes of new segments: a multiple of 8 between [`Options::MIN_SEGMENT_BYTES`] and [`Options::MAX_SEGMENT_BYTES`]. Existing
    /// segments keep their size.
    pub segment_bytes: u64,
    /// An unpredictable number that is generated at each start and mixed into every checksum. It prevents a client from crafting a value
    /// that looks like a valid log frame.
    pub salt: u64,
}

impl Options {
    /// At this size, even a slow disk preallocates a segment in a fraction of a second, and a log still needs only a few files.
    pub const DEFAULT_SEGMENT_BYTES: u64 = 16 << 20;
    /// The smallest segment has space for its header and for one frame with a few small records.
    pub const MIN_SEGMENT_BYTES: u64 = 256;
    /// Recovery reads a whole segment into memory. This limit keeps a damaged size field from causing an allocation above 1 GiB.
    pub const MAX_SEGMENT_BYTES: u64 = 1 << 30;

    pub fn new(salt: u64) -> Options {
        Options { segment_bytes: Options::DEFAULT_SEGMENT_BYTES, salt }
    }

    pub(super) fn is_valid_segment_size(segment_bytes: u64) -> bool {
        (Options::MIN_SEGMENT_BYTES..=Options::MAX_SEGMENT_BYTES).contains(&segment_bytes)
            && segment_bytes.is_multiple_of(8)
    }
}
