//! Maps short keys to event numbers.

use hashbrown::HashTable;

/// Hashes a key without a random seed, so that simulations can be repeated. The keys are inodes, or parts of cryptographic hashes.
pub(crate) fn spread(key: impl Into<u64>) -> u64 {
    let product = u128::from(key.into()) * 0x9e37_79b9_7f4a_7c15;
    (product >> 64) as u64 ^ product as u64
}

/// Pairs of key and number. Old pairs are in an array, which needs less memory.
#[derive(Clone, Debug, Default)]
pub(super) struct NumberTable {
    sorted: Vec<(u32, u32)>,
    recent: HashTable<(u32, u32)>,
}

impl NumberTable {
    pub(super) fn insert(&mut self, key: u32, number: u32) {
        self.recent.insert_unique(spread(key), (key, number), |pair| spread(pair.0));
    }

    pub(super) fn at(&self, key: u32) -> impl Iterator<Item = u32> {
        let has_key = move |pair: &&(u32, u32)| pair.0 == key;
        let old = self.sorted[self.sorted.partition_point(|pair| pair.0 < key)..].iter().take_while(has_key);
        old.chain(self.recent.iter_hash(spread(key)).filter(has_key)).map(|pair| pair.1)
    }

    pub(super) fn contains(&self, key: u32, number: u32) -> bool {
        self.sorted.binary_search(&(key, number)).is_ok()
            || self.recent.iter_hash(spread(key)).any(|pair| *pair == (key, number))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u32)> {
        self.sorted.iter().chain(&self.recent).copied()
    }
}

impl FromIterator<(u32, u32)> for NumberTable {
    fn from_iter<T: IntoIterator<Item = (u32, u32)>>(pairs: T) -> Self {
        let mut sorted = Vec::from_iter(pairs);
        sorted.sort();
        sorted.shrink_to_fit();
        Self { sorted, recent: HashTable::new() }
    }
}
