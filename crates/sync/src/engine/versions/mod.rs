//! Keeps, restores and removes old versions of files. This file removes the expired ones. The event log is never shortened.
//!
//! - `keep_copies` keeps copies of the current files, which later become old versions.
//! - `restore` and `restorer` bring a version back, and `forget` erases it.
//! - `room` makes room on a full disk, and `size` on one that is short of space.
//! - `run` finds the files of a run that an earlier release has recorded, `present` their contents, and `retention` their expiry.

mod forget;
pub(super) mod keep_copies;
pub(super) mod present;
mod restore;
pub(super) mod restorer;
pub(super) mod retention;
mod room;
pub(super) mod run;
pub(super) mod size;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use netbelt_wire::time::Time;
use restorer::Restore;
use size::{MaxSize, shortfall};

use super::state::space::Shortage;
use super::state::versions::Keep;
use super::{Engine, Notice};
use crate::folder::{FileSystem, Inventory, Item};
use crate::merge::{ContentId, RelPath, WallTime};

/// Maximum number of old versions that are removed before other work can run.
const REMOVALS_PER_STEP: usize = 100;
/// Minimum interval between two clean-ups for the size limit, because each lists the whole store.
const LIMIT_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which a command can rely on the old versions that it has fetched or counted.
const COMMAND_TIME: Duration = Duration::from_secs(300);
const KEEP_NO_BYTES: Keep = Keep { age: Duration::MAX, bytes: 0 };

/// Decides when new old versions may have made the store too large.
#[derive(Clone, Copy, Default)]
pub(super) struct SizeLimit {
    /// The size of the store after the last clean-up.
    left: Option<u64>,
    /// The value of `Store::added_bytes` at the start of that clean-up.
    added_before: u64,
    next_at: Time,
    /// The bytes that the default limit has removed before their time, until they are reported.
    removed_early: u64,
    /// Automatic clean-ups count ages up to this time at most.
    trusted_until: Option<WallTime>,
}

impl SizeLimit {
    pub(super) fn postpone(&mut self, now: Time) {
        self.next_at = now + COMMAND_TIME;
    }
}

pub(super) struct Cleaning {
    keep: Keep,
    /// True if `keep` had the default size, before that was replaced by the limit in force.
    has_default_size: bool,
    is_dry: bool,
    /// True if no notice is due unless something is removed.
    is_quiet: bool,
    /// True for `gc --force`. Where open files cannot be listed, no other clean-up removes anything.
    is_forced: bool,
    /// Set if the clean-up makes room on a full disk.
    shortage: Option<Shortage>,
    phase: Phase,
    removed: usize,
    bytes: u64,
    total_bytes: u64,
}

enum Phase {
    Counting(Inventory),
    Removing(Vec<Item>),
}

impl<F: FileSystem> Engine<F> {
    /// Starts removing the old versions that exceed the limits in `keep`. If `is_dry` is true, only counts them. The result is reported as
    /// [`Notice::Cleaned`].
    pub fn clean(&mut self, keep: Keep, is_dry: bool) {
        let phase = Phase::Counting(Inventory::default());
        (self.size_limit.left, self.size_limit.added_before) = (None, self.shared.versions.store().added_bytes());
        if is_dry {
            self.size_limit.postpone(self.shared.clock.now);
        }
        self.cleaning = Some(Cleaning {
            keep,
            has_default_size: keep.max_size() == MaxSize::Default,
            is_dry,
            is_quiet: false,
            is_forced: false,
            shortage: None,
            phase,
            removed: 0,
            bytes: 0,
            total_bytes: 0,
        });
    }

    /// Like [`Self::clean`], but where open files cannot be listed, all files count as closed.
    pub(crate) fn clean_by_force(&mut self, keep: Keep, is_dry: bool) {
        if !is_dry
            && !self.shared.disk.finds_writers()
            && let Err(error) = self.shared.versions.store_mut().remove_all_twins(&self.shared.disk)
        {
            self.shared.record_error(RelPath::private("chunks"), &error);
        }
        self.clean(keep, is_dry);
        if let Some(cleaning) = &mut self.cleaning {
            cleaning.is_forced = true;
        }
    }

    /// Makes the automatic clean-ups count ages only up to `time`, because the clock may be ahead.
    pub(crate) const fn trust_clock_until(&mut self, time: WallTime) {
        self.size_limit.trusted_until = Some(time);
    }

    /// Returns the time up to which the automatic clean-ups count ages.
    pub(crate) fn trusted_time(&self) -> WallTime {
        let now = self.shared.clock.wall;
        self.size_limit.trusted_until.map_or(now, |until| until.min(now))
    }

    /// Returns the limits of an automatic clean-up. An age of zero needs no clock.
    fn automatic_limits(&self) -> Keep {
        let keep = self.shared.versions.limits();
        let doubt = Duration::from_nanos(self.shared.clock.wall.0.abs_diff(self.trusted_time().0));
        Keep { age: if keep.age.is_zero() { keep.age } else { keep.age.saturating_add(doubt) }, ..keep }
    }

    /// Starts the daily clean-up.
    pub(crate) fn clean_expired(&mut self) {
        self.clean(self.automatic_limits(), false);
    }

    /// Returns the bytes that a shortage of space has removed before their time, since the last call.
    pub(crate) fn take_early_removals(&mut self) -> u64 {
        std::mem::take(&mut self.size_limit.removed_early)
    }

    /// Removes the old versions beyond the size limit at once. A recovery may still need them, and then they stay.
    pub(crate) fn clean_now(&mut self) -> io::Result<()> {
        if !self.shared.recovery.is_active() {
            // The default of `once` must not undercut the age that `run` keeps.
            self.clean_quietly(self.shared.versions.size_limit_alone());
            while self.continue_cleaning()? {}
        }
        Ok(())
    }

    fn clean_for(&mut self, shortage: Shortage) {
        self.clean_quietly(KEEP_NO_BYTES);
        if let Some(cleaning) = &mut self.cleaning {
            cleaning.shortage = Some(shortage);
        }
    }

    fn clean_quietly(&mut self, keep: Keep) {
        self.clean(keep, false);
        if let Some(cleaning) = &mut self.cleaning {
            cleaning.is_quiet = true;
        }
    }

    /// Returns the time of the next clean-up, if the store may exceed its size limit.
    pub(super) fn next_limit_at(&self) -> Option<Time> {
        let SizeLimit { left, added_before, next_at, .. } = self.size_limit;
        let max = self.shared.versions.limits().bytes;
        let added = self.shared.versions.store().added_bytes() - added_before;
        (added > 0 && max < u64::MAX && left.is_none_or(|left| left + added > max)).then_some(next_at)
    }

    /// Performs one step of the clean-up. Returns false if no clean-up is in progress.
    pub(super) fn clean_some(&mut self) -> io::Result<bool> {
        let now = self.shared.clock.now;
        if self.cleaning.is_none() && self.make_room()? {
            return Ok(true);
        }
        if self.cleaning.is_none() && self.next_limit_at().is_some_and(|at| now >= at) {
            self.size_limit.next_at = now + LIMIT_INTERVAL;
            if self.shared.versions.limits().max_size() == MaxSize::Default
                && shortfall(&self.shared.disk).is_ok_and(|it| it == 0)
            {
                // Nothing would go, and the list of a large store is slow.
                (self.size_limit.left, self.size_limit.added_before) =
                    (None, self.shared.versions.store().added_bytes());
            } else {
                self.clean_quietly(self.shared.versions.size_limit_alone());
            }
        }
        let has_worked = self.continue_cleaning()?;
        if self.shared.versions.space_mut().take_made_room() {
            self.retry_lacking_room();
        }
        Ok(has_worked)
    }

    fn continue_cleaning(&mut self) -> io::Result<bool> {
        let Some(mut cleaning) = self.cleaning.take() else { return Ok(false) };
        match &mut cleaning.phase {
            Phase::Counting(inventory) => {
                if !inventory.work(&self.shared.disk)? {
                    // These versions must not displace the others.
                    let spared = self.shared.spared_versions(self.oldest_kept(cleaning.keep))?;
                    inventory.leave_out(&spared);
                    cleaning.total_bytes = inventory.bytes();
                    cleaning.keep.bytes = cleaning.keep.size_limit(&self.shared.disk, cleaning.total_bytes)?;
                    let inventory = std::mem::take(inventory);
                    let mut garbage = self.garbage(inventory, cleaning.keep, &spared)?;
                    if let Some(shortage) = &cleaning.shortage {
                        // Nothing is removed unless that ends the shortage.
                        let Some(selected) = shortage.select(garbage) else { return Ok(true) };
                        garbage = selected;
                    }
                    cleaning.phase = Phase::Removing(garbage);
                }
            }
            Phase::Removing(garbage) => {
                let items = garbage.split_off(garbage.len().saturating_sub(REMOVALS_PER_STEP));
                let store = self.shared.versions.store();
                let disk = &self.shared.disk;
                let are_open = match (disk.finds_writers(), cleaning.is_forced) {
                    (true, _) => store.are_open(disk, &items)?,
                    (false, true) => store.are_open_by(disk, &items, |files| vec![false; files.len()])?,
                    (false, false) => vec![true; items.len()],
                };
                for (item, is_open) in items.into_iter().zip(are_open) {
                    if is_open {
                        continue; // a program is still writing the file
                    }
                    if !cleaning.is_dry {
                        self.shared.versions.store_mut().remove(&self.shared.disk, &item)?;
                        let is_early = self.is_early(&item, cleaning.keep) && !item.is_manifest();
                        if is_early && cleaning.shortage.is_none() && cleaning.has_default_size {
                            self.size_limit.removed_early += item.bytes;
                        }
                    }
                    cleaning.removed += 1;
                    cleaning.bytes += item.bytes;
                }
                if garbage.is_empty() {
                    let Cleaning { removed: contents, bytes, total_bytes, .. } = cleaning;
                    let has_removed = contents > 0 && !cleaning.is_dry;
                    self.shared.versions.space_mut().on_cleaned(has_removed || cleaning.shortage.is_some());
                    if matches!(cleaning.shortage, Some(Shortage::Bytes { .. })) {
                        self.shared.versions.space_mut().refill_reserve(&self.shared.disk);
                    }
                    if !cleaning.is_dry {
                        let _ = self.shared.prune_reverted(); // on a full disk, the next clean-up does it
                    }
                    let left = total_bytes - bytes;
                    let is_dry = cleaning.is_dry;
                    self.size_limit.left = Some(if is_dry { total_bytes } else { left });
                    if contents > 0 || !cleaning.is_quiet {
                        self.shared.notices.push_back(Notice::Cleaned { contents, bytes, left, is_dry });
                    }
                    return Ok(true);
                }
            }
        }
        self.cleaning = Some(cleaning);
        Ok(true)
    }

    fn is_early(&self, item: &Item, keep: Keep) -> bool {
        item.since >= self.oldest_kept(keep).max(self.oldest_kept(self.automatic_limits()))
    }

    fn oldest_kept(&self, keep: Keep) -> WallTime {
        let age = i64::try_from(keep.age.as_nanos()).unwrap_or(i64::MAX);
        WallTime(self.shared.clock.wall.0.saturating_sub(age))
    }

    fn garbage(&self, inventory: Inventory, keep: Keep, spared: &BTreeSet<ContentId>) -> io::Result<Vec<Item>> {
        let since = self.oldest_kept(keep);
        if !inventory.exceeds(since, keep.bytes) {
            return Ok(Vec::new());
        }
        // Keep every stored file version that the engine still has to write to the synchronised directory.
        let lacks = |path| self.shared.index.get(path).map(|known| &known.on_disk.entry);
        let tree = self.shared.journal.tree().iter();
        let tree = tree.filter(|(path, node)| lacks(path).is_none_or(|is| !is.is_alike(&node.entry)));
        let restores = self.restorer.restores.values().filter_map(|restore| match restore {
            Restore::Fetching(entry) | Restore::StoreOnly(entry) => entry.content(),
            Restore::Installing => None,
        });
        let written = self.shared.versions.late_writes().contents();
        let current = tree.filter_map(|(_, node)| node.entry.content());
        let needed: BTreeSet<_> = current.chain(restores).chain(written).chain(spared.iter().copied()).collect();
        let is_in_tree =
            |content| needed.contains(&content) || self.shared.index.with_content(content).next().is_some();
        inventory.garbage(&self.shared.disk, self.shared.versions.store(), since, keep.bytes, &needed, is_in_tree)
    }
}
