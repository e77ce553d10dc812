//! Splits a value that is too large for one DHT item into chunks. Each chunk is an immutable item, and an index lists the chunks.
//!
//! The index is stored in place of the value, as a bencoded string, because some DHT implementations store no other type. The index
//! contains a magic prefix, the value's length, the value's SHA-256, and the chunk ids. If the chunk ids do not fit, they go into further
//! immutable items (chunk lists), and the index holds the ids of these lists. The value's length determines how many ids there are. Each
//! chunk and list is verified by its id, and the whole value by its digest.
//!
//! A small value that starts with the magic prefix is stored as a large value, so that it cannot be mistaken for an index.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};

use super::{MAX_STRING, string};
use crate::kademlia::{Id, Item};

/// Maximum length of a value. The limit ensures that the list of its chunks (the index) fits into one DHT item.
pub const MAX_VALUE: usize = 2 << 20;

/// Prefix that marks a stored string as the chunk index of a large value. No text starts this way, because UTF-8 never contains 0xff.
const MAGIC: &[u8; 8] = b"\xffNBINDEX";
/// Size of the index header: magic prefix, value length and SHA-256 digest.
const HEADER_BYTES: usize = 8 + 8 + 32;
const MAX_IDS_PER_INDEX: usize = (MAX_STRING - HEADER_BYTES) / Id::LEN;
const MAX_IDS_PER_LIST: usize = MAX_STRING / Id::LEN;

const _: () = assert!(MAX_VALUE <= MAX_IDS_PER_INDEX * MAX_IDS_PER_LIST * MAX_STRING, "every value has an index");

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The DHT items of a large value, without duplicates: its chunks and any lists of chunk ids. Empty if the value fits into one item.
    /// The caller must store these items in order before it stores `value`, so that a reader never finds an incomplete value.
    pub parts: Vec<Item>,
    /// The bencoded string to store under the value's name. This is the value itself if it is small, and otherwise the index of its chunks.
    pub value: Bytes,
}

/// Splits a value of at most [`MAX_VALUE`] bytes into items.
pub fn split(value: &[u8]) -> Stored {
    if value.len() <= MAX_STRING && !value.starts_with(MAGIC) {
        return Stored { parts: Vec::new(), value: string(value) };
    }
    assert!(value.len() <= MAX_VALUE, "the caller checks the length");
    let mut parts = Vec::new();
    let mut ids = append_items(value.chunks(MAX_STRING), &mut parts);
    if ids.len() > MAX_IDS_PER_INDEX {
        let lists: Vec<_> =
            ids.chunks(MAX_IDS_PER_LIST).map(|list| list.iter().flat_map(|id| id.0).collect::<Vec<_>>()).collect();
        ids = append_items(lists.iter().map(Vec::as_slice), &mut parts);
    }
    let mut seen = BTreeSet::new();
    parts.retain(|part| seen.insert(part.target()));
    let mut index = BytesMut::with_capacity(HEADER_BYTES + Id::LEN * ids.len());
    index.put_slice(MAGIC);
    index.put_u64(value.len() as u64);
    index.put_slice(&Sha256::digest(value));
    for id in &ids {
        index.put_slice(&id.0);
    }
    Stored { parts, value: string(&index) }
}

/// Appends an immutable item for each piece to `parts`, and returns the ids of the new items.
fn append_items<'a>(pieces: impl Iterator<Item = &'a [u8]>, parts: &mut Vec<Item>) -> Vec<Id> {
    let first = parts.len();
    parts.extend(pieces.map(|piece| Item::immutable(string(piece))));
    parts[first..].iter().map(Item::target).collect()
}

/// Describes a value that is split into chunks: its length, its digest and the ids of its chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index {
    length: usize,
    digest: [u8; 32],
    ids: Vec<Id>,
}

/// Error for a malformed index, or for chunks that do not match their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the chunks of this value do not match its index: the value is damaged, or a newer version of netbelt stored it"
)]
pub struct Damaged;

impl Index {
    /// Parses an index. Returns `None` if `string` is a plain value.
    pub fn read(string: &Bytes) -> Result<Option<Self>, Damaged> {
        if !string.starts_with(MAGIC) {
            return Ok(None);
        }
        let mut rest = string.slice(MAGIC.len()..);
        let length = rest.try_get_u64().ok().and_then(|length| usize::try_from(length).ok());
        let length = length.filter(|length| *length <= MAX_VALUE).ok_or(Damaged)?;
        let mut digest = [0; 32];
        rest.try_copy_to_slice(&mut digest).map_err(|_| Damaged)?;
        let index = Self { length, digest, ids: ids(&rest)? };
        let chunks = index.chunk_count();
        let count = if chunks > MAX_IDS_PER_INDEX { chunks.div_ceil(MAX_IDS_PER_LIST) } else { chunks };
        if index.ids.len() == count { Ok(Some(index)) } else { Err(Damaged) }
    }

    /// Returns the length of the value in bytes.
    pub const fn length(&self) -> usize {
        self.length
    }

    /// Returns the ids of the items that list the chunk ids. The result is empty if the index holds the chunk ids directly.
    pub fn lists(&self) -> &[Id] {
        if self.chunk_count() > MAX_IDS_PER_INDEX { &self.ids } else { &[] }
    }

    /// Returns the chunk ids in order, possibly with duplicates. The caller must fetch the items that [`Index::lists`] names, and pass
    /// their contents in `lists`.
    pub fn chunks(&self, lists: &[Bytes]) -> Result<Vec<Id>, Damaged> {
        let chunks = match self.lists() {
            [] => self.ids.clone(),
            _ => ids(&lists.concat())?,
        };
        if chunks.len() == self.chunk_count() { Ok(chunks) } else { Err(Damaged) }
    }

    /// Concatenates the chunks. Fails if the result does not have the length and the digest that this index records.
    pub fn join(&self, chunks: &[Bytes]) -> Result<Vec<u8>, Damaged> {
        let value = chunks.concat();
        let is_it = value.len() == self.length && *Sha256::digest(&value) == self.digest;
        if is_it { Ok(value) } else { Err(Damaged) }
    }

    const fn chunk_count(&self) -> usize {
        self.length.div_ceil(MAX_STRING)
    }
}

fn ids(bytes: &[u8]) -> Result<Vec<Id>, Damaged> {
    let (ids, rest) = bytes.as_chunks();
    if rest.is_empty() { Ok(ids.iter().copied().map(Id).collect()) } else { Err(Damaged) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::dht::unquoted;

    /// Rebuilds a value from its items.
    fn reassemble(stored: &Stored) -> Result<Vec<u8>, Damaged> {
        let parts: BTreeMap<_, _> = stored.parts.iter().map(|part| (part.target(), &part.value)).collect();
        assert_eq!(parts.len(), stored.parts.len(), "each once");
        let strings = |ids: &[Id]| ids.iter().map(|id| unquoted(parts[id]).unwrap()).collect::<Vec<_>>();
        let string = unquoted(&stored.value).unwrap();
        match Index::read(&string)? {
            None => Ok(string.to_vec()),
            Some(index) => index.join(&strings(&index.chunks(&strings(index.lists()))?)),
        }
    }

    fn fits(stored: &Stored) -> bool {
        let mut all = stored.parts.iter().map(|part| &part.value).chain([&stored.value]);
        all.all(|value| value.len() <= 999)
    }

    /// Returns `length` pseudo-random bytes.
    fn noise(length: usize) -> Vec<u8> {
        (0..length.div_ceil(32) as u64).flat_map(|at| Sha256::digest(at.to_be_bytes())).take(length).collect()
    }

    #[test]
    fn value_of_any_length_round_trips() {
        let step = MAX_IDS_PER_INDEX * MAX_STRING;
        let lengths = [0, 1, MAX_STRING, MAX_STRING + 1, step, step + 1, 1 << 20, MAX_VALUE - 1, MAX_VALUE];
        for value in lengths.map(noise) {
            let stored = split(&value);
            assert!(fits(&stored) && reassemble(&stored).as_ref() == Ok(&value), "{} bytes", value.len());
            assert_eq!(stored.parts.is_empty(), value.len() <= MAX_STRING);
        }
    }

    #[test]
    fn identical_chunks_are_stored_once() {
        let zeros = vec![0; 1 << 20];
        let stored = split(&zeros);
        assert!(stored.parts.len() <= 4, "a chunk, the last one, a list, and the last one: {}", stored.parts.len());
        assert_eq!(reassemble(&stored), Ok(zeros));
    }

    #[test]
    fn value_is_never_mistaken_for_chunk_index() {
        let index = unquoted(&split(&noise(5000)).value).unwrap();
        for value in [&MAGIC[..], &index] {
            let stored = split(value);
            assert_eq!((stored.parts.len(), reassemble(&stored).as_deref()), (1, Ok(value)));
        }
    }

    #[test]
    fn reordered_or_missing_chunks_are_rejected() {
        let index = Index::read(&unquoted(&split(&noise(2000)).value).unwrap()).unwrap().unwrap();
        let mut chunks: Vec<_> = noise(2000).chunks(MAX_STRING).map(Bytes::copy_from_slice).collect();
        assert!(index.join(&chunks).is_ok());
        chunks.swap(0, 1);
        assert_eq!(index.join(&chunks), Err(Damaged));
        assert_eq!(index.join(&chunks[1..]), Err(Damaged));
        let long = Index::read(&unquoted(&split(&noise(1 << 20)).value).unwrap()).unwrap().unwrap();
        assert_eq!(long.chunks(&[Bytes::from(vec![0; 20])]), Err(Damaged));
    }

    proptest! {
        #[test]
        fn small_value_is_stored_in_one_item(value in proptest::collection::vec(any::<u8>(), 0..MAX_STRING)) {
            let stored = split(&value);
            prop_assert_eq!(reassemble(&stored), Ok(value.clone()));
            prop_assert_eq!(unquoted(&stored.value).unwrap(), value);
        }

        #[test]
        fn chunk_index_parser_does_not_panic_on_random_bytes(tail in proptest::collection::vec(any::<u8>(), 0..200), length in 0u64..5000) {
            let bytes = [&MAGIC[..], &length.to_be_bytes(), &tail].concat();
            if let Ok(index) = Index::read(&bytes.into()) {
                let index = index.expect("it has the mark");
                prop_assert_eq!(index.chunks(&[]).unwrap().len(), index.length().div_ceil(MAX_STRING));
            }
        }
    }
}
