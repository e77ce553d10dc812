//! A backup of netbelt in etcd's format. Its bucket `netbelt` has what etcd's buckets cannot hold, and etcd ignores it.
//!
//! | key | value, big-endian |
//! |---|---|
//! | `backup` | whether it may be stale (1), and the cluster's id (8) if there is one |
//! | the id of a lease | its TTL (8) and its remaining time (8) in nanoseconds, and whether it ends with its keys (1) |
//!
//! etcd keeps the bucket in its later snapshots, so the bucket counts only in a file that no other program has written to.

use std::fs::File;
use std::time::Duration;

use bytes::{Buf, Bytes};
use netbelt_protocols::kv::leases::{LeaseId, MAX_TTL, SavedLease};
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::users::Users;
use netbelt_wire::backup::Header;

use super::builder::Layout;
use super::content::{buckets, sorted};
use super::database::{Database, Pair};
use super::page::{LAST_OWN_TRANSACTION, is_database};

pub(super) const BUCKET: &[u8] = b"netbelt";
const BACKUP: &[u8] = b"backup";

/// The content of the bucket.
#[derive(Debug, Default)]
pub struct Own {
    pub may_be_stale: bool,
    pub(crate) cluster: Option<u64>,
    pub(crate) leases: Vec<SavedLease>,
}

impl Own {
    /// Returns `None` if the pair is invalid.
    pub(super) fn add(&mut self, key: &[u8], mut value: Bytes) -> Option<()> {
        if key == BACKUP {
            self.may_be_stale = value.try_get_u8().ok()? != 0;
            self.cluster = value.try_get_u64().ok();
            return Some(());
        }
        let id = LeaseId::new(i64::from_be_bytes(key.try_into().ok()?))?;
        let [ttl, remaining] = [value.try_get_u64().ok()?, value.try_get_u64().ok()?].map(Duration::from_nanos);
        let ends_with_keys = value.try_get_u8().ok()? != 0;
        let is_valid = !ttl.is_zero() && ttl <= MAX_TTL && remaining <= ttl;
        is_valid.then(|| self.leases.push(SavedLease { id, ttl, remaining, ends_with_keys }))
    }
}

/// Plans the file of a backup. `items` may have any order.
pub(crate) fn lay_out(
    header: Header,
    may_be_stale: bool,
    leases: &[SavedLease],
    users: &Users,
    mut items: Vec<Item>,
) -> Layout {
    items.sort_unstable_by(|one, other| {
        one.record.current.version.cmp(&other.record.current.version).then_with(|| one.key.cmp(&other.key))
    });
    let lease = |SavedLease { id, ttl, remaining, ends_with_keys }: &SavedLease| {
        let [ttl, remaining] = [ttl, remaining].map(|time| (time.as_nanos() as u64).to_be_bytes());
        (id.get().to_be_bytes().to_vec(), [&ttl[..], &remaining, &[u8::from(*ends_with_keys)]].concat())
    };
    let backup = [u8::from(may_be_stale)].into_iter().chain(header.cluster.into_iter().flat_map(u64::to_be_bytes));
    let mut buckets = buckets(header.version, leases, users, items);
    buckets.insert(BUCKET, sorted(leases.iter().map(lease).chain([(BACKUP.to_vec(), backup.collect())])));
    Layout::of(buckets)
}

pub(super) fn is_own(database: &Database<'_>, buckets: &[Pair]) -> bool {
    database.transaction() <= LAST_OWN_TRANSACTION && buckets.iter().any(|bucket| bucket.key == BUCKET)
}

/// Returns true for a backup of netbelt in etcd's format, and false for a snapshot of etcd. Returns `None` if `file` has another format, or
/// if its buckets cannot be listed.
pub fn is_from_netbelt(file: &File) -> Option<bool> {
    if !is_database(file) {
        return None;
    }
    let size = file.metadata().ok()?.len();
    let mut database = Database::open(file, size).ok()?;
    let buckets = database.buckets().ok()?;
    Some(is_own(&database, &buckets))
}
