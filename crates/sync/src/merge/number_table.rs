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

    /// Returns the number of old pairs below `pair`. Keys are spread evenly, so interpolation touches less memory than a binary search.
    fn position(&self, pair: (u32, u32)) -> usize {
        const MARGIN: usize = 8;
        let len = self.sorted.len();
        let mut guess = 0;
        for _ in 0..3 {
            let Some(found) = self.sorted.get(guess) else { return 0 };
            let distance = ((i128::from(pair.0) - i128::from(found.0)) * len as i128) >> 32;
            guess = guess.saturating_add_signed(distance as isize).min(len - 1);
        }
        let near = guess.saturating_sub(MARGIN)..len.min(guess + MARGIN);
        let range = if self.sorted[near.start] < pair && pair <= self.sorted[near.end - 1] { near } else { 0..len };
        range.start + self.sorted[range].partition_point(|other| *other < pair)
    }

    pub(super) fn at(&self, key: u32) -> impl Iterator<Item = u32> {
        let has_key = move |pair: &&(u32, u32)| pair.0 == key;
        let old = self.sorted[self.position((key, 0))..].iter().take_while(has_key);
        old.chain(self.recent.iter_hash(spread(key)).filter(has_key)).map(|pair| pair.1)
    }

    pub(super) fn contains(&self, key: u32, number: u32) -> bool {
        self.sorted.get(self.position((key, number))) == Some(&(key, number))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_found_with_even_and_crowded_keys() {
        for (len, mask) in [(0, 0), (1, u32::MAX), (500, u32::MAX), (500, 0xff), (500, 0xf000_0000)] {
            let key = |number: u32| spread(number) as u32 & mask;
            let table: NumberTable = (0..len).map(|number| (key(number), number)).collect();
            for number in 0..len + 10 {
                assert_eq!(table.contains(key(number), number), number < len);
                assert!(table.at(key(number)).eq((0..len).filter(|other| key(*other) == key(number))));
            }
        }
    }
}
