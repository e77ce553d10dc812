//! Removes expired old versions from the store. Events are never removed.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use super::restore::Restore;
use super::shared::Keep;
use super::{Engine, Notice, keep_copies};
use crate::folder::{FileSystem, Inventory, Item};
use crate::merge::{Entry, WallTime};

/// Maximum number of old versions that are removed before other work can run.
const PIECE: usize = 100;

/// Minimum interval between two attempts to free space on a full disk. In between, the engine retries the failed operations.
const ROOM: Duration = Duration::from_secs(5);

pub(super) struct Cleaning {
    keep: Keep,
    is_dry: bool,
    /// True if the disk is full. The clean-up then removes the older half of the old versions, by size.
    is_for_room: bool,
    stage: Stage,
    removed: usize,
    bytes: u64,
    left: u64,
}

enum Stage {
    Counts(Inventory),
    Removes(Vec<Item>),
}

impl<F: FileSystem> Engine<F> {
    /// Starts removing the old versions that exceed the limits in `keep`. If `is_dry` is true, only counts them. The result is reported as
    /// [`Notice::Cleaned`].
    pub fn clean(&mut self, keep: Keep, is_dry: bool) {
        let stage = Stage::Counts(Inventory::default());
        self.shared.copies.retired = 0;
        self.cleaning = Some(Cleaning { keep, is_dry, is_for_room: false, stage, removed: 0, bytes: 0, left: 0 });
    }

    /// Performs one step of the clean-up. Returns false if no clean-up is in progress.
    pub(super) fn clean_some(&mut self) -> io::Result<bool> {
        let now = self.shared.clock.now;
        if std::mem::take(&mut self.shared.needs_room) && self.cleaning.is_none() && now >= self.shared.room_at {
            self.shared.room_at = now + ROOM;
            if !keep_copies::make_room(&mut self.shared) {
                self.clean(Keep { age: Duration::MAX, bytes: u64::MAX }, false);
                self.cleaning.iter_mut().for_each(|cleaning| cleaning.is_for_room = true);
            }
        }
        let Some(mut cleaning) = self.cleaning.take() else { return Ok(false) };
        match &mut cleaning.stage {
            Stage::Counts(inventory) => {
                if !inventory.work(&self.shared.disk)? {
                    cleaning.left = inventory.bytes();
                    if cleaning.is_for_room {
                        cleaning.keep.bytes = cleaning.left / 2;
                    }
                    let garbage = self.garbage(std::mem::take(inventory), cleaning.keep)?;
                    cleaning.stage = Stage::Removes(garbage);
                }
            }
            Stage::Removes(garbage) => {
                let items = garbage.split_off(garbage.len().saturating_sub(PIECE));
                let are_open = self.shared.store.are_open(&self.shared.disk, &items)?;
                for (item, is_open) in items.into_iter().zip(are_open) {
                    if is_open {
                        continue; // a program is still writing the file
                    }
                    if !cleaning.is_dry {
                        self.shared.store.remove(&self.shared.disk, &item)?;
                    }
                    cleaning.removed += 1;
                    cleaning.bytes += item.bytes;
                }
                if garbage.is_empty() {
                    let Cleaning { removed: contents, bytes, left, .. } = cleaning;
                    self.shared.removed = 0;
                    self.shared.notices.push_back(Notice::Cleaned {
                        contents,
                        bytes,
                        left: left - bytes,
                        is_dry: cleaning.is_dry,
                    });
                    return Ok(true);
                }
            }
        }
        self.cleaning = Some(cleaning);
        Ok(true)
    }

    fn garbage(&self, inventory: Inventory, keep: Keep) -> io::Result<Vec<Item>> {
        let age = i64::try_from(keep.age.as_nanos()).unwrap_or(i64::MAX);
        let since = WallTime(self.shared.clock.wall.0.saturating_sub(age));
        let content = |entry: &Entry| if let Entry::File { content, .. } = entry { Some(*content) } else { None };
        // Keep the contents that are in the tree but not installed yet.
        let lacks = |path| self.shared.index.get(path).map(|known| &known.is.entry);
        let tree = self
            .shared
            .history
            .tree()
            .iter()
            .filter(|(path, node)| lacks(path).is_none_or(|is| !is.is_alike(&node.entry)));
        let restores = self.restorer.restores.values().filter_map(|restore| match restore {
            Restore::Sought(entry) | Restore::Wanted(entry) => content(entry),
            Restore::Told => None,
        });
        let late = self.shared.late.changes.iter().filter_map(|change| content(change.entry.as_ref()?));
        let written = self.shared.late.written.iter().copied().chain(late);
        let tree = tree.filter_map(|(_, node)| content(&node.entry));
        let needed: BTreeSet<_> = tree.chain(restores).chain(written).collect();
        let is_in_tree =
            |content| needed.contains(&content) || self.shared.index.with_content(content).next().is_some();
        inventory.garbage(&self.shared.disk, &self.shared.store, since, keep.bytes, &needed, is_in_tree)
    }
}
