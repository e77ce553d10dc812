//! The listing of a directory, as one or more pages. A page is identified by its BLAKE3 hash.
//!
//! A large listing is split after the names whose hash says so. A change then replaces one page, and the index of the pages. Both sides
//! of a backup must find the same pages, so these rules are part of the format.

use std::io;

use super::encoding::{Input, invalid, put_bytes};
use super::entry::Entry;
use crate::merge::ListingId;

/// The first byte of a page.
const ENTRIES: u8 = 1;
const INDEX: u8 = 2;
/// A listing of up to this many entries is not split at names.
const SMALL: usize = 1024;
const AVERAGE_ENTRIES: u32 = 512;
/// A page also ends after the entry with which it reaches this size.
const FULL_BYTES: usize = 1 << 20;

pub(super) enum Page {
    /// Sorted by name.
    Entries(Vec<Entry>),
    /// Sorted by name.
    Index(Vec<Part>),
}

/// A page of a split listing.
pub(super) struct Part {
    pub(super) first_name: Box<[u8]>,
    pub(super) page: ListingId,
}

impl Page {
    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let mut input = Input(bytes);
        match input.byte()? {
            ENTRIES => {
                let mut entries = Vec::with_capacity(bytes.len() / 64);
                while !input.is_empty() {
                    entries.push(Entry::decode(&mut input)?);
                }
                check_order(entries.iter().map(|entry| &entry.name[..]))?;
                Ok(Self::Entries(entries))
            }
            INDEX => {
                let mut parts = Vec::new();
                while !input.is_empty() {
                    parts.push(Part { first_name: input.bytes()?.into(), page: ListingId(input.array()?) });
                }
                check_order(parts.iter().map(|part| &part.first_name[..]))?;
                Ok(Self::Index(parts))
            }
            _ => Err(invalid("kind of page")),
        }
    }
}

pub(super) fn check_order<'a>(names: impl Iterator<Item = &'a [u8]>) -> io::Result<()> {
    if names.is_sorted_by(|a, b| a < b) { Ok(()) } else { Err(invalid("order of names")) }
}

pub(super) fn id_of(page: &[u8]) -> ListingId {
    ListingId(blake3::hash(page).into())
}

/// The listing of an empty directory is known without being stored.
pub(crate) fn empty_listing() -> ListingId {
    id_of(&[ENTRIES])
}

/// Returns the id that the sorted `entries` have as a listing.
pub(crate) fn listing_id<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> ListingId {
    encode(&Vec::from_iter(entries), |_, _| {})
}

/// Passes each page of a listing to `take`. Returns the id of the listing.
pub(super) fn encode(entries: &[&Entry], mut take: impl FnMut(ListingId, Vec<u8>)) -> ListingId {
    let mut index = vec![INDEX];
    let mut page = vec![ENTRIES];
    let mut first = 0;
    for (number, entry) in entries.iter().enumerate() {
        entry.encode(&mut page);
        let is_last = number + 1 == entries.len();
        if is_last && first == 0 {
            let id = id_of(&page);
            take(id, page);
            return id;
        }
        let is_boundary = entries.len() > SMALL && crc32c::crc32c(&entry.name).is_multiple_of(AVERAGE_ENTRIES);
        if is_last || is_boundary || page.len() >= FULL_BYTES {
            let id = id_of(&page);
            put_bytes(&mut index, &entries[first].name);
            index.extend_from_slice(&id.0);
            take(id, std::mem::replace(&mut page, vec![ENTRIES]));
            first = number + 1;
        }
    }
    if entries.is_empty() {
        return empty_listing();
    }
    let id = id_of(&index);
    take(id, index);
    id
}
