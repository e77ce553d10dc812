//! What the source knows about one name that is no directory.

use std::io;

use netbelt_os::folder::Status;
use rustix::fs::FileType;

use crate::backup::catalog::Entry;
use crate::backup::catalog::encoding::{Input, invalid, put_bytes, put_number};
use crate::folder::identity;
use crate::merge::WallTime;

/// The kernel's clock for timestamps lags by up to this many nanoseconds.
pub(super) const TICK: i64 = 20_000_000;
/// The coarsest file systems round their timestamps to this many nanoseconds.
const COARSE_TICK: i64 = 2_000_000_000;

const IS_FILE: u8 = 1;
const HAS_BIRTH_TIME: u8 = 2;
const HAS_ENTRY: u8 = 4;
const IS_RACY: u8 = 8;

/// Any change of a file, its owner or its attributes changes its stamp.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) identity: u64,
    /// Without it, a new file can have the identity of a removed one.
    pub(super) has_birth_time: bool,
    pub(super) is_file: bool,
    pub(super) mode: u32,
    pub(super) links: u64,
    pub(super) size: u64,
    pub(super) mtime: WallTime,
    pub(super) ctime: WallTime,
}

impl Stamp {
    pub(super) fn of(status: &Status) -> Self {
        Self {
            identity: identity(status),
            has_birth_time: status.born.is_some(),
            is_file: status.kind == FileType::RegularFile,
            mode: status.mode,
            links: status.links,
            size: status.size,
            mtime: WallTime(status.mtime),
            ctime: WallTime(status.ctime),
        }
    }

    /// Returns true if this looks like a fresh copy of the file that had the stamp `before`.
    pub(super) fn is_copy_of(&self, before: &Self) -> bool {
        let may_be_new = !self.has_birth_time && self.ctime != before.ctime && self.links == before.links;
        self.is_file && self.size == before.size && (self.identity != before.identity || may_be_new)
    }
}

/// Returns true if each change after `now` gets a later ctime than `ctime`.
pub(super) const fn is_settled(ctime: i64, now: WallTime) -> bool {
    let tick = if ctime % 1_000_000_000 == 0 { COARSE_TICK } else { TICK };
    ctime <= now.0.saturating_sub(tick)
}

#[derive(Clone)]
pub(super) struct Item {
    pub(super) name: Box<[u8]>,
    pub(super) stamp: Stamp,
    /// What the file was while it had this stamp. `None` until it is read.
    pub(super) entry: Option<Entry>,
    /// True if the file may change without a new stamp, so that the next listing must read it again.
    pub(super) is_racy: bool,
}

impl Item {
    fn encode_stamp(&self, further_flags: u8, out: &mut Vec<u8>) {
        let Stamp { identity, has_birth_time, is_file, mode, links, size, mtime, ctime } = self.stamp;
        put_bytes(out, &self.name);
        out.push(further_flags | flag(is_file, IS_FILE) | flag(has_birth_time, HAS_BIRTH_TIME));
        out.extend_from_slice(&identity.to_le_bytes());
        put_number(out, mode.into());
        put_number(out, links);
        put_number(out, size);
        out.extend_from_slice(&mtime.0.to_le_bytes());
        out.extend_from_slice(&ctime.0.to_le_bytes());
    }

    fn decode(input: &mut Input<'_>) -> io::Result<Self> {
        let name: Box<[u8]> = input.bytes()?.into();
        let flags = input.byte()?;
        let stamp = Stamp {
            identity: u64::from_le_bytes(input.array()?),
            has_birth_time: flags & HAS_BIRTH_TIME != 0,
            is_file: flags & IS_FILE != 0,
            mode: input.number()?,
            links: input.number()?,
            size: input.number()?,
            mtime: WallTime(i64::from_le_bytes(input.array()?)),
            ctime: WallTime(i64::from_le_bytes(input.array()?)),
        };
        let entry = if flags & HAS_ENTRY != 0 { Some(Entry::decode(input)?) } else { None };
        if entry.as_ref().is_some_and(|entry| entry.name != name || entry.listing().is_some()) {
            return Err(invalid("entry"));
        }
        Ok(Self { name, stamp, entry, is_racy: flags & IS_RACY != 0 })
    }
}

const fn flag(is_set: bool, bit: u8) -> u8 {
    if is_set { bit } else { 0 }
}

pub(super) fn encode(items: &[Item]) -> Vec<u8> {
    let mut out = Vec::with_capacity(items.len() * 112);
    for item in items {
        item.encode_stamp(flag(item.entry.is_some(), HAS_ENTRY) | flag(item.is_racy, IS_RACY), &mut out);
        if let Some(entry) = &item.entry {
            entry.encode(&mut out);
        }
    }
    out
}

pub(super) fn decode(bytes: &[u8]) -> io::Result<Vec<Item>> {
    let mut input = Input(bytes);
    let mut items = Vec::new();
    while !input.is_empty() {
        items.push(Item::decode(&mut input)?);
    }
    Ok(items)
}

pub(super) type Fingerprint = [u8; 16];

pub(super) fn short_hash(bytes: &[u8]) -> Fingerprint {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Covers the names and stamps. Racy items make it differ from that of any new listing.
pub(super) fn fingerprint(items: &[Item]) -> Fingerprint {
    let mut out = Vec::with_capacity(items.len() * 48);
    for item in items {
        item.encode_stamp(flag(item.is_racy, IS_RACY), &mut out);
    }
    short_hash(&out)
}
