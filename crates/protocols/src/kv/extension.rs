//! What format 3 adds to a [snapshot](super::snapshot): an [`Extension`] of the header, then the leases and the steps of the history before
//! the keys. All are in the encoding of [`codec`](super::codec).
//!
//! Format 4 adds the latest restore to the header, and its staged parts after the leases. The ranges of
//! [trimmed deletions](super::deletions) follow. A key has no record if the snapshot has its latest step.
//!
//! Format 5 adds the users and roles to the header.
//!
//! A step has its key, its version, its new record, and its previous record unless an earlier step of the snapshot has that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use netbelt_wire::{WireError, mutant, put_sized};

use super::changes::{Changes, Position, Step};
use super::codec::Field;
use super::deletions::{Deletions, Range};
use super::key::{Key, Keyed, Probe};
use super::leases::{Lease, LeaseId, Leases, SavedLease, check_ttl};
use super::record::Record;
use super::staging::Staging;
use super::store::{Store, Switch};
use super::users::Users;

pub(super) const EXTENSION_BYTES: usize = 8 * 7 + 1 + 4 + 64 + 16;
/// Set in the number of leases if a list of alarms follows.
const HAS_ALARMS: u64 = 1 << 63;
/// A backup has no history. This value in place of its limit shows that the node may have lacked acknowledged writes.
const MAY_BE_STALE: u64 = 1;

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
    /// `None` in format 3.
    staging: Option<Staging>,
    /// The version after which the trimmed deletions are recorded, and the number of their ranges.
    deletions_since: u64,
    ranges: u64,
    users: Arc<Users>,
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
            staging: store.has_format_4().then(|| store.staging.clone()),
            deletions_since: store.deletions.since(),
            ranges: if store.has_format_4() { store.deletions.len() as u64 } else { 0 },
            users: Arc::clone(&store.users),
        }
    }

    /// A backup without users and roles has format 3, because it needs nothing of format 4.
    pub(super) fn of_backup(store: &Store, may_be_stale: bool) -> Self {
        let users = Arc::new(store.users.for_backup());
        Self {
            base: store.version(),
            compacted: None,
            history_limit: if may_be_stale { MAY_BE_STALE } else { 0 },
            steps: 0,
            clock: store.leases.clock(),
            chosen_ids: store.leases.chosen(),
            leases: store.leases.count() as u64,
            alarms: Vec::new(),
            staging: users.have_existed().then_some(Staging::None),
            deletions_since: store.version(),
            ranges: 0,
            users,
        }
    }

    pub(super) fn format(&self) -> u8 {
        3 + u8::from(self.staging.is_some()) + u8::from(self.users.have_existed())
    }

    pub(super) fn put(&self, out: &mut BytesMut) {
        let history = ((self.base, self.compacted), (self.history_limit, self.steps));
        let flag = if self.alarms.is_empty() { 0 } else { HAS_ALARMS };
        (history, (self.clock, (self.chosen_ids, self.leases | flag))).put(out);
        if flag != 0 {
            self.alarms.put(out);
        }
        if let Some(staging) = &self.staging {
            staging.put(out);
            (self.deletions_since, self.ranges).put(out);
        }
        if self.users.have_existed() {
            self.users.put(out);
        }
    }

    pub(super) fn take(from: &mut Bytes, format: u8, version: u64) -> Result<Self, WireError> {
        let (((base, compacted), (history_limit, steps)), (clock, chosen_ids)) = Field::take(from, 0)?;
        let leases = <u64 as Field>::take(from, 0)?;
        let alarms = if leases & HAS_ALARMS == 0 { Vec::new() } else { Field::take(from, 0)? };
        let staging = (format >= 4).then(|| Field::take(from, 0)).transpose()?;
        let (deletions_since, ranges) = if format >= 4 { Field::take(from, 0)? } else { (base, 0) };
        let users: Users = if format >= 5 { Field::take(from, 0)? } else { Users::default() };
        if users.have_existed() != (format >= 5) {
            return Err(WireError::Bad("revision of the users"));
        }
        let leases = leases & !HAS_ALARMS;
        let extension = Self {
            base,
            compacted,
            history_limit,
            steps,
            clock,
            chosen_ids,
            leases,
            alarms,
            staging,
            deletions_since,
            ranges,
            users: Arc::new(users),
        };
        if base <= version && compacted <= Some(version) { Ok(extension) } else { Err(WireError::Bad("history")) }
    }
}

/// The ranges of deletions and the steps that a view still has to encode.
#[derive(Clone, Debug)]
pub(super) struct FrozenSteps {
    ranges: std::vec::IntoIter<Range>,
    changes: Changes,
    first: Position,
    next: Position,
}

impl FrozenSteps {
    pub(super) fn of(store: &Store, extension: &Extension) -> Self {
        let first = store.changes.end() - extension.steps;
        let mut changes = store.changes.clone();
        changes.release_before(first);
        let ranges = store.deletions.ranges().take(extension.ranges as usize).collect::<Vec<_>>().into_iter();
        Self { ranges, changes, first, next: first }
    }

    /// Returns the version from which on each key has its record in one of these steps.
    pub(super) fn first_version(&self) -> u64 {
        self.changes.get(self.first).map_or(u64::MAX, Step::version)
    }

    /// Appends the next range or step. Returns false at the end.
    pub(super) fn put_next(&mut self, out: &mut BytesMut) -> bool {
        if let Some(range) = self.ranges.next() {
            range.put(out);
            return true;
        }
        let Some(step) = self.changes.get(self.next) else { return false };
        put_sized(out, step.key());
        step.version().put(out);
        (step.record(), (step.earlier() < self.first).then(|| step.previous())).put(out);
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
    deletions: Deletions,
    changes: Changes,
    latest_steps: BTreeMap<Bytes, Position>,
}

impl ExtensionReader {
    pub(super) const fn new(extension: Extension, version: u64) -> Self {
        let changes = Changes::starting_after(extension.base);
        let deletions = Deletions::starting_after(extension.deletions_since);
        Self { extension, version, leases: Vec::new(), deletions, changes, latest_steps: BTreeMap::new() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.leases.len() as u64 == self.extension.leases
            && !self.extension.staging.as_ref().is_some_and(Staging::lacks_chunks)
            && self.deletions.len() as u64 == self.extension.ranges
            && self.changes.end() > self.extension.steps
    }

    pub(super) const fn may_be_stale(&self) -> bool {
        self.extension.history_limit == MAY_BE_STALE
    }

    pub(super) fn users(&self) -> Users {
        Users::clone(&self.extension.users)
    }

    /// Returns the leases that were read so far, in the order of their ids.
    pub(super) fn leases(&self) -> impl Iterator<Item = SavedLease> {
        self.leases.iter().map(|(id, lease)| lease.saved(*id, self.extension.clock))
    }

    /// Decodes the next lease, staged part, range or step.
    pub(super) fn take_next(&mut self, from: &mut Bytes) -> Result<(), WireError> {
        if self.leases.len() as u64 == self.extension.leases {
            return match self.extension.staging.as_mut().filter(|staging| staging.lacks_chunks()) {
                Some(staging) => staging.take_chunk(from),
                None if (self.deletions.len() as u64) < self.extension.ranges => self.take_range(from),
                None => self.take_step(from),
            };
        }
        let (id, lease): (LeaseId, Lease) = Field::take(from, 0)?;
        if check_ttl(lease.ttl).is_err() || self.leases.last().is_some_and(|(before, _)| *before >= id) {
            return Err(WireError::Bad("lease"));
        }
        self.leases.push((id, lease));
        Ok(())
    }

    fn take_range(&mut self, from: &mut Bytes) -> Result<(), WireError> {
        let (last, (first, version)): Range = Field::take(from, 0)?;
        let range = (own_key(&last)?, (own_key(&first)?, version));
        self.deletions.push(range).ok_or(WireError::Bad("range of deletions"))
    }

    pub(super) fn take_item(&self, from: &mut Bytes) -> Result<(Bytes, Record), WireError> {
        let key = own_key(&<Bytes as Field>::take(from, 0)?)?;
        let record = if self.extension.format() == 3 || <bool as Field>::take(from, 0)? {
            own_record(Field::take(from, 0)?, self.version)?
        } else {
            let step = self.latest_steps.get(&key).and_then(|position| self.changes.get(*position));
            step.and_then(Step::record).ok_or(WireError::Bad("latest step of a key"))?
        };
        Ok((key, record))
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
        if record.as_ref().is_some_and(|record| record.current.version != version) {
            return Err(WireError::Bad("version of a step"));
        }
        self.changes.push_step(version, &key, record, previous, earlier);
        Ok(())
    }

    /// Adds the leases and the history to `store`, which has the keys of the same snapshot.
    pub(super) fn finish(mut self, store: &mut Store) -> Result<(), WireError> {
        let Extension { base, compacted, history_limit, clock, chosen_ids, alarms, staging, users, .. } =
            self.extension;
        store.users = users;
        store.alarms = alarms.into_iter().collect();
        store.leases = Leases::restore(clock, chosen_ids, self.leases);
        for (key, slot) in &store.map {
            if slot.record.lease.is_some_and(|id| !store.leases.contains(id)) {
                return Err(WireError::Bad("lease of a key"));
            }
            store.leases.move_key(key, None, slot.record.lease);
        }
        for (key, position) in self.latest_steps {
            let slot = store.map.get_mut::<dyn Keyed>(&Probe::new(&key));
            match (slot, self.changes.get(position).and_then(Step::record)) {
                (None, None) => _ = store.deleted.insert(Key::new(&key), position),
                (Some(slot), Some(record)) if slot.record == record => {
                    slot.record = record;
                    slot.step = position;
                } // shares the value
                _ => return Err(WireError::Bad("latest step of a key")),
            }
        }
        self.changes.skip_to(self.version);
        store.changes = self.changes;
        store.history_limit = Some(history_limit);
        store.switch = Some(Switch { version: base, compacted, has_format_4: staging.is_some() });
        store.staging = staging.unwrap_or_default();
        store.deletions = self.deletions;
        Ok(())
    }
}

/// `first_step` is the [first version](FrozenSteps::first_version) of the steps, or `None` in format 3.
pub(super) fn put_item(out: &mut BytesMut, key: &[u8], record: &Record, first_step: Option<u64>) {
    put_sized(out, key);
    let has_record = first_step.map(|first| record.current.version < first).inspect(|has_record| has_record.put(out));
    if has_record != Some(false) {
        record.put(out);
    }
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
