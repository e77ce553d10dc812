//! Describes the files and the log of a directory, which need not exist. It writes nothing, and reads only files that may have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::error::{Error, cannot};
use super::home::Home;
use crate::engine::{Indexed, read_index};
use crate::folder::{Disk, FileHasher, FileSystem, IgnoreRules, Kind, Listing, Manifest, Stat, is_left_behind};
use crate::merge::{Author, ContentId, Entry, EventId, History, RelPath, WallTime};

/// Stands for the content of a file that was not read.
pub(super) const UNREAD: ContentId = ContentId([0; 32]);

/// An entry in a message.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Version(#[serde(with = "EntryFields")] pub(super) Entry);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Entry")]
enum EntryFields {
    File { content: ContentId, size: u64, mode: u32, mtime: WallTime },
    Directory { mode: u32 },
    Symlink { target: Box<[u8]> },
}

/// The state of one path.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct PathState {
    pub(super) on_disk: Option<Version>,
    /// True if a scan would find a change.
    pub(super) is_changed: bool,
    /// Set if the log has another state than the disk. It is a list, because JSON has no nested options.
    logged: Option<[Option<Version>; 1]>,
    /// True if the last scan found the state of the log.
    pub(super) was_current: bool,
    /// The last events, each with the hash of its author and its sequence number.
    pub(super) heads: Vec<(u64, u64)>,
}

impl PathState {
    pub(super) fn on_disk(&self) -> Option<&Entry> {
        self.on_disk.as_ref().map(|version| &version.0)
    }

    pub(super) fn logged(&self) -> Option<&Entry> {
        self.logged.as_ref().map_or(self.on_disk(), |[logged]| logged.as_ref().map(|version| &version.0))
    }
}

#[derive(Default)]
pub(super) struct Survey {
    /// The paths on the disk or in the log that are not ignored.
    pub(super) paths: BTreeMap<RelPath, PathState>,
    /// The last sequence number of each author.
    pub(super) tips: BTreeMap<u64, u64>,
    /// Each `.git`, even if it is ignored.
    pub(super) repositories: BTreeSet<RelPath>,
    /// The directories that cannot be listed, and the entries without metadata.
    pub(super) unreadable: BTreeSet<RelPath>,
}

impl Survey {
    /// Takes the paths that this side cannot read out of both surveys, because a run changes them on neither side.
    pub(super) fn leave_out_unreadable(&mut self, other: &mut Self) {
        let is_found = |path: &RelPath| self.paths.get(path).is_some_and(|state| state.on_disk().is_some());
        let found: BTreeSet<_> = self.unreadable.iter().filter(|path| is_found(path)).cloned().collect();
        for paths in [&mut self.paths, &mut other.paths] {
            paths.retain(|path, _| !is_within(&self.unreadable, path) || found.contains(path));
        }
    }
}

fn is_within(tops: &BTreeSet<RelPath>, path: &RelPath) -> bool {
    !tops.is_empty() && (tops.contains(path) || path.ancestors().any(|at| tops.contains(&at)))
}

/// A directory with the rules that a run would apply.
pub(super) struct Surveyor {
    disk: Option<Disk>,
    pub(super) history: History,
    pub(super) rules: IgnoreRules,
}

impl Surveyor {
    pub(super) fn open(root: &Path, pinned: &[String]) -> Result<Self, Error> {
        let history = match Home::open(root) {
            Err(Error::Missing(_)) => {
                return Ok(Self { disk: None, history: History::new(), rules: IgnoreRules::default() });
            }
            Err(Error::Unprepared { .. }) => History::new(),
            home => home?.read_log(false)?,
        };
        let disk = Disk::open(root).map_err(cannot("open", root))?;
        let mut rules = IgnoreRules::read_with(&disk, Some(pinned)).map_err(cannot("read", root))?;
        if !root.join(".sync/folder.json").exists() {
            rules.set_defaults(pinned);
        }
        Ok(Self { disk: Some(disk), history, rules })
    }

    pub(super) fn survey(&self) -> io::Result<Survey> {
        let mut survey = Survey::default();
        let tree = self.history.tree();
        let Some(disk) = &self.disk else { return Ok(survey) };
        survey.tips.extend(self.history.events().map(|event| (hash(event.author), event.seq)));
        let index = read_index(disk)?;
        let mut found = BTreeMap::new();
        let mut open = vec![RelPath::root()];
        while let Some(directory) = open.pop() {
            let listing = disk.list_each(&directory).inspect_err(|_| survey.unreadable.extend([directory.clone()]));
            let Listing { readable, failed } = listing.unwrap_or_default();
            survey.unreadable.extend(failed.into_iter().map(|entry| entry.path));
            for (name, stat) in readable {
                let Ok(path) = directory.join(&name) else { continue };
                if *name == *b"lost+found"
                    && tree.at(&path).is_none()
                    && disk.names(&path).unwrap_or_default().is_empty()
                {
                    continue;
                }
                survey.repositories.extend((*name == *b".git").then(|| path.clone()));
                if !matches!(stat.kind, Kind::Other(_)) && !self.rules.is_ignored(&path, stat.kind == Kind::Directory) {
                    open.extend((stat.kind == Kind::Directory).then(|| path.clone()));
                    found.insert(path, stat);
                }
            }
        }
        let mut paths = self.history.paths();
        paths.extend(found.keys().chain(tree.iter().map(|(path, _)| path)).cloned());
        for path in paths {
            let logged = tree.at(&path).map(|node| &node.entry);
            let heads = tree.heads(&path);
            let stat = found.get(&path);
            let indexed = index.get(&path).filter(|indexed| stat.is_some() || !indexed.is_dormant);
            let before = indexed.map(|indexed| &indexed.on_disk().entry);
            let on_disk = match stat {
                Some(stat)
                    if logged.is_none() && !heads.is_empty() && is_left_behind(disk, &self.rules, &path, stat) =>
                {
                    None
                }
                Some(stat) => entry_of(disk, &path, stat, indexed).ok().or_else(|| before.or(logged).cloned()),
                None if self.rules.is_ignored(&path, logged.is_some_and(Entry::is_directory)) => continue,
                None if is_within(&survey.unreadable, &path) => before.or(logged).cloned(),
                None => None,
            };
            let position = |id: &EventId| self.history.get(id).map(|event| (hash(event.author), event.seq));
            let state = PathState {
                is_changed: on_disk.as_ref() != before && on_disk.as_ref() != logged,
                logged: (on_disk.as_ref() != logged).then(|| [logged.cloned().map(Version)]),
                on_disk: on_disk.map(Version),
                was_current: before == logged,
                heads: heads.iter().filter_map(position).collect(),
            };
            survey.paths.insert(path, state);
        }
        Ok(survey)
    }

    /// Returns [`UNREAD`] if the file cannot be read.
    pub(super) fn content(&self, path: &RelPath) -> ContentId {
        self.disk.as_ref().map_or(UNREAD, |disk| content(disk, path))
    }
}

fn hash(author: Author) -> u64 {
    u64::from_be_bytes(*author.device.0.first_chunk().expect("an id has 32 bytes")) ^ author.incarnation
}

/// Returns the indexed entry unless the user has changed it.
fn entry_of(disk: &Disk, path: &RelPath, stat: &Stat, indexed: Option<&Indexed>) -> io::Result<Entry> {
    let Stat { size, mtime, .. } = *stat;
    let mode = stat.mode & 0o777;
    let entry = match (stat.kind, indexed.map(|indexed| (indexed, &indexed.on_disk().entry))) {
        (_, Some((indexed, before))) if indexed.is_untouched(stat) => return Ok(before.clone()),
        (Kind::Directory, _) => Entry::Directory { mode },
        (Kind::Symlink, _) => Entry::Symlink { target: disk.read_link(path)? },
        (_, Some((_, Entry::File { size: before, .. }))) if *before == size => {
            Entry::File { content: content(disk, path), size, mode, mtime }
        }
        _ => Entry::File { content: UNREAD, size, mode, mtime },
    };
    let same = indexed.filter(|indexed| indexed.on_disk().entry.is_alike(&entry) && indexed.has_attributes(stat));
    Ok(same.map_or(entry, |indexed| indexed.on_disk().entry.clone()))
}

/// Returns [`UNREAD`] if the file cannot be read, or changes its size meanwhile.
pub(super) fn content(disk: &Disk, path: &RelPath) -> ContentId {
    let read = || {
        let file = disk.open(path).ok()?;
        let size = disk.stat_file(&file).ok()?.size;
        let mut hasher = FileHasher::new(size, &Manifest::default());
        let mut buffer = vec![0; 256 << 10];
        while hasher.work(disk, &file, &mut buffer).ok()? {}
        hasher.finish()
    };
    read().map_or(UNREAD, |manifest| manifest.content())
}
