//! Delays the new files that may turn out to be ignored.
//!
//! Rules match paths, and two habits show ignored content under a path without a rule for a moment:
//!
//! - A program saves an ignored file under a temporary name, and then renames it. So a new file must rest before it is read, if its name
//!   looks temporary or an ignored file is beside it.
//! - A program copies a directory, and its rules come last. So the files of a new directory wait while it is being *filled*.
//!
//! Changed and renamed files never wait. A directory that was moved here whole, or that is older than the start, is not being filled.

use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use crate::engine::index::Stamp;
use crate::engine::shared::Shared;
use crate::engine::state::delayed_files::{Wait, age};
use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::RelPath;

const TEMPORARY_NAME: Wait = Wait { quiet: Duration::from_secs(3), limit: Duration::from_secs(10) };
const BESIDE_IGNORED: Wait = Wait { quiet: Duration::from_millis(200), limit: Duration::from_secs(2) };

impl<F: FileSystem> Shared<F> {
    /// Notes an entry that the scan has met. `is_excluded` is the result of [`Self::is_excluded`].
    pub(super) fn note_entry(&mut self, path: &RelPath, stat: &Stat, is_excluded: bool) {
        let delayed = self.scan.delayed_files_mut();
        let clock = self.clock;
        let is_directory = stat.kind == Kind::Directory;
        let is_ignored = is_excluded && self.rules.is_ignored(path, is_directory);
        if is_ignored
            && !is_directory
            && let Some(parent) = path.parent()
        {
            delayed.on_ignored_file(parent);
        }
        let is_replaced = |known: Stamp| is_directory && known.inode != stat.inode;
        if !delayed.is_since_start(clock, stat.ctime)
            || self.index.get(path).is_some_and(|known| !known.stamp.is_some_and(is_replaced))
        {
            return;
        }
        if delayed.add_to_growing(clock.now, path, stat.ctime) {
            return;
        }
        if is_directory && !is_ignored && !path.is_root() && !mutant!("sync_copy_sent_before_its_rules") {
            delayed.watch_growth(&mut self.todo, clock, path, stat);
        } else if !is_excluded && !is_directory {
            delayed.meet(path, clock.now);
        }
    }

    /// Returns the time before which the file at `path` must not be read, if it is new.
    pub(super) fn new_file_due(&mut self, path: &RelPath, stamp: &Stamp) -> Option<Time> {
        if self.index.get(path).is_some() {
            return None;
        }
        let clock = self.clock;
        let age = age(clock, stamp.ctime);
        let filled = self.scan.delayed_files_mut().growth_limit(clock, path, stamp.ctime);
        if (filled.is_none() && age >= TEMPORARY_NAME.quiet) || self.rules.in_force().leads_to_rules(path) {
            return None;
        }
        filled.or_else(|| {
            let wait = self.wait_for_rename(path)?;
            if mutant!("sync_temporary_file_sent") {
                return None;
            }
            let met = self.scan.delayed_files_mut().meet(path, clock.now);
            Some((clock.now + wait.quiet.saturating_sub(age)).min(met + wait.limit))
        })
    }

    fn wait_for_rename(&self, path: &RelPath) -> Option<Wait> {
        if looks_temporary(path.name()) {
            return Some(TEMPORARY_NAME);
        }
        let parent = path.parent().filter(|parent| self.scan.delayed_files().has_ignored_file(parent))?;
        let is_ignored_file = |path: RelPath| {
            self.rules.is_ignored(&path, false) && self.disk.stat(&path).is_ok_and(|stat| stat.kind == Kind::File)
        };
        let extends_one = stems(path.name()).filter_map(|stem| parent.join(stem).ok()).any(is_ignored_file);
        Some(if extends_one { TEMPORARY_NAME } else { BESIDE_IGNORED })
    }

    /// Lets the scan read the files of the directories that are complete.
    pub(in crate::engine) fn release_new_files(&mut self, is_watched: bool) {
        self.scan.delayed_files_mut().release(&self.disk, &mut self.todo, self.clock, is_watched);
    }
}

/// Returns true for the names that `sed -i`, `perl -i`, `mktemp` and most libraries and scripts choose.
fn looks_temporary(name: &[u8]) -> bool {
    let is_random = |rest: &[u8]| rest.len() == 6 && rest.iter().all(u8::is_ascii_alphanumeric);
    let lower = name.trim_suffix(b".tmpl").to_ascii_lowercase();
    [&b"sed"[..], b"XX"].iter().any(|start| name.strip_prefix(*start).is_some_and(is_random))
        || lower.windows(3).any(|part| part == b"tmp")
        || lower.split(|byte| !byte.is_ascii_alphabetic()).any(|word| word == b"temp")
}

/// Returns the names that `name` extends, such as `key` for `key.new` and for `.key.Xf3a9Q`.
fn stems(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let names = [name].into_iter().chain(name.strip_prefix(b"."));
    names.flat_map(|name| (1..name.len()).filter(|at| !name[*at].is_ascii_alphabetic()).map(|at| &name[..at]))
}
