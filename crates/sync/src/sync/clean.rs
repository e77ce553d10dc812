//! Removes expired file versions from the version store. The event log is never shortened.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use super::restore::Restore;
use super::shared::Keep;
use super::space::Shortage;
use super::{Engine, Notice, keep_copies};
use crate::folder::{FileSystem, Inventory, Item};
use crate::merge::WallTime;

/// Maximum number of old versions that are removed before other work can run.
const REMOVALS_PER_STEP: usize = 100;

pub(super) struct Cleaning {
    keep: Keep,
    is_dry: bool,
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
        self.shared.copies.retired_bytes = 0;
        self.cleaning = Some(Cleaning { keep, is_dry, shortage: None, phase, removed: 0, bytes: 0, total_bytes: 0 });
    }

    /// Performs one step of the clean-up. Returns false if no clean-up is in progress.
    pub(super) fn clean_some(&mut self) -> io::Result<bool> {
        let now = self.shared.clock.now;
        if self.cleaning.is_none()
            && let Some(shortage) = self.shared.space.take_request(now)
            && !keep_copies::free_space(&mut self.shared)
        {
            self.clean(Keep { age: Duration::MAX, bytes: u64::MAX }, false);
            self.cleaning.iter_mut().for_each(|cleaning| cleaning.shortage = Some(shortage));
        }
        let Some(mut cleaning) = self.cleaning.take() else { return Ok(false) };
        match &mut cleaning.phase {
            Phase::Counting(inventory) => {
                if !inventory.work(&self.shared.disk)? {
                    cleaning.total_bytes = inventory.bytes();
                    if let Some(shortage) = cleaning.shortage {
                        let Some(bytes) = shortage.bytes_to_keep(cleaning.total_bytes) else { return Ok(true) };
                        cleaning.keep.bytes = bytes;
                    }
                    let garbage = self.garbage(std::mem::take(inventory), cleaning.keep)?;
                    cleaning.phase = Phase::Removing(garbage);
                }
            }
            Phase::Removing(garbage) => {
                let items = garbage.split_off(garbage.len().saturating_sub(REMOVALS_PER_STEP));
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
                    let Cleaning { removed: contents, bytes, total_bytes, .. } = cleaning;
                    if contents > 0 && !cleaning.is_dry {
                        self.shared.troubles.retry_all(now);
                    }
                    self.shared.notices.push_back(Notice::Cleaned {
                        contents,
                        bytes,
                        left: total_bytes - bytes,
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
        // Keep every stored file version that the engine still has to write to the synchronised directory.
        let lacks = |path| self.shared.index.get(path).map(|known| &known.on_disk.entry);
        let tree = self.shared.history.tree().iter();
        let tree = tree.filter(|(path, node)| lacks(path).is_none_or(|is| !is.is_alike(&node.entry)));
        let restores = self.restorer.restores.values().filter_map(|restore| match restore {
            Restore::Fetching(entry) | Restore::StoreOnly(entry) => entry.content(),
            Restore::Installing => None,
        });
        let late = self.shared.late.changes.iter().filter_map(|change| change.entry.as_ref()?.content());
        let written = self.shared.late.suspects.iter().copied().chain(late);
        let tree = tree.filter_map(|(_, node)| node.entry.content());
        let needed: BTreeSet<_> = tree.chain(restores).chain(written).collect();
        let is_in_tree =
            |content| needed.contains(&content) || self.shared.index.with_content(content).next().is_some();
        inventory.garbage(&self.shared.disk, &self.shared.store, since, keep.bytes, &needed, is_in_tree)
    }
}
