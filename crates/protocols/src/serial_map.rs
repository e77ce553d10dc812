//! An ordered map for requests in flight, which mostly come and go in the order of their numbers.
//!
//! In that order, each operation takes constant time and allocates nothing, while a `BTreeMap` moves entries and merges nodes.

use std::collections::VecDeque;

/// The capacity that an empty map keeps.
const SPARE_SLOTS: usize = 1024;

/// Inserting below the highest key takes linear time.
#[derive(Debug)]
pub struct SerialMap<K, V> {
    /// Sorted by key. A removal leaves a gap, so that no other entry moves.
    slots: VecDeque<(K, Option<V>)>,
    len: usize,
}

impl<K, V> Default for SerialMap<K, V> {
    fn default() -> Self {
        Self { slots: VecDeque::new(), len: 0 }
    }
}

impl<K: Ord, V> SerialMap<K, V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.slots[self.find(key).ok()?].1.as_ref()
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.find(key).ok()?;
        self.slots[at].1.as_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.slots.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the previous value of `key`.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(at) if self.slots[at].1.is_some() => return self.slots[at].1.replace(value),
            Ok(at) => self.slots[at].1 = Some(value),
            Err(at) if at == self.slots.len() => self.slots.push_back((key, Some(value))),
            Err(at) => self.slots.insert(at, (key, Some(value))),
        }
        self.len += 1;
        None
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let at = self.find(key).ok()?;
        let value = self.slots[at].1.take()?;
        self.len -= 1;
        while let Some((_, None)) = self.slots.front() {
            self.slots.pop_front();
        }
        if self.len == 0 || self.slots.len() > self.len + self.len / 2 {
            self.retain(|_| true);
        }
        Some(value)
    }

    /// Also closes all gaps.
    pub fn retain(&mut self, keep: impl Fn(&V) -> bool) {
        self.slots.retain(|(_, value)| value.as_ref().is_some_and(&keep));
        self.len = self.slots.len();
        if self.len == 0 {
            self.slots.shrink_to(SPARE_SLOTS);
        }
    }

    /// Returns the position of `key`, or else the position at which it belongs.
    fn find(&self, key: &K) -> Result<usize, usize> {
        match (self.slots.front(), self.slots.back()) {
            (Some((first, _)), _) if first == key => Ok(0),
            (_, Some((last, _))) if last == key => Ok(self.slots.len() - 1),
            (_, Some((last, _))) if last > key => self.slots.binary_search_by(|(other, _)| other.cmp(key)),
            _ => Err(self.slots.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_tree_and_keeps_few_gaps(steps in proptest::collection::vec((0..20_u8, 0..24_u8), 0..100)) {
            let mut map = SerialMap::<u8, usize>::default();
            let mut tree = BTreeMap::<u8, usize>::new();
            for (value, (kind, key)) in steps.into_iter().enumerate() {
                match kind {
                    0 => {
                        map.retain(|value| value % 2 == 0);
                        tree.retain(|_, value| *value % 2 == 0);
                    }
                    1..10 => prop_assert_eq!(map.remove(&key), tree.remove(&key)),
                    _ => prop_assert_eq!(map.insert(key, value), tree.insert(key, value)),
                }
                prop_assert_eq!(map.get(&(key / 2)), tree.get(&(key / 2)));
                prop_assert!(map.iter().eq(&tree) && map.len() == tree.len());
                prop_assert!(map.slots.len() <= tree.len() * 3 / 2);
            }
        }
    }
}
