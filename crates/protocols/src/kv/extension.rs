//! What format 3 adds to a [snapshot](super::snapshot): an [`Extension`] of the header, then the leases and the steps of the history before
//! the keys. All are in the encoding of [`codec`](super::codec).
//!
//! A step has its key, its version, its new record, and its previous record unless an earlier step of the snapshot has that.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::changes::{Changes, Position, Step};
use super::codec::Field;
use super::key::{Key, Keyed, Probe};
use super::leases::{Lease, LeaseId, Leases, check_ttl};
use super::record::{Item, Record};
use super::store::{Store, Switch};
use crate::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use crate::mutant;
use crate::wire::WireError;

/// Encoded size of a lease.
pub(super) const LEASE_BYTES: usize = 8 + 8 + 8 + 1;
/// By how much a key is larger than in format 2, at most.
pub(super) const EXTRA_ITEM_BYTES: usize = 2 + 8 + 8 + 9;
pub(super) const EXTENSION_BYTES: usize = 8 * 7 + 1 + 4;
/// Set in the number of leases if a list of alarms follows.
const HAS_ALARMS: u64 = 1 << 63;

#[derive(Clone, Debug)]
pub(super) struct Extension {
    /// The snapshot has the steps after this version.
    base: u64,
    compacted: Option<u64>,
    history_limit: u64,
    steps: u64,
    clock: Duration,
    chosen_ids: u64,
    leases: u64,
    alarms: Vec<u64>,
}

impl Extension {
    pub(super) fn of(store: &Store) -> Self {
        let base = if mutant!("history_not_in_snapshot") { store.version() } else { store.shared_base() };
        Self {
            base,
            compacted: store.compacted(),
            history_limit: store.history_limit.unwrap_or(0),
            steps: store.changes.end() - store.changes.position_after(base),
            clock: store.leases.clock(),
            chosen_ids: store.leases.chosen(),
            leases: store.leases.count() as u64,
            alarms: store.alarms.iter().copied().collect(),
        }
    }

    pub(super) fn put(&self, out: &mut BytesMut) {
        let history = ((self.base, self.compacted), (self.history_limit, self.steps));
        let flag = if self.alarms.is_empty() { 0 } else { HAS_ALARMS };
        (history, (self.clock, (self.chosen_ids, self.leases | flag))).put(out);
        if flag != 0 {
            self.alarms.put(out);
        }
    }

    pub(super) fn take(from: &mut Bytes, version: u64) -> Result<Self, WireError> {
        let (((base, compacted), (history_limit, steps)), (clock, chosen_ids)) = Field::take(from, 0)?;
        let leases = <u64 as Field>::take(from, 0)?;
        let alarms = if leases & HAS_ALARMS == 0 { Vec::new() } else { Field::take(from, 0)? };
        let extension =
            Self { base, compacted, history_limit, steps, clock, chosen_ids, leases: leases & !HAS_ALARMS, alarms };
        if base <= version && compacted <= Some(version) { Ok(extension) } else { Err(WireError::Bad("history")) }
    }
}

/// The steps that a view still has to encode.
#[derive(Clone, Debug)]
pub(super) struct FrozenSteps {
    changes: Changes,
    first: Position,
    next: Position,
}

impl FrozenSteps {
    pub(super) fn of(store: &Store, extension: &Extension) -> Self {
        let first = store.changes.end() - extension.steps;
        Self { changes: store.changes.clone(), first, next: first }
    }

    /// Appends the next step. Returns false at the end.
    pub(super) fn put_next(&mut self, out: &mut BytesMut) -> bool {
        let Some(step) = self.changes.get(self.next) else { return false };
        step.change().key.put(out);
        step.change().version.put(out);
        (step.record(), (step.earlier < self.first).then(|| step.previous().cloned())).put(out);
        self.next += 1;
        self.changes.release_before(self.next); // freeing all steps at the end would pause the node
        true
    }
}

/// Collects the leases and the steps of a snapshot.
#[derive(Clone, Debug)]
pub(super) struct ExtensionReader {
    extension: Extension,
    version: u64,
    leases: Vec<(LeaseId, Lease)>,
    changes: Changes,
    latest_steps: BTreeMap<Bytes, Position>,
}

impl ExtensionReader {
    pub(super) const fn new(extension: Extension, version: u64) -> Self {
        let changes = Changes::starting_after(extension.base);
        Self { extension, version, leases: Vec::new(), changes, latest_steps: BTreeMap::new() }
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.leases.len() as u64 == self.extension.leases && self.changes.end() > self.extension.steps
    }

    /// Decodes the next lease or step.
    pub(super) fn take_next(&mut self, from: &mut Bytes) -> Result<(), WireError> {
        if self.leases.len() as u64 == self.extension.leases {
            return self.take_step(from);
        }
        let (id, lease): (LeaseId, Lease) = Field::take(from, 0)?;
        if check_ttl(lease.ttl).is_err() || self.leases.last().is_some_and(|(before, _)| *before >= id) {
            return Err(WireError::Bad("lease"));
        }
        self.leases.push((id, lease));
        Ok(())
    }

    fn take_step(&mut self, from: &mut Bytes) -> Result<(), WireError> {
        let (key, version): (Bytes, u64) = Field::take(from, 0)?;
        let (record, previous): (Option<Record>, Option<Option<Record>>) = Field::take(from, 0)?;
        let key = own_key(&key)?;
        let earlier = self.latest_steps.insert(key.clone(), self.changes.end()).unwrap_or(0);
        let is_in_order = (self.changes.latest().max(self.extension.base + 1)..=self.version).contains(&version);
        let previous = match (previous, self.changes.get(earlier)) {
            (Some(previous), None) if is_in_order => previous.map(|old| own_record(old, version)).transpose()?,
            (None, Some(earlier)) if is_in_order => earlier.record(),
            _ => return Err(WireError::Bad("step")),
        };
        let record = record.map(|record| own_record(record, version)).transpose()?;
        self.changes.push_step(Step::new(version, key, record, previous, earlier));
        Ok(())
    }

    /// Adds the leases and the history to `store`, which has the keys of the same snapshot.
    pub(super) fn finish(mut self, store: &mut Store) -> Result<(), WireError> {
        let Extension { base, compacted, history_limit, clock, chosen_ids, alarms, .. } = self.extension;
        store.alarms = alarms.into_iter().collect();
        store.leases = Leases::restore(clock, chosen_ids, self.leases);
        for (key, slot) in &store.map {
            if slot.record.lease.is_some_and(|id| !store.leases.contains(id)) {
                return Err(WireError::Bad("lease of a key"));
            }
            store.leases.move_key(key.get(), None, slot.record.lease);
        }
        for (key, position) in self.latest_steps {
            let slot = store.map.get_mut::<dyn Keyed>(&Probe::new(&key));
            match (slot, self.changes.get(position).and_then(Step::record)) {
                (None, None) => _ = store.deleted.insert(Key::new(key), position),
                (Some(slot), Some(record)) if slot.record == record => (slot.record, slot.step) = (record, position), // shares the value
                _ => return Err(WireError::Bad("latest step of a key")),
            }
        }
        self.changes.skip_to(self.version);
        (store.changes, store.history_limit) = (self.changes, Some(history_limit));
        store.switch = Some(Switch { version: base, compacted });
        Ok(())
    }
}

pub(super) fn put_item(out: &mut BytesMut, key: &Bytes, record: &Record) {
    key.put(out);
    record.put(out);
}

pub(super) fn take_item(from: &mut Bytes, latest: u64) -> Result<(Bytes, Record), WireError> {
    let Item { key, record } = Field::take(from, 0)?;
    Ok((own_key(&key)?, own_record(record, latest)?))
}

/// Validates and copies a key. Without the copy, it would keep the buffer of a whole chunk alive.
fn own_key(key: &[u8]) -> Result<Bytes, WireError> {
    let is_valid = (1..=MAX_KEY_BYTES).contains(&key.len());
    is_valid.then(|| Bytes::copy_from_slice(key)).ok_or(WireError::Bad("length of a key"))
}

fn own_record(mut record: Record, latest: u64) -> Result<Record, WireError> {
    let Record { current, created, writes, .. } = &mut record;
    let has_versions =
        current.version <= latest && [*created, *writes].iter().all(|n| (1..=current.version).contains(n));
    if !has_versions || current.value.len() > MAX_STORED_VALUE_BYTES {
        return Err(WireError::Bad("record"));
    }
    current.value = Bytes::copy_from_slice(&current.value);
    Ok(record)
}
