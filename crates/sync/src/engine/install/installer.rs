//! Installs changes: writes, renames and deletes files until the disk matches the merged state of all peers.
//!
//! New content is written to a temporary file, flushed, and atomically swapped with the old file. If the old file differs from the index,
//! the user has just modified it. The swap is then undone, and the modification is scanned as a normal local change. Replaced and deleted
//! files move to the version store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use crate::engine::Notice;
use crate::engine::index::{IndexEntry, Placement, Stamp};
use crate::engine::rules::Editor;
use crate::engine::shared::Shared;
use crate::folder::{FileSystem, Kind, Listing, Stat, is_absent, is_left_behind};
use crate::merge::{ContentId, Entry, EventId, OnDisk, RelPath, Step};

/// A temporary file with new content that is ready to be installed.
pub(in crate::engine) struct Staged {
    pub(in crate::engine) temp: RelPath,
    pub(in crate::engine) content: ContentId,
    pub(super) is_durable: bool,
}

#[derive(Default)]
pub(in crate::engine) struct Installer {
    /// Arrival time of each remote change that is not installed yet.
    pub(in crate::engine) received_at: BTreeMap<RelPath, Time>,
    pub(in crate::engine) staged: BTreeMap<RelPath, Staged>,
    /// File contents that have just become available locally. The engine retries the paths that need them.
    pub(in crate::engine) available: Vec<Available>,
    /// Replaced or deleted files that could not be moved to the version store yet. Each tuple holds the file's temporary path, its original
    /// path, its index entry, and the id of the content that replaced it.
    unstored: Vec<(RelPath, RelPath, IndexEntry, Option<ContentId>)>,
    /// Directories that cannot be created because this file system would alter their names. The engine does not retry, because each attempt
    /// triggers a file change notification and so would start an endless loop.
    unstorable: BTreeSet<RelPath>,
    /// The paths that cannot be installed, each with the indexed path whose name this disk cannot distinguish from it.
    collisions: BTreeMap<RelPath, RelPath>,
    /// Time of the engine's last rename to each path. Used to recognise the change notifications that the engine itself caused.
    pub(in crate::engine) installed_at: BTreeMap<RelPath, Time>,
}

pub(super) enum StepOutcome {
    Applied,
    /// The path differs from the index and must be scanned again.
    NeedsScan(RelPath),
    /// The content is not available locally yet.
    NeedsContent,
    /// Other work must finish first, such as publishing a local change.
    Deferred,
}

/// File content that has just become available locally. Other files with the same content can be copied from it.
pub(in crate::engine) enum Available {
    /// The content was just installed at a path.
    Installed(ContentId),
    /// The content was moved to the version store, because its file was replaced or deleted.
    Stored(ContentId),
}

impl Installer {
    pub(in crate::engine) fn has_staged(&self, content: ContentId) -> bool {
        self.staged_with(content).is_some()
    }

    /// Returns the final path of a file with this content that is ready in a temporary file.
    pub(super) fn staged_with(&self, content: ContentId) -> Option<&RelPath> {
        self.staged.iter().find(|(_, staged)| staged.content == content).map(|(path, _)| path)
    }

    pub(super) fn do_step<F: FileSystem>(&mut self, shared: &mut Shared<F>, step: &Step) -> io::Result<StepOutcome> {
        // Other peers publish the name that the disk has chosen. A mirror would revert it, and install the file again for ever.
        let path = path_of(step);
        let is_file = matches!(step, Step::Install { entry, .. } | Step::Move { entry, .. } if !entry.is_directory());
        if shared.role.is_two_way() || !is_file {
            return self.apply(shared, step);
        }
        if !self.unstorable.contains(path) {
            let outcome = self.apply(shared, step)?;
            let is_altered = || matches!(shared.disk.find(path), Ok(None)) && shared.disk.stat(path).is_ok();
            if !matches!(outcome, StepOutcome::Applied) || !is_altered() {
                return Ok(outcome);
            }
            shared.index.remove(path);
            self.unstorable.insert(path.clone());
        }
        Err(io::Error::other("this disk cannot store the name of this file: rename the file on another peer"))
    }

    fn apply<F: FileSystem>(&mut self, shared: &mut Shared<F>, step: &Step) -> io::Result<StepOutcome> {
        match step {
            Step::Know { path, heads } => {
                shared.index.set_base(path, heads.clone());
                Ok(StepOutcome::Applied)
            }
            Step::Touch { path, entry, heads } => {
                if shared.entry_if_unchanged(path)?.is_none() {
                    return Ok(StepOutcome::NeedsScan(path.clone()));
                }
                self.set_attributes(shared, path, entry)?;
                self.record_installed(shared, path, entry, heads, None)?;
                if entry.is_directory() {
                    shared.todo.list(path.clone()); // the directory may have been unreadable before
                }
                // A program may have written the file while its attributes were being set, so force a rehash.
                shared.index.distrust_stamp(path);
                Ok(StepOutcome::Applied)
            }
            Step::Move { from, to, entry, instead_of, heads } => {
                let Some(moved) = shared.entry_if_unchanged(from)? else {
                    return Ok(StepOutcome::NeedsScan(from.clone()));
                };
                let temp = shared.scratch.new_aside();
                self.rename(shared, from, &temp)?;
                if !self.matches_index(shared, &temp, &moved)? {
                    self.rename(shared, &temp, from)?;
                    return Ok(StepOutcome::NeedsScan(from.clone()));
                }
                if moved.on_disk.entry != *entry
                    && let Err(error) = self.set_attributes(shared, &temp, entry)
                {
                    self.rename(shared, &temp, from)?; // move the file back; a possible cause is that another user owns it
                    return Err(error);
                }
                shared.index.remove(from);
                shared.rules.touch(from, Editor::Peer);
                let done = self.put_in_place(shared, &temp, to, entry, instead_of.as_ref(), heads);
                if !matches!(done, Ok(StepOutcome::Applied)) {
                    self.rename(shared, &temp, from)?;
                    shared.index.record_change(from.clone(), moved);
                }
                done
            }
            Step::Install { path, entry, instead_of, heads } => {
                let temp = match entry {
                    Entry::File { .. } => {
                        let temp = self.staged[path].temp.clone();
                        shared.disk.inherit(&path.parent().unwrap_or_default(), &temp);
                        if let Some(Entry::File { .. }) = instead_of {
                            shared.disk.copy_unsynchronised(path, &temp);
                        }
                        temp
                    }
                    Entry::Directory { mode } if instead_of.is_none() => {
                        let is_created = self.create_directory(shared, path, *mode)?;
                        return if is_created {
                            self.record_installed(shared, path, entry, heads, None)
                        } else {
                            self.on_path_exists(shared, path)
                        };
                    }
                    Entry::Directory { mode } => {
                        let temp = shared.scratch.new_temp();
                        shared.disk.make_directory(&temp, *mode)?;
                        shared.disk.inherit(&path.parent().unwrap_or_default(), &temp);
                        temp
                    }
                    Entry::Symlink { target } => {
                        let temp = shared.scratch.new_temp();
                        shared.disk.make_symlink(&temp, target)?;
                        temp
                    }
                };
                let done = self.put_in_place(shared, &temp, path, entry, instead_of.as_ref(), heads)?;
                if let StepOutcome::Applied = done {
                    self.staged.remove(path);
                } else if !matches!(entry, Entry::File { .. }) {
                    self.remove_unneeded(shared, &temp, entry)?;
                }
                Ok(done)
            }
            Step::Remove { path, was } => self.remove(shared, path, was),
        }
    }

    /// Creates a directory. Returns false if the path already exists.
    fn create_directory<F: FileSystem>(&mut self, shared: &Shared<F>, path: &RelPath, mode: u32) -> io::Result<bool> {
        if !self.unstorable.contains(path) {
            match self.with_writable_parent(shared, path, |disk| disk.make_directory(path, mode)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(false),
                result => result?,
            }
            if shared.disk.find(path)?.is_some() || shared.disk.stat(path).is_err() {
                return Ok(true);
            }
            // The file system altered the directory's name. Remove the directory. Otherwise a scan would publish it as new and empty.
            self.with_writable_parent(shared, path, |disk| disk.remove_directory(path))?;
            self.unstorable.insert(path.clone());
        }
        Err(io::Error::other("this disk cannot store the name of this directory: rename the directory on another peer"))
    }

    /// Renames `temp` to `path`. If the replaced file turns out to have changes that are not in the index, undoes the rename.
    fn put_in_place<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        temp: &RelPath,
        path: &RelPath,
        entry: &Entry,
        instead_of: Option<&Entry>,
        heads: &[EventId],
    ) -> io::Result<StepOutcome> {
        let mut ready = Stamp::of(&shared.disk.stat(temp)?);
        if let Entry::File { mode, .. } = entry
            && *mode != ready.mode
        {
            shared.disk.set_mode(temp, *mode)?;
            ready = Stamp::of(&shared.disk.stat(temp)?);
        }
        let on_disk = OnDisk { entry: entry.clone(), base: heads.to_vec() };
        let known = IndexEntry::changed(on_disk, Some(ready), true);
        let ready = Some(ready);
        if instead_of.is_none() {
            return match self.place(shared, temp, path, &known, |it, shared| it.rename(shared, temp, path)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.on_path_exists(shared, path),
                Err(error) => Err(error),
                Ok(()) => self.record_installed(shared, path, entry, heads, ready),
            };
        }
        let Some(before) = shared.entry_if_unchanged(path)? else { return Ok(StepOutcome::NeedsScan(path.clone())) };
        if shared.is_locked_by_git(path) {
            return Err(io::Error::other("git has locked it. If no git is running, delete the .lock file beside it"));
        }
        let aside = shared.scratch.new_aside();
        shared.disk.rename_new(temp, &aside)?;
        if let Err(error) = self.place(shared, &aside, path, &known, |it, shared| it.exchange(shared, &aside, path)) {
            shared.disk.rename_new(&aside, temp)?;
            return Err(error);
        }
        let is_in_use = !self.matches_index(shared, &aside, &before)? || shared.is_locked_by_git(path);
        if is_in_use && !mutant!("sync_no_look_after_exchange") {
            self.exchange(shared, &aside, path)?;
            shared.index.cancel_placement(&shared.disk)?;
            self.restage(shared, temp, path, aside, known.on_disk, ready)?;
            return Ok(StepOutcome::NeedsScan(path.clone()));
        }
        self.record_installed(shared, path, entry, heads, ready)?;
        self.staged.remove(path);
        self.keep_old(shared, path, aside, before, entry.content());
        Ok(StepOutcome::Applied)
    }

    /// Handles a path that unexpectedly exists. It is either a new local file, or a name collision on a case-insensitive file system.
    fn on_path_exists<F: FileSystem>(&mut self, shared: &Shared<F>, path: &RelPath) -> io::Result<StepOutcome> {
        if shared.disk.find(path)?.is_none()
            && let Ok(found) = shared.disk.stat(path)
        {
            let fold = |name: &[u8]| String::from_utf8_lossy(name).to_lowercase();
            let parent = path.parent().unwrap_or_default();
            let names = shared.disk.list_each(&parent)?.readable;
            let by_case = names.iter().find(|(name, _)| fold(name) == fold(path.name()));
            let by_inode = || names.iter().find(|(_, stat)| stat.inode == found.inode);
            let other = by_case.or_else(by_inode).and_then(|(name, _)| parent.join(name).ok());
            if let Some(other) = other.as_ref().filter(|other| shared.index.get(other).is_some()) {
                self.collisions.insert(path.clone(), other.clone());
            }
            let other = other.map_or_else(|| "another file".to_owned(), |other| other.to_string());
            return Err(io::Error::other(format!("this disk cannot distinguish its name from {other}")));
        }
        Ok(StepOutcome::NeedsScan(path.clone()))
    }

    /// Ends the backoff of the paths whose name has become free.
    pub(super) fn retry_ended_collisions<F: FileSystem>(&mut self, shared: &mut Shared<F>) {
        for (path, _) in self.collisions.extract_if(.., |_, other| shared.index.get(other).is_none()) {
            shared.troubles.retry(&path);
            shared.todo.wake(&path);
        }
    }

    /// Records a planned rename in the index file, and then calls `act` to perform it. After a crash, this record shows which version was
    /// installed. The file on the disk cannot show this, because the user may replace it before the next [`Index::save`].
    ///
    /// [`Index::save`]: crate::engine::index::Index::save
    fn place<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        temp: &RelPath,
        path: &RelPath,
        known: &IndexEntry,
        act: impl FnOnce(&mut Self, &mut Shared<F>) -> io::Result<()>,
    ) -> io::Result<()> {
        let placement = Placement { temp: temp.clone(), entry: known.clone() };
        shared.index.begin_placement(&shared.disk, path, &placement)?;
        let done = act(self, shared);
        if done.is_err() {
            shared.index.cancel_placement(&shared.disk)?;
        }
        done
    }

    /// Cleans up after an undone installation, which has left the downloaded file at the path `aside`. Normally moves the file back to its
    /// temporary path `temp`. However, a program may have modified the file, or opened it for writing, while it was installed at `path`. In
    /// that case, moves the file to the version store, so that the program's write is not lost.
    fn restage<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        temp: &RelPath,
        path: &RelPath,
        aside: RelPath,
        on_disk: OnDisk,
        ready: Option<Stamp>,
    ) -> io::Result<()> {
        let now = Stamp::of(&shared.disk.stat(&aside)?);
        let is_written = ready.is_some_and(|ready| !ready.equals_except_ctime(&now))
            || shared.disk.open(&aside).is_ok_and(|file| shared.disk.has_writer(&file));
        if !is_written || now.is_directory {
            return shared.disk.rename_new(&aside, temp);
        }
        self.staged.remove(path);
        self.keep_old(shared, path, aside, IndexEntry::changed(on_disk, ready, false), None);
        Ok(())
    }

    /// Swaps the entries at `aside` and `path`, atomically if the file system supports it.
    fn exchange<F: FileSystem>(&mut self, shared: &mut Shared<F>, aside: &RelPath, path: &RelPath) -> io::Result<()> {
        self.installed_at.insert(path.clone(), shared.clock.now);
        match self.with_writable_parent(shared, path, |disk| disk.exchange(aside, path)) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                let out = shared.scratch.new_aside();
                self.with_writable_parent(shared, path, |disk| disk.rename_new(path, &out))?;
                if let Err(error) = self.with_writable_parent(shared, path, |disk| disk.rename_new(aside, path)) {
                    self.with_writable_parent(shared, path, |disk| disk.rename_new(&out, path))?;
                    return Err(error);
                }
                shared.disk.rename_new(&out, aside)
            }
            exchanged => exchanged,
        }
    }

    fn remove<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        was: &Entry,
    ) -> io::Result<StepOutcome> {
        let Some(before) = shared.entry_if_unchanged(path)? else { return Ok(StepOutcome::NeedsScan(path.clone())) };
        if was.is_directory() {
            return match self.with_writable_parent(shared, path, |disk| disk.remove_directory(path)) {
                Ok(()) => self.record_removed(shared, path),
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => self.keep_directory(shared, path),
                Err(error) => Err(error),
            };
        }
        let temp = shared.scratch.new_aside();
        self.rename(shared, path, &temp)?;
        if !self.matches_index(shared, &temp, &before)? {
            self.rename(shared, &temp, path)?;
            return Ok(StepOutcome::NeedsScan(path.clone()));
        }
        self.record_removed(shared, path)?;
        shared.scan.guard_mut().on_removed(shared.clock.now, before.stamp.map_or(0, |stamp| stamp.size));
        self.keep_old(shared, path, temp, before, None);
        Ok(StepOutcome::Applied)
    }

    /// Handles a non-empty directory that a peer has deleted. If it contains new files, the files are published and all peers keep the
    /// directory. If it contains only ignored files, only this peer keeps the directory.
    fn keep_directory<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath) -> io::Result<StepOutcome> {
        let Listing { readable: names, failed } = shared.disk.list_each(path)?;
        // The Finder's settings for a window are no reason to keep its directory.
        if let [(name, Stat { kind: Kind::File, .. })] = &names[..]
            && **name == *b".DS_Store"
            && failed.is_empty()
            && let Ok(file) = path.join(name)
            && shared.rules.is_ignored(&file, false)
        {
            self.with_writable_parent(shared, &file, |disk| disk.remove_file(&file))?;
            self.with_writable_parent(shared, path, |disk| disk.remove_directory(path))?;
            return self.record_removed(shared, path);
        }
        let is_synchronised = |(name, stat): &(Box<[u8]>, Stat)| {
            let is_directory = stat.kind == Kind::Directory;
            let stays_too = |path: &RelPath| {
                shared.index.get(path).is_some()
                    && shared.journal.tree().at(path).is_none()
                    && is_left_behind(&shared.disk, shared.rules.in_force(), path, stat)
            };
            !matches!(stat.kind, Kind::Other(_))
                && path.join(name).is_ok_and(|path| !shared.rules.is_ignored(&path, is_directory) && !stays_too(&path))
        };
        if names.iter().any(is_synchronised) || !failed.iter().all(|entry| entry.is_ignored(shared.rules.in_force())) {
            shared.todo.list(path.clone()); // scan the new files first; the deletion is retried later
            return Ok(StepOutcome::Deferred);
        }
        if shared.journal.tree().at(path).is_some() {
            return Err(io::Error::other(
                "a peer replaced this directory by a file, but it contains ignored files or special files",
            ));
        }
        shared.index.set_base(path, shared.journal.tree().heads(path));
        let why = "a peer deleted this directory, but it stays here because it contains ignored files or special files";
        shared.notices.push_back(Notice::Skipped { path: path.clone(), why: why.to_owned() });
        Ok(StepOutcome::Applied)
    }

    /// Returns true if the file at the path `aside` still matches the index entry `known`. Normally compares only metadata. If the file was
    /// indexed right after a write, also compares its hash, because a second write may have the same timestamp.
    fn matches_index<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        aside: &RelPath,
        known: &IndexEntry,
    ) -> io::Result<bool> {
        let now = Stamp::of(&shared.disk.stat(aside)?);
        let is_moved = known.stamp.is_some_and(|stamp| now.equals_except_ctime(&stamp));
        match known.on_disk.entry {
            Entry::File { content, size, .. } if is_moved && known.is_racy => shared.has_content(aside, size, content),
            Entry::File { .. } | Entry::Directory { .. } | Entry::Symlink { .. } => Ok(is_moved),
        }
    }

    /// Adds a newly installed entry to the index, and notifies the user. `ready` is the file's metadata before it was renamed into place.
    /// If the current metadata differs from `ready`, a program has written to the file since the rename.
    fn record_installed<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        entry: &Entry,
        heads: &[EventId],
        ready: Option<Stamp>,
    ) -> io::Result<StepOutcome> {
        let stat = match shared.disk.find(path)? {
            Some(stat) => Some(stat),
            None => {
                // The user has already removed the entry, or the file system has altered its name, for example by Unicode normalisation.
                // The next scan sees a deleted or renamed file.
                shared.todo.list_all(path.parent());
                shared
                    .disk
                    .stat(path)
                    .map(Some)
                    .or_else(|error| if is_absent(&error) { Ok(None) } else { Err(error) })?
            }
        };
        let stamp = stat.as_ref().map(Stamp::of);
        let is_written = |stamp| ready.is_some_and(|ready| !ready.equals_except_ctime(&stamp)) && !entry.is_directory();
        let on_disk = OnDisk { entry: entry.clone(), base: heads.to_vec() };
        let is_racy = stamp.is_none_or(is_written);
        self.index_installed(shared, path, IndexEntry::changed(on_disk, stamp.or(ready), is_racy));
        Ok(StepOutcome::Applied)
    }

    pub(super) fn index_installed<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath, known: IndexEntry) {
        let bytes = if let Entry::File { size, .. } = known.on_disk.entry { size } else { 0 };
        self.available.extend(known.content().map(Available::Installed));
        if let Some(content) = known.content() {
            shared.note_git_index(path, content);
        }
        if known.is_racy {
            shared.recheck(path.clone());
        }
        shared.scan.guard_mut().on_return(path);
        shared.pass_on_dormant(path);
        shared.index.record_change(path.clone(), known);
        if shared.rules.touch(path, Editor::Peer) {
            shared.read_touched_rules(); // only rules that were read can linger if the user removes the file
        }
        let after = self.take_latency(shared, path);
        shared.notices.push_back(Notice::Received { path: path.clone(), bytes: Some(bytes), after });
        if let Some(of) = shared.journal.tree().at(path).and_then(|node| node.copy_of.clone()) {
            shared.notices.push_back(Notice::Conflict { path: of, copy: path.clone() });
        }
    }

    fn record_removed<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath) -> io::Result<StepOutcome> {
        shared.scan.guard_mut().record(shared.clock.now, shared.index.user_files());
        shared.index.remove(path);
        shared.rules.touch(path, Editor::Peer);
        let after = self.take_latency(shared, path);
        shared.notices.push_back(Notice::Received { path: path.clone(), bytes: None, after });
        Ok(StepOutcome::Applied)
    }

    /// Returns how long ago a peer's change to `path` was received, and removes `path` from `received_at`.
    fn take_latency<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath) -> Duration {
        let now = shared.clock.now;
        self.received_at.remove(path).map_or(Duration::ZERO, |received| now.since(received))
    }

    /// Moves a replaced or deleted file to the version store. A failed move is retried later.
    fn keep_old<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        aside: RelPath,
        was: IndexEntry,
        successor: Option<ContentId>,
    ) {
        shared.index.record_origin(shared.journal.history(), path, &was);
        self.move_to_store(shared, path, aside, was, successor);
    }

    fn move_to_store<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        aside: RelPath,
        was: IndexEntry,
        successor: Option<ContentId>,
    ) {
        let Entry::File { content, .. } = was.on_disk.entry else {
            if let Err(error) = self.remove_unneeded(shared, &aside, &was.on_disk.entry) {
                shared.record_error(RelPath::private("tmp"), &error); // the next start removes the temporary file
            }
            return;
        };
        let stamp = was.stamp.expect("it was looked at");
        let is_local = shared.is_local_version(&was);
        let newer = if !is_local { successor } else { None }; // keep it as one file
        match shared.versions.store_mut().keep(&shared.disk, &aside, content, newer, (stamp.size, stamp.mtime)) {
            Ok(is_written) => {
                if is_local {
                    shared.report_reverted(path, content);
                }
                if is_written && !mutant!("sync_no_look_after_exchange") {
                    shared.versions.late_writes_mut().suspect([content]);
                }
                shared.versions.review_forgotten();
                self.available.push(Available::Stored(content));
            }
            Err(error) => {
                shared.record_error(RelPath::private("tmp"), &error);
                self.unstored.push((aside, path.clone(), was, successor));
            }
        }
    }

    /// Tries again to move old files to the version store, after earlier attempts failed.
    pub(in crate::engine) fn retry_unstored<F: FileSystem>(&mut self, shared: &mut Shared<F>) {
        for (aside, path, was, successor) in std::mem::take(&mut self.unstored) {
            self.move_to_store(shared, &path, aside, was, successor);
        }
    }

    fn remove_unneeded<F: FileSystem>(&self, shared: &Shared<F>, temp: &RelPath, entry: &Entry) -> io::Result<()> {
        if entry.is_directory() { shared.disk.remove_directory(temp) } else { shared.disk.remove_file(temp) }
    }

    fn set_attributes<F: FileSystem>(&self, shared: &Shared<F>, path: &RelPath, entry: &Entry) -> io::Result<()> {
        match entry {
            Entry::File { mode, mtime, .. } => {
                shared.disk.set_mode(path, *mode)?;
                shared.disk.set_mtime(path, *mtime)
            }
            Entry::Directory { mode } => shared.disk.set_mode(path, *mode),
            Entry::Symlink { .. } => Ok(()),
        }
    }

    fn rename<F: FileSystem>(&mut self, shared: &mut Shared<F>, from: &RelPath, to: &RelPath) -> io::Result<()> {
        if !to.is_private() {
            self.installed_at.insert(to.clone(), shared.clock.now);
        }
        self.with_writable_parent(shared, from, |disk| {
            self.with_writable_parent(shared, to, |_| disk.rename_new(from, to))
        })
    }

    /// Runs `act` with write access to the parent directory of `path`, even if that directory is read-only.
    fn with_writable_parent<F: FileSystem, T>(
        &self,
        shared: &Shared<F>,
        path: &RelPath,
        act: impl Fn(&F) -> io::Result<T>,
    ) -> io::Result<T> {
        let parent = path.parent().unwrap_or_default();
        // On a case-insensitive file system, the path could resolve to a different directory.
        if !shared.disk.has_spelling(&parent)? {
            return Err(io::ErrorKind::NotFound.into());
        }
        shared.disk.write_into(&parent, || act(&shared.disk))
    }
}

pub(super) fn path_of(step: &Step) -> &RelPath {
    match step {
        Step::Know { path, .. }
        | Step::Touch { path, .. }
        | Step::Install { path, .. }
        | Step::Remove { path, .. }
        | Step::Move { to: path, .. } => path,
    }
}
