//! Keys for the store's ordered map, with an inline prefix that makes comparisons fast.
//!
//! A search among ten thousand keys compares about twenty of them, and most of its cost is fetching their bytes from memory. Each key
//! therefore stores its first 16 bytes inline. The remaining bytes are compared only if these prefixes are equal. A key that fits into the
//! prefix needs no allocation.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

const HEAD_BYTES: usize = 16;
/// The longest key that a [`KeyCopier`] copies, and its largest buffer.
const MAX_COPIED_BYTES: usize = 128;
const MAX_BUFFER_BYTES: usize = 4096;

/// A map key that sorts in the order of its bytes.
#[derive(Clone, Debug)]
pub struct Key {
    /// The first bytes, padded with zeros.
    head: [u8; HEAD_BYTES],
    whole: Whole,
}

#[derive(Clone, Debug)]
enum Whole {
    /// The key is this many bytes of its head.
    Short(u8),
    Long(Arc<[u8]>),
}

/// A borrowed key for lookups in a map of [`Key`]s.
pub(super) struct Probe<'a> {
    head: u128,
    bytes: &'a [u8],
}

/// Common interface of [`Key`] and [`Probe`], so that they can be compared with each other.
pub(super) trait Keyed {
    /// Returns the first 16 bytes, padded with zeros, as a big-endian number that sorts like the bytes.
    fn head(&self) -> u128;
    fn bytes(&self) -> &[u8];
}

impl Key {
    pub fn new(bytes: &[u8]) -> Self {
        let whole = if bytes.len() <= HEAD_BYTES { Whole::Short(bytes.len() as u8) } else { Whole::Long(bytes.into()) };
        Self { head: head_of(bytes), whole }
    }

    /// Returns the bytes of this key. Those of a long key are shared, so that a list does not hold a second copy.
    pub fn to_bytes(&self) -> Bytes {
        match &self.whole {
            Whole::Short(_) => Bytes::copy_from_slice(self),
            Whole::Long(bytes) => Bytes::from_owner(Arc::clone(bytes)),
        }
    }
}

/// Turns the keys of a list into bytes. They share buffers, because an allocation for each would be a third of the work.
///
/// One key keeps its whole buffer alive, so a buffer is no larger than the keys before it.
#[derive(Debug, Default)]
pub struct KeyCopier {
    buffer: BytesMut,
    copied: usize,
}

impl KeyCopier {
    pub fn bytes_of(&mut self, key: &Key) -> Bytes {
        let before = self.copied;
        self.copied += key.len();
        if key.len() > MAX_COPIED_BYTES.min(before) {
            return key.to_bytes();
        }
        if self.buffer.capacity() < key.len() {
            self.buffer = BytesMut::with_capacity(before.min(MAX_BUFFER_BYTES));
        }
        self.buffer.extend_from_slice(key);
        self.buffer.split().freeze()
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.whole {
            Whole::Short(len) => &self.head[..usize::from(*len)],
            Whole::Long(bytes) => bytes,
        }
    }
}

impl<'a> Probe<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { head: u128::from_be_bytes(head_of(bytes)), bytes }
    }
}

fn head_of(bytes: &[u8]) -> [u8; HEAD_BYTES] {
    let mut head = [0; HEAD_BYTES];
    let len = bytes.len().min(HEAD_BYTES);
    head[..len].copy_from_slice(&bytes[..len]);
    head
}

/// Compares keys with equal heads. A short one is a prefix of the other, so its bytes need not be fetched.
fn compare_tails(a: &[u8], b: &[u8]) -> Ordering {
    if a.len().min(b.len()) <= HEAD_BYTES { a.len().cmp(&b.len()) } else { a.cmp(b) }
}

impl Keyed for Key {
    fn head(&self) -> u128 {
        u128::from_be_bytes(self.head)
    }

    fn bytes(&self) -> &[u8] {
        self
    }
}

impl Keyed for Probe<'_> {
    fn head(&self) -> u128 {
        self.head
    }

    fn bytes(&self) -> &[u8] {
        self.bytes
    }
}

impl<'a> Borrow<dyn Keyed + 'a> for Key {
    fn borrow(&self) -> &(dyn Keyed + 'a) {
        self
    }
}

impl Ord for dyn Keyed + '_ {
    fn cmp(&self, other: &Self) -> Ordering {
        self.head().cmp(&other.head()).then_with(|| compare_tails(self.bytes(), other.bytes()))
    }
}

impl PartialOrd for dyn Keyed + '_ {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for dyn Keyed + '_ {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for dyn Keyed + '_ {}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.head().cmp(&other.head()).then_with(|| compare_tails(self, other))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Generates keys from only three byte values, so many keys share a prefix. Zero is one of them, because zeros pad short keys.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(prop_oneof![Just(0), Just(b'a'), Just(0xff)], 0..20)
    }

    #[test]
    fn key_takes_32_bytes_of_a_tree_node() {
        assert_eq!(size_of::<Key>(), 32);
    }

    #[test]
    fn keys_of_a_list_share_buffers() {
        let keys: Vec<_> = (0..1000).map(|number| format!("key/{number:06}")).collect();
        let mut copier = KeyCopier::default();
        let copies: Vec<_> = keys.iter().map(|key| copier.bytes_of(&Key::new(key.as_bytes()))).collect();
        assert_eq!(copies, keys);
        let gaps = copies.windows(2).filter(|pair| pair[0].as_ptr_range().end != pair[1].as_ptr()).count();
        assert!(gaps < 20, "{gaps}");
    }

    proptest! {
        #[test]
        fn keys_sort_in_byte_order(a in bytes(), b in bytes()) {
            let x = Key::new(&a);
            let y = Key::new(&b);
            prop_assert_eq!(&x.to_bytes(), &a);
            prop_assert_eq!(x.cmp(&y), a.cmp(&b));
            let x: &dyn Keyed = &Probe::new(&a);
            let y: &dyn Keyed = &y;
            prop_assert_eq!(x.cmp(y), a.cmp(&b));
        }
    }
}
