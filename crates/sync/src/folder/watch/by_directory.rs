//! Watches a directory tree for changes with `inotify`.
//!
//! Old file versions in `.sync` are watched too, because a program may continue to write to a file that was replaced or deleted.
//!
//! Each directory has its own watch. When a directory is created, removed or moved, the watcher recreates all watches in that subtree, and
//! reports the whole subtree as changed. The caller's scan of the subtree then finds any changes that happened before the watches existed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use netbelt_os::folder::{DirectoryWatches, Event, EventKind, Interest, for_each_entry};
use rustix::fs::{FileType, OFlags};
use rustix::io::Errno;

use super::change::Change;
use crate::folder::disk::Disk;
use crate::folder::file_system::{FileSystem, Kind, is_absent};
use crate::folder::ignore::IgnoreRules;
use crate::folder::store;
use crate::merge::{PRIVATE, RelPath};

/// The size of the read buffer, enough for a few thousand events. Tests use a small buffer to split related events across reads.
const BUFFER: usize = if cfg!(test) { 300 } else { 64 * 1024 };

#[derive(Debug)]
pub(super) struct ByDirectory {
    inotify: DirectoryWatches,
    watches: BTreeMap<RelPath, i32>,
    directories: BTreeMap<i32, RelPath>,
    /// The tops of the trees for which the system has no watch left.
    unwatched: BTreeSet<RelPath>,
    is_complete: bool,
    /// True if a directory could not be opened, and no event will report the end of that error.
    has_failed: bool,
}

impl ByDirectory {
    pub(super) fn new(disk: &Disk, is_ignored: impl Fn(&RelPath) -> bool) -> io::Result<Self> {
        let inotify = DirectoryWatches::new()?;
        let (watches, directories, unwatched) = Default::default();
        let mut watcher = Self { inotify, watches, directories, unwatched, is_complete: true, has_failed: false };
        watcher.watch(disk, RelPath::root(), &is_ignored)?;
        Ok(watcher)
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete && !self.has_failed
    }

    pub(super) const fn unwatched(&self) -> &BTreeSet<RelPath> {
        &self.unwatched
    }

    pub(super) fn rewatch(
        &mut self,
        disk: &Disk,
        is_ignored: impl Fn(&RelPath) -> bool,
    ) -> io::Result<BTreeSet<Change>> {
        let ignored: Vec<_> =
            self.watches.keys().filter(|path| !path.is_private() && is_ignored(path)).cloned().collect();
        for path in &ignored {
            self.unwatch(path);
        }
        let before: BTreeSet<_> = self.watches.keys().cloned().collect();
        self.unwatched.clear();
        self.has_failed = false;
        self.watch(disk, RelPath::root(), &is_ignored)?;
        let is_new =
            |path: &&RelPath| !before.contains(*path) && path.parent().is_none_or(|parent| before.contains(&parent));
        Ok(self.watches.keys().filter(is_new).filter(|path| !path.is_private()).cloned().map(Change::Tree).collect())
    }

    pub(super) fn changes(
        &mut self,
        disk: &Disk,
        is_ignored: impl Fn(&RelPath) -> bool,
    ) -> io::Result<BTreeSet<Change>> {
        let mut changes = BTreeSet::new();
        let mut moved = BTreeSet::new();
        for Event { watch, kind, name } in self.inotify.read(BUFFER)? {
            if kind == EventKind::Overflow {
                moved.insert(RelPath::root());
            }
            let Some(directory) = self.directories.get(&watch).cloned() else { continue };
            let path = match name {
                None => directory.clone(),
                Some(name) if directory.is_private() => {
                    if is_sync_directory(&directory) {
                        changes.extend((name == IgnoreRules::LOCAL_FILE.as_bytes()).then_some(Change::Rules));
                    } else {
                        changes.extend(store::content_in(&name).map(Change::Old));
                    }
                    continue;
                }
                Some(name) => match directory.join(&name) {
                    Ok(path) => path,
                    Err(_) => continue, // not a valid user path, such as .sync
                },
            };
            // A directory that was unreadable has no watch. A change of its permissions may have made it readable.
            let is_open_now = kind == EventKind::DirectoryAttributes && !self.watches.contains_key(&path);
            if kind == EventKind::DirectoryReplaced || is_open_now {
                moved.insert(path);
            } else if kind == EventKind::Closed {
                changes.insert(Change::Closed(path));
            } else {
                if kind == EventKind::Written {
                    changes.remove(&Change::Closed(path.clone())); // a program is writing the file again
                }
                changes.insert(Change::Path(path));
            }
        }
        let closed =
            |change: &Change| matches!(change, Change::Path(path) if changes.contains(&Change::Closed(path.clone())));
        changes = changes.iter().filter(|change| !closed(change)).cloned().collect();
        // Remove all old watches before adding new ones. If two directories were swapped, each path still has the watch of the other.
        for path in &moved {
            self.unwatch(path);
        }
        let mut last = None;
        for path in moved {
            if last.as_ref().is_some_and(|last| path.is_below(last)) {
                continue;
            }
            if !is_ignored(&path) && !path.is_private() {
                self.watch(disk, path.clone(), &is_ignored)?;
            }
            changes.insert(Change::Tree(path.clone()));
            last = Some(path);
        }
        self.is_complete = self.unwatched.is_empty();
        Ok(changes)
    }

    /// Watches a directory recursively. Each directory is watched first and listed afterwards, so that no new subdirectory is missed.
    fn watch(&mut self, disk: &Disk, path: RelPath, is_ignored: &impl Fn(&RelPath) -> bool) -> io::Result<()> {
        let mut next = vec![path];
        if next[0].is_root() {
            next.extend(RelPath::private(IgnoreRules::LOCAL_FILE).parent());
            next.extend(store::directories_of_files());
        }
        while let Some(path) = next.pop() {
            let interest = match path.is_private() {
                false => Interest::AllChanges,
                true if is_sync_directory(&path) => Interest::FinishedChanges,
                true => Interest::Closes,
            };
            let directory = match disk.open_at(&path, OFlags::RDONLY | OFlags::DIRECTORY) {
                Ok(directory) => directory,
                Err(error)
                    if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)) =>
                {
                    return Err(error);
                }
                // The next scan reports the error.
                Err(error) => {
                    self.has_failed |= !is_absent(&error) && error.kind() != io::ErrorKind::PermissionDenied;
                    continue;
                }
            };
            // Add the watch through the open file descriptor, because `path` may already refer to another directory.
            match self.inotify.add(&directory, interest) {
                Ok(watch) => {
                    // The directory may still be registered under its old path, if the event for its move is still pending.
                    if let Some(before) = self.directories.insert(watch, path.clone()) {
                        self.watches.remove(&before);
                    }
                    if let Some(replaced) = self.watches.insert(path.clone(), watch) {
                        self.remove_watch(replaced);
                    }
                }
                Err(Errno::NOSPC) => {
                    // The scan of the root also reads the local rules.
                    self.unwatched.insert(if path.is_private() { RelPath::root() } else { path });
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            if path.is_private() {
                continue;
            }
            // The next scan reports an error.
            let _ = for_each_entry(&directory, |name, kind| {
                let Ok(path) = path.join(name.to_bytes()) else { return Ok(()) };
                let is_directory = match kind {
                    FileType::Directory => true,
                    FileType::Unknown => !disk.stat(&path).is_ok_and(|stat| stat.kind != Kind::Directory),
                    _ => false,
                };
                if is_directory && !is_ignored(&path) {
                    next.push(path);
                }
                Ok(())
            });
        }
        self.is_complete = self.unwatched.is_empty();
        Ok(())
    }

    /// Removes the watches at and below `path`.
    fn unwatch(&mut self, path: &RelPath) {
        let below = self.watches.range(path..).take_while(|(at, _)| *at == path || at.is_below(path));
        for (path, watch) in below.map(|(path, watch)| (path.clone(), *watch)).collect::<Vec<_>>() {
            self.watches.remove(&path);
            self.remove_watch(watch);
        }
        self.unwatched.retain(|at| at != path && !at.is_below(path));
    }

    fn remove_watch(&mut self, watch: i32) {
        self.directories.remove(&watch);
        let _ = self.inotify.remove(watch); // the kernel has already removed the watch of a deleted directory
    }
}

/// Returns true if `directory` is `.sync` itself.
fn is_sync_directory(directory: &RelPath) -> bool {
    directory.as_bytes() == PRIVATE
}

impl AsFd for ByDirectory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inotify.as_fd()
    }
}
