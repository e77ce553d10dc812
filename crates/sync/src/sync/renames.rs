//! Recognises the files and directories that the user has renamed.

use super::index::Stamp;
use super::shared::Shared;

use crate::folder::FileSystem;
use crate::merge::{Entry, RelPath};

/// Detects a rename by inode. Returns the old path, the entry, and a flag that is true if the content is certainly unchanged. The flag
/// is false if the file was indexed so soon after a write that the timestamp could hide a second write.
pub(super) fn detect_rename<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    stamp: &Stamp,
) -> Option<(RelPath, Entry, bool)> {
    shared.index.with_inode(stamp.inode).filter(|from| *from != path).find_map(|from| {
        let known = shared.index.get(from)?;
        let is_moved = known.stamp.is_some_and(|before| before.equals_except_ctime(stamp));
        let Entry::File { content, size, .. } = known.on_disk.entry else { return None };
        let entry = Entry::File { content, size, mode: stamp.mode, mtime: stamp.mtime };
        (is_moved && matches!(shared.disk.find(from), Ok(None))).then(|| (from.clone(), entry, !known.is_racy))
    })
}

/// Returns the old path of `directory`, if it was renamed.
pub(super) fn old_directory<F: FileSystem>(shared: &Shared<F>, directory: &RelPath) -> Option<RelPath> {
    let known = shared.index.get(directory).and_then(|known| known.stamp);
    let inode = known.map(|stamp| stamp.inode).or_else(|| Some(shared.disk.stat(directory).ok()?.inode))?;
    let is_gone = |path: &RelPath| matches!(shared.disk.find(path), Ok(None));
    shared.index.with_inode(inode).find(|from| *from != directory && is_gone(from)).cloned()
}
