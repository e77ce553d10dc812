//! Forgotten names: the names of clients whose sessions were evicted. A write from such a client must be rejected, because it may be a
//! retry of a write that was already applied.
//!
//! A client can use a name of the form `NAME;since=VERSION`, where `VERSION` is the store version at which it chose the name. For such
//! names, the store keeps only one number: the highest `VERSION` of any evicted client. A client without a session is rejected unless its
//! `VERSION` is above that number. This can also hit a new client, which then chooses a new name with the store's current version. That new
//! name must not be rejected again. So if `VERSION` is the current version or higher, the name is looked up like a name without `;since=`.
//!
//! For each other name, the store keeps 64 bits of its SHA-256 hash. A collision (one pair in 2^64) only causes a wrong rejection. The
//! hashes are kept in batches: the latest `FORGOTTEN_GENERATIONS` full batches, and one that is being filled. A name takes 8 bytes in a
//! full batch, and about 24 bytes in the batch that is being filled. The total is at most 16 MiB in memory and 10 MiB in a snapshot.

use std::collections::{BTreeSet, VecDeque};

use bytes::{BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};

/// Number of evicted client names per batch (a "generation"). A full batch is sorted once, and later dropped as a whole.
pub(super) const FORGOTTEN_GENERATION: usize = 1 << 18;
/// Number of batches of evicted client names to keep. This is about a million names, which lasts eleven days at one eviction per second.
pub(super) const FORGOTTEN_GENERATIONS: usize = 4;
/// Separates a client name from the store version at which the client started to use the name.
pub(super) const SINCE: &str = ";since=";

/// The names of evicted clients, in compact form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Forgotten {
    /// The highest `VERSION` among the evicted clients whose names have the form `NAME;since=VERSION`.
    since: Option<u64>,
    /// Full batches of name hashes, oldest first. A batch holds its hashes sorted and in big-endian form, so snapshots need not copy it.
    sealed: VecDeque<Bytes>,
    young: BTreeSet<u64>,
}

impl Forgotten {
    /// Rebuilds the set from a snapshot. `fingerprints` must be in the order that [`Forgotten::fingerprints`] returns.
    pub(super) fn restore(since: Option<u64>, fingerprints: &[u64]) -> Self {
        let (generations, rest) = fingerprints.as_chunks::<FORGOTTEN_GENERATION>();
        let young = rest.iter().copied().collect();
        Self { since, sealed: generations.iter().map(|generation| seal(generation.iter().copied())).collect(), young }
    }

    /// Records the name of an evicted client. `version` is the current version of the store.
    pub(super) fn add(&mut self, name: &[u8], version: u64) {
        if let Some(since) = parse_since(name).filter(|since| *since <= version) {
            self.since = self.since.max(Some(since));
            if since < version {
                return;
            }
        }
        self.young.insert(fingerprint(name));
        if self.young.len() == FORGOTTEN_GENERATION {
            self.sealed.push_back(seal(std::mem::take(&mut self.young)));
            if self.sealed.len() > FORGOTTEN_GENERATIONS {
                self.sealed.pop_front();
            }
        }
    }

    /// Returns true if the client `name` may have been evicted. Call this only for clients without a session. `version` is the current
    /// version of the store.
    pub(super) fn may_contain(&self, name: &[u8], version: u64) -> bool {
        if parse_since(name).is_some_and(|since| since < version && Some(since) <= self.since) {
            return true;
        }
        let fingerprint = fingerprint(name);
        self.young.contains(&fingerprint) || self.sealed.iter().any(|generation| contains(generation, fingerprint))
    }

    pub(super) const fn since(&self) -> Option<u64> {
        self.since
    }

    /// Returns the hashes of the names in two parts: the full batches in encoded form, and the batch that is still being filled.
    pub(super) fn fingerprints(&self) -> (impl Iterator<Item = &Bytes>, impl Iterator<Item = u64>) {
        (self.sealed.iter(), self.young.iter().copied())
    }

    pub(super) fn len(&self) -> usize {
        self.sealed.len() * FORGOTTEN_GENERATION + self.young.len()
    }
}

fn seal(generation: impl IntoIterator<Item = u64>) -> Bytes {
    let mut bytes = BytesMut::with_capacity(FORGOTTEN_GENERATION * size_of::<u64>());
    for fingerprint in generation {
        bytes.put_u64(fingerprint);
    }
    bytes.freeze()
}

fn contains(generation: &Bytes, fingerprint: u64) -> bool {
    let (fingerprints, _) = generation.as_chunks::<8>();
    fingerprints.binary_search_by_key(&fingerprint, |bytes| u64::from_be_bytes(*bytes)).is_ok()
}

/// Parses the version in a name of the form `NAME;since=VERSION`.
pub(super) fn parse_since(name: &[u8]) -> Option<u64> {
    let (_, version) = std::str::from_utf8(name).ok()?.rsplit_once(SINCE)?;
    if version.bytes().all(|byte| byte.is_ascii_digit()) { version.parse().ok() } else { None }
}

fn fingerprint(name: &[u8]) -> u64 {
    let hash = Sha256::digest(name);
    u64::from_be_bytes(*hash.first_chunk().expect("it has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn only_latest_million_evicted_clients_are_remembered() {
        let mut forgotten = Forgotten::default();
        let capacity = FORGOTTEN_GENERATION * (FORGOTTEN_GENERATIONS + 1);
        let name = |number: usize| format!("client-{number}").into_bytes();
        for number in 0..capacity {
            forgotten.add(&name(number), 0);
        }
        assert_eq!(forgotten.len(), capacity - FORGOTTEN_GENERATION, "the oldest generation has gone");
        assert!(forgotten.len() >= 1_000_000);
        for number in (FORGOTTEN_GENERATION..capacity).step_by(997) {
            assert!(forgotten.may_contain(&name(number), 0), "{number}");
        }
        assert!((0..FORGOTTEN_GENERATION).step_by(997).all(|number| !forgotten.may_contain(&name(number), 0)));
        assert!((capacity..2 * capacity).step_by(997).all(|number| !forgotten.may_contain(&name(number), 0)));
    }

    #[test]
    fn evicted_name_is_not_stored_if_it_contains_version() {
        let mut forgotten = Forgotten::default();
        forgotten.add(b"a;since=7", 9);
        assert_eq!((forgotten.len(), forgotten.since()), (0, Some(7)));
        assert!(forgotten.may_contain(b"a;since=7", 9));
        assert!(forgotten.may_contain(b"b;since=7", 9) && forgotten.may_contain(b"b;since=0", 9), "nobody can tell");
        assert!(!forgotten.may_contain(b"a;since=8", 9), "it is a later one");
        for plain in
            [&b"a"[..], b"a;since=", b"a;since=-1", b"a;since=+1", b"a;since=1x", b"a@1", b"since=1", b"\xff;since=1"]
        {
            assert!(!forgotten.may_contain(plain, 9), "{plain:?}");
        }
    }

    #[test]
    fn new_client_is_accepted_if_its_name_has_current_version() {
        let mut forgotten = Forgotten::default();
        forgotten.add(b"a;since=7", 7);
        assert!(forgotten.may_contain(b"a;since=7", 7));
        assert!(!forgotten.may_contain(b"b;since=7", 7), "there is no later version to take");
        assert!(forgotten.may_contain(b"b;since=7", 8), "now there is");
        assert!(forgotten.may_contain(b"b;since=6", 7));
    }

    #[test]
    fn future_version_in_client_name_is_ignored() {
        let mut forgotten = Forgotten::default();
        forgotten.add(b"a;since=18446744073709551615", 7);
        assert!(forgotten.may_contain(b"a;since=18446744073709551615", 8));
        assert_eq!(forgotten.since(), None, "or nobody else could write");
        assert!(!forgotten.may_contain(b"b;since=7", 8));
    }
}
