//! Recognises the files and directories that the user has renamed.

use netbelt_wire::mutant;

use crate::engine::index::Stamp;
use crate::engine::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{Entry, RelPath};

/// Detects a rename by inode. Returns the old path, the entry, and a flag that is true if the content is certainly unchanged. The flag
/// is false if the file was indexed so soon after a write that the timestamp could hide a second write. It is also false after any change
/// of the ctime, which alone shows an edit that keeps size and date. So only the files below a renamed directory need not be read.
pub(super) fn detect_rename<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    stamp: &Stamp,
) -> Option<(RelPath, Entry, bool)> {
    shared.index.with_inode(stamp.inode).filter(|from| *from != path).find_map(|from| {
        let known = shared.index.get(from)?;
        let before = known.stamp.filter(|before| before.equals_except_ctime(stamp))?;
        let Entry::File { content, size, .. } = known.on_disk.entry else { return None };
        let entry = Entry::File { content, size, mode: stamp.mode, mtime: stamp.mtime };
        let is_untouched = before.ctime == stamp.ctime || mutant!("sync_rename_hides_edit");
        let is_certain = is_untouched && !known.is_racy;
        matches!(shared.disk.find(from), Ok(None)).then(|| (from.clone(), entry, is_certain))
    })
}

/// Returns the old path of a file that has just been read, if it was renamed.
pub(in crate::engine) fn old_file<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    entry: &Entry,
    stamp: &Stamp,
) -> Option<RelPath> {
    /// Limits the search among files with equal contents.
    const MAX_CANDIDATES: usize = 16;
    if let Some((from, ..)) = detect_rename(shared, path, stamp).filter(|(_, before, _)| before.is_alike(entry)) {
        return Some(from);
    }
    if !shared.index.has_transient_inodes() || shared.index.get(path).is_some() || shared.recovery.is_active() {
        return None;
    }
    let content = entry.content()?;
    let is_source = |from: &&RelPath| {
        shared.index.get(from).and_then(|known| known.stamp).is_some_and(|before| before.mtime == stamp.mtime)
            && !shared.todo.unpublished().contains_key(*from)
            && matches!(shared.disk.find(from), Ok(None))
    };
    shared.index.with_content(content).take(MAX_CANDIDATES).find(is_source).cloned()
}

/// Returns the old path of `directory`, if it was renamed.
pub(super) fn old_directory<F: FileSystem>(shared: &Shared<F>, directory: &RelPath) -> Option<RelPath> {
    let known = shared.index.get(directory).and_then(|known| known.stamp);
    let inode = known.map(|stamp| stamp.inode).or_else(|| Some(shared.disk.stat(directory).ok()?.inode))?;
    let is_gone = |path: &RelPath| matches!(shared.disk.find(path), Ok(None));
    shared.index.with_inode(inode).find(|from| *from != directory && is_gone(from)).cloned()
}
