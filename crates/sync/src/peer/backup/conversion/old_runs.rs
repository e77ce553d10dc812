//! Expires the versions of a converted backup's old runs. It needs only their list, and not the old log.

use std::collections::BTreeSet;
use std::io;

use super::{forget, items, old_log};
use crate::backup::catalog::{Ending, Head, Records};
use crate::backup::old_items::{self, Key, OldItems, Role};
use crate::folder::store::MANIFESTS;
use crate::folder::{Disk, FileSystem};
use crate::merge::{RelPath, WallTime};
use crate::peer::backup::attributes::stored;
use crate::peer::backup::limits::REMOVED_FOR_SPACE;
use crate::peer::backup::runs::has_old_log;
use crate::peer::calendar;
use crate::peer::clock::wall_time;
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;
use crate::sync::Keep;
use netbelt_base::helpers::counted;

/// Expires the versions of the old format, forgets `paths` in them, and deletes the old log after the last one. Call this with the lock,
/// before a run ends. Returns the warnings for the user.
pub(in crate::peer) fn clean_old_runs(home: &Home, keep: Keep, paths: &[RelPath]) -> Result<Vec<String>, Error> {
    let disk = home.disk()?;
    let failed = cannot("clean", &home.root);
    old_log::finish_deletion(&disk).map_err(&failed)?;
    if !has_old_log(home) {
        return Ok(Vec::new());
    }
    let mut old = OldRuns::read(home, &disk).map_err(&failed)?;
    if disk.find(&RelPath::private(old_items::FILE)).map_err(&failed)?.is_none() {
        old.list.write(&disk).map_err(&failed)?;
    }
    if !paths.is_empty() {
        forget::erase(&disk, &home.read_log(false)?, &mut old.list, paths).map_err(&failed)?;
    }

    let Selection { keys, early_bytes } = old.select(&disk, keep).map_err(&failed)?;
    old.list.expire(&disk, &keys).map_err(&failed)?;
    if old.list.items.is_empty() && old.is_superseded() {
        old_log::delete(&disk).map_err(&failed)?;
    } else if !keys.is_empty() {
        stored::remove_expired(home)?;
    }

    if early_bytes == 0 {
        return Ok(Vec::new());
    }
    let why = match keep.bytes {
        Keep::DEFAULT_BYTES => REMOVED_FOR_SPACE,
        _ => "of old versions were removed before the end of --keep: raise --max-size",
    };
    Ok(vec![format!("in the backup, {} {why}", counted(early_bytes, "byte"))])
}

/// Returns the list of old items that [`clean_old_runs`] would leave. Writes nothing, and also serves a backup of format 1.
pub(in crate::peer) fn preview_old_runs(home: &Home, keep: Keep) -> Result<OldItems, Error> {
    if !has_old_log(home) {
        return Ok(OldItems::default());
    }
    let disk = home.disk()?;
    let old = if home.stores_trees()? { OldRuns::read(home, &disk) } else { OldRuns::of_format_1(home, &disk) };
    let mut old = old.map_err(home.read_error())?;
    for key in old.select(&disk, keep).map_err(home.read_error())?.keys {
        old.list.items.remove(&key);
    }
    Ok(old.list)
}

struct OldRuns {
    list: OldItems,
    records: Records,
    /// False for `gc`.
    is_running: bool,
}

#[derive(Default)]
struct Selection {
    keys: Vec<Key>,
    /// The size of the versions that have not reached the end of `--keep`.
    early_bytes: u64,
}

impl OldRuns {
    fn read(home: &Home, disk: &Disk) -> io::Result<Self> {
        let list = match disk.find(&RelPath::private(old_items::FILE))? {
            Some(_) => OldItems::read(disk)?,
            // The list is lost. Without a new one, the old versions would be collected.
            None => items::list(home, disk, &BTreeSet::new())?,
        };
        let is_running = Head::read(disk)?.is_some_and(|head| head.running.is_some());
        Ok(Self { list, records: Records::read(disk)?, is_running })
    }

    fn of_format_1(home: &Home, disk: &Disk) -> io::Result<Self> {
        Ok(Self { list: items::list(home, disk, &BTreeSet::new())?, records: Records::default(), is_running: false })
    }

    /// Returns true if a new run has ended, and the catalog no longer keeps the files of the last old run.
    fn is_superseded(&self) -> bool {
        self.records.runs().any(|(_, run)| run.ending == Ending::Ended)
            && !self.records.kept().any(|(_, run)| run.ending == Ending::Found)
    }

    /// Returns the time from which on `keep` retains a version.
    fn oldest_kept(&self, disk: &Disk, keep: Keep) -> WallTime {
        if keep.age.is_zero() {
            return WallTime(i64::MAX);
        }
        let mut now = wall_time();
        // A run counts ages only up to the previous one, in case today's clock is ahead.
        if self.is_running {
            let previous = self.records.runs().rfind(|(_, run)| run.ending == Ending::Ended);
            now = now.min(previous.map_or_else(|| calendar::trusted_time(disk), |(_, run)| run.recorded));
        }
        WallTime(now.0.saturating_sub(i64::try_from(keep.age.as_nanos()).unwrap_or(i64::MAX)))
    }

    fn select(&self, disk: &Disk, keep: Keep) -> io::Result<Selection> {
        let oldest_kept = self.oldest_kept(disk, keep);
        let is_zero = keep.age.is_zero() || keep.bytes == 0;
        let [previous, last, current] =
            [Role::Previous, Role::Last, Role::Current].map(|role| role.after(&self.records, self.is_running));
        // The catalog removes the oldest runs first, so no old version outlasts the tree of the conversion.
        let has_lost_present =
            self.records.runs().any(|(number, run)| run.ending == Ending::Found && !self.records.is_kept(number));

        let mut selection = Selection::default();
        let mut spared_bytes = 0;
        let mut candidates = Vec::new();
        for (key, item) in &self.list.items {
            let role = match item.role {
                Role::Plain => Role::Plain,
                Role::Previous => previous,
                Role::Last => last,
                Role::Current => current,
            };
            let is_expired = is_zero || has_lost_present || item.since < oldest_kept;
            match role {
                Role::Current => spared_bytes += item.bytes,
                Role::Last if !is_zero => spared_bytes += item.bytes,
                Role::Plain | Role::Previous | Role::Last if is_expired => selection.keys.push(*key),
                Role::Previous | Role::Last => spared_bytes += item.bytes,
                Role::Plain => candidates.push((*key, *item)),
            }
        }
        // The default size applies only while the disk is short of space.
        if candidates.is_empty() || keep.size_limit(disk, u64::MAX)? == u64::MAX {
            return Ok(selection);
        }

        let newer = self.sizes_of_new_items(disk)?;
        let mut bytes: u64 = candidates.iter().map(|(_, item)| item.bytes).sum();
        let limit = keep.size_limit(disk, bytes + spared_bytes + newer.iter().sum::<u64>())?;
        // A version above the limit goes alone. If the newer versions exceed it anyway, removing the old ones would not help.
        let taken = spared_bytes + newer.into_iter().filter(|size| *size <= limit).sum::<u64>();
        let room = limit.checked_sub(taken).unwrap_or(limit);
        candidates.sort_by_key(|(_, item)| (item.bytes <= limit, item.since));
        for (key, item) in candidates {
            if bytes <= room {
                break;
            }
            bytes -= item.bytes;
            selection.keys.push(key);
            if key.kind != MANIFESTS {
                selection.early_bytes += item.bytes;
            }
        }
        Ok(selection)
    }

    /// Returns the sizes of the versions that the new runs have stored.
    fn sizes_of_new_items(&self, disk: &Disk) -> io::Result<Vec<u64>> {
        let mut sizes = Vec::new();
        for (key, stat) in items::stored(disk)? {
            // A file that has only moved shares its data with the plain copy.
            if stat.links == 1 && key.kind != MANIFESTS && !self.list.items.contains_key(&key) {
                sizes.push(stat.size);
            }
        }
        Ok(sizes)
    }
}
