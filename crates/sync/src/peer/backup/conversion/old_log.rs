//! The files of format 1 that a converted backup keeps for its old runs.

use std::io;

use crate::backup::old_items;
use crate::engine::{RUN_MARK, erased};
use crate::folder::store::remove;
use crate::folder::{Disk, FileSystem, is_absent};
use crate::merge::RelPath;

/// The empty list of items takes this name until all the files are deleted.
const ENDED: &str = "old-items.ended";

/// Deletes the old log and all that belongs to it. The list of items must be empty.
pub(super) fn delete(disk: &Disk) -> io::Result<()> {
    let ended = RelPath::private(ENDED);
    disk.rename_over(&RelPath::private(old_items::FILE), &ended)?;
    disk.sync_directory(&ended.parent().unwrap_or_default())?;
    finish_deletion(disk)
}

/// Does nothing unless a deletion has begun.
pub(super) fn finish_deletion(disk: &Disk) -> io::Result<()> {
    let ended = RelPath::private(ENDED);
    if disk.find(&ended)?.is_none() {
        return Ok(());
    }
    let own = ended.parent().unwrap_or_default();
    // Readers take the whole log for deleted once this part is gone.
    remove(disk, &RelPath::private("events.jsonl"))?;
    disk.sync_directory(&own)?;
    remove_matching(disk, &own, |name| {
        name.starts_with("events")
            || name.starts_with("attributes-")
            || ["index", "index.new", "checkpoint", "witness", "in-sync", "at-rest", "boot", erased::FILE]
                .contains(&name)
    })?;
    remove_matching(disk, &RelPath::private("tmp"), |name| name.starts_with(RUN_MARK))?;
    disk.sync_directory(&own)?;
    disk.remove_file(&ended)
}

fn remove_matching(disk: &Disk, directory: &RelPath, matches: impl Fn(&str) -> bool) -> io::Result<()> {
    let names = match disk.names(directory) {
        Err(error) if is_absent(&error) => Vec::new(),
        names => names?,
    };
    for name in names {
        if str::from_utf8(&name).is_ok_and(&matches) {
            remove(disk, &directory.with_suffix(&[b"/", &name[..]].concat()))?;
        }
    }
    Ok(())
}
