//! Judges whether a directory that is on another disk than before still has its files. This has no I/O.
//!
//! A new disk alone proves nothing, because the user may have copied the files to it. Nor do equal names, because
//! programs create their files again in a bare mount point. So a file is evidence only if it has its earlier size,
//! and also its earlier time if other files are missing.

use std::collections::BTreeMap;

use super::view::{Own, View};
use crate::backup::catalog::{Entry, Place, Successor};
use crate::merge::RelPath;

/// `mkfs` creates this directory, so its loss is none of the user's.
const LOST_AND_FOUND: &[u8] = b"lost+found";

/// How the files that the backup has from one disk have fared.
#[derive(Default)]
pub(super) struct Counts {
    unchanged: u64,
    /// They have another time, or cannot be read.
    doubtful: u64,
    /// They have another size or kind.
    rewritten: u64,
    missing: u64,
}

impl Counts {
    /// Counts the backup's entry `old`, under whose name the source has `own`.
    pub(super) fn add(&mut self, own: Option<&Own<'_>>, old: &Entry, is_ignored: impl FnOnce() -> bool) {
        match own {
            None if is_ignored() => {}
            None if *old.name == *LOST_AND_FOUND => self.missing += old.files(),
            None => self.missing += old.files().max(1),
            Some(Own::Item(item)) if old.size() == Some(item.stamp.size) => {
                if old.mtime == item.stamp.mtime {
                    self.unchanged += 1;
                } else {
                    self.doubtful += 1;
                }
            }
            Some(Own::Item(_)) if old.listing().is_some() => self.missing += old.files(),
            Some(Own::Item(_)) => self.rewritten += old.files(),
            Some(Own::Directory(..)) if old.listing().is_none() => self.rewritten += old.files(),
            Some(Own::Directory(_, node)) => {
                // The comparison enters any other directory, or it is a disk of its own.
                if node.trouble.is_some() && node.place == Place::Ordinary {
                    self.doubtful += old.files();
                }
            }
        }
    }

    const fn lost(&self) -> u64 {
        self.missing + self.rewritten
    }

    const fn looks_unmounted(&self) -> bool {
        // `cp -r` changes all times, so they count only if files are missing.
        if self.missing > 0 {
            self.lost() + self.doubtful >= self.unchanged
        } else {
            self.rewritten > 0 && self.rewritten >= self.unchanged + self.doubtful
        }
    }
}

/// The directories that are [`Place::Replaced`].
pub(super) struct ReplacedDisks<'a> {
    view: &'a View,
    disks: BTreeMap<&'a RelPath, Counts>,
}

impl<'a> ReplacedDisks<'a> {
    pub(super) fn new(view: &'a View) -> Self {
        let replaced = view.nodes.iter().filter(|(_, node)| matches!(node.place, Place::Replaced(_)));
        Self { view, disks: replaced.map(|(path, _)| (path, Counts::default())).collect() }
    }

    /// Returns the counts of the disk that has `directory`, if that is a replaced one. A nested disk does not vouch for
    /// the outer one.
    pub(super) fn of(&mut self, directory: &RelPath) -> Option<&mut Counts> {
        if self.disks.is_empty() {
            return None;
        }
        let mut upwards = std::iter::successors(Some(directory.clone()), RelPath::parent);
        let top = upwards.find(|path| self.view.nodes[path].place != Place::Ordinary)?;
        self.disks.get_mut(&top)
    }

    /// Returns the directories whose files the backup must keep, each with the message for the user. `confirmed` is the
    /// value of `--yes-delete`.
    pub(super) fn unmounted(mut self, confirmed: usize) -> Vec<(RelPath, String)> {
        self.disks.retain(|_, counts| counts.looks_unmounted());
        let is_bare = |path: &RelPath| self.view.nodes[path].place == Place::Replaced(Successor::Ordinary);
        let on_other_disks: u64 = self.disks.iter().filter(|(path, _)| !is_bare(path)).map(|(_, it)| it.lost()).sum();
        let in_all: u64 = self.disks.values().map(Counts::lost).sum();
        let mut unmounted = Vec::new();
        for path in self.disks.into_keys() {
            // A nightly job may always have a generous `--yes-delete`, which must not cover a disk that failed to mount.
            let (to_confirm, is_confirmed) = if is_bare(path) {
                (in_all, confirmed as u64 == in_all)
            } else {
                (on_other_disks, confirmed as u64 >= on_other_disks)
            };
            if !is_confirmed {
                let fact = "its files are missing, and its disk may be unmounted, so the backup keeps them";
                unmounted.push((path.clone(), format!("{fact}. To delete them there, add --yes-delete {to_confirm}")));
            }
        }
        unmounted
    }
}
