//! Converts a backup to a snapshot of etcd, which is compacted at its latest revision.

use std::fs::File;
use std::io::{self, Write};

use bytes::BytesMut;
use netbelt_protocols::kv::leases::{LeaseId, SavedLease};
use netbelt_protocols::kv::record::{Item, Record};
use ring::digest::{Context, SHA256};

use super::builder::{Builder, Layout};
use super::schema::{self, HASH_BYTES, Revision};
use crate::admin::backup::{Backup, Contents, RestoreError};
use crate::admin::progress::Progress;
use crate::http::etcd::messages::{KeyValue, StoredLease};
use crate::http::etcd::wire::Message;

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Backup(#[from] RestoreError),
    #[error(transparent)]
    Spool(io::Error),
    #[error(transparent)]
    Write(io::Error),
}

/// Writes the snapshot to `out`, and returns its length. `spool` is an empty file, which grows to about the size of the backup.
pub fn export(
    backup: &mut Backup,
    contents: &Contents,
    spool: File,
    out: &mut dyn Write,
    progress: Progress<'_>,
) -> Result<u64, ExportError> {
    let items = backup.items(contents)?.zip(0..).map(|(item, done)| {
        progress("reading", done, contents.keys());
        item
    });
    let layout = lay_out(contents.header.version, &contents.leases, items, spool)?;
    write(&layout, out, progress)
}

pub(super) fn lay_out(
    version: u64,
    leases: &[SavedLease],
    items: impl Iterator<Item = Result<Item, RestoreError>>,
    spool: File,
) -> Result<Layout, ExportError> {
    let mut builder = Builder::new(spool, &schema::BUCKETS);
    let mut put = |bucket, key: &[u8], value: &[u8]| builder.put(bucket, key, value).map_err(ExportError::Spool);
    let mut has_latest = false;
    for (item, sub) in items.zip(0..) {
        let Item { key, record: Record { current, created, writes, lease } } = item?;
        has_latest |= current.version == version;
        let revision = Revision { main: current.version + 1, sub, is_deletion: false };
        let message = KeyValue {
            key,
            create_revision: (created + 1).cast_signed(),
            mod_revision: revision.main.cast_signed(),
            version: writes.cast_signed(),
            value: current.value,
            lease: lease.map_or(0, LeaseId::get),
        };
        put(schema::KEY, &revision.encode(), &encode(&message))?;
    }
    if version > 0 {
        let latest = Revision { main: version + 1, sub: 0, is_deletion: false };
        for mark in schema::COMPACTIONS {
            put(schema::META, mark, &latest.encode())?;
        }
        // etcd's `snapshot status` and `--bump-revision` ignore the marks, and take the revision from the last change.
        if !has_latest {
            put(schema::KEY, &Revision { is_deletion: true, ..latest }.encode(), &[])?;
        }
    }
    for SavedLease { id, ttl, .. } in leases {
        // With a remaining time, an etcd without lease checkpoints would renew the lease only by that time.
        let lease = StoredLease { id: id.get(), ttl: ttl.as_millis().div_ceil(1000) as i64, remaining: 0 };
        put(schema::LEASE, &id.get().to_be_bytes(), &encode(&lease))?;
    }
    builder.finish().map_err(ExportError::Spool)
}

pub(super) fn write(layout: &Layout, out: &mut dyn Write, progress: Progress<'_>) -> Result<u64, ExportError> {
    let (mut hasher, mut done) = (Context::new(&SHA256), 0);
    for piece in layout.pieces() {
        let piece = piece.map_err(ExportError::Spool)?;
        hasher.update(&piece);
        out.write_all(&piece).map_err(ExportError::Write)?;
        done += piece.len() as u64;
        progress("writing", done, layout.bytes());
    }
    out.write_all(hasher.finish().as_ref()).and_then(|()| out.flush()).map_err(ExportError::Write)?;
    Ok(done + HASH_BYTES)
}

fn encode(message: &impl Message) -> BytesMut {
    let mut bytes = BytesMut::with_capacity(message.encoded_len());
    message.encode(&mut bytes);
    bytes
}
