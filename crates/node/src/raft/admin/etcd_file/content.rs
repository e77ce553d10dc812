//! Fills etcd's buckets with the keys, leases and users of a store, as if it were compacted at its latest revision.

use std::io;

use netbelt_protocols::kv::leases::{LeaseId, SavedLease};
use netbelt_protocols::kv::record::{Item, Record};
use netbelt_protocols::kv::users::Users;

use super::builder::{Bucket, Buckets, Pairs};
use super::schema::{self, Revision, encode};
use super::users;
use crate::raft::etcd::messages::{KeyValue, StoredLease};
use crate::raft::etcd::wire::Message;

/// A key, which is stored as a `KeyValue`.
pub(super) trait Put: Send + Sync + 'static {
    fn version(&self) -> u64;
    fn encoded_len(&self) -> usize;
    fn read(&self, into: &mut [u8]) -> io::Result<()>;
}

impl Put for Item {
    fn version(&self) -> u64 {
        self.record.current.version
    }

    fn encoded_len(&self) -> usize {
        key_value(self.clone()).encoded_len()
    }

    fn read(&self, into: &mut [u8]) -> io::Result<()> {
        into.copy_from_slice(&encode(&key_value(self.clone())));
        Ok(())
    }
}

/// The bucket `key`.
struct Changes<P> {
    puts: Vec<P>,
    /// An empty change after the puts.
    last: Option<Revision>,
}

impl<P: Put> Bucket for Changes<P> {
    fn len(&self) -> usize {
        self.puts.len() + usize::from(self.last.is_some())
    }

    fn entry(&self, index: usize) -> (Vec<u8>, usize) {
        let Some(put) = self.puts.get(index) else { return (self.last.expect("`len` counts it").encode(), 0) };
        (Revision { main: put.version() + 1, sub: index as u64, is_deletion: false }.encode(), put.encoded_len())
    }

    fn read_value(&self, index: usize, into: &mut [u8]) -> io::Result<()> {
        self.puts.get(index).map_or(Ok(()), |put| put.read(into))
    }
}

/// `puts` must be in the order of their versions.
pub(super) fn buckets(version: u64, leases: &[SavedLease], users: &Users, puts: Vec<impl Put>) -> Buckets {
    let mut buckets: Buckets = schema::BUCKETS.map(|name| (name, Box::new(Pairs::new()) as _)).into();
    let latest = (version > 0).then(|| Revision { main: version + 1, sub: 0, is_deletion: false });
    // etcd's `snapshot status` and `--bump-revision` ignore the marks of a compaction, and take the revision from the last change.
    let lacks_latest = puts.last().is_none_or(|put| put.version() < version);
    let last = if lacks_latest { latest.map(|latest| Revision { is_deletion: true, ..latest }) } else { None };
    buckets.insert(schema::KEY, Box::new(Changes { puts, last }));

    let marks = latest.into_iter().flat_map(|latest| schema::COMPACTIONS.map(|mark| (mark.to_vec(), latest.encode())));
    let voters = (schema::VOTERS.to_vec(), br#"{"auto_leave":false}"#.to_vec());
    buckets.insert(schema::META, sorted(marks.chain([voters])));

    let lease = |SavedLease { id, ttl, .. }: &SavedLease| {
        // With a remaining time, an etcd without lease checkpoints would renew the lease only by that time.
        let lease = StoredLease { id: id.get(), ttl: ttl.as_millis().div_ceil(1000) as i64, remaining: 0 };
        (id.get().to_be_bytes().to_vec(), encode(&lease).into())
    };
    buckets.insert(schema::LEASE, sorted(leases.iter().map(lease)));
    buckets.extend(users::buckets(users).map(|(name, pairs)| (name, Box::new(pairs) as _)));
    buckets
}

pub(super) fn sorted(pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Box<dyn Bucket> {
    let mut pairs: Pairs = pairs.collect();
    pairs.sort_unstable();
    Box::new(pairs)
}

pub(super) fn key_value(Item { key, record: Record { current, created, writes, lease } }: Item) -> KeyValue {
    KeyValue {
        key,
        create_revision: (created + 1).cast_signed(),
        mod_revision: (current.version + 1).cast_signed(),
        version: writes.cast_signed(),
        value: current.value,
        lease: lease.map_or(0, LeaseId::get),
    }
}
