//! Compares the plain copy with the head's listings, on several threads.

use std::collections::BTreeSet;
use std::io;

use netbelt_os::lock::Mutex;
use rustix::fs::FileType;

use super::findings::{Difference, Done};
use crate::backup::catalog::{Body, DIRECTORIES, Entry, pair_up};
use crate::backup::reader::Reader;
use crate::backup::reader::index::stored_manifest;
use crate::backup::tasks::{self};
use crate::folder::{BackupDisk, FileHasher, WHOLE, content_of, identity, is_absent};
use crate::merge::{ChunkId, ContentId, ListingId, PRIVATE, RelPath};

/// A task ends with the file that reaches one of these limits.
const FILES_PER_TASK: usize = 128;
const BYTES_PER_TASK: u64 = 4 << 20;
const BUFFER_BYTES: usize = 256 << 10;
/// FAT rounds a time by up to this many nanoseconds.
const ROUNDING: u64 = 2_000_000_000;

enum Task {
    Directory(RelPath, ListingId),
    Entries(RelPath, Vec<Entry>),
}

struct Worker<'a, D> {
    reader: &'a Reader<D>,
    done: &'a Done,
    /// The large files with several names that are intact, by their identities.
    linked: &'a Mutex<BTreeSet<(u64, ContentId)>>,
    buffer: Vec<u8>,
    differences: Vec<(RelPath, Difference)>,
}

pub(super) fn compare<D: BackupDisk>(reader: &Reader<D>, done: &Done) -> io::Result<Vec<(RelPath, Difference)>> {
    let top = match reader.trees().top(reader.head.root) {
        Ok(top) => top,
        Err(error) => return Ok(vec![(RelPath::root(), Difference::Unreadable(error))]),
    };
    let linked = Mutex::default();
    let worker = |_| Worker { reader, done, linked: &linked, buffer: vec![0; BUFFER_BYTES], differences: Vec::new() };
    let mut workers: Vec<_> = (0..reader.disk.threads()).map(worker).collect();
    let first = Vec::from_iter(top.listing().map(|listing| Task::Directory(RelPath::root(), listing)));
    tasks::run(&reader.disk, &mut workers, first, |disk, worker, task, further| {
        match task {
            Task::Directory(path, listing) => worker.list(disk, &path, listing, further),
            Task::Entries(directory, entries) => worker.compare_entries(disk, &directory, &entries),
        }
        Ok(())
    })?;
    Ok(workers.into_iter().flat_map(|worker| worker.differences).collect())
}

impl<D: BackupDisk> Worker<'_, D> {
    /// Finds the foreign names in a directory, and makes tasks of the head's entries.
    fn list(&mut self, disk: &D, directory: &RelPath, listing: ListingId, further: &mut Vec<Task>) {
        let mut entries = match self.reader.trees().listing(listing) {
            Ok(entries) => entries,
            Err(error) => return self.differences.push((directory.clone(), Difference::Unreadable(error))),
        };
        entries.retain(|entry| !matches!(entry.body, Body::Special(_)));
        let mut names = disk.names(directory).unwrap_or_else(|error| {
            self.differences.push((directory.clone(), difference_for(disk, directory, error)));
            Vec::new()
        });
        names.sort_unstable();
        for pair in pair_up(&names, &entries, |name, entry| (*name).cmp(&entry.name)) {
            if let (Some(name), None) = pair
                && !name.eq_ignore_ascii_case(PRIVATE)
                && let Ok(path) = directory.join(name)
            {
                self.differences.push((path, Difference::Foreign));
            }
        }
        let mut some = Vec::new();
        let mut bytes = 0_u64;
        for entry in entries {
            if let Some(listing) = entry.listing() {
                further.extend(directory.join(&entry.name).map(|path| Task::Directory(path, listing)));
                continue;
            }
            bytes = bytes.saturating_add(entry.size().unwrap_or(0));
            some.push(entry);
            if some.len() == FILES_PER_TASK || bytes >= BYTES_PER_TASK {
                further.push(Task::Entries(directory.clone(), std::mem::take(&mut some)));
                bytes = 0;
            }
        }
        self.compare_entries(disk, directory, &some);
    }

    fn compare_entries(&mut self, disk: &D, directory: &RelPath, entries: &[Entry]) {
        for entry in entries {
            let Ok(path) = directory.join(&entry.name) else { continue };
            let difference = match &entry.body {
                &Body::File { size, content } => {
                    let mut uncounted = size;
                    let difference = self.compare_file(disk, &path, entry, content, &mut uncounted);
                    self.done.add(1, uncounted);
                    difference
                }
                Body::Symlink { target } => compare_link(disk, &path, target),
                Body::Directory { .. } | Body::Special(_) => Ok(None),
            };
            if let Some(difference) = difference.unwrap_or_else(|error| Some(difference_for(disk, &path, error))) {
                self.differences.push((path, difference));
            }
        }
    }

    /// Takes the bytes that it reports as progress from `uncounted`.
    fn compare_file(
        &mut self,
        disk: &D,
        path: &RelPath,
        entry: &Entry,
        content: ContentId,
        uncounted: &mut u64,
    ) -> io::Result<Option<Difference>> {
        let (file, status) = disk.open_with_status(path)?;
        if Some(status.size) != entry.size() {
            return Ok(Some(Difference::OtherSize));
        }
        let key = (identity(&status), content);
        let is_intact = if status.size == 0 {
            true
        } else if status.size <= WHOLE {
            let len = disk.read_at(&file, &mut self.buffer[..status.size as usize], 0)?;
            content_of(ChunkId(blake3::hash(&self.buffer[..len]).into())) == content
        } else if status.links > 1 && self.linked.lock().contains(&key) {
            true
        } else {
            // With the manifest, the hasher need not search for the ends of the chunks.
            let manifest = stored_manifest(disk, content).ok().flatten().unwrap_or_default();
            let step = manifest.size().checked_div(manifest.chunks.len() as u64).unwrap_or(BUFFER_BYTES as u64);
            let mut hasher = FileHasher::new(status.size, &manifest);
            while hasher.work(disk, &file, &mut self.buffer)? {
                let bytes = step.min(*uncounted);
                *uncounted -= bytes;
                self.done.add(0, bytes);
            }
            let is_intact = hasher.finish().is_some_and(|found| found.content() == content);
            if is_intact && status.links > 1 {
                self.linked.lock().insert(key);
            }
            is_intact
        };
        if is_intact {
            return Ok(None);
        }
        let tolerance = if status.mtime % 10_000_000 == 0 { ROUNDING } else { 0 };
        let has_its_time = status.mtime.abs_diff(entry.mtime.0) <= tolerance;
        Ok(Some(if has_its_time { Difference::Damaged } else { Difference::OtherContent }))
    }
}

fn compare_link(disk: &impl BackupDisk, path: &RelPath, target: &[u8]) -> io::Result<Option<Difference>> {
    match disk.status(path) {
        // On exFAT, a symbolic link exists only in its listing.
        Err(error) if is_absent(&error) && may_lack_links(disk) => Ok(None),
        Err(error) => Err(error),
        Ok(status) if status.kind != FileType::Symlink => Ok(Some(Difference::OtherType)),
        Ok(_) => Ok((*disk.read_link(path)? != *target).then_some(Difference::OtherTarget)),
    }
}

/// The disks without symbolic links store no modes either.
fn may_lack_links(disk: &impl BackupDisk) -> bool {
    // The mode of a file of our own mostly shows that, also on a read-only disk.
    let head = RelPath::private(&format!("{}/head", DIRECTORIES[0]));
    disk.status(&head).is_ok_and(|status| status.mode & 0o100 != 0) || !disk.keeps_modes(&RelPath::root())
}

/// Explains why a path of the head cannot be opened.
fn difference_for(disk: &impl BackupDisk, path: &RelPath, error: io::Error) -> Difference {
    if !is_absent(&error) && error.kind() != io::ErrorKind::InvalidInput {
        return Difference::Unreadable(error);
    }
    if matches!(disk.find(path), Ok(Some(_))) { Difference::OtherType } else { Difference::Missing }
}
