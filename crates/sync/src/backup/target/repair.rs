//! Undoes what the survey has found, so that the plain copy and the head agree before the first batch.

use std::collections::BTreeMap;
use std::io;

use rustix::fs::FileType;

use super::books::{Books, Notes};
use super::changes::Changes;
use super::dirty::Dirty;
use super::installation::remainder;
use super::keeper::Keeper;
use super::layout::{PRIVATE_MODE, is_unsupported, parent, set_mode};
use super::rules::Rules;
use super::survey::{Finding, Findings};
use crate::backup::catalog::{Body, Entry};
use crate::folder::BackupDisk;
use crate::merge::RelPath;

struct Repair<'a, D> {
    keeper: Keeper<'a, D>,
    rules: Rules,
    blocked: BTreeMap<RelPath, String>,
}

/// Removes the lost paths from the head in memory. Returns the paths that the run must not change, each with the reason.
pub(super) fn repair<D: BackupDisk>(
    disk: &D,
    books: &mut Books,
    findings: Findings,
    pinned: &[String],
    notes: &mut Notes,
) -> io::Result<BTreeMap<RelPath, String>> {
    let keeper = Keeper::new(disk, Dirty::new(disk), notes, false)?;
    let mut repair = Repair { keeper, rules: Rules::new(pinned), blocked: BTreeMap::new() };
    let mut changes = Changes::default();
    for (path, finding) in findings {
        match finding {
            Finding::Foreign => {
                if let Err(error) = repair.clear_foreign(&path) {
                    repair.keeper.notes.warn(&path, &format!("the source has not sent it, but it stays: {error}"));
                }
            }
            Finding::Repairable(entry) => {
                if let Err(error) = repair.correct(&path, &entry) {
                    repair.keeper.notes.warn(&path, &format!("cannot correct the plain copy: {error}"));
                }
            }
            Finding::Lost(entry) => match repair.clear(&path, Some(&entry)) {
                Ok(()) => changes.delete(&path),
                Err(error) => {
                    changes.replace(&path, remainder(&repair.keeper, &mut books.packs, &path, entry)?.as_ref());
                    repair.keeper.notes.refuse(&path, &error);
                    repair.blocked.insert(path, error.to_string());
                }
            },
            Finding::Unreadable { error, has_files } => {
                // The run could not be restored.
                if has_files {
                    repair.keeper.notes.refuse(&path, &error);
                }
                repair.blocked.insert(path, error.to_string());
            }
        }
    }
    repair.keeper.dirty.flush(disk)?;
    books.head.root = changes.apply(disk, &mut books.packs, books.head.root)?;
    books.write_packs(disk)?;
    Ok(repair.blocked)
}

impl<D: BackupDisk> Repair<'_, D> {
    /// Like [`Self::clear`], but leaves what is ignored, mounted or unreadable, and special files.
    fn clear_foreign(&mut self, path: &RelPath) -> io::Result<()> {
        let status = match self.keeper.look(path) {
            Ok(Some(status)) => status,
            Ok(None) => return Ok(()),
            Err(error) => {
                self.blocked.insert(path.clone(), error.to_string());
                return Ok(());
            }
        };
        if !matches!(status.kind, FileType::RegularFile | FileType::Directory | FileType::Symlink) {
            return Ok(());
        }
        match self.rules.ignores(self.keeper.disk, path, status.kind == FileType::Directory) {
            Some(true) => Ok(()),
            Some(false) => self.clear(path, None),
            None => Err(io::Error::other("a file with ignore rules is unreadable")),
        }
    }

    /// Removes `path` from the plain copy, and moves its files to the store. A directory stays if something in it does.
    fn clear(&mut self, path: &RelPath, expected: Option<&Entry>) -> io::Result<()> {
        let disk = self.keeper.disk;
        let Some(status) = self.keeper.look(path)? else { return Ok(()) };
        if status.kind != FileType::Directory {
            return self.keeper.set_aside(path, &status, expected);
        }
        if status.mode & 0o500 != 0o500 {
            disk.set_mode(path, status.mode | PRIVATE_MODE)?;
        }
        for name in disk.names(path)? {
            if let Ok(child) = path.join(&name) {
                self.clear_foreign(&child)?;
            }
        }
        match disk.write_into(&parent(path), || disk.remove_directory(path)) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            removed => {
                removed?;
                self.keeper.dirty.add_name(path);
            }
        }
        Ok(())
    }

    fn correct(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        let disk = self.keeper.disk;
        if let Body::Symlink { target } = &entry.body {
            // On a disk that ignores case, the path can lead to another entry of the head.
            if disk.find(path)?.is_some() {
                self.clear(path, None)?;
            }
            match disk.write_into(&parent(path), || disk.make_symlink(path, target)) {
                Err(error) if is_unsupported(&error) => return Ok(()),
                made => made?,
            }
            self.keeper.dirty.add_name(path);
            return Ok(());
        }
        set_mode(disk, path, entry)?;
        if entry.content().is_some() {
            disk.set_mtime(path, entry.mtime)?;
        }
        self.keeper.dirty.add_content(path);
        Ok(())
    }
}
