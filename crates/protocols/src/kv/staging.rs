//! A restore through the log. Its parts are staged beside the keys, and no client sees them before the commit.
//!
//! Each request names its restore by a random id, and can be repeated. A restore that gets no further part expires on the lease clock.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use netbelt_wire::versions::MAX_SKIP;

use super::follow::Update;
use super::leases::{ATTACHMENT_MEMORY, LEASE_MEMORY, SavedLease};
use super::record::{Item, KEY_MEMORY, Record};
use super::rejection::Rejection;

/// How long a restore waits for its next request. A client retries for a minute.
const EXPIRY: Duration = Duration::from_secs(180);
/// Maximum size of an encoded part, which has room for the largest key and value.
const MAX_PART_BYTES: usize = MAX_STORED_VALUE_BYTES + MAX_KEY_BYTES + 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restore {
    /// Replaces an unfinished restore.
    Begin { id: u64, plan: Plan },
    /// `bytes` is an encoded [`Part`]. The parts are numbered from 0, and can arrive in any order.
    Part { id: u64, number: u64, bytes: Bytes },
    /// Gets `Reply::Restored`.
    Commit { id: u64, parts: u64 },
    /// Changes the store at once. It needs a session, so that a late copy does not undo the next update.
    Follow(Update),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    pub scope: Scope,
    /// The memory of all parts.
    pub memory: u64,
    /// The highest [rank](Ranks) of a version.
    pub ranks: u64,
    /// The restored versions follow this one, and the history ends. Only the logs of 0.3.0 have `None`, which gives all keys
    /// one new version in the history.
    pub skip_to: Option<u64>,
}

/// What a restore replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The store must have no key.
    Empty,
    /// The keys without a lease. A key with a lease can be a lock, so it stays as it is.
    Permanent,
    /// All keys and leases.
    All,
}

/// The records have [ranks](Ranks) instead of versions. A lease must not be in a later part than its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    pub leases: Vec<SavedLease>,
    pub items: Vec<Item>,
}

/// The result of a commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub written: u64,
    pub deleted: u64,
    /// Number of the store's keys that have stayed because of their lease.
    pub kept: u64,
}

/// Numbers the versions of a backup from 1. That keeps their order, and closes the gaps of earlier restores.
#[derive(Clone, Debug)]
pub struct Ranks(Vec<u64>);

impl Ranks {
    /// Takes `created` and the version of each record.
    pub fn of(mut versions: Vec<u64>) -> Self {
        versions.sort_unstable();
        versions.dedup();
        Self(versions)
    }

    pub const fn highest(&self) -> u64 {
        self.0.len() as u64
    }

    /// Replaces the versions of `record` with their ranks.
    pub fn renumber(&self, record: &mut Record) {
        for version in [&mut record.created, &mut record.current.version] {
            *version = self.0.partition_point(|other| other <= version) as u64;
        }
    }
}

/// Returns what a key counts against the limit of the store.
pub const fn memory_of_key(key_len: usize, value_len: usize, has_lease: bool) -> u64 {
    (KEY_MEMORY + key_len + value_len + if has_lease { ATTACHMENT_MEMORY + key_len } else { 0 }) as u64
}

pub const fn memory_of_leases(count: usize) -> u64 {
    (count * LEASE_MEMORY) as u64
}

impl Restore {
    pub(super) fn check(&self) -> Result<(), Rejection> {
        let is_valid = match self {
            Self::Begin { plan, .. } => plan.ranks <= u32::MAX.into() && plan.skip_to <= Some(MAX_SKIP),
            Self::Part { bytes, .. } => bytes.len() <= MAX_PART_BYTES,
            Self::Commit { .. } => true,
            Self::Follow(update) => update.is_valid(),
        };
        if is_valid { Ok(()) } else { Err(Rejection::BadRestore) }
    }
}

/// The latest restore of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Staging {
    #[default]
    None,
    Open(Staged),
    /// Answers a repeated commit.
    Committed(u64, Summary),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Staged {
    pub(super) id: u64,
    pub(super) plan: Plan,
    /// On the lease clock.
    pub(super) end: Duration,
    pub(super) parts: Parts,
}

/// Valid parts by their numbers. Each is encoded with its number, so that a snapshot can share it as a chunk. The encoding as a `Field`
/// has only the count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    pub(super) chunks: BTreeMap<u64, Bytes>,
    /// Exceeds the length of `chunks` only while a snapshot is read.
    pub(super) count: u64,
    pub(super) memory: u64,
    /// The total size of `chunks`.
    pub(super) bytes: u64,
}

impl Staging {
    pub(super) const fn is_of(&self, restore: u64) -> bool {
        matches!(*self, Self::Open(Staged { id, .. }) | Self::Committed(id, _) if id == restore)
    }

    pub(super) fn begin(id: u64, plan: Plan, clock: Duration) -> Self {
        Self::Open(Staged { id, plan, end: clock + EXPIRY, parts: Parts::default() })
    }

    pub(super) fn add(&mut self, id: u64, number: u64, bytes: &Bytes, clock: Duration) -> Result<(), Rejection> {
        if !self.is_of(id) {
            return Err(Rejection::NoRestore);
        }
        let Self::Open(Staged { plan, end, parts, .. }) = self else { return Ok(()) };
        if !parts.chunks.contains_key(&number) {
            parts.insert(plan, number, bytes).ok_or(Rejection::BadRestore)?;
            parts.count += 1;
        }
        *end = clock + EXPIRY;
        Ok(())
    }

    /// Returns the open restore if it has exactly this many parts.
    pub(super) fn take_whole(&mut self, parts: u64) -> Option<Staged> {
        let is_whole = self.open().is_some_and(|staged| {
            staged.parts.count == parts && staged.parts.chunks.last_key_value().is_none_or(|(last, _)| *last < parts)
        });
        match is_whole.then(|| std::mem::take(self))? {
            Self::Open(staged) => Some(staged),
            Self::None | Self::Committed(..) => None,
        }
    }

    pub(super) const fn open(&self) -> Option<&Staged> {
        if let Self::Open(staged) = self { Some(staged) } else { None }
    }

    /// Returns the parts as chunks of a snapshot.
    pub(super) fn chunks(&self) -> impl Iterator<Item = Bytes> {
        self.open().into_iter().flat_map(|staged| staged.parts.chunks.values().cloned())
    }

    /// Returns the size of the parts in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        self.open().map_or(0, |staged| staged.parts.bytes)
    }

    /// Returns true if a snapshot has announced further parts.
    pub(super) fn lacks_chunks(&self) -> bool {
        self.open().is_some_and(|staged| (staged.parts.chunks.len() as u64) < staged.parts.count)
    }
}
