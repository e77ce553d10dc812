//! What a lane does to the open batch, with the read lock held.

use std::io;

use netbelt_os::folder::Status;

use super::batch::{Batch, explained};
use super::books::Books;
use super::cursor::Cursor;
use super::layout::{are_linked, has_stamp, is_unsupported, look, mode_of, parent, staged, stored};
use super::reusable::Reusable;
use crate::backup::catalog::{Body, Entry};
use crate::folder::{BackupDisk, FileSystem, Manifest, Store, hash, identity};
use crate::merge::{ContentId, RelPath};

/// Why a change is refused.
pub(super) enum Fault {
    Disk(io::Error),
    /// The data to adopt or to reuse is missing or damaged.
    NeedsWholeFile,
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

/// What a lane keeps between its changes. It is valid for one batch.
pub(super) struct Workplace<D> {
    pub(super) disk: D,
    pub(super) batch: u64,
    cursor: Cursor,
    /// The directory of the last staged entry.
    directory: RelPath,
}

impl<D> Workplace<D> {
    pub(super) fn new(disk: D, batch: u64) -> Self {
        Self { disk, batch, cursor: Cursor::default(), directory: RelPath::root() }
    }
}

/// The data from which an adopted file must be copied.
pub(super) enum Original<D: FileSystem> {
    Whole(D::File),
    /// The chunks are in the store, or in the file that has replaced this version.
    Reduced {
        manifest: Manifest,
        successor: Reusable<D>,
    },
}

pub(super) struct Stage<'a, D> {
    pub(super) place: &'a mut Workplace<D>,
    pub(super) batch: &'a Batch,
    pub(super) books: &'a Books,
}

impl<D: BackupDisk> Stage<'_, D> {
    /// Returns the entry that the head has at `path`.
    pub(super) fn current(&mut self, path: &RelPath) -> io::Result<Option<Entry>> {
        self.place.cursor.find(&self.books.trees(&self.place.disk), self.books.head.root, path)
    }

    fn make_parent(&mut self, path: &RelPath) -> io::Result<()> {
        if !path.is_in(&self.place.directory) {
            let parent = parent(path);
            self.batch.make_directory(&self.place.disk, &parent)?;
            self.place.directory = parent;
        }
        Ok(())
    }

    /// Returns the place of `path` in `.sync/new`, whose directory then exists.
    pub(super) fn prepare(&mut self, path: &RelPath) -> io::Result<RelPath> {
        self.make_parent(path)?;
        self.batch.check_name(&self.place.disk, path)?;
        Ok(staged(path))
    }

    /// Adds an entry that is no regular file.
    pub(super) fn put(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        let mut written = None;
        match &entry.body {
            Body::Directory { .. } => {
                if self.current(path)?.is_none_or(|old| old.listing().is_none()) {
                    self.batch.make_directory(&self.place.disk, path)?;
                }
            }
            Body::Symlink { target } => {
                let staged = self.prepare(path)?;
                match self.place.disk.make_symlink(&staged, target) {
                    Ok(()) => written = Some(staged),
                    // It then exists only in the listing.
                    Err(error) if is_unsupported(&error) => {}
                    Err(error) => return Err(explained(error)),
                }
            }
            Body::File { .. } | Body::Special(_) => self.make_parent(path)?,
        }
        self.batch.put(path, entry, written.as_ref());
        Ok(())
    }

    /// Adds a file whose `content` the backup has. Returns its data instead, if it needs a copy of its own.
    pub(super) fn adopt(
        &mut self,
        path: &RelPath,
        entry: &Entry,
        content: ContentId,
        from: &RelPath,
    ) -> Result<Option<Original<D>>, Fault> {
        let current = self.current(from)?;
        let Some(old) = current.as_ref().filter(|old| old.body == entry.body) else {
            return self.adopt_stored(path, entry, content, from, current.as_ref());
        };
        let status = self.place.disk.status(from).map_err(|_| Fault::NeedsWholeFile)?;
        let is_alike = mode_of(old) == mode_of(entry) && old.mtime == entry.mtime;
        // The stamp also differs if the disk cannot store such a time. The copy is verified.
        let is_done = if path == from && is_alike {
            self.batch.put(path, entry, None);
            true
        } else if !has_stamp(&status, old) {
            false
        } else if path == from {
            self.retouch(path, entry, content)?
        } else {
            is_alike && self.link(path, entry, from, &status)?
        };
        if is_done {
            return Ok(None);
        }
        Ok(Some(Original::Whole(self.place.disk.open(from).map_err(|_| Fault::NeedsWholeFile)?)))
    }

    /// Adopts a content that has left `from` during this run. `successor` is the entry that is there now.
    fn adopt_stored(
        &mut self,
        path: &RelPath,
        entry: &Entry,
        content: ContentId,
        from: &RelPath,
        successor: Option<&Entry>,
    ) -> Result<Option<Original<D>>, Fault> {
        let size = entry.size().unwrap_or_default();
        let item = stored(content, size);
        if let Some(status) = look(&self.place.disk, &item)? {
            let is_linkable = status.size == size
                && status.mode == mode_of(entry)
                && status.mtime == entry.mtime.0
                && hash(&self.place.disk, &item, size).is_ok_and(|manifest| manifest.content() == content);
            if is_linkable && self.link(path, entry, &item, &status)? {
                return Ok(None);
            }
            return Ok(Some(Original::Whole(self.place.disk.open(&item).map_err(|_| Fault::NeedsWholeFile)?)));
        }
        let disk = &self.place.disk;
        let manifest = if size == 0 { Some(Manifest::default()) } else { Store::default().manifest(disk, content)? };
        let manifest = manifest.ok_or(Fault::NeedsWholeFile)?;
        let mut known = Reusable::new();
        if let Some(successor) = successor {
            known.add_current(disk, from, successor).map_err(|_| Fault::NeedsWholeFile)?;
        }
        Ok(Some(Original::Reduced { manifest, successor: known }))
    }

    /// Lets the end of the batch change the mode and the time in place. Returns false if that would affect another path.
    fn retouch(&self, path: &RelPath, entry: &Entry, content: ContentId) -> io::Result<bool> {
        let disk = &self.place.disk;
        let mut retouched = self.batch.retouched();
        let status = disk.status(path)?;
        let is_alone = status.links == 1
            || (status.links == 2
                && look(disk, &stored(content, status.size))?.is_some_and(|item| are_linked(&item, &status)));
        if is_alone {
            retouched.insert(identity(&status));
            self.batch.put(path, entry, None);
        }
        Ok(is_alone)
    }

    /// Makes `path` a further name of the file `original`, which has this `status`. Returns false if that is impossible.
    fn link(&mut self, path: &RelPath, entry: &Entry, original: &RelPath, status: &Status) -> io::Result<bool> {
        let is_linked = status.links > 1
            && look(&self.place.disk, path)?.is_some_and(|own| are_linked(&own, status))
            && self.current(path)?.is_some_and(|old| old.body == entry.body);
        let staged = if is_linked { None } else { Some(self.prepare(path)?) };
        let retouched = self.batch.retouched();
        if retouched.contains(&identity(status)) {
            return Ok(false);
        }
        if let Some(staged) = &staged
            && self.place.disk.hard_link(original, staged).is_err()
        {
            return Ok(false);
        }
        drop(retouched);
        self.batch.put(path, entry, staged.as_ref());
        Ok(true)
    }
}
