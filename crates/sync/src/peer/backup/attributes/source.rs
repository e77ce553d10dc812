//! Makes the list of a run on its source.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::{Builder, List, ListId};
use crate::backup::shortened;
use crate::folder::attributes::{Attributes, FileKey, Id, Readings};
use crate::folder::{Disk, Kind};
use crate::merge::{Entry, RelPath};
use crate::peer::home::{self, Home, read_json, write_json};
use crate::sync::{Engine, Walk};

/// Both files are caches of the link.
const READINGS: &str = "readings";
const SUMMARY: &str = "attributes.json";
const MAX_NAMED_PATHS: usize = 10;

/// Lets a run without an engine find out that the last list still holds.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::peer) struct Summary {
    pub(in crate::peer) list: ListId,
    /// Covers the ctimes of the files, and the attributes of the directories, whose ctimes also change with ignored files. `None` if a
    /// file has changed since it was hashed, or if its attributes are unread. 0.8.0 has called it `sum`, for a list without the ACLs of
    /// NFS 4.
    #[serde(rename = "checksum")]
    sum: Option<u64>,
}

/// The paths whose extended attributes cannot be read. The list has only their owners.
#[derive(Clone, Default, PartialEq, Eq)]
pub(in crate::peer) struct Unread {
    pub(in crate::peer) count: u64,
    /// The first of them, each with the reason.
    pub(in crate::peer) lines: Vec<String>,
}

impl Unread {
    fn add(&mut self, path: &RelPath, error: Option<&io::Error>) {
        self.count += 1;
        if self.lines.len() < MAX_NAMED_PATHS {
            let cause = error.map(|error| format!(": {error}")).unwrap_or_default();
            self.lines.push(format!("{}: cannot read its extended attributes{cause}", shortened(&path.to_string())));
        }
    }
}

pub(in crate::peer) struct Description {
    /// The compressed list.
    pub(in crate::peer) bytes: Vec<u8>,
    pub(in crate::peer) summary: Summary,
    pub(in crate::peer) unread: Unread,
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
    /// The reason why the extended attributes are unknown.
    error: Option<io::Error>,
}

fn find(disk: &Disk, readings: &mut Readings, path: &RelPath, entry: &Entry, origin: Option<FileKey>) -> Option<Found> {
    let is_directory = entry.is_directory();
    let mut term = origin
        .filter(|key| !is_directory && readings.get(*key).is_some_and(|it| it.ctime == key.ctime))
        .map(|key| key.term());
    let mut key = origin;
    let mut error = None;
    let is_unread = origin.and_then(|key| readings.get(key)).is_some_and(|it| it.attributes.is_unread());
    if (term.is_none() || is_unread)
        && let Ok(examined) = disk.examine(path, matches!(entry, Entry::Symlink { .. }))
        && origin.is_none_or(|key| key.inode == examined.stat.inode)
    {
        let stat = examined.stat;
        // A snapshot has the inodes of its original on another device.
        let now = FileKey { device: origin.map_or(stat.device, |key| key.device), ..FileKey::of(&stat) };
        term = match origin {
            _ if is_directory => Some(term_of_directory(path, stat.mode, &examined.attributes)),
            origin => origin.filter(|key| key.ctime == now.ctime).map(|key| key.term()),
        };
        readings.insert(now, examined.attributes, stat.kind == Kind::File && stat.links > 1);
        error = examined.error;
        key = Some(now);
    }
    let reading = readings.get(key?)?;
    Some(Found {
        attributes: reading.attributes,
        linked: key.filter(|_| reading.is_linked).map(|key| key.file()),
        term,
        error,
    })
}

/// Returns the list of the engine's log. The backup may lack the events from `sent_events` on.
pub(in crate::peer) fn describe(engine: &Engine<Disk>, sent_events: usize) -> Option<Description> {
    let (disk, root) = (engine.disk(), RelPath::root());
    let mut readings = disk.readings()?;
    let (mut builder, mut files) = (Builder::default(), HashMap::new());
    let mut unread = Unread::default();
    let top = disk.examine(&root, false).ok();
    builder.push(&root, top.as_ref().map(|top| &top.attributes));
    if let Some(error) = top.as_ref().and_then(|top| top.error.as_ref()) {
        unread.add(&root, Some(error));
    }
    let mut sum = top.as_ref().map(|top| term_of_directory(&root, top.stat.mode, &top.attributes));
    let mut unsent: BTreeSet<_> = engine.history().events_from(sent_events).map(|event| event.change.path).collect();
    for (path, entry, origin) in engine.origins() {
        // The run may still have a deleted path, which must not get the attributes of its neighbour.
        while let Some(deleted) = unsent.first().is_some_and(|first| first < path).then(|| unsent.pop_first()).flatten()
        {
            builder.push(&deleted, None);
        }
        let is_sent = !unsent.remove(path);
        let found = find(disk, &mut readings, path, entry, origin);
        if let Some(found) = &found
            && found.attributes.is_unread()
        {
            unread.add(path, found.error.as_ref());
        }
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
    let list = List { keeps_nfs4_acls: true, ..builder.finish(top.map(|top| top.stat.mode & 0o777), Id::name) };
    let bytes = list.to_bytes();
    let summary = Summary { list: ListId::of(&bytes), sum: if unread.count == 0 { sum } else { None } };
    Some(Description { bytes, summary, unread })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_from_before_the_acls_of_nfs4_proves_nothing() {
        let summary: Summary = serde_json::from_str(r#"{"list":"1f","sum":5}"#).unwrap();
        assert_eq!(summary.sum, None);
    }
}
