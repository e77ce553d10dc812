//! Scans the disk for local changes.
//!
//! - A file's timestamps are checked after each read. If the file changed during the read, it is read again later. An open file is read
//!   after its writer has closed it, so that peers never receive a partial change.
//! - A file counts as deleted only if it stays missing for a while and is absent from a listing of its directory. Editors save by renaming,
//!   and an unreadable directory may still contain the file.
//! - A file that was only renamed is not read again.
//! - After a crash, files that sync-peer itself wrote do not count as local changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

use super::index::{Known, Stamp};
use super::shared::Shared;
use super::todo::{BUSY, Found, HOLD, Look, Writer};
use super::{Engine, Message, Notice};
use crate::folder::{FileHasher, FileSystem, IgnoreRules, Kind, Stat, is_absent};
use crate::merge::{Entry, OnDisk, PRIVATE, RelPath, WallTime};
use netbelt_machines::mutant;
use netbelt_machines::protocol::Time;

/// Error message for a directory whose file system was unmounted or hidden by another mount.
const NO_DISK: &str = "it is on another file system than before, and its files are missing, so it is not synchronised until they are \
                                 back. To delete them everywhere, remove the directory";
/// Maximum time to wait for more files to disappear, so that related deletions are evaluated together.
const PATIENCE: Duration = Duration::from_secs(2);
/// Replaces `DELETE_WINDOW` once `MANY_MISSING` files are missing, because a mass deletion may be in progress.
const LONG_PATIENCE: Duration = Duration::from_secs(60);
const MANY: usize = 10;
/// Maximum time to wait for a program to finish writing a file, because some programs never stop.
const LONGEST: Duration = Duration::from_secs(10);
/// Time within which the watcher is expected to report a rename.
pub(super) const TOLD: Duration = Duration::from_secs(1);
/// Two writes within this time may get the same timestamp from the file system.
const SAME_TIME: Duration = Duration::from_secs(2);
/// Files up to this size are hashed in one step. Larger files are hashed incrementally, between other work.
const SMALL: u64 = 1 << 20;
const PIECE: usize = 4 << 20;
/// Maximum number of paths that are checked before other work can run.
const PATHS: usize = 256;

/// A large file that is being hashed.
pub(super) struct Hashing<F: FileSystem> {
    path: RelPath,
    file: F::File,
    hasher: FileHasher,
    stamp: Stamp,
    look: Look,
}

pub(super) struct Scanner<F: FileSystem> {
    /// Directories that cannot be listed, so their contents are unknown.
    pub(super) unlisted: BTreeSet<RelPath>,
    pub(super) hashing: VecDeque<Hashing<F>>,
    /// Missing paths that are not treated as deleted yet.
    pub(super) gone: BTreeSet<RelPath>,
    gone_since: Option<Time>,
}

impl<F: FileSystem> Default for Scanner<F> {
    fn default() -> Self {
        let (unlisted, hashing, gone) = Default::default();
        Self { unlisted, hashing, gone, gone_since: None }
    }
}

impl<F: FileSystem> Hashing<F> {
    pub(super) const fn path(&self) -> &RelPath {
        &self.path
    }
}

impl<F: FileSystem> Scanner<F> {
    /// Returns true if the path is, or contains, a directory that could not be listed. Such a path cannot be removed.
    pub(super) fn hides(&self, path: &RelPath) -> bool {
        self.unlisted.range(path..).next().is_some_and(|at| at == path || at.is_below(path))
    }

    /// Returns true if the path is below a directory that could not be listed, so its state is unknown.
    pub(super) fn is_hidden(&self, path: &RelPath) -> bool {
        !self.unlisted.is_empty() && path.ancestors().any(|at| self.unlisted.contains(&at))
    }

    /// Detects a rename by inode. Returns the old path, the entry, and whether the content is certainly unchanged. The content is uncertain
    /// if the file was indexed so soon after a write that a second write could have the same timestamp.
    fn moved_here(&self, shared: &Shared<F>, path: &RelPath, stamp: &Stamp) -> Option<(RelPath, Entry, bool)> {
        shared.index.with_inode(stamp.inode).filter(|from| *from != path).find_map(|from| {
            let known = shared.index.get(from)?;
            let is_moved = known.stamp.is_some_and(|before| before.is_moved(stamp));
            let Entry::File { content, size, .. } = known.is.entry else { return None };
            let entry = Entry::File { content, size, mode: stamp.mode, mtime: stamp.mtime };
            (is_moved && matches!(shared.disk.find(from), Ok(None))).then(|| (from.clone(), entry, !known.is_fresh))
        })
    }

    /// Records a rename as one change. Otherwise, peers would delete the file at the old path and fetch it again for the new path.
    fn judge_moved(&mut self, shared: &mut Shared<F>, path: &RelPath, entry: Entry, stamp: Stamp, from: RelPath) {
        if shared.index.get(&from).is_some() {
            self.gone.remove(&from);
            let gone = Found { entry: None, stamp: None, is_fresh: false, from: None };
            shared.todo.found.insert(from.clone(), gone);
        }
        self.judge(shared, path, entry, stamp, Some(from));
    }

    /// Indexes an entry without publishing it, because it is not a local change. The path is then reconciled with the tree.
    fn have_seen(&mut self, shared: &mut Shared<F>, path: &RelPath, is: OnDisk, stamp: Stamp, is_fresh: bool) {
        if !is.entry.is_directory() {
            for below in shared.with_all_below(path).split_off(1) {
                shared.index.remove(&below);
                shared.todo.wanted.insert(below);
            }
        }
        shared.index.put(path.clone(), Known { is, stamp: Some(stamp), is_fresh, is_unsure: true, is_held: false });
        shared.todo.wanted.insert(path.clone());
    }

    /// Clears the error of a readable path. If an install is pending at the path, retries the install immediately instead.
    fn untrouble(&mut self, shared: &mut Shared<F>, path: &RelPath) {
        if !shared.todo.wanted.contains(path) {
            shared.troubles.remove(path);
        } else if let Some(trouble) = shared.troubles.get_mut(path) {
            trouble.is_tried = true;
            shared.todo.wanted.wake(path);
        }
    }

    fn list(&mut self, shared: &mut Shared<F>, directory: &RelPath) -> io::Result<()> {
        let now = shared.clock.now;
        let look = Look::at(now, Writer::Unknown);
        let names = match shared.disk.list(directory) {
            Ok(names) => names,
            Err(error) if directory.is_root() => return Err(error),
            Err(error) if is_absent(&error) => {
                shared.todo.looks.insert(directory.clone(), look);
                return Ok(());
            }
            // The contents of the directory are unknown, so none of its files count as deleted.
            Err(error) => {
                self.unlisted.insert(directory.clone());
                shared.trouble(directory.clone(), &error);
                return Ok(());
            }
        };
        if directory.is_root() && names.iter().all(|(name, _)| **name != *PRIVATE) {
            return Err(no_home());
        }
        // Publish the directory before its files. The directory may have replaced a file of the same name.
        let is_directory = |entry: Option<&Entry>| entry.is_some_and(Entry::is_directory);
        if !directory.is_root()
            && !is_directory(shared.index.get(directory).map(|known| &known.is.entry))
            && !is_directory(shared.todo.found.get(directory).and_then(|found| found.entry.as_ref()))
            && let Ok(Some(stat)) = shared.disk.find(directory)
        {
            self.see(shared, directory, &stat, look)?;
        }
        if shared.lacks_disk(directory) {
            self.unlisted.insert(directory.clone());
            shared.trouble_because(directory.clone(), NO_DISK);
            return Ok(());
        }
        if self.unlisted.remove(directory) {
            self.untrouble(shared, directory);
            shared.look_again(directory.clone());
        }
        let (mut there, mut bad) = (BTreeSet::new(), None);
        for (name, stat) in names.iter().filter(|(name, _)| !directory.is_root() || **name != *PRIVATE) {
            match directory.join(name) {
                Ok(path) => {
                    if stat.kind == Kind::Directory && !shared.rules.is_ignored(&path, true) {
                        shared.todo.listings.insert(path.clone());
                    }
                    // Skip a path that is waiting for its writer, because each listing would otherwise restart the wait.
                    if shared.todo.looks.get(&path).is_none_or(|look| look.patience.is_none()) {
                        self.see(shared, &path, stat, look)?;
                    }
                    there.insert(path);
                }
                Err(why) => bad = Some(why),
            }
        }
        match bad {
            Some(why) => {
                let why = format!("a path in it cannot be synchronised: {why}");
                shared.trouble_because(directory.clone(), why);
            }
            None => self.untrouble(shared, directory),
        }
        let known = shared.index.range(directory).map(|(path, _)| path);
        let gone = known.filter(|path| path.parent().as_ref() == Some(directory) && !there.contains(*path));
        for path in gone.cloned().collect::<Vec<_>>() {
            shared.todo.looks.entry(path).or_insert(look);
        }
        Ok(())
    }

    /// Checks a path that exists on the disk.
    fn see(&mut self, shared: &mut Shared<F>, path: &RelPath, stat: &Stat, look: Look) -> io::Result<()> {
        let is_directory = stat.kind == Kind::Directory;
        if !path.is_root() && shared.rules.is_ignored(path, is_directory) || self.is_hidden(path) {
            return Ok(());
        }
        // A changed device number may be the first sign that the parent directory was unmounted.
        if let Some(parent) = path.parent()
            && shared.index.get(&parent).and_then(|known| known.stamp).is_some_and(|known| known.device != stat.device)
            && shared.lacks_disk(&parent)
        {
            shared.todo.listings.insert(parent);
            return Ok(());
        }
        if shared.deletes.held.remove(path) {
            shared.todo.wanted.insert(path.clone()); // re-evaluate a deletion by a peer
        }
        if let Some(known) = shared.index.get(path).filter(|known| known.is_held).cloned()
            && shared.history.tree().at(path).is_some()
        {
            shared.index.put(path.clone(), Known { is_held: false, ..known }); // the file has reappeared
            shared.deletes.confirmed.remove(path);
        }
        if !is_directory {
            self.unlisted.remove(path);
        } else if self.unlisted.contains(path) {
            shared.todo.listings.insert(path.clone());
            return Ok(());
        }
        if is_directory && shared.troubles.contains_key(path) {
            shared.todo.listings.insert(path.clone()); // a successful listing clears the error
        }
        let stamp = Stamp::of(stat);
        let known = shared.index.get(path);
        if path.is_root() || known.is_some_and(|known| known.stamp == Some(stamp) && !known.is_fresh) {
            if !is_directory {
                self.untrouble(shared, path);
            }
            return Ok(());
        }
        match stat.kind {
            Kind::Other(what) => {
                shared.trouble_because(path.clone(), format!("it is {what}, which is not synchronised"));
            }
            Kind::Symlink => match shared.disk.read_link(path) {
                Ok(target) => self.judge(shared, path, Entry::Symlink { target }, stamp, None),
                Err(error) if is_absent(&error) => shared.todo.looks.extend([(path.clone(), look)]),
                Err(error) => shared.trouble(path.clone(), &error),
            },
            Kind::Directory if shared.lacks_disk(path) => drop(shared.todo.listings.insert(path.clone())), // the listing reports the error
            Kind::Directory => {
                if !known.is_some_and(|known| known.is.entry.is_directory()) {
                    shared.todo.listings.insert(path.clone());
                }
                self.judge(shared, path, Entry::Directory { mode: stamp.mode }, stamp, None);
            }
            Kind::File => self.see_file(shared, path, stamp, look)?,
        }
        Ok(())
    }

    fn see_file(&mut self, shared: &mut Shared<F>, path: &RelPath, stamp: Stamp, look: Look) -> io::Result<()> {
        let (now, wall) = (shared.clock.now, shared.clock.wall);
        if let Some((from, entry, is_certain)) = self.moved_here(shared, path, &stamp) {
            if !look.is_held {
                self.look_later(shared, path.clone(), HOLD, Look { is_held: true, ..look });
                return Ok(());
            }
            if is_certain {
                self.judge_moved(shared, path, entry, stamp, from);
                return Ok(());
            }
        }
        let since = Duration::from_nanos(wall.0.saturating_sub(stamp.ctime.0).try_into().unwrap_or_default());
        let is_written =
            |before: &Known| before.stamp.is_none_or(|it| (it.size, it.mtime) != (stamp.size, stamp.mtime));
        let rest = look.writer.rest(&stamp, shared.index.get(path).is_some());
        let patience = look.patience.unwrap_or(now + LONGEST);
        if since < rest && now < patience && shared.index.get(path).is_none_or(is_written) {
            self.look_later(shared, path.clone(), rest - since, Look { patience: Some(patience), ..look });
            return Ok(());
        }
        if let Some(next) = shared.todo.paces.get(path).map(|pace| pace.next).filter(|next| *next > now) {
            let writer =
                if look.writer == Writer::Closed(None) { Writer::Closed(Some(stamp.ctime)) } else { look.writer };
            self.look_later(shared, path.clone(), next.since(now), Look { writer, ..look });
            return Ok(());
        }
        if self.hashing.iter().any(|hashing| hashing.path == *path) {
            return Ok(()); // `finish_hashing` detects further changes
        }
        let file = match shared.disk.open(path) {
            Ok(file) => file,
            Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::InvalidInput => {
                shared.todo.looks.insert(path.clone(), look); // the path was removed or changed its type
                return Ok(());
            }
            Err(error) => {
                shared.trouble(path.clone(), &error);
                return Ok(());
            }
        };
        let old = match shared.index.get(path).map(|known| &known.is.entry) {
            Some(Entry::File { content, .. }) if stamp.size > SMALL => shared.store.manifest(&shared.disk, *content)?,
            _ => None,
        };
        let hasher = FileHasher::new(stamp.size, &old.unwrap_or_default());
        let mut hashing = Hashing { path: path.clone(), file, hasher, stamp, look };
        if stamp.size > SMALL {
            self.hashing.push_back(hashing);
            return Ok(());
        }
        loop {
            match hashing.hasher.work(&shared.disk, &hashing.file, &mut shared.buffer) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    shared.trouble(path.clone(), &error);
                    return Ok(());
                }
            }
        }
        self.have_read(shared, hashing)
    }

    /// Classifies a scanned entry as unchanged, equal to the tree, left over from a crash, or a local change. Only local changes are
    /// published.
    fn judge(&mut self, shared: &mut Shared<F>, path: &RelPath, entry: Entry, stamp: Stamp, from: Option<RelPath>) {
        if !entry.is_directory() {
            self.untrouble(shared, path);
        }
        let is_fresh = shared.clock.wall.0.saturating_sub(stamp.ctime.0) < SAME_TIME.as_nanos() as i64;
        let tree = shared.history.tree();
        let wanted = tree.at(path).map(|node| &node.entry);
        let known = shared.index.get(path).cloned();
        if let Some(known) = &known
            && known.is.entry.is_alike(&entry)
        {
            let is_touched = known.stamp.map_or(known.is.entry != entry, |before| {
                before.mode != stamp.mode && !matches!(entry, Entry::Symlink { .. })
                    || before.mtime != stamp.mtime && matches!(entry, Entry::File { .. })
            });
            // If different content is about to be installed, do not publish the attributes, because the install overwrites them.
            if !is_touched || wanted.is_none_or(|wanted| !wanted.is_alike(&entry)) {
                let is = OnDisk { entry: if is_touched { entry } else { known.is.entry.clone() }, ..known.is.clone() };
                shared.index.put(
                    path.clone(),
                    Known { is, stamp: Some(stamp), is_fresh, is_unsure: known.is_unsure, is_held: false },
                );
                return;
            }
            // During recovery, new attributes are not a local change if a power failure may have reverted them, or if they already match
            // the tree.
            if shared.recovers && (shared.lost_power || wanted == Some(&entry)) {
                let is = OnDisk { entry, base: known.is.base.clone() };
                self.have_seen(shared, path, is, stamp, is_fresh);
                return;
            }
        } else if !shared.may_have_lost() && known.as_ref().is_some_and(|known| shared.stands_beside(known)) {
            // The user replaced a version that is still in the tree. Publish the change, or that version would return as a conflict copy.
        } else if wanted.is_some_and(|wanted| wanted.is_alike(&entry)) {
            // Another peer made the same change, or sync-peer installed this entry and crashed before updating the index.
            let is = OnDisk { entry, base: tree.heads(path) };
            self.have_seen(shared, path, is, stamp, is_fresh);
            return;
        } else if shared.recovers
            && let Some(is) = what_was_undone(shared, path, known.as_ref(), &entry, &stamp)
        {
            self.have_seen(shared, path, is, stamp, is_fresh);
            return;
        }
        if shared.recovery.unread.remove(path)
            && let Some(event) = shared.history.find(path, &entry)
        {
            let is = OnDisk { entry, base: vec![event] };
            self.have_seen(shared, path, is, stamp, is_fresh);
            return;
        }
        let is_apart = shared.may_have_lost();
        if !entry.is_directory() {
            // If a file replaced a directory, the paths below it were deleted. After a power failure, those paths may instead have been
            // lost.
            let below = shared.with_all_below(path).split_off(1);
            if is_apart {
                for below in below {
                    shared.index.remove(&below);
                    shared.todo.wanted.insert(below);
                }
            } else if !shared.delete(below.into_iter().collect()) {
                shared.deletes.held.insert(path.clone());
                return;
            }
        }
        if is_apart {
            // The disk or the index may have lost recent writes, so it is unknown which version the user replaced.
            shared.index.remove(path);
            shared.recovery.are_apart.insert(path.clone());
        }
        shared.todo.found.insert(path.clone(), Found { entry: Some(entry), stamp: Some(stamp), is_fresh, from });
    }

    /// Checks a path that does not exist on the disk.
    fn miss(&mut self, shared: &mut Shared<F>, path: &RelPath, look: Look) {
        self.unlisted.remove(path);
        if self.is_hidden(path) {
            return;
        }
        // The file system may store the reported name with a different spelling. Listing the parent finds that spelling.
        if !look.is_held && shared.disk.stat(path).is_ok() {
            shared.todo.listings.extend(path.parent());
        }
        let tree = shared.history.tree();
        let Some(known) = shared.index.get(path) else {
            // The path was created and removed before it was published, so drop the unpublished changes at and below it.
            let there = shared.todo.found.range(path..).take_while(|(at, _)| *at == path || at.is_below(path));
            let there: Vec<_> = there.filter(|(_, found)| found.entry.is_some()).map(|(at, _)| at.clone()).collect();
            there.iter().for_each(|at| drop(shared.todo.found.remove(at)));
            return self.untrouble(shared, path);
        };
        if shared.rules.is_ignored(path, known.is.entry.is_directory()) {
            return;
        }
        // Fetch the file again if it may be missing because of an incomplete backup, or because it was not flushed before a power failure.
        // Also publish no tombstone if peers have already deleted the path, unless the local version is still in the tree as a conflict
        // copy.
        let is_lost = shared.is_copy || shared.may_have_lost() && known.is_unsure;
        if is_lost || tree.at(path).is_none() && !shared.stands_beside(known) {
            // Check the children separately, because the user may have deleted them.
            for below in shared.with_all_below(path).split_off(1) {
                shared.todo.looks.entry(below).or_insert(look);
            }
            shared.index.remove(path);
            shared.todo.wanted.insert(path.clone());
            return;
        }
        if look.is_held {
            self.gone.insert(path.clone());
        } else {
            self.look_later(shared, path.clone(), HOLD, Look { is_held: true, ..look });
        }
    }

    /// Classifies a fully hashed file. If the file changed during the read, schedules a retry instead.
    fn have_read(&mut self, shared: &mut Shared<F>, hashing: Hashing<F>) -> io::Result<()> {
        let Hashing { path, hasher, stamp, look, .. } = hashing;
        let is_same = matches!(shared.disk.find(&path), Ok(Some(stat)) if Stamp::of(&stat) == stamp);
        let manifest = hasher.finish().filter(|_| is_same);
        let Some(manifest) = manifest else {
            if look.tries == 1 {
                shared.notices.push_back(Notice::Busy { path: path.clone() });
            }
            let pause = BUSY * 2_u32.pow(look.tries.min(6));
            self.look_later(shared, path, pause, Look { tries: look.tries + 1, ..look });
            return Ok(());
        };
        let entry = Entry::File { content: manifest.content(), size: stamp.size, mode: stamp.mode, mtime: stamp.mtime };
        // Peers cannot fetch the file without its manifest.
        if let Err(error) = shared.store.put_manifest(&shared.disk, &manifest) {
            shared.trouble(path, &error);
            return Ok(());
        }
        match self.moved_here(shared, &path, &stamp) {
            Some((from, before, _)) if before.is_alike(&entry) => self.judge_moved(shared, &path, entry, stamp, from),
            _ => self.judge(shared, &path, entry, stamp, None),
        }
        Ok(())
    }

    /// Hashes the next part of a large file. Returns false if no file is being hashed.
    pub(super) fn read_on(&mut self, shared: &mut Shared<F>) -> io::Result<bool> {
        let Some(mut hashing) = self.hashing.pop_front() else { return Ok(false) };
        for _ in 0..PIECE / shared.buffer.len() {
            match hashing.hasher.work(&shared.disk, &hashing.file, &mut shared.buffer) {
                Ok(true) => {}
                Ok(false) => {
                    self.have_read(shared, hashing)?;
                    return Ok(true);
                }
                Err(error) => {
                    shared.trouble(hashing.path, &error);
                    return Ok(true);
                }
            }
        }
        self.hashing.push_front(hashing);
        Ok(true)
    }

    /// Treats the missing paths as deleted, unless they have reappeared or their directory cannot be listed.
    fn believe_what_is_gone(&mut self, shared: &mut Shared<F>) -> io::Result<()> {
        if self.gone.is_empty() {
            return Ok(());
        }
        // Wait while more files are disappearing, so that the whole deletion is evaluated at once.
        let (now, since) = (shared.clock.now, *self.gone_since.get_or_insert(shared.clock.now));
        let patience = if self.gone.len() >= MANY { LONG_PATIENCE } else { PATIENCE };
        if now < since + patience && shared.todo.looks.values().any(|look| look.is_held && look.due <= now + HOLD) {
            return Ok(());
        }
        if shared.disk.find(&RelPath::private("events.jsonl"))?.is_none() {
            return Err(no_home()); // removing the whole synchronised directory must not delete files on peers
        }
        self.gone_since = None;
        let mut lists = BTreeMap::new();
        let mut gone = BTreeSet::new();
        for path in std::mem::take(&mut self.gone) {
            let is_missing = |at: &RelPath| !at.is_root() && matches!(shared.disk.find(at), Ok(None));
            // Find the topmost missing ancestor, because parent directories may be missing too.
            let top = path.ancestors().take_while(is_missing).last().unwrap_or_else(|| path.clone());
            let parent = top.parent().unwrap_or_default();
            if gone.contains(&top) || gone.contains(&parent) {
                gone.insert(path);
                continue;
            }
            let names = lists.entry(parent.clone()).or_insert_with(|| {
                let names = shared
                    .disk
                    .list(&parent)
                    .map(|names| names.into_iter().map(|(name, _)| name).collect::<BTreeSet<_>>());
                names.map_err(|error| (is_absent(&error), error.to_string()))
            });
            match names {
                Ok(_) if shared.lacks_disk(&parent) => drop(shared.todo.listings.insert(parent)),
                Ok(names) if !names.contains(top.name()) => gone.extend(shared.with_all_below(&path)),
                Ok(_) => shared.look_again(path),
                Err((true, _)) => shared.look_again(parent),
                Err((false, why)) => {
                    let why = why.clone();
                    shared.trouble_because(parent, why);
                }
            }
        }
        // Unflushed files in a deleted or renamed directory may have been lost in the power failure before the user's change. Fetch them
        // again.
        let is_lost = |path: &RelPath| {
            shared.may_have_lost()
                && shared.index.get(path).is_some_and(|known| known.is_unsure)
                && !shared.todo.found.contains_key(path)
        };
        for path in gone.extract_if(.., is_lost).collect::<Vec<_>>() {
            shared.index.remove(&path);
            shared.todo.wanted.insert(path);
        }
        shared.delete(gone);
        Ok(())
    }

    fn look_later(&mut self, shared: &mut Shared<F>, path: RelPath, after: Duration, look: Look) {
        shared.todo.looks.insert(path, Look { due: shared.clock.now + after, ..look });
    }

    /// Returns true if all local changes have been scanned and published, except in files that change constantly.
    pub(super) fn has_looked(&self, shared: &Shared<F>) -> bool {
        let is_busy = |look: &Look| look.tries > 0;
        shared.todo.listings.is_empty()
            && self.hashing.is_empty()
            && shared.todo.found.is_empty()
            && shared.todo.looks.values().all(is_busy)
    }
}

impl<F: FileSystem> Engine<F> {
    /// Notifies the engine that a path may have changed. `is_closed` is true if a program wrote the file and closed it.
    pub fn touch(&mut self, path: RelPath, is_closed: bool) {
        self.shared.has_new_rules |= is_closed && IgnoreRules::are_at(&path); // new rules must apply to files created right afterwards
        let writer = if is_closed { Writer::Closed(None) } else { Writer::MayWrite };
        self.shared.todo.hear(self.shared.clock.now, path, writer);
    }

    /// Schedules a scan of the whole directory.
    pub fn scan_all(&mut self) {
        self.scan(RelPath::root());
    }

    /// Schedules a recursive scan of a directory.
    pub fn scan(&mut self, directory: RelPath) {
        self.shared.todo.scan(self.shared.clock.now, directory);
    }

    /// Notifies the engine that a file was closed after writing, or renamed to this path, no later than `by`.
    pub fn touch_closed(&mut self, path: RelPath, by: WallTime) {
        self.shared.has_new_rules |= IgnoreRules::are_at(&path);
        let now = self.shared.clock.now;
        let is_own = self.installer.put.remove(&path).is_some_and(|at| now < at + TOLD);
        self.shared.todo.hear(
            self.shared.clock.now,
            path,
            if is_own { Writer::MayWrite } else { Writer::Closed(Some(by)) },
        );
    }

    /// Cancels the rate limits of constantly changing files, so that these files are checked immediately.
    pub fn hurry(&mut self) {
        self.shared.todo.paces.clear();
        let is_paced = |look: &&mut Look| look.tries == 0 && !look.is_held && look.patience.is_none();
        self.shared
            .todo
            .looks
            .values_mut()
            .filter(is_paced)
            .for_each(|look| look.due = look.due.min(self.shared.clock.now));
    }

    /// Lists one directory, or checks some paths that are due. Returns false if nothing is due.
    pub(super) fn look_at_some(&mut self) -> io::Result<bool> {
        if let Some(directory) = self.shared.todo.listings.pop_first() {
            self.scanner.list(&mut self.shared, &directory)?;
            return Ok(true);
        }
        let now = self.shared.clock.now;
        // Drop the errors of internal files whose retry did not fail.
        self.shared.troubles.retain(|path, trouble| !path.is_private() || trouble.again_at > now || !trouble.is_tried);
        let mut is_own_due = false;
        for (path, trouble) in &mut self.shared.troubles {
            if trouble.again_at <= now {
                trouble.again_at = now + trouble.pause;
                trouble.is_tried = true;
                if path.is_private() {
                    is_own_due = true;
                    continue;
                }
                self.shared.todo.wanted.wake(path);
                let look = Look::at(now, Writer::Unknown);
                self.shared.todo.looks.entry(path.clone()).or_insert(look);
            }
        }
        if is_own_due {
            self.installer.keep_asides(&mut self.shared);
            self.report_available();
            // If the log was full, received batches were dropped, so request them again.
            let known = self.shared.history.known();
            self.shared.peers.values_mut().for_each(|peer| peer.say(Message::Known(known.clone())));
        }
        let due: Vec<_> = self.shared.todo.looks.iter().filter(|(_, look)| look.due <= now).take(PATHS).collect();
        let due: Vec<_> = due.into_iter().map(|(path, look)| (path.clone(), *look)).collect();
        for (path, look) in &due {
            self.shared.todo.looks.remove(path);
            match self.shared.disk.find(path) {
                Ok(Some(stat)) => self.scanner.see(&mut self.shared, path, &stat, *look)?,
                Ok(None) => self.scanner.miss(&mut self.shared, path, *look),
                Err(error) => self.shared.trouble(path.clone(), &error),
            }
        }
        self.scanner.believe_what_is_gone(&mut self.shared)?;
        Ok(!due.is_empty())
    }
}

fn no_home() -> io::Error {
    let why = "its .sync is missing: the directory was removed, or another file system is mounted there";
    io::Error::new(io::ErrorKind::NotFound, why)
}

/// Returns the state to index if the scanned entry is left over from a crash. Returns `None` if the entry is a local change.
fn what_was_undone<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    known: Option<&Known>,
    entry: &Entry,
    stamp: &Stamp,
) -> Option<OnDisk> {
    let base = known.map(|known| &known.is.base[..]).unwrap_or_default();
    // The previous run installed this version, or a power failure reverted the file to it.
    if (shared.lost_power || known.is_none())
        && let Some(had) = shared.recovery.old_paths.get(path)
        && let Some(event) = shared.history.find(path, entry)
        && !shared.history.seen_with(had).contains(&event)
    {
        return Some(OnDisk { entry: entry.clone(), base: vec![event] });
    }
    // A power failure can leave a recently written file empty or filled with zeros.
    let had_bytes = known.is_some_and(|known| matches!(known.is.entry, Entry::File { size: 1.., .. }));
    let is_hollow = || matches!(entry, Entry::File { size: 0, .. }) || has_only_zeros(shared, path, stamp);
    let is_undone = shared.lost_power && had_bytes && is_hollow() && !mutant!("sync_hollow_file_published");
    is_undone.then(|| OnDisk { entry: entry.clone(), base: base.to_vec() })
}

fn has_only_zeros<F: FileSystem>(shared: &Shared<F>, path: &RelPath, stamp: &Stamp) -> bool {
    let (Ok(file), mut piece) = (shared.disk.open(path), vec![0; 64 * 1024]) else { return false };
    let mut pieces = (0..stamp.size).step_by(piece.len());
    pieces.all(|at| {
        shared.disk.read_at(&file, &mut piece, at).is_ok_and(|read| piece[..read].iter().all(|byte| *byte == 0))
    })
}
