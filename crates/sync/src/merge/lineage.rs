//! Follows a file through renames.

use std::collections::BTreeSet;

use super::history::History;
use super::id::{ContentId, EventId};
use super::past_tree::Moment;
use super::path::RelPath;
use super::record::Record;
use super::tree::Tree;

/// A path that a file had until a rename.
struct FormerPath {
    path: RelPath,
    renamed_by: EventId,
}

impl History {
    /// Returns the paths that have had `content`, and those to which they were renamed afterwards.
    pub(crate) fn later_paths(&self, content: ContentId) -> BTreeSet<&RelPath> {
        let mut paths = BTreeSet::new();
        for record in self.tree().records.iter() {
            if record.content() == Some(content)
                || record.moved_from.as_deref().is_some_and(|from| paths.contains(from))
            {
                paths.insert(&record.path);
            }
        }
        paths
    }

    /// Returns the path that `path` had in the tree `past`, if it has been renamed since, by itself or with a directory.
    pub(crate) fn path_in(&self, past: &Tree, path: &RelPath) -> Option<RelPath> {
        let is_later = |former: &FormerPath| past.records.iter().all(|record| record.id != former.renamed_by);
        self.former_paths(path).take_while(is_later).map(|former| former.path).find(|path| past.at(path).is_some())
    }

    /// Returns the point just before the last change of a file that was not a rename, under any of its paths.
    pub(crate) fn before_last_edit(&self, path: &RelPath) -> Option<Moment> {
        let last_edit = |path: &RelPath, end: Option<EventId>| {
            let last = self.records_before(end).find(|record| record.path == *path)?;
            last.moved_from.is_none().then_some(Moment::Before(last.id))
        };
        last_edit(path, None)
            .or_else(|| self.former_paths(path).find_map(|former| last_edit(&former.path, Some(former.renamed_by))))
    }

    /// Returns the earlier paths, the latest first. A file that was deleted before its directory was renamed has no event for the rename,
    /// so the other files show it.
    fn former_paths(&self, path: &RelPath) -> impl Iterator<Item = FormerPath> {
        let deletions = self.tree().records.iter().filter(|record| record.node.is_none());
        let deleted: BTreeSet<_> = deletions.map(|record| &record.path).collect();
        let before = move |path: &RelPath, end: Option<EventId>| {
            let by_itself =
                |record: &Record| if record.path == *path { record.moved_from.as_deref().cloned() } else { None };
            let with_directory = |record: &Record| {
                let parents = |(from, to): &(RelPath, RelPath)| {
                    if from.name() == to.name() { from.parent().zip(to.parent()) } else { None }
                };
                let first = parents(&(record.moved_from.as_deref()?.clone(), record.path.clone()));
                let (from, to) = std::iter::successors(first, parents)
                    .find(|(from, to)| deleted.contains(from) && !to.is_root() && (path == to || path.is_below(to)))?;
                path.renamed(&to, &from)
            };
            let last = |former: &dyn Fn(&Record) -> Option<RelPath>| {
                self.records_before(end).find_map(|it| Some(FormerPath { path: former(it)?, renamed_by: it.id }))
            };
            last(&by_itself).or_else(|| last(&with_directory))
        };
        std::iter::successors(before(path, None), move |former| before(&former.path, Some(former.renamed_by)))
    }

    /// Returns the events before `end`, or all events, the latest first.
    fn records_before(&self, end: Option<EventId>) -> impl Iterator<Item = &Record> {
        let records = self.tree().records.latest_first();
        records.skip_while(move |record| end.is_some_and(|end| record.id != end)).skip(usize::from(end.is_some()))
    }
}
