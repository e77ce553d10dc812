//! The rules of one link, which do not count among those of the directory.

use std::collections::BTreeSet;

use super::matching::IgnoreRules;
use crate::folder::FileSystem;
use crate::merge::RelPath;

pub(crate) struct LinkRules {
    rules: IgnoreRules,
    /// The directories whose `.gitignore` is in `rules`.
    read: BTreeSet<RelPath>,
}

impl LinkRules {
    pub(crate) fn new(lines: &[String]) -> Self {
        let mut rules = IgnoreRules::default();
        rules.set_local(lines.join("\n").as_bytes());
        Self { rules, read: BTreeSet::new() }
    }

    /// Makes [`Self::ignores`] read the files of git again.
    pub(crate) fn touch(&mut self) {
        self.read.clear();
    }

    /// Also returns true below a file with rules that cannot be read.
    pub(crate) fn ignores(&mut self, disk: &impl FileSystem, path: &RelPath, is_directory: bool) -> bool {
        if self.rules.includes_git(path) {
            let unread: Vec<_> = path.ancestors().take_while(|directory| !self.read.contains(directory)).collect();
            for directory in unread.into_iter().rev() {
                let (level, None) = self.rules.read_level(disk, &directory, [], Some(&[])) else {
                    return !IgnoreRules::may_be_at(path);
                };
                self.rules.set_level(&directory, level);
                self.read.insert(directory);
            }
        }
        self.rules.is_ignored(path, is_directory)
    }
}
