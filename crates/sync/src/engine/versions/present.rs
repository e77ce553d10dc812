//! Finds the contents of a directory without an engine.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Deserialize;

use crate::backup::catalog::{self, Head, Packs, Trees, read_whole};
use crate::engine::index::peek::read_index;
use crate::folder::{Contents, FileSystem, Kind, Stat, hash, is_absent};
use crate::merge::{Entry, History, RelPath};

/// How much a file system may round a date, in nanoseconds.
pub(crate) const ROUNDING: i64 = 2_000_000_000;

/// The versions that the files of a directory have.
pub(crate) struct Present {
    /// The files of the index, or those of a converted backup's head. Sorted by path.
    indexed: Vec<(RelPath, Entry)>,
    /// The positions of the files that have changed since, and whose content another file has too.
    changed: BTreeSet<usize>,
    /// The files that an unfinished batch of a converted backup has added.
    arriving: Vec<(RelPath, Entry)>,
}

impl Present {
    /// Read this before the log, so that the whole index is not in memory beside it.
    pub(crate) fn read(disk: &impl FileSystem) -> io::Result<Self> {
        if is_converted(disk)? { Ok(Self::of_head(disk)) } else { Self::of_index(disk) }
    }

    fn of_head(disk: &impl FileSystem) -> Self {
        let mut files = BTreeMap::new();
        let mut arriving = Vec::new();
        // The old runs do not depend on the catalog, except for the names of the files that have moved since.
        if let Err(error) = read_head(disk, &mut files, &mut arriving) {
            tracing::warn!("the list of the backup's current files cannot be read: {error}");
        }
        // The head lacks the ignored files. They stay in the plain copy, and an old run can have them.
        for (path, known) in read_index(disk).unwrap_or_default() {
            let entry = &known.on_disk().entry;
            if !files.contains_key(&path) && may_have(disk, &path, entry) {
                files.insert(path, entry.clone());
            }
        }
        Self { indexed: files.into_iter().collect(), changed: BTreeSet::new(), arriving }
    }

    fn of_index(disk: &impl FileSystem) -> io::Result<Self> {
        let index = read_index(disk)?;
        let mut contents: Vec<_> =
            index.values().filter_map(|it| Some(it.on_disk().entry.content()?.prefix())).collect();
        contents.sort_unstable();
        let shared: BTreeSet<_> = contents.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect();
        let indexed = Vec::with_capacity(contents.len());
        let mut present = Self { indexed, changed: BTreeSet::new(), arriving: Vec::new() };
        for (path, known) in index {
            let Some(content) = known.on_disk().entry.content() else { continue };
            if shared.contains(&content.prefix()) && !disk.stat(&path).is_ok_and(|stat| known.has_attributes(&stat)) {
                present.changed.insert(present.indexed.len());
            }
            present.indexed.push((path, known.on_disk().entry.clone()));
        }
        Ok(present)
    }

    pub(crate) fn at(&self, path: &RelPath) -> Option<&Entry> {
        self.indexed.binary_search_by_key(&path, |(path, _)| path).ok().map(|at| &self.indexed[at].1)
    }

    /// Returns the files that a kill has kept out of the index: those that were just installed or moved, and those that were set aside.
    pub(crate) fn unindexed(&self, disk: &impl FileSystem, history: &History) -> Vec<(RelPath, Entry)> {
        let is_installed = |path: &RelPath, entry: &Entry| {
            let Entry::File { size, mtime, .. } = *entry else { return false };
            let is_it = |found: Stat| found.size == size && found.mtime.0.abs_diff(mtime.0) <= ROUNDING.unsigned_abs();
            // An edit can keep both size and date.
            let has_replaced = |known: &Entry| {
                !known.is_alike(entry)
                    && disk.stat(path).is_ok_and(is_it)
                    && read(disk, path).is_some_and(|found| found.is_alike(entry))
            };
            self.at(path).map_or_else(|| disk.stat(path).is_ok_and(is_it), has_replaced)
        };
        // After a second kill, the log can have replaced a rename that the index lacks.
        let replaced = history.renamed_versions().filter(|(path, _)| history.tree().at(path).is_none());
        let logged = replaced.chain(history.tree().iter().map(|(path, node)| (path, &node.entry)));
        let installed = logged.filter(|(path, entry)| is_installed(path, entry));
        let tmp = RelPath::private("tmp");
        let aside = disk.names(&tmp).unwrap_or_default().into_iter().filter(|name| name.starts_with(b"x"));
        let aside = aside.map(|name| tmp.with_suffix(&[b"/", &name[..]].concat()));
        let aside = aside.filter_map(|path| Some((path.clone(), read(disk, &path)?)));
        installed.map(|(path, entry)| (path.clone(), entry.clone())).chain(aside).collect()
    }

    /// Of the files with one content, the most probable one is read.
    pub(crate) fn contents<'a, F: FileSystem>(
        &self,
        disk: &'a F,
        unindexed: &[(RelPath, Entry)],
    ) -> io::Result<Contents<'a, F>> {
        let unchanged = (0..self.indexed.len()).filter(|at| !self.changed.contains(at));
        let indexed = self.changed.iter().copied().chain(unchanged).map(|at| &self.indexed[at]);
        Contents::new(disk, indexed.chain(unindexed).chain(&self.arriving).map(|(path, entry)| (path, entry)))
    }
}

/// Adds the files of the head to `files`, and those that its unfinished batch has brought to `arriving`.
fn read_head(
    disk: &impl FileSystem,
    files: &mut BTreeMap<RelPath, Entry>,
    arriving: &mut Vec<(RelPath, Entry)>,
) -> io::Result<()> {
    // A pack is written before the head that needs it.
    let head = Head::read(disk)?.ok_or_else(|| io::Error::other("its catalog has no head"))?;
    let packs = Packs::open(disk)?;
    let trees = Trees { disk, packs: &packs };
    let top = trees.top(head.root)?;
    trees.walk(&RelPath::root(), &top, &mut |path, entry| {
        if entry.content().is_some() {
            files.extend(entry.synchronised().map(|entry| (path.clone(), entry)));
        }
        Ok(())
    })?;

    let Some(next) = head.next else { return Ok(()) };
    let waiting = RelPath::private("new");
    trees.diff(&RelPath::root(), Some(&top), Some(&trees.top(next.root)?), &mut |path, _, new| {
        // The old file may have left its path. It is then in the store, or below the new name of its directory.
        if files.get(path).is_some_and(|old| !may_have(disk, path, old)) {
            files.remove(path);
        }
        let Some(entry) = new.and_then(catalog::Entry::synchronised) else { return Ok(true) };
        for place in [path.clone(), waiting.with_suffix(&[b"/", path.as_bytes()].concat())] {
            if may_have(disk, &place, &entry) {
                arriving.push((place, entry.clone()));
            }
        }
        Ok(true)
    })
}

/// A conversion that was killed leaves a catalog too, so only the format decides.
fn is_converted(disk: &impl FileSystem) -> io::Result<bool> {
    #[derive(Deserialize)]
    struct Folder {
        format: u32,
    }
    match read_whole(disk, &RelPath::private("folder.json")) {
        Err(error) if is_absent(&error) => Ok(false),
        text => Ok(serde_json::from_slice::<Folder>(&text?)?.format > 1),
    }
}

/// Returns true if `entry` is a file, and a file of its size is at `path`.
fn may_have(disk: &impl FileSystem, path: &RelPath, entry: &Entry) -> bool {
    let Entry::File { size, .. } = *entry else { return false };
    disk.stat(path).is_ok_and(|stat| stat.kind == Kind::File && stat.size == size)
}

fn read(disk: &impl FileSystem, path: &RelPath) -> Option<Entry> {
    let Stat { size, mode, mtime, .. } = disk.stat(path).ok()?;
    Some(Entry::File { content: hash(disk, path, size).ok()?.content(), size, mode, mtime })
}
