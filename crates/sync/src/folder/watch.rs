//! Watches a directory tree for changes with `inotify`.
//!
//! Old file versions in `.sync` are watched too, because a program may continue to write to a file that was replaced or deleted.
//!
//! Each directory has its own watch. When a directory is created, removed or moved, the watcher recreates all watches in that subtree, and
//! reports the whole subtree as changed. The caller's scan of the subtree then finds any changes that happened before the watches existed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::fs::{FileType, OFlags, RawDir};
use rustix::io::Errno;

use super::disk::Disk;
use super::file_system::{FileSystem, Kind};
use super::ignore::IgnoreRules;
use super::store;
use crate::merge::{ContentId, PRIVATE, RelPath};

/// The `inotify` events to watch in user directories. Reads are excluded, because hashing files would overflow the event queue. Writes
/// through `mmap` cause no event until the file is closed.
const EVENTS: WatchFlags = WatchFlags::CLOSE_WRITE
    .union(WatchFlags::MODIFY)
    .union(WatchFlags::CREATE)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::EXCL_UNLINK);

/// The size of the read buffer, enough for a few thousand events. Tests use a small buffer to split related events across reads.
const BUFFER: usize = if cfg!(test) { 300 } else { 64 * 1024 };

/// An `inotify` event: the watch descriptor, the event flags, and the file name.
type Event = (i32, ReadFlags, Option<Vec<u8>>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The entry at this path was created, changed or removed.
    Path(RelPath),
    /// A file at this path was closed after a write, or was moved to this path.
    Closed(RelPath),
    /// The whole subtree at this path may have changed, and must be scanned.
    Tree(RelPath),
    /// A saved old version has changed. A program kept a file open while the file was replaced or deleted, wrote to it, and then closed it.
    /// The value is the content id under which the old version is stored.
    Old(ContentId),
    /// The local ignore rules in `.sync/ignore` have changed.
    Rules,
}

#[derive(Debug)]
pub struct Watcher {
    inotify: OwnedFd,
    watches: BTreeMap<RelPath, i32>,
    directories: BTreeMap<i32, RelPath>,
    /// The tops of the trees for which the system has no watch left.
    unwatched: BTreeSet<RelPath>,
    is_complete: bool,
    has_warned: bool,
}

impl Watcher {
    /// Watches all directories that are not ignored. The caller must then scan them, to find changes from before the watches existed.
    ///
    /// # Errors
    /// Fails if the limit of `inotify` instances is reached, or if a directory cannot be opened or watched.
    pub fn new(disk: &Disk, is_ignored: impl Fn(&RelPath) -> bool) -> io::Result<Self> {
        let inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).map_err(|error| match error {
            Errno::MFILE => io::Error::new(
                io::ErrorKind::QuotaExceeded,
                "too many programs watch for changes; raise sysctl fs.inotify.max_user_instances",
            ),
            error => error.into(),
        })?;
        let (watches, directories, unwatched) = Default::default();
        let mut watcher = Self { inotify, watches, directories, unwatched, is_complete: true, has_warned: false };
        watcher.watch(disk, RelPath::root(), &is_ignored)?;
        Ok(watcher)
    }

    /// Returns true if all directories are watched. Changes in unwatched directories are found only by a scan.
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns a warning for the user if some directories cannot be watched. Returns the warning only once.
    pub fn warning(&mut self) -> Option<&'static str> {
        let is_new = !self.is_complete && !std::mem::replace(&mut self.has_warned, true);
        is_new.then_some(
            "the system cannot watch more directories, so some are scanned at intervals: raise sysctl fs.inotify.max_user_watches",
        )
    }

    /// Returns the directories that are not watched, with all their descendants, because the system has no watch left.
    #[doc(hidden)]
    pub const fn unwatched(&self) -> &BTreeSet<RelPath> {
        &self.unwatched
    }

    /// Follows a change of the ignore rules, and tries the unwatched directories again. Returns the trees that were not watched before.
    #[doc(hidden)]
    pub fn rewatch(&mut self, disk: &Disk, is_ignored: impl Fn(&RelPath) -> bool) -> io::Result<BTreeSet<Change>> {
        let ignored: Vec<_> =
            self.watches.keys().filter(|path| !path.is_private() && is_ignored(path)).cloned().collect();
        ignored.iter().for_each(|path| self.unwatch(path));
        let before: BTreeSet<_> = self.watches.keys().cloned().collect();
        self.unwatched.clear();
        self.watch(disk, RelPath::root(), &is_ignored)?;
        let is_new =
            |path: &&RelPath| !before.contains(*path) && path.parent().is_none_or(|parent| before.contains(&parent));
        Ok(self.watches.keys().filter(is_new).filter(|path| !path.is_private()).cloned().map(Change::Tree).collect())
    }

    /// Blocks until an event is available.
    pub fn wait(&self) -> io::Result<()> {
        loop {
            match poll(&mut [PollFd::new(&self.inotify, PollFlags::IN)], None) {
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => return Ok(()),
            }
        }
    }

    /// Returns the changes since the last call, without blocking. If events remain queued, the `inotify` descriptor stays readable.
    pub fn changes(&mut self, disk: &Disk, is_ignored: impl Fn(&RelPath) -> bool) -> io::Result<BTreeSet<Change>> {
        let (mut changes, mut moved) = (BTreeSet::new(), BTreeSet::new());
        for (watch, events, name) in self.read()? {
            if events.contains(ReadFlags::QUEUE_OVERFLOW) {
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
            let comes_or_goes = ReadFlags::CREATE | ReadFlags::DELETE | ReadFlags::MOVED_FROM | ReadFlags::MOVED_TO;
            // A directory that was unreadable has no watch. A change of its permissions may have made it readable.
            let is_open_now = || events.contains(ReadFlags::ATTRIB) && !self.watches.contains_key(&path);
            if events.intersects(ReadFlags::UNMOUNT | ReadFlags::IGNORED)
                || events.contains(ReadFlags::ISDIR) && (events.intersects(comes_or_goes) || is_open_now())
            {
                moved.insert(path);
            } else if events.intersects(ReadFlags::CLOSE_WRITE | ReadFlags::MOVED_TO) {
                changes.insert(Change::Closed(path));
            } else {
                if events.contains(ReadFlags::MODIFY) {
                    changes.remove(&Change::Closed(path.clone())); // a program is writing the file again
                }
                changes.insert(Change::Path(path));
            }
        }
        let closed =
            |change: &Change| matches!(change, Change::Path(path) if changes.contains(&Change::Closed(path.clone())));
        changes = changes.iter().filter(|change| !closed(change)).cloned().collect();
        // Remove all old watches before adding new ones. If two directories were swapped, each path still has the watch of the other.
        moved.iter().for_each(|path| self.unwatch(path));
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

    /// Reads one buffer of pending events.
    fn read(&self) -> io::Result<Vec<Event>> {
        let (mut buffer, mut events) = (Vec::with_capacity(BUFFER), Vec::new());
        let mut reader = Reader::new(&self.inotify, buffer.spare_capacity_mut());
        loop {
            match reader.next() {
                Ok(event) => {
                    let name = event.file_name().map(|name| name.to_bytes().to_vec());
                    events.push((event.wd(), event.events(), name));
                }
                Err(Errno::WOULDBLOCK) => return Ok(events),
                Err(Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            }
            if reader.is_buffer_empty() {
                return Ok(events);
            }
        }
    }

    /// Watches a directory recursively. Each directory is watched first and listed afterwards, so that no new subdirectory is missed.
    fn watch(&mut self, disk: &Disk, path: RelPath, is_ignored: &impl Fn(&RelPath) -> bool) -> io::Result<()> {
        let mut next = vec![path];
        if next[0].is_root() {
            next.extend(RelPath::private(IgnoreRules::LOCAL_FILE).parent());
            next.extend(store::directories_of_files());
        }
        while let Some(path) = next.pop() {
            let events = match path.is_private() {
                false => EVENTS,
                true if is_sync_directory(&path) => WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO | WatchFlags::DELETE,
                true => WatchFlags::CLOSE_WRITE,
            } | WatchFlags::ONLYDIR;
            let directory = match disk.open_at(&path, OFlags::RDONLY | OFlags::DIRECTORY) {
                Ok(directory) => directory,
                Err(error)
                    if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)) =>
                {
                    return Err(error);
                }
                Err(_) => continue, // the directory was removed or cannot be opened; the next scan reports any error
            };
            // Add the watch through the open file descriptor, because `path` may already refer to another directory.
            let fd_path = format!("/proc/self/fd/{}", directory.as_raw_fd());
            match inotify::add_watch(&self.inotify, fd_path, events) {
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
            let mut buffer = Vec::with_capacity(32 * 1024);
            let mut entries = RawDir::new(&directory, buffer.spare_capacity_mut());
            while let Some(entry) = entries.next() {
                let Ok(entry) = entry else { break };
                let Ok(path) = path.join(entry.file_name().to_bytes()) else { continue };
                let is_directory = match entry.file_type() {
                    FileType::Directory => true,
                    FileType::Unknown => disk.stat(&path).is_ok_and(|stat| stat.kind == Kind::Directory),
                    _ => false,
                };
                if is_directory && !is_ignored(&path) {
                    next.push(path);
                }
            }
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
        let _ = inotify::remove_watch(&self.inotify, watch); // the kernel has already removed the watch of a deleted directory
    }
}

/// Returns true if `directory` is `.sync` itself.
fn is_sync_directory(directory: &RelPath) -> bool {
    directory.as_bytes() == PRIVATE
}

/// The descriptor becomes readable when an event is pending.
impl AsFd for Watcher {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inotify.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use tempfile::TempDir;

    use super::*;
    use crate::folder::Stat;
    use crate::sim::conformance::{Call, call, run_call};
    use crate::sim::net::path;

    /// A model of the directory, which is built by one full scan and then updated only at the reported paths.
    type Model = BTreeMap<RelPath, (Kind, u32, u64, Option<(u64, i64)>)>;

    fn record(known: &mut Model, path: &RelPath, stat: &Stat) {
        let content = (stat.kind != Kind::Directory).then_some((stat.size, stat.mtime.0));
        known.insert(path.clone(), (stat.kind, stat.mode, stat.inode, content));
    }

    fn rescan(disk: &Disk, change: &Change, known: &mut Model) {
        let (Change::Path(path) | Change::Closed(path) | Change::Tree(path)) = change else { return };
        let stat = disk.find(path).unwrap();
        let is_directory = stat.is_some_and(|stat| stat.kind == Kind::Directory);
        if matches!(change, Change::Tree(_)) || !is_directory {
            known.retain(|at, _| at != path && !at.is_below(path));
        }
        if let Some(stat) = stat {
            record(known, path, &stat);
        }
        if is_directory && matches!(change, Change::Tree(_)) {
            for (name, _) in disk.list(path).unwrap() {
                rescan(disk, &Change::Tree(path.join(&name).unwrap()), known);
            }
        }
    }

    fn has_more(watcher: &Watcher) -> bool {
        let mut files = [PollFd::new(watcher, PollFlags::IN)];
        poll(&mut files, Some(&Timespec::default())).unwrap() > 0
    }

    /// Returns the changes up to the closing of `file`. That can be late, because a child of another test may have inherited the file.
    fn changes_until_closed(
        watcher: &mut Watcher,
        disk: &Disk,
        is_ignored: fn(&RelPath) -> bool,
        file: &str,
    ) -> BTreeSet<Change> {
        let mut changes = BTreeSet::new();
        while !changes.contains(&Change::Closed(path(file))) {
            let patience = Timespec { tv_sec: 60, tv_nsec: 0 };
            assert!(poll(&mut [PollFd::new(watcher, PollFlags::IN)], Some(&patience)).unwrap() > 0, "{changes:?}");
            changes.extend(watcher.changes(disk, is_ignored).unwrap());
        }
        changes.remove(&Change::Path(path(file)));
        changes
    }

    #[test]
    #[ignore = "slow"]
    fn watcher_reports_every_changed_path() {
        let place = TempDir::new().unwrap();
        let calls = proptest::collection::vec((call(), prop::bool::weighted(0.1)), 1..60);
        proptest!(ProptestConfig::with_cases(200), |(calls in calls)| {
            let directory = TempDir::new_in(place.path()).unwrap();
            let disk = Disk::open(directory.path()).unwrap();
            let mut watcher = Watcher::new(&disk, |_| false).unwrap();
            let mut known = Model::new();
            rescan(&disk, &Change::Tree(RelPath::root()), &mut known);
            for (call, is_read) in calls {
                let _ = run_call(&disk, &match call {
                    Call::SetMode(path, mode) => Call::SetMode(path, mode | 0o700),
                    Call::MakeDirectory(path, mode) => Call::MakeDirectory(path, mode | 0o700),
                    call => call,
                });
                if is_read {
                    watcher.changes(&disk, |_| false).unwrap().iter().for_each(|change| rescan(&disk, change, &mut known));
                }
            }
            while has_more(&watcher) {
                watcher.changes(&disk, |_| false).unwrap().iter().for_each(|change| rescan(&disk, change, &mut known));
            }
            let mut all = Model::new();
            rescan(&disk, &Change::Tree(RelPath::root()), &mut all);
            prop_assert_eq!(known, all);
        });
    }

    #[test]
    fn directory_stays_watched_after_it_is_moved() {
        let place = TempDir::new().unwrap();
        std::fs::create_dir_all(place.path().join("a/moved")).unwrap();
        let disk = Disk::open(place.path()).unwrap();
        for earlier_events in 0..20 {
            let mut watcher = Watcher::new(&disk, |_| false).unwrap();
            for number in 0..earlier_events {
                disk.set_mode(&path(["a", "a/moved"][number % 2]), 0o755).unwrap();
            }
            disk.make_directory(&path("b"), 0o755).unwrap();
            disk.rename_new(&path("a/moved"), &path("b/moved")).unwrap();
            while has_more(&watcher) {
                watcher.changes(&disk, |_| false).unwrap();
            }
            disk.make_symlink(&path("b/moved/new"), b"x").unwrap();
            let reported = watcher.changes(&disk, |_| false).unwrap();
            assert_eq!(reported, BTreeSet::from([Change::Path(path("b/moved/new"))]), "{earlier_events}");
            disk.remove_file(&path("b/moved/new")).unwrap();
            disk.rename_new(&path("b/moved"), &path("a/moved")).unwrap();
            disk.remove_directory(&path("b")).unwrap();
        }
    }

    #[test]
    fn watcher_skips_ignored_and_internal_paths() {
        let place = TempDir::new().unwrap();
        for name in [".sync/tmp", "a/.sync", "a/ignored/b", "a/b"] {
            std::fs::create_dir_all(place.path().join(name)).unwrap();
        }
        let disk = Disk::open(place.path()).unwrap();
        let is_ignored = |path: &RelPath| path.name() == b"ignored";
        let mut watcher = Watcher::new(&disk, is_ignored).unwrap();
        for name in [".sync/tmp/1", ".sync/2", "a/.sync/3", "a/ignored/4", "a/ignored/b/5"] {
            std::fs::write(place.path().join(name), "").unwrap();
        }
        assert_eq!(watcher.changes(&disk, is_ignored).unwrap(), BTreeSet::new());
        std::fs::write(place.path().join("a/b/6"), "").unwrap();
        let changes = changes_until_closed(&mut watcher, &disk, is_ignored, "a/b/6");
        assert_eq!(changes, BTreeSet::from([Change::Closed(path("a/b/6"))]));
        assert!(watcher.is_complete());
    }

    #[test]
    fn watcher_requests_full_scan_after_queue_overflow() {
        let place = TempDir::new().unwrap();
        let disk = Disk::open(place.path()).unwrap();
        let mut watcher = Watcher::new(&disk, |_| false).unwrap();
        let queue = std::fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
        let (one, two) = (path("one"), path("two"));
        drop(disk.create(&one).unwrap());
        for _ in 0..=queue.trim().parse::<u32>().unwrap() / 2 {
            disk.rename_new(&one, &two).unwrap();
            disk.rename_new(&two, &one).unwrap();
        }
        disk.make_directory(&path("new"), 0o755).unwrap();
        let mut reported = BTreeSet::new();
        while let changes = watcher.changes(&disk, |_| false).unwrap()
            && !changes.is_empty()
        {
            reported.extend(changes);
        }
        assert!(reported.contains(&Change::Tree(RelPath::root())));
        drop(disk.create(&path("new/file")).unwrap());
        changes_until_closed(&mut watcher, &disk, |_| false, "new/file");
    }
}
