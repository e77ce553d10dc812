//! A sorted map for all paths of a directory. The engine visits paths in their order, so a search starts where the last ones ended, and
//! its time does not grow with the map. A `BTreeMap` starts at its root, and insertions in order leave its nodes half empty.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Index;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use super::path::RelPath;

/// Tests have few paths.
const MAX_LEAF: usize = if cfg!(test) { 4 } else { 128 };

pub(crate) struct PathMap<V> {
    /// No leaf is empty.
    leaves: Vec<Vec<(RelPath, V)>>,
    len: usize,
    /// The leaves of the last searches, latest first: a rename alternates between two paths and a parent. They never affect a result.
    hints: [AtomicUsize; 3],
    /// The position of the last search in its leaf.
    position: AtomicUsize,
}

impl<V> PathMap<V> {
    /// Returns the last leaf that starts at or before `path`, or else 0.
    fn leaf_of(&self, path: &RelPath) -> usize {
        let starts_before = |leaf: &Vec<(RelPath, V)>| leaf[0].0 <= *path;
        let is_reached = |leaf: usize| leaf == 0 || self.leaves.get(leaf).is_some_and(starts_before);
        let mut hints = [self.hints[0].load(Relaxed), self.hints[1].load(Relaxed), self.hints[2].load(Relaxed)];
        let used = hints.iter().position(|leaf| is_reached(*leaf) && !is_reached(leaf + 1));
        let leaf = used.map_or_else(|| self.leaves.partition_point(starts_before).max(1) - 1, |used| hints[used]);
        if used != Some(0) {
            hints = [leaf, hints[0], hints[if used == Some(1) { 2 } else { 1 }]];
            for (hint, leaf) in self.hints.iter().zip(hints) {
                hint.store(leaf, Relaxed);
            }
        }
        leaf
    }

    fn search(&self, path: &RelPath) -> (usize, Result<usize, usize>) {
        let (leaf, found @ (Ok(at) | Err(at))) = self.search_beside_last(path).unwrap_or_else(|| {
            let leaf = self.leaf_of(path);
            (leaf, self.leaves.get(leaf).map_or(Err(0), |pairs| pairs.binary_search_by(|pair| pair.0.cmp(path))))
        });
        self.position.store(at, Relaxed);
        (leaf, found)
    }

    fn search_beside_last(&self, path: &RelPath) -> Option<(usize, Result<usize, usize>)> {
        let leaf = self.hints[0].load(Relaxed);
        let at = self.position.load(Relaxed);
        let pairs = self.leaves.get(leaf)?;
        let beside = match path.cmp(&pairs.get(at)?.0) {
            Ordering::Equal => return Some((leaf, Ok(at))),
            Ordering::Less => at.checked_sub(1)?,
            Ordering::Greater => at + 1,
        };
        match pairs.get(beside) {
            Some(pair) => (pair.0 == *path).then_some((leaf, Ok(beside))),
            None => (leaf + 1 == self.leaves.len()).then_some((leaf, Err(beside))),
        }
    }

    pub(crate) fn get_key_value(&self, path: &RelPath) -> Option<&(RelPath, V)> {
        let (leaf, Ok(at)) = self.search(path) else { return None };
        Some(&self.leaves[leaf][at])
    }

    pub(crate) fn get(&self, path: &RelPath) -> Option<&V> {
        self.get_key_value(path).map(|pair| &pair.1)
    }

    pub(crate) fn get_mut(&mut self, path: &RelPath) -> Option<&mut V> {
        let (leaf, Ok(at)) = self.search(path) else { return None };
        Some(&mut self.leaves[leaf][at].1)
    }

    pub(crate) fn get_or_insert_with(&mut self, path: RelPath, value: impl FnOnce() -> V) -> (&RelPath, &mut V) {
        let (leaf, found @ (Ok(at) | Err(at))) = self.search(&path);
        if found.is_err() {
            if self.leaves.is_empty() {
                self.leaves.push(Vec::new());
            } else if self.leaves[leaf].len() == MAX_LEAF {
                let first_half = self.leaves[leaf].drain(..MAX_LEAF / 2).collect();
                self.leaves.insert(leaf, first_half);
                return self.get_or_insert_with(path, value);
            }
            self.leaves[leaf].insert(at, (path, value()));
            self.len += 1;
        }
        let (path, value) = &mut self.leaves[leaf][at];
        (path, value)
    }

    pub(crate) fn remove(&mut self, path: &RelPath) -> Option<V> {
        let (leaf, Ok(at)) = self.search(path) else { return None };
        let pairs = &mut self.leaves[leaf];
        let (_, value) = pairs.remove(at);
        if pairs.is_empty() {
            self.leaves.remove(leaf);
        } else if pairs.len() <= pairs.capacity() / 8 {
            pairs.shrink_to_fit();
        }
        self.len -= 1;
        Some(value)
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(RelPath, V)> {
        self.leaves.iter().flatten()
    }

    pub(crate) fn into_pairs(self) -> impl Iterator<Item = (RelPath, V)> {
        self.leaves.into_iter().flatten()
    }

    /// Returns the descendants of `directory`.
    pub(crate) fn below(&self, directory: &RelPath) -> impl Iterator<Item = &(RelPath, V)> {
        let (leaf, found @ (Ok(at) | Err(at))) = self.search(directory);
        let after = self.leaves[leaf..].iter().flatten().skip(at + usize::from(found.is_ok()));
        after.take_while(|pair| pair.0.is_below(directory))
    }

    /// Returns the entries at and after `first`.
    pub(crate) fn iter_mut_from(&mut self, first: &RelPath) -> impl Iterator<Item = (&RelPath, &mut V)> + use<'_, V> {
        let (leaf, Ok(at) | Err(at)) = self.search(first);
        self.leaves[leaf..].iter_mut().flatten().skip(at).map(|(path, value)| (&*path, value))
    }
}

/// Omits the leaves and hints, so that equal maps give equal text.
impl<V: fmt::Debug> fmt::Debug for PathMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<V> Default for PathMap<V> {
    fn default() -> Self {
        Self { leaves: Vec::new(), len: 0, hints: Default::default(), position: AtomicUsize::new(0) }
    }
}

impl<V: Clone> Clone for PathMap<V> {
    fn clone(&self) -> Self {
        Self { leaves: self.leaves.clone(), len: self.len, ..Self::default() }
    }
}

impl<V> Index<&RelPath> for PathMap<V> {
    type Output = V;

    fn index(&self, path: &RelPath) -> &V {
        self.get(path).expect("the path is in the map")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::{Rng, SeedableRng};

    use super::*;

    #[test]
    #[ignore = "slow"]
    fn map_equals_a_b_tree_while_it_fills_and_empties() {
        let mut map = PathMap::default();
        let mut model = BTreeMap::new();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for step in 0..20_000 {
            let names: Vec<_> =
                (0..=rng.next_u32() % 3).map(|_| ["a", "a-", "b"][rng.next_u32() as usize % 3]).collect();
            let path = RelPath::new(names.join("/")).unwrap();
            assert_eq!(map.get(&path), model.get(&path));
            if rng.next_u32() % 3 < step / 1000 % 4 {
                assert_eq!(
                    map.get_or_insert_with(path.clone(), || step),
                    (&path, model.entry(path.clone()).or_insert(step))
                );
            } else {
                assert_eq!(map.remove(&path), model.remove(&path));
            }
            assert!(map.len() == model.len() && map.iter().cloned().eq(model.clone()));
            for top in [path, RelPath::root()] {
                assert!(map.below(&top).map(|pair| &pair.0).eq(model.keys().filter(|path| path.is_below(&top))));
                assert!(map.iter_mut_from(&top).eq(model.range_mut(top..)));
            }
        }
    }
}
