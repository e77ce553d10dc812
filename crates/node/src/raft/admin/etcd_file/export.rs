//! Converts a backup to a snapshot of etcd, which is compacted at its latest revision.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use netbelt_protocols::kv::leases::SavedLease;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::users::Users;
use ring::digest::{Context, SHA256};

use super::builder::Layout;
use super::content::{Put, buckets, key_value};
use super::schema::{HASH_BYTES, encode};
use crate::raft::admin::backup::{Backup, Contents, RestoreError};
use crate::raft::admin::progress::Progress;

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Backup(#[from] RestoreError),
    #[error(transparent)]
    Spool(io::Error),
    #[error(transparent)]
    Write(io::Error),
}

/// A `KeyValue` that waits in a temporary file.
struct Spooled {
    spool: Arc<File>,
    version: u64,
    offset: u64,
    len: usize,
}

impl Put for Spooled {
    fn version(&self) -> u64 {
        self.version
    }

    fn encoded_len(&self) -> usize {
        self.len
    }

    fn read(&self, into: &mut [u8]) -> io::Result<()> {
        self.spool.read_exact_at(into, self.offset)
    }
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
    let layout = lay_out(contents.header.version, &contents.leases, &contents.users, items, spool)?;
    write(&layout, out, progress)
}

pub(super) fn lay_out(
    version: u64,
    leases: &[SavedLease],
    users: &Users,
    items: impl Iterator<Item = Result<Item, RestoreError>>,
    spool: File,
) -> Result<Layout, ExportError> {
    let spool = Arc::new(spool);
    let mut puts = Vec::new();
    let mut offset = 0;
    let mut writer = BufWriter::with_capacity(256 << 10, &*spool);
    for item in items {
        let item = item?;
        let version = item.version();
        let bytes = encode(&key_value(item));
        writer.write_all(&bytes).map_err(ExportError::Spool)?;
        puts.push(Spooled { spool: Arc::clone(&spool), version, offset, len: bytes.len() });
        offset += bytes.len() as u64;
    }
    writer.flush().map_err(ExportError::Spool)?;
    puts.sort_unstable_by_key(|put| (put.version, put.offset));
    Ok(Layout::of(buckets(version, leases, users, puts)))
}

pub(super) fn write(layout: &Layout, out: &mut dyn Write, progress: Progress<'_>) -> Result<u64, ExportError> {
    let mut hasher = Context::new(&SHA256);
    let mut done = 0;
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
