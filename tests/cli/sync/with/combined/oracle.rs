//! Judges the files of a run that has ended with 0. A run is no snapshot:
//!
//! - A file that did not change during the run is there exactly.
//! - A file that the previous run had, and that was only edited or moved, is there under one of its names, with a content that it had.
//! - Any other file that changed during the run may be absent.
//! - A path that was absent during the whole run is absent.

use std::collections::BTreeSet;

use super::source::{File, Id, State};
use super::*;

pub(super) struct Run<'a> {
    /// The states since the last run without changes, from which any version can still be in the copy.
    pub(super) states: &'a [State],
    /// The index in `states` of the state at the start.
    pub(super) start: usize,
    /// The files of the previous run.
    pub(super) previous: &'a Tree,
}

/// Returns the part of an entry in a [`tree`] that describes the content, or `None` for a directory.
fn content(entry: &str) -> Option<&str> {
    entry.splitn(3, ' ').nth(2)
}

/// Returns a line for each path at which the trees differ.
pub(super) fn differences(found: &Tree, expected: &Tree) -> Vec<String> {
    let paths: BTreeSet<_> = found.keys().chain(expected.keys()).collect();
    let line = |path: &String| match (found.get(path), expected.get(path)) {
        (Some(found), Some(expected)) if found != expected => Some(format!("{path} is '{found}', not '{expected}'")),
        (Some(found), None) => Some(format!("{path} is there ('{found}'), but should be absent")),
        (None, Some(_)) => Some(format!("{path} is missing")),
        _ => None,
    };
    paths.into_iter().filter_map(line).collect()
}

impl Run<'_> {
    /// Returns a line for each violation.
    pub(super) fn judge(&self, found: &Tree) -> Vec<String> {
        let first = &self.states[self.start];
        let last = self.states.last().unwrap();
        let mut faults = Vec::new();
        for (&id, File { path, entry }) in &first.files {
            if !self.has_changed(id) {
                if found.get(path) != Some(entry) {
                    let found = found.get(path).map_or("missing", String::as_str);
                    faults.push(format!("{path} did not change during the run, but is '{found}', not '{entry}'"));
                }
            } else if last.files.contains_key(&id) && self.is_in(id, self.previous) && !self.is_in(id, found) {
                let names = BTreeSet::from_iter(self.versions(id).map(|file| &file.path));
                faults.push(format!("a file of the previous run is under none of its names {names:?}"));
            }
        }
        let ids = BTreeSet::from_iter(self.states.iter().flat_map(|state| state.files.keys().copied()));
        for (path, entry) in found.iter().filter(|(_, entry)| content(entry).is_some()) {
            if !ids.iter().any(|id| self.has_been(*id, path, entry)) {
                faults.push(format!("{path} is '{entry}', which no file of this name has been lately"));
            }
        }
        let absent = found.keys().filter(|path| !self.has_existed(path));
        faults.extend(absent.map(|path| format!("{path} is there, but was absent during the whole run")));
        faults
    }

    fn versions(&self, id: Id) -> impl Iterator<Item = &File> {
        self.states.iter().filter_map(move |state| state.files.get(&id))
    }

    fn has_been(&self, id: Id, path: &str, entry: &str) -> bool {
        self.versions(id).any(|file| file.path == path)
            && self.versions(id).any(|file| content(&file.entry) == content(entry))
    }

    fn is_in(&self, id: Id, tree: &Tree) -> bool {
        tree.iter().any(|(path, entry)| self.has_been(id, path, entry))
    }

    fn has_changed(&self, id: Id) -> bool {
        self.states[self.start..].windows(2).any(|two| two[0].files.get(&id) != two[1].files.get(&id))
    }

    fn has_existed(&self, path: &str) -> bool {
        let has = |state: &State| state.directories.contains(path) || state.files.values().any(|it| it.path == path);
        self.states[self.start..].iter().any(has)
    }
}
