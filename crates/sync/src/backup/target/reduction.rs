//! Reduces a large old version to the chunks that its successor lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netbelt_wire::mutant;

use super::dirty::Dirty;
use super::layout::{NEW, child, look};
use crate::folder::store::{CHUNKS, FILES, MANIFESTS, item_path};
use crate::folder::{BackupDisk, Store, content_of};
use crate::merge::{ContentId, RelPath};

/// A whole file of the store, and the content that has taken its path in the head.
pub(super) struct Replacement {
    pub(super) old: ContentId,
    pub(super) new: ContentId,
}

/// `.sync/new` must be empty, and is left with garbage. After an error, each version is still complete.
pub(super) fn reduce(disk: &impl BackupDisk, replacements: &[Replacement]) -> io::Result<()> {
    let mut dirty = Dirty::new(disk);
    let mut copied = BTreeSet::new();
    let mut reduced = Vec::new();
    for replacement in replacements {
        // A version that fails stays whole.
        if copy_chunks(disk, replacement, &mut copied, &mut dirty).unwrap_or(false) {
            reduced.push(replacement.old);
        }
    }
    if reduced.is_empty() {
        return Ok(());
    }
    // A chunk gets its name only when it is durable, so that a power failure leaves no damaged file in the store.
    if !mutant!("sync_backup_chunk_named_before_flush") {
        dirty.flush(disk)?;
    }
    for chunk in copied {
        let item = item_path(CHUNKS, chunk);
        disk.rename_over(&temporary(chunk), &item)?;
        dirty.add_name(&item);
    }
    dirty.flush(disk)?;
    for content in reduced {
        disk.remove_file(&item_path(FILES, content))?;
    }
    Ok(())
}

fn temporary(chunk: ContentId) -> RelPath {
    child(&RelPath::private(NEW), chunk.to_string().as_bytes())
}

/// Copies the chunks that only the old version has to temporary files. Returns false if that version is to stay whole.
fn copy_chunks(
    disk: &impl BackupDisk,
    replacement: &Replacement,
    copied: &mut BTreeSet<ContentId>,
    dirty: &mut Dirty,
) -> io::Result<bool> {
    let store = Store::default();
    let whole = item_path(FILES, replacement.old);
    // A file with a further name would keep its space.
    if look(disk, &whole)?.is_none_or(|status| status.links > 1) {
        return Ok(false);
    }
    let Some(old) = store.manifest(disk, replacement.old)? else { return Ok(false) };
    let Some(new) = store.manifest(disk, replacement.new)? else { return Ok(false) };
    let shared: BTreeSet<_> = new.chunks.iter().map(|(chunk, _)| *chunk).collect();
    let dropped: BTreeMap<_, _> = old.ranges().filter(|(chunk, _)| !shared.contains(chunk)).collect();
    let dropped_bytes: u64 = dropped.values().map(|range| range.end - range.start).sum();
    if 2 * dropped_bytes > old.size() || dropped_bytes > disk.space()? / 2 {
        return Ok(false);
    }
    let file = disk.open(&whole)?;
    for (chunk, range) in dropped {
        let content = content_of(chunk);
        if copied.contains(&content) {
            continue;
        }
        let is_stored = match store.read_content(disk, content) {
            // The owner of a shared directory cannot read a chunk that root has stored.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => false,
            bytes => bytes?.is_some(),
        };
        if is_stored {
            dirty.add(&item_path(CHUNKS, content));
            continue;
        }
        let mut bytes = vec![0; (range.end - range.start) as usize];
        disk.read_at(&file, &mut bytes, range.start)?;
        if blake3::hash(&bytes) != chunk.0 {
            return Ok(false);
        }
        disk.write_at(&disk.create(&temporary(content))?, &bytes, 0)?;
        dirty.add_content(&temporary(content));
        copied.insert(content);
    }
    dirty.add(&item_path(MANIFESTS, replacement.old));
    dirty.add(&item_path(MANIFESTS, replacement.new));
    Ok(true)
}
