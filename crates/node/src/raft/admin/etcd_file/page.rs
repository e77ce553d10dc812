//! The pages of a bbolt database. Numbers are little-endian.
//!
//! | part | fields, with their bytes |
//! |---|---|
//! | header of a page | id (8), kind (2), number of elements (2), number of further pages that it occupies (4) |
//! | element of a branch | distance to its key (4), length of the key (4), id of the child (8) |
//! | element of a leaf | flags (4), distance to its key (4), length of the key (4), length of the value after the key (4) |
//! | value of a bucket | id of its root (8), a counter (8), and its only leaf if that id is 0 |
//! | pages 0 and 1 | a header and a [`Meta`] |

use std::fs::File;
use std::os::unix::fs::FileExt;

use bytes::{Buf, BufMut};

pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;
pub(super) const META_BYTES: usize = 64;

pub(super) const BRANCH: u16 = 1;
pub(super) const LEAF: u16 = 2;
pub(super) const META: u16 = 4;
/// The flag of an element whose value is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

/// The transaction in the newer meta page of a file that netbelt has written. Each program that writes to the file raises it.
pub(super) const LAST_OWN_TRANSACTION: u64 = 1;

const MAGIC: u32 = 0xed0c_daed;
const FORMAT: u32 = 2;
/// In place of the page of the free list. bbolt then finds the free pages itself.
const NO_FREE_LIST: u64 = u64::MAX;

/// Returns true if `file` starts like a bbolt database.
pub fn is_database(file: &File) -> bool {
    let mut magic = [0; 4];
    file.read_exact_at(&mut magic, HEADER_BYTES as u64).is_ok() && magic == MAGIC.to_le_bytes()
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) id: u64,
    pub(super) kind: u16,
    pub(super) elements: u16,
    pub(super) overflow: u32,
}

impl Header {
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let mut from = page.get(..HEADER_BYTES)?;
        Some(Self {
            id: from.get_u64_le(),
            kind: from.get_u16_le(),
            elements: from.get_u16_le(),
            overflow: from.get_u32_le(),
        })
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.id);
        out.put_u16_le(self.kind);
        out.put_u16_le(self.elements);
        out.put_u32_le(self.overflow);
    }
}

/// The state of the database after a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meta {
    pub(super) page_size: u32,
    /// The root of the tree that has the buckets.
    pub(super) root: u64,
    pub(super) pages: u64,
    pub(super) transaction: u64,
}

impl Meta {
    /// Returns `None` if the magic number, the format or the checksum is wrong.
    pub(super) fn decode(bytes: &[u8; META_BYTES]) -> Option<Self> {
        let mut from = &bytes[..];
        let [magic, format, page_size, _flags] = [(); 4].map(|()| from.get_u32_le());
        let [root, _counter, _free_list, pages, transaction, sum] = [(); 6].map(|()| from.get_u64_le());
        let is_valid = (magic, format, sum) == (MAGIC, FORMAT, checksum(bytes));
        is_valid.then_some(Self { page_size, root, pages, transaction })
    }

    pub(super) fn encode(self) -> [u8; META_BYTES] {
        let mut bytes = [0; META_BYTES];
        let mut out = &mut bytes[..];
        for field in [MAGIC, FORMAT, self.page_size, 0] {
            out.put_u32_le(field);
        }
        for field in [self.root, 0, NO_FREE_LIST, self.pages, self.transaction] {
            out.put_u64_le(field);
        }
        Self::seal(&mut bytes);
        bytes
    }

    /// Sets the checksum.
    pub(super) fn seal(bytes: &mut [u8; META_BYTES]) {
        let sum = checksum(bytes);
        bytes[META_BYTES - 8..].copy_from_slice(&sum.to_le_bytes());
    }
}

/// Returns the FNV-1a of the fields before the checksum.
fn checksum(meta: &[u8; META_BYTES]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    meta[..META_BYTES - 8].iter().fold(0xcbf2_9ce4_8422_2325, mix)
}
