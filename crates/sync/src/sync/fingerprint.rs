//! Condenses all that a scan compares into one value.

use serde::{Deserialize, Serialize};

use super::index::Stamp;
use super::shared::Shared;
use super::{Copies, Engine};
use crate::folder::{FileSystem, IgnoreRules, Stat};
use crate::merge::RelPath;

/// A sum of hashes, so the order of the paths does not matter.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    sum: u128,
    pub(crate) paths: usize,
}

impl Fingerprint {
    /// Returns `None` if a part of the directory cannot be read.
    pub(crate) fn of_disk(disk: &impl FileSystem) -> Option<Self> {
        let mut all = Self::default();
        let (rules, is_complete) = IgnoreRules::walk(disk, None, |path, stat| all.add_stat(path, stat)).ok()?;
        rules.texts().for_each(|(level, text)| all.add(level, text));
        is_complete.then_some(all)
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
    /// Returns the fingerprint of the index, if the next start would have nothing to do on a disk that matches it.
    pub(crate) fn fingerprint(&self) -> Option<Fingerprint> {
        let Shared { index, history, rules, recovery, copies, late, store, has_to_forget, .. } = &self.shared;
        let lacks_copies = matches!(copies.policy, Copies::Shared | Copies::Always)
            && copies.complete_at_version != Some(index.version());
        let has_late_writes = !late.suspects.is_empty() || !late.changes.is_empty() || store.has_twins();
        let has_work = !self.is_at_rest() || recovery.is_active() || lacks_copies || has_late_writes || *has_to_forget;
        if has_work || self.troubles().next().is_some() || index.has_transient_inodes() {
            return None;
        }
        let (mut all, tree, root) = (Fingerprint::default(), history.tree(), RelPath::root());
        for (path, known) in index.range(&root) {
            let stamp = known.stamp.filter(|stamp| (stamp.is_directory || !known.is_racy) && !known.is_held)?;
            all.add_stamp(path, index.matches(tree, path).then_some(stamp)?);
        }
        rules.in_force().texts().for_each(|(level, text)| all.add(level, text));
        (all.paths == tree.below(&root).count()).then_some(all)
    }
}
