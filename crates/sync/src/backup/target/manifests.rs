//! Writes manifests so that no fault leaves a torn one in the store, where `verify` would report it as damage.

use std::io;

use super::layout::{PARTIAL, child};
use crate::folder::store::{self, MANIFESTS, item_path};
use crate::folder::{BackupDisk, Manifest, Store};
use crate::merge::{RelPath, WallTime};

/// A file system can round its times down by this many nanoseconds.
const ROUNDING: i64 = 2_000_000_000;

/// Stores the manifest of a large file, unless the store has it. Returns its path, which is not flushed. Only one thread may call this
/// at a time.
pub(super) fn put(disk: &impl BackupDisk, manifest: &Manifest) -> io::Result<RelPath> {
    let content = manifest.content();
    let path = item_path(MANIFESTS, content);
    if !matches!(Store::default().manifest(disk, content), Ok(Some(_))) {
        let temporary = child(&RelPath::private(PARTIAL), b"manifest");
        store::write_manifest(disk, &temporary, manifest)?;
        disk.rename_over(&temporary, &path)?;
    }
    Ok(path)
}

/// Removes the manifests that were written after the last batch, at `since`, and whose data a power failure has lost.
pub(super) fn remove_torn(disk: &impl BackupDisk, since: WallTime) -> io::Result<()> {
    for directory in store::directories(MANIFESTS) {
        for (content, stat) in store::contents_in(disk, &directory)? {
            let is_recent = stat.ctime.0 >= since.0.saturating_sub(ROUNDING);
            if is_recent && matches!(Store::default().manifest(disk, content), Ok(None)) {
                store::remove(disk, &item_path(MANIFESTS, content))?;
            }
        }
    }
    Ok(())
}
