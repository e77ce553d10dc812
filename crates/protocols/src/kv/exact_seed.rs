//! The first snapshot and entries of a cluster that keeps the versions of its backup.
//!
//! Nothing depends on the clock here, unlike in a [`Seed`](super::seed::Seed), so the keys are in an ordinary snapshot of format 4 or 5. Its
//! history is compacted at the latest version.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use netbelt_wire::defaults::CHUNK_BYTES;

use super::codec::Field;
use super::command::{EncodedRequest, Operation, SessionRequest};
use super::extension::{Extension, FrozenSteps, put_item};
use super::leases::SavedLease;
use super::record::{Item, Record};
use super::sessions::Sessions;
use super::snapshot::put_header;
use super::store::{Store, Switch};
use super::users::Users;

#[derive(Clone, Debug)]
pub struct ExactSeed {
    pub version: u64,
    pub keys: u64,
    pub leases: Vec<SavedLease>,
    pub users: Users,
    /// Each key that `version` has changed, with its record unless it was deleted. Some clients watch from the revision of their last
    /// read, and not from the next one. Such a watch is "compacted" if the changes are unknown.
    pub latest_changes: Option<Vec<(Bytes, Option<Record>)>>,
}

impl ExactSeed {
    /// Raises the version by `count`.
    pub fn bump(&mut self, count: u64) {
        if count > 0 {
            self.version += count;
            self.latest_changes = Some(Vec::new());
        }
    }

    /// Passes the chunks of the snapshot to `take`. `items` must have [`Self::keys`] valid keys in ascending order.
    pub fn write<E>(
        self,
        items: impl Iterator<Item = Result<Item, E>>,
        mut take: impl FnMut(Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let version = self.version;
        let keys = self.keys as usize;
        let store = self.into_store_without_keys();
        let extension = Extension::of(&store);
        let mut chunk = BytesMut::new();
        let mut flush =
            |chunk: &mut BytesMut, least| if chunk.len() < least { Ok(()) } else { take(chunk.split().freeze()) };
        put_header(&mut chunk, (version, keys), &Sessions::default(), None, Some(&extension));
        for (id, lease) in store.leases.after(None) {
            (*id, *lease).put(&mut chunk);
            flush(&mut chunk, CHUNK_BYTES)?;
        }
        let mut steps = FrozenSteps::of(&store, &extension);
        let first_step = Some(steps.first_version());
        while steps.put_next(&mut chunk) {
            flush(&mut chunk, CHUNK_BYTES)?;
        }
        for item in items {
            let Item { key, record } = item?;
            put_item(&mut chunk, &key, &record, first_step);
            flush(&mut chunk, CHUNK_BYTES)?;
        }
        flush(&mut chunk, 1)
    }

    fn into_store_without_keys(self) -> Store {
        let Self { version, leases, users, latest_changes, .. } = self;
        let mut store = Store::restore(version.saturating_sub(latest_changes.is_some().into()), Vec::new());
        store.switch();
        store.switch_to_4();
        store.users = Arc::new(users.for_backup());
        // The steps lack their previous records, so the compaction must keep readers from the version before.
        store.switch = store.switch.map(|switch| Switch { compacted: (version > 0).then_some(version), ..switch });
        for (key, record) in latest_changes.into_iter().flatten() {
            store.changes.push_step(version, &key, record, None, 0);
        }
        for lease in leases {
            store.leases.revive(lease);
        }
        store
    }

    /// Only the first entry has an effect. Nodes recognise a restored log that has seen no election by its length.
    pub fn entries(cluster: u64) -> [EncodedRequest; 3] {
        [(); 3].map(|()| SessionRequest::once(Operation::InitCluster { cluster, keep_forgotten: true }).encode())
    }
}
