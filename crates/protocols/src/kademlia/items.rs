//! The DHT items that this node stores on behalf of other nodes.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::config::Limits;
use super::endpoint::{Endpoint, Source};
use super::id::Id;
use super::item::{Item, Signed};
use super::message::Refusal;

/// By default, a node deletes an item that no client has renewed within this time (BEP 44).
pub const LIFETIME: Duration = Duration::from_hours(2);
/// Bytes of memory that an item needs in addition to its value.
const OVERHEAD: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredItem {
    pub item: Item,
    /// The sender of the item. Its address family selects the network in which the item is stored.
    pub from: Endpoint,
    pub expires: Time,
}

/// The DHT items that this node stores for either IPv4 or IPv6. A full store rejects new items instead of evicting old ones, because
/// evicting a single chunk would destroy a whole large value.
#[derive(Clone, Debug)]
pub(super) struct Items {
    limits: Limits,
    /// The items by id. Each has the serial number of the write that stored it.
    by_target: BTreeMap<Id, (u64, StoredItem)>,
    by_change: BTreeMap<u64, Id>,
    bytes: usize,
    by_source: BTreeMap<Source, usize>,
}

impl Items {
    pub(super) const fn new(limits: Limits) -> Self {
        Self { limits, by_target: BTreeMap::new(), by_change: BTreeMap::new(), bytes: 0, by_source: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.by_target.len()
    }

    pub(super) fn get(&self, target: Id) -> Option<&Item> {
        self.stored(target).map(|stored| &stored.item)
    }

    pub(super) fn stored(&self, target: Id) -> Option<&StoredItem> {
        self.by_target.get(&target).map(|(_, stored)| stored)
    }

    /// Returns the id of the next stored item after `previous`. With `None`, returns the lowest id.
    pub(super) fn target_after(&self, previous: Option<Id>) -> Option<Id> {
        let start = previous.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_target.range((start, Bound::Unbounded)).next().map(|(target, _)| *target)
    }

    /// Returns the items whose serial number is greater than `change`. An item gets a new serial number each time it is stored.
    pub(super) fn changed_after(&self, change: u64) -> impl Iterator<Item = &StoredItem> {
        self.by_change.range(change + 1..).map(|(_, target)| &self.by_target[target].1)
    }

    /// Stores an item if its signature and sequence number are valid (BEP 44). Returns true if no item had this id before.
    pub(super) fn put(&mut self, new: &StoredItem, cas: Option<i64>, change: u64) -> Result<bool, Refusal> {
        let item = &new.item;
        let target = new.item.target();
        let old = self.get(target);
        if old != Some(item) && !item.is_genuine() && !mutant!("dht_signature_unchecked") {
            return Err(Refusal::new(Refusal::BAD_SIGNATURE, "invalid signature"));
        }
        if let (Some(old), Some(seq)) = (old, item.seq()) {
            let current = old.seq().unwrap_or_default();
            let refusal = |code| Err(Refusal::new(code, format!("the current sequence number is {current}")));
            if cas.is_some_and(|cas| cas != current) {
                return refusal(Refusal::CAS_MISMATCH);
            }
            let is_renewal = seq == current && item.value == old.value;
            if seq <= current && !is_renewal && !mutant!("dht_seq_not_compared") {
                return refusal(Refusal::SEQ_TOO_OLD);
            }
        }
        let of_source = self.by_source.get(&new.from.source()).copied().unwrap_or_default();
        if old.is_none() && !new.from.is_local() && of_source >= self.limits.items_per_source {
            return Err(Refusal::new(Refusal::SERVER, "too many items from this address"));
        }
        if mutant!("dht_full_store_evicts") && old.is_none() && self.len() >= self.limits.items {
            self.target_after(None).and_then(|first| self.remove(first));
        }
        self.insert(target, new, change)
    }

    /// Stores a verified item that was saved before a restart, unless a newer version is stored. Returns false if the store is full.
    /// Ignores the quota of items per sender, because a sender can legitimately exceed it by renewing existing items.
    pub(super) fn restore(&mut self, stored: &StoredItem, change: u64) -> bool {
        let target = stored.item.target();
        self.get(target).is_some_and(|old| old.seq() > stored.item.seq()) || self.insert(target, stored, change).is_ok()
    }

    /// Stores a verified item if the store has space. Returns true if no item had this id before.
    fn insert(&mut self, target: Id, new: &StoredItem, change: u64) -> Result<bool, Refusal> {
        let old = self.stored(target);
        let is_new = old.is_none();
        let bytes = self.bytes + cost(&new.item) - old.map_or(0, |old| cost(&old.item));
        if bytes > self.limits.item_bytes || (is_new && self.len() >= self.limits.items) {
            return Err(Refusal::new(Refusal::SERVER, "the store is full"));
        }
        // Keep the later expiry time, because a copy from another node may expire sooner than the stored item.
        let expires = self.remove(target).map_or(new.expires, |old| old.expires.max(new.expires));
        self.bytes = bytes;
        *self.by_source.entry(new.from.source()).or_default() += 1;
        self.by_change.insert(change, target);
        self.by_target.insert(target, (change, StoredItem { item: deep_copy(&new.item), from: new.from, expires }));
        Ok(is_new)
    }

    fn remove(&mut self, target: Id) -> Option<StoredItem> {
        let (change, stored) = self.by_target.remove(&target)?;
        self.by_change.remove(&change);
        self.bytes -= cost(&stored.item);
        if let Some(items) = self.by_source.get_mut(&stored.from.source()) {
            *items -= 1;
            if *items == 0 {
                self.by_source.remove(&stored.from.source());
            }
        }
        Some(stored)
    }

    /// Removes the items that have expired, and returns their ids.
    pub(super) fn expire(&mut self, now: Time) -> Vec<Id> {
        let has_expired = |stored: &StoredItem| stored.expires <= now && !mutant!("dht_items_never_expire");
        let expired = self.by_target.iter().filter(|(_, (_, stored))| has_expired(stored));
        let expired: Vec<_> = expired.map(|(target, _)| *target).collect();
        for target in &expired {
            self.remove(*target);
        }
        expired
    }
}

fn cost(item: &Item) -> usize {
    item.value.len() + item.signed.as_ref().map_or(0, |signed| signed.salt.len()) + OVERHEAD
}

/// Copies an item, so that it does not keep the memory of a larger buffer alive.
fn deep_copy(item: &Item) -> Item {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let signed = item.signed.as_ref().map(|signed| Signed { salt: copy(&signed.salt), ..signed.clone() });
    Item { value: copy(&item.value), signed }
}
