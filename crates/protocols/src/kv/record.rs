//! What the store has for one key.

use bytes::Bytes;

use super::command::Versioned;
use super::leases::LeaseId;

/// Memory of a key beyond its bytes and those of its value: its share of a half-full tree node, and three small allocations.
pub const KEY_MEMORY: usize = 320;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The value, and the version of the latest write.
    pub current: Versioned,
    /// Version of the write that created the key.
    pub created: u64,
    /// Number of writes since then, starting at 1.
    pub writes: u64,
    pub lease: Option<LeaseId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    pub key: Bytes,
    pub record: Record,
}

impl From<Versioned> for Record {
    fn from(current: Versioned) -> Self {
        Self { created: current.version, current, writes: 1, lease: None }
    }
}
