//! Scans the disk for local changes.
//!
//! - A file's timestamps are checked after each read. If the file changed during the read, it is read again later. An open file is read
//!   after its writer has closed it or has paused, and at the latest after `MAX_WRITER_WAIT`.
//! - A file below a renamed directory is not read again, if its inode and ctime prove that it is unchanged.
//! - After a crash, files that sync-peer itself wrote do not count as local changes.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

use netbelt_wire::time::Time;
use rustix::io::Errno;

use super::narrow::Narrow;
use super::renames::{detect_rename, old_directory, old_file};
use super::unchanged::Unchanged;
use crate::engine::Notice;
use crate::engine::clock::TIMESTAMP_GRANULARITY;
use crate::engine::index::{IndexEntry, Stamp};
use crate::engine::leftovers::{has_leftover_attributes, leftover, may_be_lost};
use crate::engine::rules::Editor;
use crate::engine::shared::Shared;
use crate::engine::state::scratch::Scratch;
use crate::engine::todo::{BUSY_DELAY, Check, DEBOUNCE, LocalChange, Writer};
use crate::folder::{FailedEntry, FileHasher, FileSystem, Kind, Listing, Manifest, Stat, WHOLE, is_absent};
use crate::merge::path_map::PathMap;
use crate::merge::{ContentId, Entry, OnDisk, PRIVATE, RelPath};

/// Error message for a directory whose file system was unmounted or hidden by another mount.
const NO_DISK: &str = "it is on another file system than before, and its files are missing, so it is not synchronised until they are \
                                 back. To delete them everywhere, remove the directory";
/// Maximum time to wait for a program to finish writing a file, because some programs never stop.
const MAX_WRITER_WAIT: Duration = Duration::from_secs(10);
/// Time within which the file system watcher is expected to report a rename.
pub(in crate::engine) const WATCHER_LATENCY: Duration = Duration::from_secs(1);
/// Files up to this size are hashed in one step. Larger files are hashed incrementally, between other work.
const MAX_ONE_STEP_SIZE: u64 = 1 << 20;
const BYTES_PER_STEP: usize = 4 << 20;
/// Time for which the steps of a scan share what they know about the spelling of parent directories.
const SPELLING_LIFE: Duration = Duration::from_millis(10);

pub(in crate::engine) struct Hashing<F: FileSystem> {
    path: RelPath,
    /// `None` while other files are ahead in the queue, which can be longer than the limit of open files.
    file: Option<F::File>,
    hasher: FileHasher,
    pub(in crate::engine) stamp: Stamp,
    check: Check,
    /// The result of the first pass, if the file grew during that pass.
    first_pass: Option<ContentId>,
}

pub(in crate::engine) struct Scanner<F: FileSystem> {
    /// Directories that cannot be listed, and entries without metadata. Their contents are unknown.
    pub(in crate::engine) unlisted: BTreeSet<RelPath>,
    pub(in crate::engine) hashing: VecDeque<Hashing<F>>,
    /// Missing paths that are not treated as deleted yet.
    pub(in crate::engine) missing: BTreeSet<RelPath>,
    pub(in crate::engine) missing_since: Option<Time>,
    /// True once all directories have been listed.
    pub(in crate::engine) has_listed: bool,
    pub(in crate::engine) unchanged: Unchanged,
    pub(in crate::engine) forget_names_at: Time,
    /// Set until a narrow search has listed all directories.
    pub(in crate::engine) narrow: Option<Narrow>,
}

impl<F: FileSystem> Default for Scanner<F> {
    fn default() -> Self {
        let (unlisted, hashing, missing, unchanged) = Default::default();
        Self {
            unlisted,
            hashing,
            missing,
            missing_since: None,
            has_listed: false,
            unchanged,
            forget_names_at: Time::ZERO,
            narrow: None,
        }
    }
}

impl<F: FileSystem> Hashing<F> {
    pub(in crate::engine) const fn path(&self) -> &RelPath {
        &self.path
    }
}

impl<F: FileSystem> Scanner<F> {
    /// Call this before each step of the engine.
    pub(in crate::engine) fn forget_names(&mut self, shared: &Shared<F>) {
        if shared.todo.listings().is_empty() || shared.clock.now >= self.forget_names_at {
            self.forget_names_at = shared.clock.now + SPELLING_LIFE;
            shared.disk.forget_names();
        }
    }

    /// Returns true if the path is, or contains, a directory that could not be listed. Such a path cannot be removed.
    pub(in crate::engine) fn contains_unlisted(&self, path: &RelPath) -> bool {
        self.unlisted.range(path..).next().is_some_and(|at| at == path || at.is_below(path))
    }

    /// Returns true if the path is below a directory that could not be listed, so its state is unknown.
    pub(in crate::engine) fn is_below_unlisted(&self, path: &RelPath) -> bool {
        !self.unlisted.is_empty() && path.ancestors().any(|at| self.unlisted.contains(&at))
    }

    /// Records a rename as one change. Otherwise, peers would delete the file at the old path and fetch it again for the new path.
    fn record_rename(&mut self, shared: &mut Shared<F>, path: &RelPath, entry: Entry, stamp: Stamp, from: RelPath) {
        if shared.index.get(&from).is_some() {
            self.missing.remove(&from);
            let tombstone = LocalChange { entry: None, stamp: None, is_racy: false, from: None };
            shared.todo.queue_change(from.clone(), tombstone);
        }
        self.classify(shared, path, entry, stamp, Some(from));
    }

    /// Stores a scanned entry in the index without reporting it to peers, because the user did not make this change. Also queues the path,
    /// so that the engine applies any changes from peers to it.
    fn index_without_publishing(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        on_disk: OnDisk,
        stamp: Stamp,
        is_racy: bool,
    ) {
        shared.pass_on_dormant(path);
        if !on_disk.entry.is_directory() {
            for below in shared.with_all_below(path).into_iter().skip(1) {
                shared.fetch_again(below);
            }
        }
        shared.index.record_change(path.clone(), IndexEntry::changed(on_disk, Some(stamp), is_racy));
        shared.todo.wake(path); // the user may have supplied the content that it waits for
        shared.todo.want(path.clone());
    }

    /// Clears the recorded error of a path that is readable again. If a peer's change still has to be applied to the path, keeps the error
    /// and retries that change.
    pub(super) fn clear_path_error(&mut self, shared: &mut Shared<F>, path: &RelPath) {
        if !shared.todo.is_wanted(path) {
            shared.troubles.clear(path);
        } else if shared.troubles.retry(path) {
            shared.todo.wake(path);
        }
    }

    pub(in crate::engine) fn list(&mut self, shared: &mut Shared<F>, directory: &RelPath) -> io::Result<()> {
        if shared.rules.skips(directory, true) || shared.is_left_for_later(directory, true) {
            return Ok(());
        }
        let now = shared.clock.now;
        let check = Check::at(now, Writer::Unknown);
        let missed = Check { is_from_listing: true, ..check };
        let Listing { readable: names, failed } = match shared.disk.list_each(directory) {
            Ok(listing) => listing,
            Err(error)
                if directory.is_root()
                    && !matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) =>
            {
                return Err(error);
            }
            Err(error) if is_absent(&error) => {
                shared.todo.ensure_check(directory.clone(), missed);
                return Ok(());
            }
            Err(_) if shared.is_lost_and_found(directory) => return Ok(()),
            // The contents of the directory are unknown, so none of its files count as deleted.
            Err(error) => {
                if !self.unlisted.contains(directory) {
                    self.check_new_directory(shared, directory, check)?;
                }
                self.unlisted.insert(directory.clone());
                shared.record_error(directory.clone(), &error);
                return Ok(());
            }
        };
        if directory.is_root() && !names.iter().any(|(name, _)| **name == *PRIVATE) {
            return Err(missing_sync_dir_error());
        }
        for path in
            names.iter().filter(|(name, _)| name.starts_with(b".")).filter_map(|(name, _)| directory.join(name).ok())
        {
            shared.rules.touch(&path, Editor::User);
        }
        for entry in &failed {
            shared.rules.touch(&entry.path, Editor::User);
        }
        if directory.is_root() {
            shared.rules.touch_top();
        } else if shared.rules.has_level(directory) {
            shared.rules.touch_level(directory.clone());
        }
        shared.refresh_rules();
        self.check_new_directory(shared, directory, check)?;
        if shared.is_unmounted(directory) {
            self.unlisted.insert(directory.clone());
            shared.record_error_message(directory.clone(), NO_DISK);
            return Ok(());
        }
        if self.unlisted.remove(directory) {
            self.clear_path_error(shared, directory);
            shared.recheck(directory.clone());
        }
        // No editor saves a file by renaming its directory, so such a rename needs no second look.
        let renamed_from = old_directory(shared, directory);
        let old = if shared.recovery.is_active() { None } else { renamed_from };
        let is_second = old.is_some();
        if let Some(old) = old.clone() {
            shared.todo.set_check(old, Check { is_second, ..check });
        }
        let mut listed = PathMap::default();
        let mut bad = None;
        for (name, stat) in names.iter().filter(|(name, _)| !directory.is_root() || **name != *PRIVATE) {
            match directory.join(name) {
                Ok(path) => {
                    listed.get_or_insert_with(path.clone(), || ());
                    if stat.kind == Kind::Directory
                        && !shared.rules.is_ignored(&path, true)
                        && !self.unchanged.contains(&path)
                    {
                        shared.todo.list(path.clone());
                        if shared.index.get(&path).is_none() {
                            continue; // its own listing publishes it, in one batch with its files
                        }
                    }
                    // Skip a file that a program is still writing. A check is already scheduled, and checking now would postpone it.
                    let pending = shared.todo.checks().get(&path).copied().unwrap_or(check);
                    if stat.kind == Kind::Directory && (pending.is_second || self.missing.contains(&path)) {
                        shared.recheck(path.clone()); // it has returned, so it needs two new checks to count as deleted
                    }
                    if pending.deadline.is_none()
                        && !self.narrow.as_ref().is_some_and(|it| it.skips(shared, &path, stat, old.as_ref()))
                    {
                        self.check_existing(shared, &path, stat, Check { writer: pending.writer, is_second, ..check })?;
                    }
                }
                Err(why) => bad = Some(why),
            }
        }
        for FailedEntry { path, may_be_directory, error } in failed {
            listed.get_or_insert_with(path.clone(), || ());
            if !self.skips_failed(shared, &path, may_be_directory) {
                self.unlisted.insert(path.clone());
                shared.record_error(path, &error);
            }
        }
        match bad {
            Some(why) => {
                let why = format!("a path in it cannot be synchronised: {why}");
                shared.record_trouble(directory.clone(), why, false);
            }
            None => self.clear_path_error(shared, directory),
        }
        let known = shared.index.range(directory).map(|(path, _)| path).chain(shared.todo.queued_entries(directory));
        let missing = known.filter(|path| path.is_in(directory) && listed.get(path).is_none());
        let missing = Vec::from_iter(missing.cloned());
        match &mut self.narrow {
            Some(narrow) => narrow.missing.extend(missing),
            None => {
                for path in missing {
                    shared.todo.ensure_check(path, missed);
                }
            }
        }
        Ok(())
    }

    /// Checks a path whose metadata cannot be read. Its type is unknown, unless the index has it or a listing has reported the error.
    pub(super) fn check_failed(&mut self, shared: &mut Shared<F>, path: &RelPath, error: &io::Error) {
        let may_be_directory = shared.index.get(path).is_none_or(|known| known.on_disk.entry.is_directory());
        if shared.troubles.has(path) || !self.skips_failed(shared, path, may_be_directory) {
            shared.record_error(path.clone(), error);
        }
    }

    /// Returns true if a rule excludes a path whose metadata cannot be read.
    fn skips_failed(&mut self, shared: &mut Shared<F>, path: &RelPath, is_directory: bool) -> bool {
        shared.rules.skips(path, is_directory) || shared.is_left_for_later(path, is_directory)
    }

    /// Publishes a directory before its files. The directory may have replaced a file of the same name.
    fn check_new_directory(&mut self, shared: &mut Shared<F>, directory: &RelPath, check: Check) -> io::Result<()> {
        let is_directory = |entry: Option<&Entry>| entry.is_some_and(Entry::is_directory);
        if !directory.is_root()
            && !is_directory(shared.index.get(directory).map(|known| &known.on_disk.entry))
            && !is_directory(shared.todo.unpublished().get(directory).and_then(|found| found.entry.as_ref()))
            && let Ok(Some(stat)) = shared.disk.find(directory)
        {
            self.check_existing(shared, directory, &stat, check)?;
            shared.todo.remove_listing(directory); // the caller is listing it
        }
        Ok(())
    }

    /// Reads the rules again if they depend on `path`. Returns true, and checks again later, if its change must not be published yet.
    pub(in crate::engine) fn is_held_back(&mut self, shared: &mut Shared<F>, path: &RelPath, check: Check) -> bool {
        if !shared.rules.touch(path, Editor::User) {
            return false;
        }
        shared.refresh_rules();
        let is_held_back = shared.rules.holds_back(path, shared.clock.now);
        if is_held_back {
            self.check_later(shared, path.clone(), DEBOUNCE, check);
        }
        is_held_back
    }

    /// Checks a path that exists on the disk.
    pub(super) fn check_existing(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        stat: &Stat,
        check: Check,
    ) -> io::Result<()> {
        let is_directory = stat.kind == Kind::Directory;
        if self.missing.remove(path) && self.missing.is_empty() {
            self.missing_since = None;
        }
        if self.is_held_back(shared, path, check) || self.is_below_unlisted(path) {
            return Ok(());
        }
        let is_excluded = shared.is_excluded(path, is_directory) || shared.is_left_for_later(path, is_directory);
        if self.narrow.is_none() {
            shared.note_entry(path, stat, is_excluded); // it would list a new directory again
        }
        if is_excluded {
            // A rule can match only directories, or only files. If such an entry has replaced the other kind, that one is deleted.
            let is_replaced =
                shared.index.get(path).is_some_and(|known| known.on_disk.entry.is_directory() != is_directory);
            if is_replaced && !shared.is_excluded(path, !is_directory) {
                self.queue_deletions(shared, shared.with_all_below(path).into_iter().collect());
            }
            self.clear_path_error(shared, path);
            return Ok(());
        }
        // A changed device number may be the first sign that the parent directory was unmounted.
        if shared.index.get(path).is_none_or(|known| known.stamp != Some(Stamp::of(stat)))
            && let Some(parent) = path.parent()
            && shared.index.get(&parent).and_then(|known| known.stamp).is_some_and(|known| known.device != stat.device)
            && shared.is_unmounted(&parent)
        {
            shared.todo.list(parent);
            return Ok(());
        }
        if shared.scan.guard_mut().release(path) {
            shared.todo.want(path.clone()); // a peer may have deleted the path, so check it again
        }
        if shared.index.get(path).is_some_and(|known| known.is_held) && shared.journal.tree().at(path).is_some() {
            shared.index.set_held(path, false); // the file has reappeared
            shared.scan.guard_mut().on_return(path);
        }
        if !is_directory {
            self.unlisted.remove(path);
        } else if self.unlisted.contains(path) {
            shared.todo.list(path.clone());
            return Ok(());
        }
        if is_directory && shared.troubles.has(path) {
            shared.todo.list(path.clone()); // a successful listing clears the error
        }
        let stamp = Stamp::of(stat);
        let known = shared.index.get(path);
        if known.and_then(|known| known.stamp).is_some_and(|known| known.equals_except_ctime(&stamp))
            && shared.todo.unpublished().get(path).is_some_and(|queued| queued.stamp != Some(stamp))
        {
            shared.todo.withdraw_change(shared.clock.now, path, is_directory); // the indexed file has returned
        }
        if path.is_root() || known.is_some_and(|known| known.stamp == Some(stamp) && !known.is_racy) {
            if !is_directory {
                self.clear_path_error(shared, path);
            }
            return Ok(());
        }
        match stat.kind {
            Kind::Other(what) => {
                shared.record_trouble(
                    path.clone(),
                    format!("it is {what}, which is not synchronised"),
                    known.is_some(),
                );
            }
            Kind::Symlink => match shared.disk.read_link(path) {
                Ok(target) => self.classify(shared, path, Entry::Symlink { target }, stamp, None),
                Err(error) if is_absent(&error) => shared.todo.set_check(path.clone(), check),
                Err(error) => shared.record_error(path.clone(), &error),
            },
            Kind::Directory if shared.is_unmounted(path) => shared.todo.list(path.clone()), // the listing reports the error
            Kind::Directory => {
                if !known.is_some_and(|known| known.on_disk.entry.is_directory()) {
                    shared.todo.list(path.clone());
                }
                self.classify(shared, path, Entry::Directory { mode: stamp.mode }, stamp, None);
            }
            Kind::File => self.check_file(shared, path, stat, check)?,
        }
        Ok(())
    }

    fn check_file(&mut self, shared: &mut Shared<F>, path: &RelPath, stat: &Stat, check: Check) -> io::Result<()> {
        let now = shared.clock.now;
        let wall = shared.clock.wall;
        let stamp = Stamp::of(stat);
        shared.scan.old_files_mut().note(&shared.index, path, stat);
        let check = Check { seen: Some((stamp.inode, stamp.mtime)), ..check };
        // A listing can meet a file again that is not indexed yet. Without a report of a write, there is no writer to wait for.
        let is_read = shared.todo.unpublished().get(path).is_some_and(|found| found.stamp == Some(stamp))
            || self.hashing.iter().any(|hashing| hashing.path == *path && hashing.stamp == stamp);
        if is_read && check.writer == Writer::Unknown {
            return Ok(());
        }
        let rename = detect_rename(shared, path, &stamp);
        let is_renamed = rename.is_some();
        if let Some((from, entry, is_certain)) = rename {
            if !check.is_second {
                self.check_later(shared, path.clone(), DEBOUNCE, Check { is_second: true, ..check });
                return Ok(());
            }
            if is_certain {
                self.record_rename(shared, path, entry, stamp, from);
                return Ok(());
            }
        }
        let since = Duration::from_nanos(wall.0.saturating_sub(stamp.ctime.0).try_into().unwrap_or_default());
        let is_written =
            |before: &IndexEntry| before.stamp.is_none_or(|it| (it.size, it.mtime) != (stamp.size, stamp.mtime));
        if shared.index.get(path).is_none_or(is_written) {
            shared.todo.note_write(stamp.ctime.min(wall));
        }
        let rest = check.writer.quiet_period(&stamp, shared.index.get(path).is_some());
        let deadline = check.deadline.unwrap_or(now + MAX_WRITER_WAIT);
        if since < rest && now < deadline && !is_renamed && shared.index.get(path).is_none_or(is_written) {
            self.check_later(
                shared,
                path.clone(),
                (rest - since).min(deadline.since(now)),
                Check { deadline: Some(deadline), ..check },
            );
            return Ok(());
        }
        let is_saved = rest.is_zero() && stamp.size <= MAX_ONE_STEP_SIZE;
        let next = shared.todo.throttled_until(path, is_saved).max(shared.new_file_due(path, &stamp));
        if let Some(next) = next.filter(|next| *next > now && !is_renamed) {
            let writer =
                if check.writer == Writer::Closed(None) { Writer::Closed(Some(stamp.ctime)) } else { check.writer };
            let deadline = if !rest.is_zero() { check.deadline } else { None };
            self.check_later(shared, path.clone(), next.since(now), Check { writer, deadline, ..check });
            return Ok(());
        }
        if self.hashing.iter().any(|hashing| hashing.path == *path) {
            return Ok(()); // `finish_hashing` detects further changes
        }
        let Some(file) = open(shared, path, check) else { return Ok(()) };
        let old = match shared.index.get(path).map(|known| &known.on_disk.entry) {
            Some(Entry::File { content, .. }) if stamp.size > MAX_ONE_STEP_SIZE => {
                shared.versions.store().manifest(&shared.disk, *content)?
            }
            _ => None,
        };
        let hasher = FileHasher::new(stamp.size, &old.unwrap_or_default());
        let mut hashing = Hashing { path: path.clone(), file: None, hasher, stamp, check, first_pass: None };
        if stamp.size > MAX_ONE_STEP_SIZE {
            self.hashing.push_back(Hashing { file: self.hashing.is_empty().then_some(file), ..hashing });
            return Ok(());
        }
        loop {
            match shared.scratch.hash_some(&mut hashing.hasher, &shared.disk, &file) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    shared.record_error(path.clone(), &error);
                    return Ok(());
                }
            }
        }
        self.finish_hashing(shared, hashing, file)
    }

    /// Decides whether a scanned entry is a change by the user, and if so queues it for sending to peers. Other entries only go into the
    /// index: unchanged files, files that peers already have, and files that sync-peer itself left behind in a crash.
    fn classify(&mut self, shared: &mut Shared<F>, path: &RelPath, entry: Entry, stamp: Stamp, from: Option<RelPath>) {
        shared.todo.withdraw_change(shared.clock.now, path, entry.is_directory());
        if !entry.is_directory() {
            self.clear_path_error(shared, path);
        }
        let entry = shared.with_known_mode(path, from.as_ref(), stamp.device, entry);
        let is_racy = shared.clock.wall.0.saturating_sub(stamp.ctime.0) < TIMESTAMP_GRANULARITY.as_nanos() as i64;
        let tree = shared.journal.tree();
        let wanted = tree.at(path).map(|node| &node.entry);
        let known = shared.index.get(path).cloned();
        if let Some(known) = &known
            && known.on_disk.entry.is_alike(&entry)
        {
            let is_touched = known.stamp.map_or(known.on_disk.entry != entry, |before| {
                (before.mode != stamp.mode && !matches!(entry, Entry::Symlink { .. }))
                    || (before.mtime != stamp.mtime && matches!(entry, Entry::File { .. }))
            });
            // The content is unchanged. Only update the index, and publish nothing, in two cases: the permissions and mtime are unchanged
            // too, or a peer's change is about to replace or delete the file.
            if !is_touched || wanted.is_none_or(|wanted| !wanted.is_alike(&entry)) {
                let entry = if is_touched { entry } else { known.on_disk.entry.clone() };
                return shared.index.record_scan(path, entry, stamp, is_racy);
            }
            // The permissions or the mtime have changed. During a recovery, do not publish this change if a power failure or a copy may
            // have caused it, or if the file equals its latest published version.
            if shared.recovery.is_active()
                && (wanted == Some(&entry) || has_leftover_attributes(shared, path, known.stamp, &stamp))
            {
                let on_disk = OnDisk { entry, base: known.on_disk.base.clone() };
                self.index_without_publishing(shared, path, on_disk, stamp, is_racy);
                return;
            }
        } else if wanted.is_some_and(|wanted| wanted.is_alike(&entry))
            // If the user overwrote a version that is still current on the peers, the code below must publish the change. Without that
            // event, the overwritten version would stay current and cause a conflict.
            && (shared.recovery.doubts(path) || !known.as_ref().is_some_and(|known| shared.is_live_version(known)))
        {
            // Another peer made the same change, or sync-peer installed this entry and crashed before updating the index.
            if known.is_none() && wanted != Some(&entry) && !shared.recovery.may_have_written(path) {
                shared.todo.note_twin(path.clone());
            }
            let on_disk = OnDisk { entry, base: tree.heads(path) };
            self.index_without_publishing(shared, path, on_disk, stamp, is_racy);
            return;
        } else if shared.recovery.is_active()
            && let Some(on_disk) = leftover(shared, path, known.as_ref(), &entry, &stamp)
        {
            self.index_without_publishing(shared, path, on_disk, stamp, is_racy);
            return;
        }
        if shared.recovery.take_unreadable(path)
            && let Some(event) = shared.journal.history().find(path, &entry)
        {
            let on_disk = OnDisk { entry, base: vec![event] };
            self.index_without_publishing(shared, path, on_disk, stamp, is_racy);
            return;
        }
        let is_apart = shared.recovery.doubts(path);
        if !entry.is_directory() {
            // If this file replaced a directory, the paths below that directory are missing. Normally they count as deleted. But a power
            // failure may have lost them, so in that case download them again.
            let is_lost =
                |below: &RelPath| is_apart || shared.index.get(below).is_some_and(|it| may_be_lost(shared, below, it));
            let (lost, deleted): (BTreeSet<_>, _) = shared.with_all_below(path).into_iter().skip(1).partition(is_lost);
            for below in lost {
                shared.fetch_again(below);
            }
            if !shared.delete(deleted) {
                shared.scan.guard_mut().hold([path.clone()]);
                return;
            }
        }
        if is_apart {
            // A power failure may have lost recent writes to the file or the index, so the version that the user edited is unknown.
            shared.fetch_again(path.clone());
            shared.recovery.mark_base_unknown(path.clone());
        }
        shared.todo.queue_change(path.clone(), LocalChange { entry: Some(entry), stamp: Some(stamp), is_racy, from });
    }

    /// Checks whether a file that was just hashed is a change by the user. If the file changed during the read, schedules a retry instead.
    fn finish_hashing(&mut self, shared: &mut Shared<F>, hashing: Hashing<F>, file: F::File) -> io::Result<()> {
        let Hashing { path, hasher, stamp, check, first_pass, .. } = hashing;
        // A file that is read in one step was at its path a moment ago.
        let is_same = stamp.size <= MAX_ONE_STEP_SIZE
            && first_pass.is_none()
            && shared.disk.stat_file(&file).is_ok_and(|stat| stat.links > 0 && Stamp::of(&stat) == stamp);
        let now =
            if is_same { Some(stamp) } else { shared.disk.find(&path).ok().flatten().map(|stat| Stamp::of(&stat)) };
        let manifest = hasher.finish();
        // A busy log changes during every read. If two passes over its old length agree, the program only appends. A file that grows
        // quickly is being copied, and waits until it is complete.
        let grows_slowly = check.deadline.is_some_and(|deadline| shared.clock.now >= deadline)
            && now.is_some_and(|now| {
                now.inode == stamp.inode && (stamp.size + 1..=stamp.size + stamp.size / 16 + WHOLE).contains(&now.size)
            });
        if grows_slowly
            && first_pass.is_none()
            && let Some(manifest) = manifest.as_ref()
        {
            let hasher = FileHasher::new(stamp.size, manifest);
            let first_pass = Some(manifest.content());
            let file = self.hashing.is_empty().then_some(file);
            self.hashing.push_back(Hashing { path, file, hasher, stamp, check, first_pass });
            return Ok(());
        }
        let is_stable =
            |manifest: &Manifest| now == Some(stamp) || (grows_slowly && first_pass == Some(manifest.content()));
        let Some(manifest) = manifest.filter(is_stable) else {
            if check.tries == 1 {
                shared.notices.push_back(Notice::Busy { path: path.clone() });
            }
            let pause = BUSY_DELAY * 2_u32.pow(check.tries.min(6));
            self.check_later(shared, path, pause, Check { tries: check.tries + 1, ..check });
            return Ok(());
        };
        if now != Some(stamp) && !shared.scan.scans_once() {
            shared.touch(path.clone());
        }
        let content = manifest.content();
        if shared.index.get(&path).is_some_and(|known| known.content() != Some(content)) {
            shared.todo.note_write(stamp.ctime.min(shared.clock.wall)); // the write may have kept the size and the date
        }
        if is_same && stamp.size <= WHOLE && !shared.peers.is_empty() {
            shared.todo.put_fresh(content, shared.scratch.last_file(stamp.size));
        }
        let entry = Entry::File { content, size: stamp.size, mode: stamp.mode, mtime: stamp.mtime };
        // Store the file's list of chunks, because peers need it to download the file.
        if let Err(error) = shared.versions.store().put_manifest(&shared.disk, &manifest) {
            shared.record_error(path, &error);
            return Ok(());
        }
        match old_file(shared, &path, &entry, &stamp) {
            Some(from) => self.record_rename(shared, &path, entry, stamp, from),
            None => {
                shared.scan.old_files_mut().weigh(&stamp, shared.index.get(&path).is_none());
                self.classify(shared, &path, entry, stamp, None);
            }
        }
        Ok(())
    }

    /// Hashes the next part of a large file. Returns false if no file is being hashed.
    pub(in crate::engine) fn hash_some(&mut self, shared: &mut Shared<F>) -> io::Result<bool> {
        let Some(mut hashing) = self.hashing.pop_front() else { return Ok(false) };
        let Some(file) = hashing.file.take().or_else(|| self.reopen(shared, &hashing)) else { return Ok(true) };
        for _ in 0..BYTES_PER_STEP / Scratch::BYTES_PER_READ {
            match shared.scratch.hash_some(&mut hashing.hasher, &shared.disk, &file) {
                Ok(true) => {}
                Ok(false) => {
                    self.finish_hashing(shared, hashing, file)?;
                    return Ok(true);
                }
                Err(error) => {
                    shared.record_error(hashing.path, &error);
                    return Ok(true);
                }
            }
        }
        self.hashing.push_front(Hashing { file: Some(file), ..hashing });
        Ok(true)
    }

    /// Opens a file whose turn has come. If another file has taken its path, checks that path again instead.
    fn reopen(&mut self, shared: &mut Shared<F>, hashing: &Hashing<F>) -> Option<F::File> {
        let file = open(shared, &hashing.path, hashing.check)?;
        if shared.disk.stat_file(&file).is_ok_and(|stat| stat.inode != hashing.stamp.inode) {
            self.check_later(shared, hashing.path.clone(), BUSY_DELAY, hashing.check);
            return None;
        }
        Some(file)
    }

    pub(super) fn check_later(&mut self, shared: &mut Shared<F>, path: RelPath, after: Duration, check: Check) {
        shared.todo.set_check(path, Check { due: shared.clock.now + after, is_from_listing: false, ..check });
    }
}

/// On failure, records the error or schedules another check.
fn open<F: FileSystem>(shared: &mut Shared<F>, path: &RelPath, check: Check) -> Option<F::File> {
    match shared.disk.open(path) {
        Ok(file) => return Some(file),
        Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::InvalidInput => {
            shared.todo.set_check(path.clone(), check); // the path was removed or changed its type
        }
        Err(error) => shared.record_error(path.clone(), &error),
    }
    None
}

pub(super) fn missing_sync_dir_error() -> io::Error {
    let why = "its .sync is missing: the directory was removed, or another file system is mounted there";
    io::Error::new(io::ErrorKind::NotFound, why)
}
