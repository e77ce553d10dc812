//! The files of a simulated disk or of a run, in a form that the checks can compare.

use std::collections::BTreeMap;
use std::fmt;

use crate::backup::catalog::{Body, Entry};
use crate::folder::Kind;
use crate::folder::attributes::Attributes;
use crate::merge::{RelPath, WallTime};
use crate::sim::disk::SimDisk;

/// It includes the root.
pub(super) type Snapshot = BTreeMap<RelPath, Item>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) data: Data,
    pub(super) mode: u32,
    pub(super) mtime: WallTime,
    pub(super) attributes: Attributes,
    /// Equal for the names of one file. On a disk, it is never reused.
    pub(super) file: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Data {
    File(Digest),
    Directory,
    Symlink(Digest),
    Special,
    /// A file of a run whose content the reader does not find.
    Unreadable,
}

/// Stands for some bytes. It does not depend on the hashes of the backup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Digest {
    pub(super) size: usize,
    checksum: u32,
}

impl Digest {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self { size: bytes.len(), checksum: crc32c::crc32c(bytes) }
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes {:08x}", self.size, self.checksum)
    }
}

impl Item {
    /// `content` is the result of reading a regular file.
    pub(super) fn of_entry(entry: &Entry, content: Data) -> Self {
        let data = match &entry.body {
            Body::File { .. } => content,
            Body::Directory { .. } => Data::Directory,
            Body::Symlink { target } => Data::Symlink(Digest::of(target)),
            Body::Special(_) => Data::Special,
        };
        let attributes = entry.attributes.clone().unwrap_or_default();
        Self { data, mode: entry.mode, mtime: entry.mtime, attributes, file: entry.link }
    }

    /// Ignores the numbers of the files, which differ between disks and runs.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.data == other.data
            && self.mode == other.mode
            && self.mtime == other.mtime
            && self.attributes == other.attributes
    }

    pub(super) const fn digest(&self) -> Option<Digest> {
        if let Data::File(digest) = self.data { Some(digest) } else { None }
    }
}

/// Returns all of a disk but its `.sync`, regardless of permissions and faults.
pub(super) fn user_files(disk: &SimDisk) -> Snapshot {
    below(disk, &RelPath::root())
}

/// Returns the files in `.sync`.
pub(super) fn private_files(disk: &SimDisk) -> Snapshot {
    below(disk, &private_directory())
}

pub(super) fn private_directory() -> RelPath {
    RelPath::private("any").parent().unwrap_or_default()
}

fn below(disk: &SimDisk, top: &RelPath) -> Snapshot {
    let state = disk.state();
    let mut snapshot = Snapshot::new();
    let mut waiting = Vec::from_iter(state.find(top).ok().map(|inode| (top.clone(), inode)));
    while let Some((path, inode)) = waiting.pop() {
        let node = state.node(inode);
        for (name, child) in node.names.values() {
            if path.is_root() && **name == *private_directory().name() {
                continue;
            }
            let child_path = if path.is_root() {
                RelPath::from_slice(name).expect("the name is valid")
            } else {
                path.with_suffix(&[b"/", &**name].concat())
            };
            waiting.push((child_path, *child));
        }
        let data = match node.kind {
            Kind::File => Data::File(Digest::of(&node.bytes)),
            Kind::Directory => Data::Directory,
            Kind::Symlink => Data::Symlink(Digest::of(&node.bytes)),
            Kind::Other(_) => Data::Special,
        };
        let attributes = node.attributes.clone();
        snapshot.insert(path, Item { data, mode: node.mode, mtime: node.mtime, attributes, file: Some(inode) });
    }
    snapshot
}

/// Returns for each name of a regular file the first name of that file.
pub(super) fn first_names(snapshot: &Snapshot) -> BTreeMap<&RelPath, &RelPath> {
    let mut firsts = BTreeMap::new();
    let mut names = BTreeMap::new();
    for (path, item) in snapshot.iter().filter(|(_, item)| item.digest().is_some()) {
        let first = item.file.map_or(path, |file| *firsts.entry(file).or_insert(path));
        names.insert(path, first);
    }
    names
}
