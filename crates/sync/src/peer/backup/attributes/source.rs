//! Makes the list of a run on its source.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Builder, ListId};
use crate::folder::attributes::{Attributes, FileKey, Id, Readings};
use crate::folder::{Disk, Kind};
use crate::merge::{Entry, RelPath};
use crate::peer::home::{self, Home, read_json, write_json};
use crate::sync::{Engine, Walk};

/// Both files are caches of the link.
const READINGS: &str = "readings";
const SUMMARY: &str = "attributes.json";

/// Lets a run without an engine find out that the last list still holds.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::peer) struct Summary {
    pub(in crate::peer) list: ListId,
    /// Covers the ctimes of the files, and the attributes of the directories, whose ctimes also change with ignored files. `None` if a
    /// file has changed since it was hashed.
    sum: Option<u64>,
}

fn term_of_directory(path: &RelPath, mode: u32, attributes: &Attributes) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((path, mode, attributes))
}

/// Returns the last list of the link `home`, if nothing in `walk` has changed since.
pub(in crate::peer) fn unchanged_list(home: &Home, walk: &Walk) -> Option<ListId> {
    let (Summary { list, sum }, disk) = (read_json(&home.file(SUMMARY)).ok()??, home.disk().ok()?);
    let add = |sum: u64, path| {
        let (stat, attributes) = disk.attributes(path, false).ok()?;
        Some(sum.wrapping_add(term_of_directory(path, stat.mode, &attributes)))
    };
    (walk.subdirectories.iter().chain([&RelPath::root()]).try_fold(walk.sum_of_files, add)? == sum?).then_some(list)
}

/// Makes the engine read the attributes of each file that it opens.
pub(in crate::peer) fn start(home: &Home, engine: &Engine<Disk>) {
    let readings = fs::read(home.file(READINGS)).ok().and_then(|bytes| Readings::from_bytes(&bytes));
    // No scan opens an unchanged file, and it may be gone when the run makes its list.
    let read_known_files = || {
        let mut readings = Readings::default();
        for (path, entry, origin) in engine.origins() {
            find(engine.disk(), &mut readings, path, entry, origin);
        }
        readings
    };
    engine.disk().read_attributes_into(readings.unwrap_or_else(read_known_files));
}

/// Stores what the next run need not read again. A failure only slows that run down.
pub(in crate::peer) fn stop(home: &Home, engine: &Engine<Disk>, summary: Option<Summary>) {
    if let Some(readings) = engine.disk().readings().filter(|readings| readings.changes > 0) {
        let _ = home::write(&home.file(READINGS), &readings.to_bytes());
    }
    if let Some(summary) = summary.filter(|new| read_json(&home.file(SUMMARY)).ok().flatten() != Some(*new)) {
        let _ = write_json(&home.file(SUMMARY), &summary);
    }
}

struct Found {
    attributes: Arc<Attributes>,
    /// The file, if it has several names.
    linked: Option<u64>,
    /// The term for [`Summary::sum`]. `None` if the attributes may be those of another version.
    term: Option<u64>,
}

fn find(disk: &Disk, readings: &mut Readings, path: &RelPath, entry: &Entry, origin: Option<FileKey>) -> Option<Found> {
    let is_directory = entry.is_directory();
    let mut term = origin
        .filter(|key| !is_directory && readings.get(*key).is_some_and(|it| it.ctime == key.ctime))
        .map(|key| key.term());
    let mut key = origin;
    if term.is_none()
        && let Ok((stat, attributes)) = disk.attributes(path, matches!(entry, Entry::Symlink { .. }))
        && origin.is_none_or(|key| key.inode == stat.inode)
    {
        // A snapshot has the inodes of its original on another device.
        let now = FileKey { device: origin.map_or(stat.device, |key| key.device), ..FileKey::of(&stat) };
        term = match origin {
            _ if is_directory => Some(term_of_directory(path, stat.mode, &attributes)),
            origin => origin.filter(|key| key.ctime == now.ctime).map(|key| key.term()),
        };
        readings.insert(now, attributes, stat.kind == Kind::File && stat.links > 1);
        key = Some(now);
    }
    let reading = readings.get(key?)?;
    Some(Found {
        attributes: reading.attributes,
        linked: key.filter(|_| reading.is_linked).map(|key| key.file()),
        term,
    })
}

/// Returns the compressed list of the engine's log. The backup may lack the events from `sent_events` on.
pub(in crate::peer) fn describe(engine: &Engine<Disk>, sent_events: usize) -> Option<(Vec<u8>, Summary)> {
    let (disk, root) = (engine.disk(), RelPath::root());
    let mut readings = disk.readings()?;
    let (mut builder, mut files) = (Builder::default(), HashMap::new());
    let top = disk.attributes(&root, false).ok();
    builder.push(&root, top.as_ref().map(|(_, attributes)| attributes));
    let mut sum = top.as_ref().map(|(stat, attributes)| term_of_directory(&root, stat.mode, attributes));
    let mut unsent: BTreeSet<_> = engine.history().events_from(sent_events).map(|event| event.change.path).collect();
    for (path, entry, origin) in engine.origins() {
        // The run may still have a deleted path, which must not get the attributes of its neighbour.
        while let Some(deleted) = unsent.first().is_some_and(|first| first < path).then(|| unsent.pop_first()).flatten()
        {
            builder.push(&deleted, None);
        }
        let is_sent = !unsent.remove(path);
        let found = find(disk, &mut readings, path, entry, origin);
        let term = found.as_ref().and_then(|found| found.term).filter(|_| is_sent);
        sum = sum.zip(term).map(|(sum, term)| sum.wrapping_add(term));
        match found.as_ref().map(|found| &*found.attributes) {
            // Otherwise a user could have the setuid bit of root's file put on a file of their own.
            Some(attributes) if term.is_none() && !entry.is_directory() => {
                builder.push(path, Some(&attributes.without_privileges()));
            }
            attributes => builder.push(path, attributes),
        }
        if let Some(file) = found.and_then(|found| found.linked) {
            builder.link(path, files.entry(file).or_insert(path));
        }
    }
    unsent.iter().for_each(|deleted| builder.push(deleted, None));
    readings.prune();
    let bytes = builder.finish(top.map(|(stat, _)| stat.mode & 0o777), Id::name).to_bytes();
    let summary = Summary { list: ListId::of(&bytes), sum };
    Some((bytes, summary))
}
