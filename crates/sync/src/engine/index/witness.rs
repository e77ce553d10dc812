//! Recognises a repeated restore on a file system that reuses inodes.
//!
//! There, each `tar x` tends to give the log the same inode. So after a restore, `.sync/witness` is created anew with its own inode as its
//! content. That inode was free after the restore, so the next restore is unlikely to give it to this file.

use std::io;

use crate::folder::FileSystem;
use crate::merge::RelPath;

const SKIPPED_INODES: usize = 32;

fn path() -> RelPath {
    RelPath::private("witness")
}

fn is_needed(disk: &impl FileSystem) -> bool {
    disk.lasting_id().is_none() && !disk.has_unique_inode(&RelPath::private("events.jsonl"))
}

/// Returns false if the witness is missing, or if a power failure has emptied it.
pub(super) fn was_copied(disk: &impl FileSystem) -> bool {
    let has_other_inode = || {
        let file = disk.open(&path())?;
        let mut inode = [0; 8];
        disk.read_at(&file, &mut inode, 0)?;
        let stat = disk.stat_file(&file)?;
        // FUSE can renumber a file at a rename or a mount, but that leaves the ctime near the mtime.
        let is_made_later = stat.ctime.0.saturating_sub(stat.mtime.0) > 1_000_000_000;
        io::Result::Ok(is_made_later && ![0, stat.inode].contains(&u64::from_be_bytes(inode)))
    };
    is_needed(disk) && has_other_inode().unwrap_or(false)
}

pub(super) fn renew(disk: &impl FileSystem) {
    let replace = || {
        let temporary = RelPath::private("tmp/witness");
        // The first free inodes lie among those of `.sync`, where `tar --sort=inode` would put the witness again.
        let fillers: Vec<_> =
            (0..SKIPPED_INODES).map(|number| RelPath::private(&format!("tmp/filler{number}"))).collect();
        for filler in &fillers {
            disk.create(filler).map(drop)?;
        }
        let file = disk.create(&temporary)?;
        for filler in &fillers {
            disk.remove_file(filler)?;
        }
        disk.write_at(&file, &disk.stat_file(&file)?.inode.to_be_bytes(), 0)?;
        disk.rename_over(&temporary, &path())
    };
    if is_needed(disk)
        && let Err(error) = replace()
    {
        tracing::warn!(
            "cannot write .sync/witness: {error}. If this directory is restored again, its missing files may count as deleted"
        );
        let _ = disk.remove_file(&path()); // the old one would make each start look like a restore
    }
}
