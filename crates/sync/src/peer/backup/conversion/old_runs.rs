//! Expires the versions of a converted backup's old runs. It needs only their list, and not the old log.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::{forget, items, old_log};
use crate::backup::catalog::{Ending, Head, Records};
use crate::backup::expiry::{Hold, Occasion, Retention};
use crate::backup::old_items::{self, Key, OldItem, OldItems, Role};
use crate::engine::Keep;
use crate::folder::{Disk, FileSystem};
use crate::merge::{RelPath, WallTime};
use crate::peer::backup::attributes::stored;
use crate::peer::backup::limits::Limits;
use crate::peer::backup::runs::has_old_log;
use crate::peer::clock::wall_time;
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;
use crate::peer::trusted_clock;

/// Like [`clean_old_runs_by`], for a run, which has stored its periods.
pub(in crate::peer) fn clean_old_runs(home: &Home, keep: Keep, paths: &[RelPath]) -> Result<(), Error> {
    let periods = Limits::default().periods(Limits::stored(home)?);
    clean_old_runs_by(home, Retention { keep, periods }, paths)
}

/// Expires the versions of the old format by their ages, forgets `paths` in them, and deletes the old log after the last one. Call this
/// with the lock, before the catalog's clean-up, which collects them and applies the size limit.
pub(in crate::peer) fn clean_old_runs_by(home: &Home, retention: Retention, paths: &[RelPath]) -> Result<(), Error> {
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

    let keep = retention.keep;
    let hold = old.hold(&disk, retention).map_err(&failed)?;
    let expired = old.expired(&disk, keep, hold);
    old.list.expire(&disk, &expired).map_err(&failed)?;
    if old.list.items.is_empty() && old.is_superseded() {
        old_log::delete(&disk).map_err(&failed)?;
    } else if !expired.is_empty() {
        let oldest_kept = old.oldest_kept(&disk, keep);
        stored::remove_expired(home, hold.map_or(oldest_kept, |hold| hold.since.min(oldest_kept)))?;
    }
    Ok(())
}

/// Returns the list of old items that [`clean_old_runs_by`] would leave. Writes nothing, and also serves a backup of format 1.
pub(in crate::peer) fn preview_old_runs(home: &Home, retention: Retention) -> Result<OldItems, Error> {
    if !has_old_log(home) {
        return Ok(OldItems::default());
    }
    let disk = home.disk()?;
    let old = if home.stores_trees()? { OldRuns::read(home, &disk) } else { OldRuns::of_format_1(home, &disk) };
    let mut old = old.map_err(home.read_error())?;
    let hold = old.hold(&disk, retention).map_err(home.read_error())?;
    for key in old.expired(&disk, retention.keep, hold) {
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
            now = now.min(previous.map_or_else(|| trusted_clock::trusted_time(disk), |(_, run)| run.recorded));
        }
        WallTime(now.0.saturating_sub(i64::try_from(keep.age.as_nanos()).unwrap_or(i64::MAX)))
    }

    /// Returns what the periods keep. With a size of zero, they keep nothing.
    fn hold(&self, disk: &Disk, retention: Retention) -> io::Result<Option<Hold>> {
        if retention.keep.bytes == 0 {
            return Ok(None);
        }
        let is_continuous = self.records.runs().next_back().is_some_and(|(_, run)| run.report.is_continuous);
        let occasion = if self.is_running { Occasion::DuringRun { is_continuous } } else { Occasion::Gc };
        Hold::read(disk, &self.records, retention.periods, occasion, wall_time())
    }

    fn expired(&self, disk: &Disk, keep: Keep, hold: Option<Hold>) -> Vec<Key> {
        let oldest_kept = self.oldest_kept(disk, keep);
        let is_zero = keep.age.is_zero() || keep.bytes == 0;
        // The catalog removes the oldest runs first, so no old version outlasts the tree of the conversion.
        let has_lost_present =
            self.records.runs().any(|(number, run)| run.ending == Ending::Found && !self.records.is_kept(number));
        let roles = BTreeMap::from(Role::ALL.map(|role| (role, role.after(&self.records, self.is_running))));
        let is_held = |item: &OldItem| !has_lost_present && hold.is_some_and(|hold| item.since >= hold.since);
        let has_expired = |item: &OldItem| match roles[&item.role] {
            Role::Current => false,
            Role::Plain | Role::Previous | Role::Last if is_held(item) => false,
            Role::Last => is_zero,
            Role::Plain | Role::Previous => is_zero || has_lost_present || item.since < oldest_kept,
        };
        self.list.items.iter().filter(|(_, item)| has_expired(item)).map(|(key, _)| *key).collect()
    }
}
