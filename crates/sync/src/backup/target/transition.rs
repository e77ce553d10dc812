//! Takes the plain copy from one tree to the next. Each step can be repeated after a kill or a power failure.

use std::collections::BTreeMap;
use std::io;

use rustix::fs::FileType;

use super::keeper::{Keeper, Way};
use super::layout::{PRIVATE_MODE, has_time, kind_of, look, mode_of, parent, set_mode, staged, with_reserve};
use super::reduction::Replacement;
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Entry, Root, Trees};
use crate::folder::{BackupDisk, WHOLE, is_absent};
use crate::merge::RelPath;

/// The paths that stay as they are, with all below them.
pub(super) type Failures = BTreeMap<RelPath, io::Error>;

pub(super) struct Transition<'a, 'k, D> {
    pub(super) trees: Trees<'a, D>,
    pub(super) from: Root,
    pub(super) to: Root,
    pub(super) keeper: &'a mut Keeper<'k, D>,
}

impl<D: BackupDisk> Transition<'_, '_, D> {
    /// Passes each differing path to `step`, which returns true to enter a directory. Adds the paths that fail to `failures`, and skips
    /// those that are among them.
    fn visit(
        &mut self,
        failures: &mut Failures,
        mut step: impl FnMut(&mut Self, &RelPath, Option<&Entry>, Option<&Entry>) -> io::Result<bool>,
    ) -> io::Result<()> {
        let trees = Trees { disk: self.trees.disk, packs: self.trees.packs };
        let from = trees.top(self.from)?;
        let to = trees.top(self.to)?;
        trees.diff(&RelPath::root(), Some(&from), Some(&to), &mut |path, old, new| {
            // The top directory keeps its own mode, which closes the backup to other users.
            if path.is_root() || failures.contains_key(path) {
                return Ok(path.is_root());
            }
            Ok(step(self, path, old, new).unwrap_or_else(|error| {
                failures.insert(path.clone(), error);
                false
            }))
        })
    }

    /// Puts each content that leaves its path into the store. Adds the large ones that have a successor to `replacements`.
    pub(super) fn keep_leaving(
        &mut self,
        way: Way,
        replacements: &mut BTreeMap<RelPath, Replacement>,
    ) -> io::Result<Failures> {
        let mut failures = Failures::new();
        self.visit(&mut failures, |this, path, old, new| {
            let Some(old) = old else { return Ok(false) };
            if old.listing().is_some() && new.and_then(Entry::listing).is_some() {
                this.keeper.look(path)?;
                return Ok(true);
            }
            if let (Some(content), Some(successor)) = (old.content(), new.and_then(Entry::content)) {
                // Without a staged file, an earlier attempt has already replaced the old one.
                let is_leaving = content != successor && look(this.trees.disk, &staged(path))?.is_some();
                if is_leaving && this.keeper.keep(path, old, way)? && old.size() > Some(WHOLE) {
                    replacements.insert(path.clone(), Replacement { old: content, new: successor });
                }
                return Ok(false);
            }
            this.trees.walk(path, old, &mut |path, entry| this.keeper.keep(path, entry, way).map(drop))?;
            Ok(false)
        })?;
        Ok(failures)
    }

    /// Changes the plain copy. The store must durably have all leaving files, except for those of the `failures`.
    pub(super) fn apply(&mut self, failures: &mut Failures) -> io::Result<()> {
        self.visit(failures, |this, path, old, new| match (old, new) {
            (Some(old), Some(new)) if kind_of(old) == kind_of(new) => this.update(path, old, new),
            (old, new) => {
                if let Some(old) = old {
                    this.remove(path, old)?;
                }
                new.map_or(Ok(false), |new| this.add(path, new))
            }
        })
    }

    /// Returns true for a directory.
    fn update(&mut self, path: &RelPath, old: &Entry, new: &Entry) -> io::Result<bool> {
        let disk = self.trees.disk;
        if new.listing().is_some() {
            if mode_of(old) != mode_of(new) {
                set_mode(disk, path, new)?;
                self.keeper.dirty.add_content(path);
            }
            return Ok(true);
        }
        if kind_of(new).is_none() {
            return Ok(false);
        }
        let has_arrived = self.bring(path, D::rename_over)?;
        let changes_attributes = mode_of(old) != mode_of(new) || old.mtime != new.mtime;
        if !has_arrived && changes_attributes && new.content().is_some() && old.content() == new.content() {
            let status = disk.status(path)?;
            if status.mode != mode_of(new) {
                set_mode(disk, path, new)?;
            }
            if !has_time(&status, new) || status.mtime == old.mtime.0 {
                disk.set_mtime(path, new.mtime)?;
            }
            self.keeper.dirty.add_content(path);
        }
        Ok(false)
    }

    /// Returns true for a directory whose entries must be added one by one.
    fn add(&mut self, path: &RelPath, new: &Entry) -> io::Result<bool> {
        let disk = self.trees.disk;
        let Some(kind) = kind_of(new) else { return Ok(false) };
        let has_arrived = match self.bring(path, D::rename_new) {
            // On a disk that ignores case, the entry in the way can be another one of the head.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && disk.has_spelling(path)? => {
                self.clear(path, kind)? && self.bring(path, D::rename_new)?
            }
            brought => brought?,
        };
        if kind != FileType::Directory {
            return Ok(false);
        }
        if has_arrived {
            // The files are in place now, so the head must get them. The next run corrects a wrong mode.
            let _ = self.set_modes(path, new);
            return Ok(false);
        }
        if self.keeper.look(path)?.is_none() {
            disk.write_into(&parent(path), || disk.make_directory(path, PRIVATE_MODE))?;
        }
        set_mode(disk, path, new)?;
        self.keeper.dirty.add(path);
        Ok(true)
    }

    /// Removes what is in the way of a new entry, such as an ignored file. Returns false if both are directories, which merge.
    fn clear(&mut self, path: &RelPath, new: FileType) -> io::Result<bool> {
        let disk = self.trees.disk;
        match self.keeper.look(path)? {
            Some(status) if status.kind != FileType::Directory => self.keeper.set_aside(path, &status, None)?,
            Some(_) if new == FileType::Directory => return Ok(false),
            Some(_) => disk.write_into(&parent(path), || disk.remove_directory(path))?,
            None => {}
        }
        Ok(true)
    }

    /// Renames the staged version into place. Returns false if there is none.
    fn bring(&mut self, path: &RelPath, rename: fn(&D, &RelPath, &RelPath) -> io::Result<()>) -> io::Result<bool> {
        let disk = self.trees.disk;
        let staged = staged(path);
        let has_arrived = match with_reserve(disk, || disk.write_into(&parent(path), || rename(disk, &staged, path))) {
            Ok(()) => true,
            Err(error) if is_absent(&error) && look(disk, &staged)?.is_none() => false,
            Err(error) => return Err(error),
        };
        // An earlier attempt may have renamed it without a flush.
        self.keeper.dirty.add_name(path);
        Ok(has_arrived)
    }

    /// Staged directories are writable, because they could be neither filled nor renamed otherwise.
    fn set_modes(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        let Some(listing) = entry.listing() else { return Ok(()) };
        for child in self.trees.listing(listing)?.iter().filter(|child| child.listing().is_some()) {
            self.set_modes(&path.join(&child.name).map_err(|_| invalid("path"))?, child)?;
        }
        if mode_of(entry) != PRIVATE_MODE {
            set_mode(self.trees.disk, path, entry)?;
            self.keeper.dirty.add_content(path);
        }
        Ok(())
    }

    /// Removes only what `old` lists. A directory with other files stays.
    fn remove(&mut self, path: &RelPath, old: &Entry) -> io::Result<()> {
        let disk = self.trees.disk;
        let is_there = self.keeper.look(path)?.is_some_and(|status| Some(status.kind) == kind_of(old));
        match old.listing() {
            Some(listing) if is_there => {
                for child in self.trees.listing(listing)? {
                    self.remove(&path.join(&child.name).map_err(|_| invalid("path"))?, &child)?;
                }
                match disk.write_into(&parent(path), || disk.remove_directory(path)) {
                    Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                    removed => removed?,
                }
            }
            None if is_there => disk.write_into(&parent(path), || disk.remove_file(path))?,
            Some(_) | None => {}
        }
        self.keeper.dirty.add_name(path);
        Ok(())
    }
}
