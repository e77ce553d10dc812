//! Expires the versions of a converted backup's old runs. It needs only their list, and not the old log.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::{forget, items, old_log};
use crate::backup::catalog::{Ending, Head, Records};
use crate::backup::old_items::{self, Key, OldItem, OldItems, Role};
use crate::folder::{Disk, FileSystem};
use crate::merge::{RelPath, WallTime};
use crate::peer::backup::attributes::stored;
use crate::peer::backup::runs::has_old_log;
use crate::peer::calendar;
use crate::peer::clock::wall_time;
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;
use crate::sync::Keep;

/// Expires the versions of the old format by their ages, forgets `paths` in them, and deletes the old log after the last one. Call this
/// with the lock, before the catalog's clean-up, which collects them and applies the size limit.
pub(in crate::peer) fn clean_old_runs(home: &Home, keep: Keep, paths: &[RelPath]) -> Result<(), Error> {
    let disk = home.disk()?;
    let failed = cannot("clean", &home.root);
    old_log::finish_deletion(&disk).map_err(&failed)?;
    if !has_old_log(home) {
        return Ok(());
    }
    let mut old = OldRuns::read(home, &disk).map_err(&failed)?;
    if disk.find(&RelPath::private(old_items::FILE)).map_err(&failed)?.is_none() {
        old.list.write(&disk).map_err(&failed)?;
    }
    if !paths.is_empty() {
        forget::erase(&disk, &home.read_log(false)?, &mut old.list, paths).map_err(&failed)?;
    }

    let expired = old.expired(&disk, keep);
    old.list.expire(&disk, &expired).map_err(&failed)?;
    if old.list.items.is_empty() && old.is_superseded() {
        old_log::delete(&disk).map_err(&failed)?;
    } else if !expired.is_empty() {
        stored::remove_expired(home, old.oldest_kept(&disk, keep))?;
    }
    Ok(())
}

/// Returns the list of old items that [`clean_old_runs`] would leave. Writes nothing, and also serves a backup of format 1.
pub(in crate::peer) fn preview_old_runs(home: &Home, keep: Keep) -> Result<OldItems, Error> {
    if !has_old_log(home) {
        return Ok(OldItems::default());
    }
    let disk = home.disk()?;
    let old = if home.stores_trees()? { OldRuns::read(home, &disk) } else { OldRuns::of_format_1(home, &disk) };
    let mut old = old.map_err(home.read_error())?;
    for key in old.expired(&disk, keep) {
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

    fn expired(&self, disk: &Disk, keep: Keep) -> Vec<Key> {
        let oldest_kept = self.oldest_kept(disk, keep);
        let is_zero = keep.age.is_zero() || keep.bytes == 0;
        // The catalog removes the oldest runs first, so no old version outlasts the tree of the conversion.
        let has_lost_present =
            self.records.runs().any(|(number, run)| run.ending == Ending::Found && !self.records.is_kept(number));
        let roles = BTreeMap::from(Role::ALL.map(|role| (role, role.after(&self.records, self.is_running))));
        let has_expired = |item: &OldItem| match roles[&item.role] {
            Role::Current => false,
            Role::Last => is_zero,
            Role::Plain | Role::Previous => is_zero || has_lost_present || item.since < oldest_kept,
        };
        self.list.items.iter().filter(|(_, item)| has_expired(item)).map(|(key, _)| *key).collect()
    }
}
