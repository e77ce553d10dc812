//! The runs whose versions a backup must keep, and what it has removed before its time.

use std::collections::BTreeSet;
use std::io;

use super::run::RunState;
use crate::folder::{FileSystem, Item};
use crate::merge::{ContentId, History, RelPath, WallTime};

/// The date of this empty file is that of the newest item that was removed. A date can be written to a full disk.
const EXPIRED: &str = "expired";

/// The effects of the size limit and of a full disk, in bytes.
#[derive(Default)]
pub(crate) struct Pressure {
    pub(crate) removed_for_size: u64,
    pub(crate) removed_for_room: u64,
    /// The spared versions, if they alone exceed the size limit.
    pub(crate) beyond_size: u64,
    /// The same for the default limit.
    pub(crate) beyond_space: u64,
    /// The spared versions, if their removal would make room for missing files.
    pub(crate) in_the_way: u64,
}

#[derive(Default)]
pub(in crate::sync) struct Retention {
    /// The latest run comes last.
    pub(super) runs: Vec<RunState>,
    pub(super) pressure: Pressure,
}

impl Retention {
    /// Returns the contents of the runs that later events have replaced. `history` must be whole.
    pub(super) fn contents(&self, history: &History) -> BTreeSet<ContentId> {
        let mut contents = BTreeSet::new();
        for run @ RunState { events, .. } in &self.runs {
            let later: BTreeSet<_> = history.events_from(*events).map(|event| event.id).collect();
            let replaced = history.events_from(*events).flat_map(|event| event.change.replaces);
            let replaced = replaced.filter(|id| !later.contains(id));
            contents.extend(replaced.filter_map(|id| history.get(&id)?.change.entry?.content()));
            contents.extend(run.held_contents());
        }
        contents
    }

    /// Returns the contents that the last run has in place of newer ones, or of deleted files if 0.6.0 has written it. No limit applies to them.
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = ContentId> {
        self.runs.last().into_iter().flat_map(RunState::held_contents)
    }
}

/// Returns the time after which no stored item has been removed, if that is known.
pub(crate) fn expired_until(disk: &impl FileSystem) -> Option<WallTime> {
    disk.stat(&RelPath::private(EXPIRED)).ok().map(|stat| stat.mtime)
}

/// Lets [`expired_until`] cover the removals from now on.
pub(crate) fn begin_to_note_expiry(disk: &impl FileSystem) -> io::Result<()> {
    /// A date in 2001, which all file systems can store.
    const LONG_AGO: WallTime = WallTime(1_000_000_000 * 1_000_000_000);
    if expired_until(disk).is_some() {
        return Ok(());
    }
    drop(disk.create(&RelPath::private(EXPIRED))?);
    disk.set_mtime(&RelPath::private(EXPIRED), LONG_AGO)
}

/// Call this before `items` are removed.
pub(super) fn note_expiry(disk: &impl FileSystem, items: &[Item]) -> io::Result<()> {
    match items.iter().map(|item| item.since).max() {
        Some(newest) if expired_until(disk).is_some_and(|before| before < newest) => {
            disk.set_mtime(&RelPath::private(EXPIRED), newest)?;
            disk.sync(&disk.open(&RelPath::private(EXPIRED))?)
        }
        Some(_) | None => Ok(()),
    }
}
