//! The default limit for the size of old versions, which applies only while the disk is short of space.

use std::io;

use crate::engine::Keep;
use crate::folder::FileSystem;

/// The value of `--max-size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaxSize {
    /// The option is missing. [`Keep::DEFAULT_BYTES`] applies while the disk is short of space.
    Default,
    Given(u64),
}

impl MaxSize {
    /// Stands for an option that names the default's number. Unlike a further field, this survives a run of an
    /// earlier release.
    const GIVEN_DEFAULT: u64 = Keep::DEFAULT_BYTES + 1;

    /// Reads the form that [`Keep::bytes`], files and messages have.
    pub const fn decode(bytes: u64) -> Self {
        match bytes {
            Keep::DEFAULT_BYTES => Self::Default,
            Self::GIVEN_DEFAULT => Self::Given(Keep::DEFAULT_BYTES),
            _ => Self::Given(bytes),
        }
    }

    pub const fn encode(self) -> u64 {
        match self {
            Self::Default => Keep::DEFAULT_BYTES,
            Self::Given(Keep::DEFAULT_BYTES) => Self::GIVEN_DEFAULT,
            Self::Given(bytes) => bytes,
        }
    }

    pub const fn given(self) -> Option<u64> {
        match self {
            Self::Default => None,
            Self::Given(bytes) => Some(bytes),
        }
    }
}

impl Keep {
    /// Stands for a missing `--max-size`, also in files and messages, where earlier releases have this value. Tests have small files.
    pub const DEFAULT_BYTES: u64 = if cfg!(test) { 1 << 20 } else { 10 << 30 };

    pub const fn max_size(self) -> MaxSize {
        MaxSize::decode(self.bytes)
    }

    /// Returns the size to which old versions of `stored` bytes must shrink. By default, only as many go as end a shortage of space.
    pub(crate) fn size_limit(self, disk: &impl FileSystem, stored: u64) -> io::Result<u64> {
        if self.max_size() != MaxSize::Default {
            return Ok(self.bytes);
        }
        Ok(stored.saturating_sub(shortfall(disk)?).max(Self::DEFAULT_BYTES))
    }
}

/// Returns the bytes that must be freed until the disk is not short of space.
pub(super) fn shortfall(disk: &impl FileSystem) -> io::Result<u64> {
    Ok((disk.capacity()? / 10).min(Keep::DEFAULT_BYTES).saturating_sub(disk.space()?))
}
