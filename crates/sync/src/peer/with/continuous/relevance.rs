//! Decides which reports of the watcher need a run.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;

use super::schedule::Changes;
use crate::folder::{Change, Disk, FileSystem, IgnoreRules, Kind};
use crate::merge::RelPath;

/// Maximum size of [`Named`]. Further omissions wait for the next full run.
const MAX_NAMED: usize = 10_000;

/// The rules of a source, read on demand. A value serves only one batch of reports, so it is never stale.
///
/// The run applies the rules itself. Here a doubt counts as not ignored, which costs only a run that finds nothing.
pub(super) struct Rules<'a> {
    disk: &'a Disk,
    pinned: &'a [String],
    /// The backup, if it lies in the source.
    target: Option<&'a RelPath>,
    state: RefCell<ReadLevels>,
}

#[derive(Default)]
struct ReadLevels {
    rules: IgnoreRules,
    directories: BTreeSet<RelPath>,
}

/// An ignored path that a run would name in a warning.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Omission {
    /// The first match of a rule.
    Rule { rule: String, file: PathBuf },
    /// A `.bak` or `.orig` file.
    Copy(RelPath),
}

/// The omissions that have started a run.
#[derive(Default)]
pub(super) struct Named(BTreeSet<Omission>);

impl<'a> Rules<'a> {
    pub(super) fn new(disk: &'a Disk, pinned: &'a [String], target: Option<&'a RelPath>) -> Self {
        Self { disk, pinned, target, state: RefCell::default() }
    }

    pub(super) fn ignores_directory(&self, path: &RelPath) -> bool {
        self.is_in_target(path) || self.omission(path, true).is_some()
    }

    fn is_in_target(&self, path: &RelPath) -> bool {
        self.target.is_some_and(|target| path == target || path.is_below(target))
    }

    fn omission(&self, path: &RelPath, is_directory: bool) -> Option<Omission> {
        let mut state = self.state.borrow_mut();
        let mut above: Vec<_> = path.ancestors().collect();
        above.reverse();
        // The level of the root decides how the local one is read.
        above.insert(above.len().min(1), IgnoreRules::local_level());
        for directory in above {
            if state.directories.insert(directory.clone()) {
                let (level, _) = state.rules.read_level(self.disk, &directory, [], Some(self.pinned));
                state.rules.set_level(&directory, level);
            }
        }
        let reason = state.rules.reason(path, is_directory)?;
        if reason.is_lasting_copy {
            return Some(Omission::Copy(path.clone()));
        }
        Some(Omission::Rule { rule: reason.rule.to_owned(), file: reason.file.to_owned() })
    }

    /// Call this after [`Self::omission`], which reads the levels above `path`.
    fn depend_on(&self, path: &RelPath) -> bool {
        let rules = &self.state.borrow().rules;
        !rules.levels_of(path).is_empty() || (rules.has_skips() && path.name() == b"CACHEDIR.TAG")
    }

    /// Returns the changes that need a run. All have changed if the rules have, and the watches must then follow.
    pub(super) fn select(&self, reports: BTreeSet<Change>, named: &mut Named) -> Selection {
        let mut selection = Selection::default();
        for report in reports {
            let (path, is_tree) = match report {
                Change::Path(path) | Change::Closed(path) => (path, false),
                Change::Tree(path) => (path, true),
                // A source has no private files.
                Change::Old(_) | Change::Rules => continue,
            };
            if self.is_in_target(&path) {
                continue;
            }
            let kind = self.disk.stat(&path).ok().map(|stat| stat.kind);
            let omission = self.omission(&path, is_tree || kind == Some(Kind::Directory));
            selection.has_new_rules |= self.depend_on(&path);
            match omission {
                // Only a full run counts the omissions.
                Some(omission) => {
                    selection.changes.is_all |= kind.is_some() && named.0.len() < MAX_NAMED && named.0.insert(omission);
                }
                None if is_tree => drop(selection.changes.trees.insert(path)),
                None => drop(selection.changes.paths.insert(path)),
            }
        }
        // The root is reported after an overflow, which may have hidden a change of the rules.
        selection.changes.is_all |= selection.has_new_rules || selection.changes.trees.contains(&RelPath::root());
        selection
    }
}

#[derive(Default)]
pub(super) struct Selection {
    pub(super) changes: Changes,
    pub(super) has_new_rules: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_path_starts_a_run_only_if_a_warning_would_name_it() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(dir.path().join("d/backup")).unwrap();
        for name in ["d/.syncignore", "d/1.o", "d/2.o", "a.db.bak", "b.db.bak", "d/backup/f"] {
            std::fs::write(dir.path().join(name), "*.o\n").unwrap();
        }
        let path = |text: &str| RelPath::new(text.to_owned()).unwrap();
        let disk = Disk::open_source(dir.path(), None).unwrap();
        let pinned = ["*.db".to_owned()];
        let target = path("d/backup");
        let mut named = Named::default();
        for (changed, expected) in [
            ("d/gone.o", Changes::default()),
            ("d/1.o", Changes::all()),
            ("d/2.o", Changes::default()),
            ("a.db.bak", Changes::all()),
            ("a.db.bak", Changes::default()),
            ("b.db.bak", Changes::all()),
            ("d/backup/f", Changes::default()),
            ("3.o", Changes { paths: [path("3.o")].into(), ..Changes::default() }),
            ("d/.syncignore", Changes { paths: [path("d/.syncignore")].into(), ..Changes::all() }),
        ] {
            let selection =
                Rules::new(&disk, &pinned, Some(&target)).select([Change::Path(path(changed))].into(), &mut named);
            assert_eq!(selection.changes, expected, "{changed}");
            assert_eq!(selection.has_new_rules, changed == "d/.syncignore");
        }
    }
}
