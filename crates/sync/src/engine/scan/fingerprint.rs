//! Condenses all that a scan compares into one value.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::unchanged::Unchanged;
use crate::engine::Engine;
use crate::engine::index::Stamp;
use crate::engine::pending::Goal;
use crate::engine::shared::Shared;
use crate::folder::{FileSystem, IgnoreRules, Stat};
use crate::merge::RelPath;

/// A sum of hashes, so the order of the paths does not matter.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    sum: u128,
    pub(crate) paths: usize,
}

/// The fingerprints of a directory tree on the disk.
#[derive(Clone, Default)]
pub struct Walk {
    /// False if a part of the tree cannot be read.
    is_complete: bool,
    /// The entries of each directory.
    directories: BTreeMap<RelPath, Fingerprint>,
    rules: Fingerprint,
}

impl Walk {
    pub(crate) fn of(disk: &impl FileSystem, pinned: &[String]) -> Self {
        let mut sums = ByDirectory::default();
        let mut walk = Self::default();
        let walked = IgnoreRules::walk(disk, Some(pinned), |path, found| {
            if let Ok(stat) = found {
                sums.around(path).add_stat(path, stat);
            }
        });
        let (rules, is_complete) = walked.unwrap_or_default();
        walk.is_complete = is_complete;
        walk.directories = sums.finish();
        walk.rules = Fingerprint::of_rules(&rules);
        walk
    }

    /// Returns the value to compare with [`Engine::fingerprint`].
    pub(crate) fn fingerprint(&self) -> Option<Fingerprint> {
        self.is_complete.then(|| self.directories.values().copied().fold(self.rules, Fingerprint::plus))
    }
}

/// Adds up the entries of each directory, which mostly follow each other.
#[derive(Default)]
struct ByDirectory(Vec<(RelPath, Fingerprint)>);

impl ByDirectory {
    fn around(&mut self, path: &RelPath) -> &mut Fingerprint {
        if !self.0.last().is_some_and(|(directory, _)| path.is_in(directory)) {
            self.0.push((path.parent().unwrap_or_default(), Fingerprint::default()));
        }
        &mut self.0.last_mut().expect("the directory was just added").1
    }

    fn finish(self) -> BTreeMap<RelPath, Fingerprint> {
        let mut all = BTreeMap::new();
        for (directory, part) in self.0 {
            all.entry(directory).and_modify(|sum| *sum = part.plus(*sum)).or_insert(part);
        }
        all
    }
}

impl Fingerprint {
    fn of_rules(rules: &IgnoreRules) -> Self {
        let mut all = Self::default();
        for (level, text) in rules.texts() {
            all.add(level, text);
        }
        all
    }

    const fn plus(self, other: Self) -> Self {
        Self { sum: self.sum.wrapping_add(other.sum), paths: self.paths + other.paths }
    }

    pub(crate) fn add_stat(&mut self, path: &RelPath, stat: &Stat) {
        self.add_stamp(path, Stamp::of(stat));
    }

    fn add_stamp(&mut self, path: &RelPath, Stamp { size, mode, mtime, ctime, inode, device, is_directory }: Stamp) {
        let fields = [mode.into(), inode, device, size, mtime.0.cast_unsigned(), ctime.0.cast_unsigned()];
        // Ignored files change the size and the times of their directory.
        let count = if is_directory { 3 } else { fields.len() };
        self.add(path, fields.map(u64::to_le_bytes)[..count].as_flattened());
        self.paths += 1;
    }

    fn add(&mut self, path: &RelPath, state: &[u8]) {
        let hash = blake3::hash(&[path.as_bytes(), b"\0", state].concat());
        self.sum =
            self.sum.wrapping_add(u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")));
    }
}

impl<F: FileSystem> Engine<F> {
    /// Spares the first scans the directories in which `walk` has found what the index has. The walk must belong to this run.
    pub(crate) fn rely_on(&mut self, walk: &Walk) {
        let Shared { index, recovery, rules, .. } = &self.shared;
        let has_same_rules = walk.rules == Fingerprint::of_rules(rules.in_force());
        if !walk.is_complete || !has_same_rules || recovery.is_active() || index.has_transient_inodes() {
            return;
        }
        let mut sums = ByDirectory::default();
        for (path, known) in index.range(&RelPath::root()) {
            match known.stamp.filter(|stamp| (stamp.is_directory || !known.is_racy) && !known.is_held) {
                Some(stamp) => sums.around(path).add_stamp(path, stamp),
                None => sums.around(path).add(path, b"in doubt"),
            }
        }
        let indexed = sums.finish();
        let mut unchanged: BTreeSet<_> = indexed.keys().cloned().collect();
        for changed in
            indexed.keys().chain(walk.directories.keys()).filter(|at| indexed.get(at) != walk.directories.get(at))
        {
            for directory in changed.ancestors().chain([changed.clone()]) {
                unchanged.remove(&directory);
            }
        }
        self.scanner.unchanged = Unchanged::new(unchanged, rules.version());
    }

    /// Returns true if the next start would examine an old version, because a program may have written to it.
    pub(crate) fn may_have_late_writes(&self) -> bool {
        let Shared { versions, disk, journal, .. } = &self.shared;
        !versions
            .store()
            .with_other_times(disk, &journal.history().version_times())
            .is_ok_and(|written| written.is_empty())
    }

    /// Returns the fingerprint of the index, if the next start would have nothing to do on a disk that matches it.
    pub(crate) fn fingerprint(&self) -> Option<Fingerprint> {
        let Shared { index, journal, rules, .. } = &self.shared;
        if !self.has_reached(Goal::Finished) || index.has_transient_inodes() {
            return None;
        }
        let mut all = Fingerprint::of_rules(rules.in_force());
        let tree = journal.tree();
        let root = RelPath::root();
        for (path, known) in index.range(&root) {
            let stamp = known.stamp.filter(|stamp| (stamp.is_directory || !known.is_racy) && !known.is_held)?;
            all.add_stamp(path, index.matches(tree, path).then_some(stamp)?);
        }
        (all.paths == tree.below(&root).count()).then_some(all)
    }
}
