//! Finds paths by an inode or by the prefix of a content id, in a time that does not grow with their number.

use std::collections::BTreeSet;

use hashbrown::HashTable;

use crate::merge::{RelPath, spread};

/// A set of pairs of key and path. A key can have a great many paths, as the empty content has.
#[derive(Default)]
pub(super) struct PathTable {
    /// The smallest path of each key.
    first: HashTable<(u64, RelPath)>,
    others: BTreeSet<(u64, RelPath)>,
}

impl PathTable {
    pub(super) fn with_capacity(keys: usize) -> Self {
        Self { first: HashTable::with_capacity(keys), others: BTreeSet::new() }
    }

    /// The pair must be new.
    pub(super) fn insert(&mut self, key: u64, mut path: RelPath) {
        let Some((_, first)) = self.first.find_mut(spread(key), |pair| pair.0 == key) else {
            self.first.insert_unique(spread(key), (key, path), |pair| spread(pair.0));
            return;
        };
        if path < *first {
            std::mem::swap(first, &mut path);
        }
        self.others.insert((key, path));
    }

    pub(super) fn remove(&mut self, key: u64, path: &RelPath) {
        let Ok(first) = self.first.find_entry(spread(key), |pair| pair.0 == key && pair.1 == *path) else {
            self.others.remove(&(key, path.clone()));
            return;
        };
        if let Some(next) = self.others.range((key, RelPath::root())..).next().filter(|pair| pair.0 == key).cloned() {
            self.others.remove(&next);
            *first.into_mut() = next;
        } else {
            first.remove();
            if self.first.len() < self.first.num_buckets() / 8 {
                self.first.shrink_to_fit(|pair| spread(pair.0));
            }
        }
    }

    /// Returns the paths in their order.
    pub(super) fn at(&self, key: u64) -> impl Iterator<Item = &RelPath> {
        let first = self.first.find(spread(key), |pair| pair.0 == key).into_iter();
        let others = first.clone().flat_map(|first| self.others.range(first..));
        first.chain(others).take_while(move |pair| pair.0 == key).map(|pair| &pair.1)
    }

    pub(super) fn len(&self) -> usize {
        self.first.len() + self.others.len()
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::{Rng, SeedableRng};

    use super::*;
    use crate::sim::net::path;

    #[test]
    fn table_equals_a_sorted_set_and_returns_its_memory() {
        let mut table = PathTable::default();
        let mut model = BTreeSet::new();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..10_000 {
            let key = rng.next_u64() % 100;
            let path = path(&(rng.next_u64() % 4).to_string());
            if model.insert((key, path.clone())) {
                table.insert(key, path);
            } else {
                table.remove(key, &path);
                model.remove(&(key, path));
            }
            assert!(table.at(key).eq(model.iter().filter(|pair| pair.0 == key).map(|pair| &pair.1)));
            assert_eq!(table.len(), model.len());
        }
        for (key, path) in &model {
            table.remove(*key, path);
        }
        assert!(table.len() == 0 && table.first.capacity() < 8);
    }
}
