//! The store: a deterministic ordered map in which each key has a value and a version.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::changes::Change;
use super::command::{Condition, Outcome, Versioned};
use super::key::{Key, Keyed, Probe};
use crate::defaults::MAX_LIST_BYTES;

/// Memory of a key beyond its bytes and those of its value: its share of a half-full tree node, and three small allocations.
#[doc(hidden)]
pub const KEY_MEMORY: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    map: BTreeMap<Key, Versioned>,
    /// Version of the latest change. Each change increments it.
    version: u64,
    /// Total length of all keys and values.
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The keys and their values, sorted by key.
    pub items: Vec<(Bytes, Versioned)>,
    /// True if more keys follow this page.
    pub more: bool,
}

impl Store {
    /// Builds a store at `version` from `items`, which are sorted by key.
    pub(super) fn restore(version: u64, items: Vec<(Key, Versioned)>) -> Self {
        let bytes = items.iter().map(|(key, versioned)| key.get().len() + versioned.value.len()).sum();
        Self { map: items.into_iter().collect(), version, bytes }
    }

    /// Sets a key if the condition holds. Returns the outcome and the change, if any.
    pub fn set(&mut self, key: &[u8], value: &[u8], condition: Option<&Condition>) -> (Outcome, Option<Change>) {
        if let Some(failed) = self.check(key, condition) {
            return (failed, None);
        }
        self.version += 1;
        // Copy the value, because a reference would keep the whole buffer of received requests alive.
        let (version, value) = (self.version, Bytes::copy_from_slice(value));
        let versioned = Versioned { value: value.clone(), version };
        self.bytes += value.len();
        match self.map.get_mut::<dyn Keyed>(&Probe::new(key)) {
            Some(current) => self.bytes -= std::mem::replace(current, versioned).value.len(),
            None => {
                self.bytes += key.len();
                self.map.insert(Key::new(Bytes::copy_from_slice(key)), versioned);
            }
        }
        (Outcome::Set { version }, Some(Change { version, key: Bytes::copy_from_slice(key), value: Some(value) }))
    }

    /// Removes a key if the condition holds. Returns the outcome and the change, if any.
    pub fn delete(&mut self, key: &[u8], condition: Option<&Condition>) -> (Outcome, Option<Change>) {
        if let Some(failed) = self.check(key, condition) {
            return (failed, None);
        }
        let Some((key, versioned)) = self.map.remove_entry::<dyn Keyed>(&Probe::new(key)) else {
            return (Outcome::Deleted { existed: false }, None);
        };
        self.bytes -= key.get().len() + versioned.value.len();
        self.version += 1;
        (Outcome::Deleted { existed: true }, Some(Change { version: self.version, key: key.into_bytes(), value: None }))
    }

    /// Raises the version to at least `version`, without changing any key.
    pub(super) fn skip_to(&mut self, version: u64) {
        self.version = self.version.max(version);
    }

    /// Undoes the latest change: restores `key` to `before`, and resets the store to `version`.
    pub(super) fn take_back(&mut self, key: &[u8], before: Option<Versioned>, version: u64) {
        self.version = version;
        if let Some((key, versioned)) = self.map.remove_entry::<dyn Keyed>(&Probe::new(key)) {
            self.bytes -= key.get().len() + versioned.value.len();
        }
        if let Some(before) = before {
            self.bytes += key.len() + before.value.len();
            self.map.insert(Key::new(Bytes::copy_from_slice(key)), before);
        }
    }

    /// Returns the failure outcome if `condition` does not hold for `key`, and `None` otherwise.
    pub fn check(&self, key: &[u8], condition: Option<&Condition>) -> Option<Outcome> {
        let condition = condition?;
        let current = self.get(key);
        let holds = match (condition, current) {
            (Condition::Absent, None) => true,
            (Condition::Value(value), Some(current)) => current.value == *value,
            (Condition::Version(version), Some(current)) => current.version == *version,
            (Condition::Absent, Some(_)) | (Condition::Value(_) | Condition::Version(_), None) => false,
        };
        if holds { None } else { Some(Outcome::ConditionFailed { current: current.cloned() }) }
    }

    pub fn get(&self, key: &[u8]) -> Option<&Versioned> {
        self.map.get::<dyn Keyed>(&Probe::new(key))
    }

    /// Returns the items whose keys start with `prefix` and sort after `after`, in order.
    pub fn with_prefix<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Versioned)> {
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            Some(_) | None => Bound::Included(prefix),
        };
        self.range_from(from).take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns one page of the items whose keys start with `prefix` and sort after `after`. A page holds at most `limit` items and about
    /// [`MAX_LIST_BYTES`] bytes.
    pub fn list(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Page {
        let mut rest = self.with_prefix(prefix, after);
        let mut items = Vec::new();
        let mut bytes = 0;
        while items.len() < limit && bytes < MAX_LIST_BYTES {
            let Some((key, versioned)) = rest.next() else { return Page { items, more: false } };
            bytes += key.len() + versioned.value.len();
            items.push((key.clone(), versioned.clone()));
        }
        Page { items, more: rest.next().is_some() }
    }

    /// Returns the items whose keys sort after `key`, in order. Returns all items if `key` is `None`.
    pub(super) fn after(&self, key: Option<&[u8]>) -> impl Iterator<Item = (&Bytes, &Versioned)> {
        self.range_from(key.map_or(Bound::Unbounded, Bound::Excluded))
    }

    fn range_from(&self, bound: Bound<&[u8]>) -> impl Iterator<Item = (&Bytes, &Versioned)> {
        let probe = bound.map(Probe::new);
        let from = probe.as_ref().map(|probe| probe as &dyn Keyed);
        self.map.range::<dyn Keyed, _>((from, Bound::Unbounded)).map(|(key, versioned)| (key.get(), versioned))
    }

    pub fn first_keys(&self, most: usize) -> impl Iterator<Item = &Bytes> {
        self.range_from(Bound::Unbounded).map(|(key, _)| key).take(most)
    }

    pub fn len(&self) -> usize {
        self.map.len()
    }

    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that the keys and values take.
    #[doc(hidden)]
    pub fn memory(&self) -> u64 {
        (self.bytes + self.map.len() * KEY_MEMORY) as u64
    }

    /// Returns by how much [`Self::memory`] grows if `key` is set to a value of `len` bytes.
    pub(super) fn growth(&self, key: &[u8], len: usize) -> u64 {
        self.get(key).map_or(KEY_MEMORY + key.len() + len, |old| len.saturating_sub(old.value.len())) as u64
    }

    pub const fn version(&self) -> u64 {
        self.version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(store: &mut Store, key: &str, value: &str, condition: Option<&Condition>) -> Outcome {
        store.set(key.as_bytes(), value.as_bytes(), condition).0
    }

    fn delete(store: &mut Store, key: &str) -> Outcome {
        store.delete(key.as_bytes(), None).0
    }

    fn keys(page: &Page) -> Vec<&str> {
        page.items.iter().map(|(key, _)| std::str::from_utf8(key).unwrap()).collect()
    }

    #[test]
    fn recreated_key_gets_new_version() {
        let mut store = Store::default();
        assert_eq!(set(&mut store, "a", "1", None), Outcome::Set { version: 1 });
        assert_eq!(delete(&mut store, "a"), Outcome::Deleted { existed: true });
        assert_eq!(delete(&mut store, "a"), Outcome::Deleted { existed: false });
        assert_eq!(set(&mut store, "a", "1", None), Outcome::Set { version: 3 });
        let stale = set(&mut store, "a", "2", Some(&Condition::Version(1)));
        let current = Some(Versioned { value: Bytes::from("1"), version: 3 });
        assert_eq!(stale, Outcome::ConditionFailed { current });
    }

    #[test]
    fn failed_condition_changes_nothing() {
        let mut store = Store::default();
        let absent = Outcome::ConditionFailed { current: None };
        assert_eq!(set(&mut store, "a", "1", Some(&Condition::Value(Bytes::from("0")))), absent);
        assert_eq!(set(&mut store, "a", "1", Some(&Condition::Version(1))), absent);
        assert_eq!(set(&mut store, "a", "1", Some(&Condition::Absent)), Outcome::Set { version: 1 });
        let failure = Outcome::ConditionFailed { current: store.get(b"a").cloned() };
        assert_eq!(set(&mut store, "a", "2", Some(&Condition::Absent)), failure);
        assert_eq!((store.version(), store.len()), (1, 1));
        assert_eq!(set(&mut store, "a", "2", Some(&Condition::Value(Bytes::from("1")))), Outcome::Set { version: 2 });
    }

    #[test]
    fn paged_listing_returns_each_key_exactly_once() {
        let mut store = Store::default();
        for key in ["a", "b/1", "b/2", "b/3", "b0", "c"] {
            set(&mut store, key, "x", None);
        }
        let first = store.list(b"b/", None, 2);
        assert_eq!((keys(&first), first.more), (vec!["b/1", "b/2"], true));
        let second = store.list(b"b/", Some(b"b/2"), 2);
        assert_eq!((keys(&second), second.more), (vec!["b/3"], false));
        let exact = store.list(b"b/", None, 3);
        assert_eq!((keys(&exact).len(), exact.more), (3, false));
        assert_eq!(keys(&store.list(b"", Some(b"b/3"), 9)), ["b0", "c"]);
        assert_eq!(keys(&store.list(b"b/", Some(b"a"), 9)), ["b/1", "b/2", "b/3"]);
        assert_eq!(keys(&store.list(b"", Some(b"b/15"), 1)), ["b/2"], "after need not be a key");
    }

    #[test]
    fn store_tracks_total_size_of_keys_and_values() {
        let mut store = Store::default();
        set(&mut store, "a", "12345", None);
        set(&mut store, "bc", "1", None);
        set(&mut store, "a", "123", None);
        assert_eq!(store.bytes(), 4 + 3);
        let items = store.after(None).map(|(key, versioned)| (Key::new(key.clone()), versioned.clone())).collect();
        assert_eq!(Store::restore(3, items), store);
        delete(&mut store, "a");
        delete(&mut store, "a");
        assert_eq!(store.bytes(), 3);
    }

    #[test]
    fn key_listing_is_split_at_byte_limit() {
        let mut store = Store::default();
        let value = Bytes::from(vec![b'x'; 1 << 20]);
        for number in 0..8 {
            store.set(format!("k{number}").as_bytes(), &value, None);
        }
        let page = store.list(b"", None, 100);
        assert_eq!((page.items.len(), page.more), (4, true));
    }
}
