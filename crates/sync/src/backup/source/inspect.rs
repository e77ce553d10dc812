//! Shows each path of the source beside the backup's, for a dry run and for the judgement of a doubtful source.

use std::io;

use super::admission::Admission;
use super::blocks::Blocks;
use super::compare::{descend, join, pairs};
use super::item::Item;
use super::upload;
use super::view::{Own, View};
use crate::backup::catalog::{Body, Entry, empty_listing};
use crate::backup::destination::Destination;
use crate::folder::{BackupDisk, Manifest};
use crate::merge::{RelPath, WallTime};

/// Above this size, files with the same size and date count as equal, as for rsync. Smaller ones can be written within one tick.
const MAX_ALWAYS_READ: u64 = 1 << 20;

/// One path that the source or the backup has. Directories come before their entries.
pub(crate) struct Pair<'a> {
    pub(crate) path: &'a RelPath,
    pub(crate) here: Option<Seen>,
    pub(crate) there: Option<&'a Entry>,
    /// True if the source lacks the path only because of a rule.
    pub(crate) is_ignored: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Seen {
    pub(crate) shape: Shape,
    pub(crate) mode: u32,
    pub(crate) mtime: WallTime,
    /// True if the backup has the same kind of entry, with the same content as far as is known.
    pub(crate) is_alike: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum Shape {
    File { size: u64, ctime: WallTime },
    Directory { is_empty: bool },
    Other,
}

pub(super) struct Inspection<'a, D: BackupDisk> {
    pub(super) disk: &'a D,
    pub(super) blocks: &'a Blocks<D>,
    pub(super) view: &'a View,
    pub(super) admission: &'a Admission<'a>,
    /// False if the sizes and dates of unread files decide.
    pub(super) reads_files: bool,
}

impl<D: BackupDisk> Inspection<'_, D> {
    /// Leaves out the paths that cannot be read.
    pub(super) fn run(
        &self,
        destination: &dyn Destination,
        top: &Entry,
        visit: &mut dyn FnMut(Pair<'_>),
    ) -> io::Result<()> {
        let root = RelPath::root();
        if self.view.nodes[&root].trouble.is_some() {
            return Ok(());
        }
        descend(destination, vec![(root, top.listing().unwrap_or_else(empty_listing))], |directory, old, next| {
            let both = match self.view.nodes.get(&directory) {
                Some(node) => pairs(self.view, node, self.blocks.items(self.disk, &node.items)?, old).collect(),
                None => Vec::from_iter(old.into_iter().map(|old| (None, Some(old)))),
            };
            for (own, old) in both {
                let listing = old.as_ref().and_then(Entry::listing);
                let (path, here) = match (&own, &old) {
                    (Some(Own::Directory(_, node)), _) if node.trouble.is_some() => continue,
                    (Some(Own::Directory(path, node)), _) => {
                        let is_empty = node.subdirectories.is_empty() && node.items.is_empty();
                        let Entry { mode, mtime, .. } = node.entry;
                        let seen =
                            Seen { shape: Shape::Directory { is_empty }, mode, mtime, is_alike: listing.is_some() };
                        ((*path).clone(), Some(seen))
                    }
                    (Some(Own::Item(item)), _) => {
                        let path = join(&directory, &item.name)?;
                        let seen = self.seen(&path, item, old.as_ref());
                        (path, Some(seen))
                    }
                    (None, Some(old)) => (join(&directory, &old.name)?, None),
                    (None, None) => continue,
                };
                let is_ignored = here.is_none() && self.admission.ignores(&path, listing.is_some());
                visit(Pair { path: &path, here, there: old.as_ref(), is_ignored });
                if listing.is_some() || matches!(own, Some(Own::Directory(..))) {
                    next.push((path, listing.unwrap_or_else(empty_listing)));
                }
            }
            Ok(())
        })
    }

    fn seen(&self, path: &RelPath, item: &Item, old: Option<&Entry>) -> Seen {
        let stamp = item.stamp;
        let is_alike = old.is_some_and(|old| match (&item.entry, &old.body) {
            (Some(entry), body) => entry.body == *body,
            (None, &Body::File { size, content }) if stamp.is_file && stamp.size == size => {
                let has_same_date = stamp.mtime == old.mtime;
                if !self.reads_files || (has_same_date && size > MAX_ALWAYS_READ) {
                    return has_same_date;
                }
                let read =
                    self.disk.open(path).and_then(|file| upload::hash(self.disk, &file, size, &Manifest::default()));
                read.is_ok_and(|manifest| manifest.is_some_and(|manifest| manifest.content() == content))
            }
            (None, Body::Symlink { target }) => self.disk.read_link(path).is_ok_and(|found| found == *target),
            (None, Body::Special(_)) => !stamp.is_file && stamp.mtime == old.mtime,
            (None, Body::File { .. } | Body::Directory { .. }) => false,
        });
        let shape = if stamp.is_file { Shape::File { size: stamp.size, ctime: stamp.ctime } } else { Shape::Other };
        Seen { shape, mode: stamp.mode & 0o777, mtime: stamp.mtime, is_alike }
    }
}
