//! Makes changes durable: with one call for many changes, and one by one if they are few or if that call does not reach the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netbelt_wire::mutant;

use super::clock::Clock;
use super::index::Stamp;
use super::shared::Shared;
use super::state::coverage::Coverage;
use crate::folder::{FileSystem, Kind, is_absent};
use crate::merge::RelPath;

/// Maximum number of files and directories that are flushed individually, if their file system can be flushed as a whole.
pub(super) const MAX_SINGLE_FLUSHES: usize = 16;

/// The paths that could not be flushed.
pub(crate) type Failures = BTreeMap<RelPath, io::Error>;

/// Collects paths, and flushes them.
pub(crate) struct Flush<'a, F> {
    disk: &'a F,
    /// By device. `None` after the whole file system has been flushed.
    groups: BTreeMap<u64, Option<Group>>,
    /// The earlier flushes, and a time before this one.
    coverage: Option<(&'a Coverage, Clock)>,
    /// The result of the latest [`Self::is_settled`].
    settled: Option<(RelPath, bool)>,
}

#[derive(Default)]
struct Group {
    entries: Vec<RelPath>,
    directories: BTreeSet<RelPath>,
    has_tried_all: bool,
}

impl<'a, F: FileSystem> Flush<'a, F> {
    pub(crate) const fn new(disk: &'a F) -> Self {
        Self { disk, groups: BTreeMap::new(), coverage: None, settled: None }
    }

    /// Returns true if an earlier flush has made the state `stamp` of `path` durable, with its name.
    ///
    /// A moved directory brings old files, so the directories must be as old. The root is left out, because `.sync` has just changed it.
    pub(super) fn is_covered(&mut self, path: &RelPath, stamp: Stamp) -> bool {
        self.coverage.is_some_and(|(coverage, _)| coverage.covers(stamp.device, stamp.ctime, stamp.size))
            && (self.is_settled(path.parent().unwrap_or_default()) || mutant!("sync_flush_covers_a_moved_directory"))
    }

    fn is_settled(&mut self, directory: RelPath) -> bool {
        if self.settled.as_ref().is_none_or(|(latest, _)| *latest != directory) {
            let is_old = |at: RelPath| {
                let stat = self.disk.stat(&at).ok().zip(self.coverage);
                stat.is_some_and(|(stat, (coverage, _))| coverage.covers(stat.device, stat.ctime, 0))
            };
            let is_settled = directory.ancestors().chain([directory.clone()]).filter(|at| !at.is_root()).all(is_old);
            self.settled = Some((directory, is_settled));
        }
        self.settled.as_ref().is_some_and(|(_, is_settled)| *is_settled)
    }

    /// Adds the content and the attributes of `path`, but not its name.
    pub(crate) fn add_entry(&mut self, device: u64, path: &RelPath) -> io::Result<()> {
        self.add(device, path, |group| group.entries.push(path.clone()))
    }

    /// Adds the creation or the removal of the name `path`. `device` is that of its directory.
    pub(crate) fn add_name(&mut self, device: u64, path: &RelPath) -> io::Result<()> {
        self.add(device, path, |group| group.directories.extend(path.parent()))
    }

    fn add(&mut self, device: u64, path: &RelPath, add: impl FnOnce(&mut Group)) -> io::Result<()> {
        let slot = self.groups.entry(device).or_insert_with(|| Some(Group::default()));
        let Some(group) = slot else { return Ok(()) };
        add(group);
        if group.entries.len() + group.directories.len() > MAX_SINGLE_FLUSHES
            && !std::mem::replace(&mut group.has_tried_all, true)
            && sync_all_around(self.disk, device, path, self.coverage)?
        {
            *slot = None;
        }
        Ok(())
    }

    /// # Errors
    /// Fails if the disk reports that it has lost a write.
    pub(crate) fn finish(self) -> io::Result<Failures> {
        let mut all = Failures::new();
        for (device, group) in self.groups.into_iter().filter_map(|(device, group)| Some((device, group?))) {
            let failures = group.flush(self.disk)?;
            if let Some((path, _)) = failures.first_key_value()
                && !sync_all_around(self.disk, device, path, self.coverage)?
            {
                all.extend(failures);
            }
        }
        Ok(all)
    }
}

impl Group {
    fn flush(mut self, disk: &impl FileSystem) -> io::Result<Failures> {
        let mut failures = Failures::new();
        let mut last_by_device = BTreeMap::new();
        for path in self.entries {
            match disk.stat(&path).map(|stat| (stat.kind, stat.device)) {
                Ok((Kind::File, device)) => match disk.open(&path) {
                    Ok(file) if disk.send_to_device(&file)? => drop(last_by_device.insert(device, file)),
                    Ok(file) => disk.sync(&file)?,
                    Err(error) => drop(failures.insert(path, error)),
                },
                Ok((Kind::Directory, _)) => drop(self.directories.insert(path)),
                Ok((Kind::Symlink | Kind::Other(_), _)) => {}
                Err(error) => drop(failures.insert(path, error)),
            }
        }
        for file in last_by_device.values() {
            disk.sync(file)?;
        }
        let mut sent = BTreeMap::<_, Vec<_>>::new();
        while let Some(directory) = self.directories.pop_last() {
            let result = disk.send_directory_to_device(&directory).and_then(|device| {
                let Some(device) = device else { return disk.sync_directory(&directory) };
                sent.entry(device).or_default().push(directory.clone());
                Ok(())
            });
            match result {
                Err(error) if is_absent(&error) => self.directories.extend(directory.parent()), // its removal must be durable
                Err(error) => drop(failures.insert(directory, error)),
                Ok(()) => {}
            }
        }
        for directories in sent.into_values() {
            for directory in directories.into_iter().rev() {
                let Err(error) = sync_nearest(disk, &directory) else { break }; // one full flush covers the device
                failures.insert(directory, error);
            }
        }
        Ok(failures)
    }
}

/// Flushes `directory`, or the nearest one above it if the user has just removed it.
fn sync_nearest(disk: &impl FileSystem, directory: &RelPath) -> io::Result<()> {
    match (disk.sync_directory(directory), directory.parent()) {
        (Err(error), Some(parent)) if is_absent(&error) => sync_nearest(disk, &parent),
        (result, _) => result,
    }
}

/// Flushes the whole file system `device`, on which `path` is or was. Returns false if that is not possible.
fn sync_all_around(
    disk: &impl FileSystem,
    device: u64,
    path: &RelPath,
    coverage: Option<(&Coverage, Clock)>,
) -> io::Result<bool> {
    // `.sync` stands in for the root, which has another device number if it is a mount point.
    let mut candidates = [RelPath::private("tmp"), path.clone()].into_iter().chain(path.ancestors());
    let is_on_it = |at: &RelPath| disk.stat(at).is_ok_and(|stat| stat.kind == Kind::Directory && stat.device == device);
    match candidates.find(is_on_it) {
        Some(directory) if disk.can_sync_all(&directory) || mutant!("sync_trusts_syncfs") => {
            disk.sync_all_at(&directory)?;
            if let Some((coverage, began)) = coverage
                && disk.has_local_ctimes(&directory)
            {
                coverage.on_flushed(device, began);
            }
            Ok(true)
        }
        Some(_) | None => Ok(false),
    }
}

impl<F: FileSystem> Shared<F> {
    /// Returns a flush that knows of the earlier ones.
    pub(super) fn start_flush(&self) -> Flush<'_, F> {
        Flush { coverage: Some((self.recovery.coverage(), self.clock)), ..Flush::new(&self.disk) }
    }

    /// Returns the device of the directory that holds, or held, `path`.
    pub(super) fn device_around(&self, path: &RelPath) -> u64 {
        let stamp = path.ancestors().find_map(|directory| self.index.get(&directory)?.stamp);
        stamp.map_or(self.index.device(), |stamp| stamp.device)
    }

    /// Makes the content of temporary files durable.
    pub(super) fn flush_temps<'a>(&self, temps: impl IntoIterator<Item = &'a RelPath>) -> io::Result<()> {
        let mut flush = Flush::new(&self.disk);
        for temp in temps {
            flush.add_entry(self.index.device(), temp)?;
        }
        flush.finish()?.into_values().next().map_or(Ok(()), Err)
    }

    /// Returns true if a power failure could undo something, or if the recovery from it would have doubts.
    pub(super) fn needs_flush(&self) -> bool {
        self.index.has_new_changes()
            || (!self.recovery.is_active() && self.index.flushed_events() != Some(self.journal.history().count()))
    }

    /// Makes the log and all indexed changes durable, and records that in the index.
    pub(super) fn flush_all(&mut self) -> io::Result<()> {
        if !self.needs_flush() {
            return Ok(());
        }
        self.journal.flush(&self.disk)?;
        let mut flush = self.start_flush();
        let mut last = (RelPath::root(), self.index.device());
        for (path, stamp) in self.index.unflushed() {
            if !path.is_in(&last.0) {
                last = (path.parent().unwrap_or_default(), self.device_around(path));
            }
            let is_covered = stamp.is_some_and(|stamp| flush.is_covered(path, stamp));
            if !is_covered && let Some(stamp) = stamp {
                flush.add_entry(stamp.device, path)?;
            }
            // The stamp of an installed file can be from before its rename, which then shows only in its directory.
            if !is_covered || path.parent().is_none_or(|parent| parent.is_root()) {
                flush.add_name(last.1, path)?;
            }
        }
        let mut failures = flush.finish()?;
        // A file system that is mounted inside receives no changes, and its failure must not stop the engine.
        let is_fatal = |path: &RelPath, error: &mut io::Error| {
            let device = self.index.get(path).and_then(|known| known.stamp).map(|stamp| stamp.device);
            !is_absent(error)
                && error.kind() != io::ErrorKind::PermissionDenied
                && device.unwrap_or_else(|| self.device_around(path)) == self.index.device()
        };
        if let Some((_, error)) = failures.extract_if(.., is_fatal).next() {
            return Err(error);
        }
        self.index.take_new_changes();
        if self.recovery.is_active() {
            return Ok(()); // the next start may have to repeat the recovery, with the same doubts
        }
        let has_failed = |path: &RelPath| {
            !failures.is_empty() && [path.clone()].into_iter().chain(path.parent()).any(|at| failures.contains_key(&at))
        };
        if let Err(error) = self.index.mark_flushed(&self.disk, self.journal.history().count(), has_failed) {
            self.record_error(RelPath::private("index"), &error);
        }
        Ok(())
    }
}
