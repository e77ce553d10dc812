//! Makes backup copies of the current files. When a file is changed or deleted, its copy is kept as the old version.

use std::collections::BTreeSet;
use std::io;

use crate::engine::Notice;
use crate::engine::index::Stamp;
use crate::engine::shared::Shared;
use crate::engine::state::copies::Copies;
use crate::folder::{COPIES, FileSystem, copy_of, is_absent};
use crate::merge::{ContentId, Entry, RelPath};

/// Maximum number of files that are copied before other work can run.
const FILES_PER_STEP: usize = 2000;
/// Maximum number of bytes that are copied before other work can run. Copies that are made with reflinks do not count.
const BYTES_PER_STEP: u64 = 64 << 20;
/// Maximum size of a file that is copied without a reflink. Copying a larger file would block other work for too long.
const MAX_FULL_COPY_SIZE: u64 = 1 << 30;
/// If this many attempts to copy a file fail and none succeeds, the file system is assumed not to support reflinks.
const MAX_FAILURES: usize = 10;

/// Moves the backup copies of changed and deleted files to the version store. Returns their content ids.
pub(in crate::engine) fn retire<F: FileSystem>(shared: &mut Shared<F>) -> Vec<ContentId> {
    let mut stored = Vec::new();
    for content in shared.index.take_replaced() {
        if !shared.versions.copies().contents().contains(&content)
            || shared.index.with_content(content).next().is_some()
        {
            continue;
        }
        match retire_one(shared, content) {
            Ok(()) => {
                shared.versions.on_copy_retired(content);
                stored.push(content);
            }
            Err(error) => {
                shared.index.add_replaced(&BTreeSet::from([content])); // the next call retries
                shared.record_error(RelPath::private(COPIES), &error);
            }
        }
    }
    stored
}

fn retire_one<F: FileSystem>(shared: &mut Shared<F>, content: ContentId) -> io::Result<()> {
    let path = copy_of(content);
    let Some(stat) = shared.disk.find(&path)? else { return Ok(()) };
    // If the version store already has this content, restart its retention period there and delete the backup copy.
    if shared.versions.store().renew(&shared.disk, content)? {
        shared.disk.remove_file(&path)?;
    } else {
        shared.versions.store_mut().keep(&shared.disk, &path, content, None, (stat.size, stat.mtime))?;
    }
    Ok(())
}

/// Makes backup copies of a limited number of files. Returns false if there is nothing left to copy.
pub(in crate::engine) fn copy_some<F: FileSystem>(shared: &mut Shared<F>) -> io::Result<bool> {
    let wanted = shared.versions.copies().policy();
    let version = shared.index.version();
    if wanted == Copies::Never {
        shared.versions.copies_mut().stop();
        remove_unneeded(shared);
    }
    if !shared.versions.copies().has_work(version) {
        return Ok(false);
    }
    let (files, is_all) = files_without_copy(shared);
    let mut made = Vec::new();
    let mut failures = 0;
    for (path, content, size) in files {
        if wanted == Copies::Always && !shared.versions.copies_mut().fits(&shared.disk, size)? {
            stop(shared, "the disk has too little space for more copies of the current files");
            break;
        }
        let temp = shared.scratch.new_temp();
        match copy(shared, &path, &temp) {
            Ok(true) => made.push((temp, content)),
            copied => {
                let _ = shared.disk.remove_file(&temp); // if this fails, the next start removes the file
                shared.versions.copies_mut().skip(content);
                failures += usize::from(copied.is_err());
                if made.is_empty() && !shared.versions.copies().has_copied() && failures == MAX_FAILURES {
                    shared.versions.copies_mut().stop();
                    if wanted == Copies::Always {
                        stop(shared, "the current files cannot be copied");
                    }
                    return Ok(false);
                }
            }
        }
    }
    if is_all {
        shared.versions.copies_mut().on_complete(version);
    }
    if !made.is_empty()
        && let Err(error) = commit_copies(shared, &made)
    {
        for (temp, _) in made {
            let _ = shared.disk.remove_file(&temp);
        }
        stop(shared, &format!("no more copies of the current files: {error}"));
    }
    Ok(true)
}

/// Returns the next group of files that need a backup copy, and a flag that is true if no further files need one.
fn files_without_copy<F: FileSystem>(shared: &Shared<F>) -> (Vec<(RelPath, ContentId, u64)>, bool) {
    let mut files = Vec::new();
    let mut new = BTreeSet::new();
    let mut bytes = 0;
    let takes_space = shared.versions.copies().policy() == Copies::Always;
    let checks = shared.todo.checks();
    let is_changing = |path| checks.contains_key(path) || (!checks.is_empty() && shared.todo.is_throttled(path));
    for (path, known) in shared.index.range(&RelPath::root()).filter(|(path, _)| !is_changing(*path)) {
        let Entry::File { content, size, .. } = known.on_disk.entry else { continue };
        let has_copy = shared.versions.copies().has_tried(content);
        if size == 0 || has_copy || (takes_space && size > MAX_FULL_COPY_SIZE) || !new.insert(content) {
            continue;
        }
        if files.len() == FILES_PER_STEP || (takes_space && bytes >= BYTES_PER_STEP) {
            return (files, false);
        }
        bytes += size;
        files.push((path.clone(), content, size));
    }
    (files, true)
}

/// Copies a file to `temp`. Returns false if the file has changed since it was indexed.
fn copy<F: FileSystem>(shared: &Shared<F>, path: &RelPath, temp: &RelPath) -> io::Result<bool> {
    let Some(known) = shared.index.get(path) else { return Ok(false) };
    let Entry::File { mtime, size, .. } = known.on_disk.entry else { return Ok(false) };
    let file = shared.disk.open(path)?;
    let is_same = || Ok::<_, io::Error>(known.stamp == Some(Stamp::of(&shared.disk.stat_file(&file)?)));
    if !is_same()? {
        return Ok(false);
    }
    let copy = shared.disk.create(temp)?;
    if shared.versions.copies().policy() == Copies::Shared {
        shared.disk.share(&file, &copy)?;
    } else {
        shared.disk.set_len(&copy, size)?;
        shared.copy_data(&file, 0..size, &copy, 0)?;
    }
    shared.disk.set_attributes(&copy, 0o600, mtime)?;
    is_same()
}

/// Flushes new copies, and renames them to their final paths.
fn commit_copies<F: FileSystem>(shared: &mut Shared<F>, made: &[(RelPath, ContentId)]) -> io::Result<()> {
    match shared.disk.make_directory(&RelPath::private(COPIES), 0o700) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(()) | Err(_) => {}
    }
    shared.flush_temps(made.iter().map(|(temp, _)| temp))?;
    shared.versions.copies_mut().commit(&shared.disk, made)
}

fn stop<F: FileSystem>(shared: &mut Shared<F>, why: &str) {
    shared.versions.copies_mut().stop();
    shared.notices.push_back(Notice::Skipped { path: RelPath::private(COPIES), why: why.to_owned() });
}

/// Frees space on a full disk by removing the backup copies of unchanged files. Does nothing if the copies are reflinks, which take no
/// extra space. Returns true if it removed a copy.
pub(super) fn free_space<F: FileSystem>(shared: &mut Shared<F>) -> bool {
    let has_removed = shared.versions.copies().uses_space() && remove_unneeded(shared);
    if has_removed {
        stop(shared, "the disk was full, so the copies of the current files were removed");
    }
    has_removed
}

/// Removes the backup copies of unchanged files. The copy of a changed file is kept, because it may be the only source of the old version.
fn remove_unneeded<F: FileSystem>(shared: &mut Shared<F>) -> bool {
    let is_there = |path| matches!(shared.entry_if_unchanged(path), Ok(Some(_)));
    let is_unneeded = |content: &&ContentId| shared.index.with_content(**content).any(is_there);
    let unneeded: Vec<_> = shared.versions.copies().contents().iter().filter(is_unneeded).copied().collect();
    let mut has_removed = false;
    for content in unneeded {
        match shared.disk.remove_file(&copy_of(content)) {
            Err(error) if !is_absent(&error) => {}
            Ok(()) | Err(_) => has_removed |= shared.versions.copies_mut().remove(content),
        }
    }
    has_removed
}
