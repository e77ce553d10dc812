//! The default limit for the size of old versions, which applies only while the disk is short of space.

use std::io;

use crate::engine::Keep;
use crate::folder::FileSystem;

impl Keep {
    /// Stands for a missing `--max-size`, also in files and messages, where earlier releases have this value. Tests have small files.
    pub const DEFAULT_BYTES: u64 = if cfg!(test) { 1 << 20 } else { 10 << 30 };

    /// Returns the size to which old versions of `stored` bytes must shrink. By default, only as many go as end a shortage of space.
    pub(crate) fn size_limit(self, disk: &impl FileSystem, stored: u64) -> io::Result<u64> {
        if self.bytes != Self::DEFAULT_BYTES {
            return Ok(self.bytes);
        }
        Ok(stored.saturating_sub(shortfall(disk)?).max(Self::DEFAULT_BYTES))
    }
}

/// Returns the bytes that must be freed until the disk is not short of space.
pub(super) fn shortfall(disk: &impl FileSystem) -> io::Result<u64> {
    Ok((disk.capacity()? / 10).min(Keep::DEFAULT_BYTES).saturating_sub(disk.space()?))
}
