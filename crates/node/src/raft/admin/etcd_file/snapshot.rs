//! Finds the current keys in a snapshot of etcd, which has their history in the order of revisions. Only the names of the keys stay in
//! memory. The values are read again, in the order of the keys.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::ops::Bound;
use std::os::unix::fs::FileExt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use netbelt_base::escape::escaped_bytes;
use netbelt_protocols::kv::Versioned;
use netbelt_protocols::kv::exact_seed::ExactSeed;
use netbelt_protocols::kv::leases::{LeaseId, MAX_TTL, SavedLease};
use netbelt_protocols::kv::record::{Item, KEY_MEMORY, Record};
use netbelt_protocols::kv::staging::{memory_of_key, memory_of_leases};
use netbelt_protocols::kv::users::Users;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use netbelt_wire::versions::MAX_SKIP;
use ring::digest::{Context, SHA256};

use super::database::{Database, Pair};
use super::error::Excess;
use super::error::SnapshotError::{self, Changed, Damaged};
use super::own::{self, Own, is_own};
use super::schema::{self, HASH_BYTES, Revision, SECTOR_BYTES};
use super::users;
use crate::raft::admin::progress::Progress;
use crate::raft::etcd::messages::{KeyValue, StoredLease};
use crate::raft::etcd::wire::Message;

/// The changes of the last revision are kept for watchers if they take at most this much memory.
const MAX_LATEST_BYTES: usize = 8 << 20;
/// How much of a key an error shows.
const SHOWN_BYTES: usize = 100;

/// A snapshot whose content fits the limits of the store.
#[derive(Debug)]
pub struct Snapshot {
    pub seed: ExactSeed,
    pub keys: Keys,
    /// What the keys and the leases count against `--max-data`.
    pub memory: u64,
    /// The hash that etcd's `snapshot status` prints.
    pub hash: u32,
    /// Set if the file is a backup of netbelt.
    pub own: Option<Own>,
}

/// The current keys of a snapshot.
#[derive(Debug)]
pub struct Keys {
    file: File,
    modified: SystemTime,
    places: BTreeMap<Box<[u8]>, Place>,
}

/// Where the latest `KeyValue` of a key is.
#[derive(Clone, Copy, Debug)]
struct Place {
    offset: u64,
    len: u32,
    value_len: u32,
    lease: Option<LeaseId>,
}

/// The result of a pass over all buckets.
#[derive(Default)]
struct Scan {
    places: BTreeMap<Box<[u8]>, Place>,
    leases: BTreeMap<LeaseId, SavedLease>,
    revision: u64,
    /// The keys that `revision` has changed, unless they exceed [`MAX_LATEST_BYTES`].
    latest: Vec<Bytes>,
    latest_bytes: usize,
    hash: u32,
    users: Users,
    has_alarms: bool,
    own: Option<Own>,
}

impl Snapshot {
    /// Verifies the whole file. `name` is for warnings. With `skip_hash`, a missing hash is only a warning.
    pub fn read(name: &str, file: File, skip_hash: bool, progress: Progress<'_>) -> Result<Self, SnapshotError> {
        let metadata = file.metadata()?;
        let mut database = Database::open(&file, metadata.len())?;
        match check_hash(&file, metadata.len(), progress) {
            Err(SnapshotError::NoHash) if skip_hash => {
                tracing::warn!("{name} has no hash. A copy of member/snap/db can lack the latest writes");
            }
            checked => checked?,
        }
        let mut scan = Scan::of(&mut database, &mut |done| progress("reading", done, metadata.len()))?;
        scan.check_limits()?;
        if scan.users.is_enabled && scan.users.is_empty() {
            return Err(Damaged("the list of users")); // a restore would open the store
        }
        scan.detach_keys_of_missing_leases(name);
        if scan.has_alarms {
            tracing::warn!("{name} has an alarm of etcd, which is not restored");
        }
        let Scan { places, leases, revision, latest, latest_bytes, hash, users, own, .. } = scan;
        let of_keys =
            places.iter().map(|(key, place)| memory_of_key(key.len(), place.value_len as usize, place.lease.is_some()));
        let memory = of_keys.sum::<u64>() + memory_of_leases(leases.len());
        let keys = Keys { file, modified: metadata.modified()?, places };
        let seed = ExactSeed {
            version: revision.saturating_sub(1),
            keys: keys.places.len() as u64,
            leases: leases.into_values().collect(),
            users: users.for_backup(),
            latest_changes: (latest_bytes <= MAX_LATEST_BYTES).then(|| keys.changes(latest)).transpose()?,
        };
        Ok(Self { seed, keys, memory, hash, own })
    }
}

fn check_hash(file: &File, len: u64, progress: Progress<'_>) -> Result<(), SnapshotError> {
    const BUFFER_BYTES: usize = 128 << 10;
    if len % SECTOR_BYTES != HASH_BYTES {
        return Err(SnapshotError::NoHash);
    }
    let end = len - HASH_BYTES;
    let mut hasher = Context::new(&SHA256);
    let mut buffer = vec![0; BUFFER_BYTES];
    for start in (0..end).step_by(BUFFER_BYTES) {
        let part = &mut buffer[..(end - start).min(BUFFER_BYTES as u64) as usize];
        file.read_exact_at(part, start)?;
        hasher.update(part);
        progress("verifying", start, end);
    }
    let mut stored = [0; HASH_BYTES as usize];
    file.read_exact_at(&mut stored, end)?;
    if hasher.finish().as_ref() == stored { Ok(()) } else { Err(SnapshotError::WrongHash) }
}

impl Scan {
    fn of(database: &mut Database<'_>, on_read: &mut dyn FnMut(u64)) -> Result<Self, SnapshotError> {
        let buckets = database.buckets()?;
        if ![schema::KEY, schema::META].iter().all(|name| buckets.iter().any(|bucket| bucket.key == name)) {
            return Err(SnapshotError::Foreign);
        }
        let mut scan = Self { own: is_own(database, &buckets).then(Own::default), ..Self::default() };
        let mut done = 0;
        for bucket in &buckets {
            scan.hash = crc32c::crc32c_append(scan.hash, &bucket.key);
            database.walk(bucket, &mut |pair| {
                scan.hash = crc32c::crc32c_append(crc32c::crc32c_append(scan.hash, &pair.key), &pair.value);
                done += (pair.key.len() + pair.value.len()) as u64;
                on_read(done);
                scan.add(&bucket.key, pair)
            })?;
        }
        Ok(scan)
    }

    fn add(&mut self, bucket: &[u8], pair: Pair) -> Result<(), SnapshotError> {
        match (bucket, &*pair.key) {
            (schema::KEY, _) => self.add_change(pair)?,
            (schema::LEASE, _) => {
                let lease = decode_lease(pair.value).ok_or(Damaged("a lease"))?;
                self.leases.insert(lease.id, lease);
            }
            // A compaction can remove all changes of the last revision.
            (schema::META, key) if schema::COMPACTIONS.contains(&key) => {
                self.reach(Revision::decode(&pair.value).ok_or(Damaged("the revision of a compaction"))?.main);
            }
            (own::BUCKET, key) if let Some(own) = &mut self.own => {
                own.add(key, pair.value).ok_or(Damaged("the bucket netbelt"))?;
            }
            (schema::AUTH | schema::USERS | schema::ROLES, key) => {
                users::add(&mut self.users, bucket, key, pair.value).ok_or(Damaged("a user or a role"))?;
            }
            (schema::ALARM, _) => self.has_alarms = true,
            _ => {}
        }
        Ok(())
    }

    fn reach(&mut self, revision: u64) {
        if revision > self.revision {
            self.revision = revision;
            self.latest_bytes = 0;
            self.latest.clear();
        }
    }

    fn add_change(&mut self, Pair { key, value, offset, .. }: Pair) -> Result<(), SnapshotError> {
        let revision = Revision::decode(&key).ok_or(Damaged("a revision"))?;
        self.reach(revision.main);
        let len = value.len() as u32;
        if len == 0 {
            return Ok(());
        }
        let change = KeyValue::decode(value).ok().filter(|change| !change.key.is_empty() && revision.main > 1);
        let change = change.ok_or(Damaged("a key"))?;
        if revision.is_deletion {
            self.places.remove(&*change.key);
        } else {
            let record = to_record(&change).filter(|record| record.current.version + 1 == revision.main);
            let lease = record.ok_or(Damaged("the revision of a key"))?.lease;
            self.places
                .insert((*change.key).into(), Place { offset, len, value_len: change.value.len() as u32, lease });
        }
        // The store cannot hold an oversized key, not even as a deletion.
        let memory = if change.key.len() > MAX_KEY_BYTES { usize::MAX } else { KEY_MEMORY + len as usize };
        self.latest_bytes = self.latest_bytes.saturating_add(memory);
        if self.latest_bytes <= MAX_LATEST_BYTES {
            self.latest.push(change.key);
        }
        Ok(())
    }

    fn check_limits(&self) -> Result<(), SnapshotError> {
        // A store of netbelt counts on after a skip to the limit.
        if self.revision > if self.own.is_some() { 2 * MAX_SKIP } else { MAX_SKIP } {
            return Err(SnapshotError::Revision(self.revision));
        }
        let sizes = self.places.iter().map(|(key, place)| (key, place.value_len as usize));
        let mut large = sizes.filter(|(key, value)| key.len() > MAX_KEY_BYTES || *value > MAX_STORED_VALUE_BYTES);
        let Some((key, value_bytes)) = large.next() else { return Ok(()) };
        let first =
            Excess { key: escaped_bytes(&key[..key.len().min(SHOWN_BYTES)]), key_bytes: key.len(), value_bytes };
        Err(SnapshotError::TooLarge { count: 1 + large.count(), first })
    }

    /// etcd starts with such keys too, and never deletes them.
    fn detach_keys_of_missing_leases(&mut self, name: &str) {
        let is_missing = |id: &mut LeaseId| !self.leases.contains_key(id);
        let count = self.places.values_mut().filter_map(|place| place.lease.take_if(is_missing)).count();
        if count > 0 {
            tracing::warn!("{name} lacks the leases of {count} keys, which therefore never expire");
        }
    }
}

/// Without a checkpoint, the lease starts again with its whole TTL, as in etcd.
fn decode_lease(bytes: Bytes) -> Option<SavedLease> {
    let StoredLease { id, ttl, remaining } = StoredLease::decode(bytes).ok()?;
    let seconds = |count: i64| Duration::from_secs(count.max(1).cast_unsigned()).min(MAX_TTL);
    let remaining = seconds(if remaining > 0 { remaining.min(ttl) } else { ttl });
    Some(SavedLease { id: LeaseId::new(id)?, ttl: seconds(ttl), remaining, ends_with_keys: false })
}

fn to_record(put: &KeyValue) -> Option<Record> {
    ((2..=put.mod_revision).contains(&put.create_revision) && put.version > 0).then(|| {
        let [created, version] = [put.create_revision, put.mod_revision].map(|revision| revision.cast_unsigned() - 1);
        let current = Versioned { value: put.value.clone(), version };
        Record { current, created, writes: put.version.cast_unsigned().min(version), lease: LeaseId::new(put.lease) }
    })
}

impl Keys {
    /// Returns the keys in ascending order. An error follows if the file has changed since it was verified.
    pub fn items(&self) -> impl Iterator<Item = Result<Item, SnapshotError>> {
        let items = self.places.iter().map(|(key, place)| self.item(key, *place));
        items.chain(std::iter::once_with(|| self.check_unchanged()).filter_map(|checked| checked.err().map(Err)))
    }

    /// Like [`Self::items`], for the first key after `key`.
    pub(crate) fn item_after(&self, key: &[u8]) -> Result<Option<Item>, SnapshotError> {
        match self.places.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next() {
            Some((key, place)) => self.item(key, *place).map(Some),
            None => self.check_unchanged().map(|()| None),
        }
    }

    fn check_unchanged(&self) -> Result<(), SnapshotError> {
        if self.file.metadata()?.modified()? == self.modified { Ok(()) } else { Err(Changed) }
    }

    fn item(&self, key: &[u8], Place { offset, len, value_len, lease }: Place) -> Result<Item, SnapshotError> {
        let mut bytes = vec![0; len as usize];
        self.file.read_exact_at(&mut bytes, offset)?;
        let put = KeyValue::decode(bytes.into()).ok();
        let put = put.filter(|put| put.key == key && put.value.len() == value_len as usize).ok_or(Changed)?;
        Ok(Item { record: Record { lease, ..to_record(&put).ok_or(Changed)? }, key: put.key })
    }

    /// Returns each of `keys` once, with its current record.
    fn changes(&self, mut keys: Vec<Bytes>) -> Result<Vec<(Bytes, Option<Record>)>, SnapshotError> {
        let mut seen = BTreeSet::new();
        keys.retain(|key| seen.insert(key.clone()));
        let change = |key: Bytes| {
            let item = self.places.get(&*key).map(|place| self.item(&key, *place)).transpose()?;
            Ok((key, item.map(|item| item.record)))
        };
        keys.into_iter().map(change).collect()
    }
}
