//! The disk follows the tree.
//!
//! A new content is written beside the old one, made durable, and exchanged with it in one step. Then what came out is looked at: if it is not
//! what was expected, somebody has written it a moment ago; the exchange is undone, and that is a change of the user's like any other. What was
//! replaced or deleted goes to the store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use super::Notice;
use super::index::{Known, Placement, Stamp};
use super::shared::Shared;
use crate::folder::{FileSystem, IgnoreRules, Stat};
use crate::merge::{ContentId, Entry, EventId, OnDisk, RelPath, Step};
use netbelt_machines::mutant;
use netbelt_machines::protocol::Time;

/// A new content that waits to be put in place.
pub(super) struct Staged {
    pub(super) temp: RelPath,
    pub(super) content: ContentId,
    pub(super) is_durable: bool,
}

/// What the installer remembers between two pieces of work.
#[derive(Default)]
pub(super) struct Installer {
    /// When peers reported the changes that are not installed yet.
    pub(super) heard: BTreeMap<RelPath, Time>,
    pub(super) staged: BTreeMap<RelPath, Staged>,
    /// Content for other paths, which the engine reports to the part that fetches content.
    pub(super) available: Vec<Available>,
    /// Replaced or deleted files that could not be moved to the store yet: where each file is, where it was, what it is, and the content that
    /// replaced it.
    asides: Vec<(RelPath, RelPath, Known, Option<ContentId>)>,
    /// Directories whose names this disk changes. Each further attempt would wake the watcher, and would so cause the next attempt at once.
    unstorable: BTreeSet<RelPath>,
    /// When each file was renamed to its place. The system reports these renames like changes by the user.
    pub(super) put: BTreeMap<RelPath, Time>,
    /// The time of the last change that a power failure may undo.
    pub(super) unsettled: Option<Time>,
}

/// What a step has come to.
pub(super) enum Done {
    Yes,
    /// The disk has something else there than was known: to be looked at.
    Surprise(RelPath),
    /// Its content is not here yet.
    Waits,
    /// Something is to be told first.
    Later,
}

/// Content that other paths can get on this machine.
pub(super) enum Available {
    /// It has just been installed at a path.
    Installed(ContentId),
    /// It was replaced or deleted, and is in the store.
    Stored(ContentId),
}

impl Installer {
    /// Returns true if a path is about to be installed with this content.
    pub(super) fn has_staged(&self, content: ContentId) -> bool {
        self.staged_with(content).is_some()
    }

    /// Returns a path that is about to be installed with this content.
    pub(super) fn staged_with(&self, content: ContentId) -> Option<&RelPath> {
        self.staged.iter().find(|(_, staged)| staged.content == content).map(|(path, _)| path)
    }

    pub(super) fn do_step<F: FileSystem>(&mut self, shared: &mut Shared<F>, step: &Step) -> io::Result<Done> {
        match step {
            Step::Know { path, heads } => {
                if let Some(known) = shared.index.get(path).cloned() {
                    let is = OnDisk { base: heads.clone(), ..known.is };
                    shared.index.put(path.clone(), Known { is, ..known });
                }
                Ok(Done::Yes)
            }
            Step::Touch { path, entry, heads } => {
                if shared.as_known(path)?.is_none() {
                    return Ok(Done::Surprise(path.clone()));
                }
                self.set_attributes(shared, path, entry)?;
                self.have_installed(shared, path, entry, heads, None)?;
                if entry.is_directory() {
                    shared.todo.listings.insert(path.clone()); // it may not have been readable before
                }
                // Somebody may have written it between the two.
                if let Some(known) = shared.index.get(path).cloned() {
                    shared.index.put(path.clone(), Known { is_fresh: true, ..known });
                }
                Ok(Done::Yes)
            }
            Step::Move { from, to, entry, instead_of, heads } => {
                let Some(moved) = shared.as_known(from)? else { return Ok(Done::Surprise(from.clone())) };
                let temp = shared.new_aside();
                self.rename(shared, from, &temp)?;
                if !self.is_what_was_known(shared, &temp, &moved)? {
                    self.rename(shared, &temp, from)?;
                    return Ok(Done::Surprise(from.clone()));
                }
                if moved.is.entry != *entry
                    && let Err(error) = self.set_attributes(shared, &temp, entry)
                {
                    self.rename(shared, &temp, from)?; // it is somebody else's, for one
                    return Err(error);
                }
                shared.index.remove(from);
                let done = self.put_in_place(shared, &temp, to, entry, instead_of.as_ref(), heads);
                if !matches!(done, Ok(Done::Yes)) {
                    self.rename(shared, &temp, from)?;
                    shared.index.put(from.clone(), moved);
                }
                done
            }
            Step::Install { path, entry, instead_of, heads } => {
                let temp = match entry {
                    Entry::File { .. } => {
                        let temp = self.staged[path].temp.clone();
                        if let Some(Entry::File { .. }) = instead_of {
                            shared.disk.copy_unsynchronised(path, &temp);
                        }
                        temp
                    }
                    Entry::Directory { mode } if instead_of.is_none() => {
                        let is_created = self.create_directory(shared, path, *mode)?;
                        return if is_created {
                            self.have_installed(shared, path, entry, heads, None)
                        } else {
                            self.taken(shared, path)
                        };
                    }
                    Entry::Directory { mode } => {
                        let temp = shared.new_temp();
                        shared.disk.make_directory(&temp, *mode)?;
                        temp
                    }
                    Entry::Symlink { target } => {
                        let temp = shared.new_temp();
                        shared.disk.make_symlink(&temp, target)?;
                        temp
                    }
                };
                let done = self.put_in_place(shared, &temp, path, entry, instead_of.as_ref(), heads)?;
                if let Done::Yes = done {
                    self.staged.remove(path);
                } else if !matches!(entry, Entry::File { .. }) {
                    self.remove_unneeded(shared, &temp, entry)?;
                }
                Ok(done)
            }
            Step::Remove { path, was } => self.remove(shared, path, was),
        }
    }

    /// Creates a directory. Returns false if the path is taken.
    fn create_directory<F: FileSystem>(&mut self, shared: &Shared<F>, path: &RelPath, mode: u32) -> io::Result<bool> {
        if !self.unstorable.contains(path) {
            match self.within(shared, path, |disk| disk.make_directory(path, mode)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(false),
                result => result?,
            }
            if shared.disk.find(path)?.is_some() || shared.disk.stat(path).is_err() {
                return Ok(true);
            }
            // The disk has stored the directory under another name. A scan would publish that name as a new, empty directory.
            self.within(shared, path, |disk| disk.remove_directory(path))?;
            self.unstorable.insert(path.clone());
        }
        Err(io::Error::other("this disk cannot store the name of this directory: rename the directory on another peer"))
    }

    /// Gives something that is ready its place, and looks at what was there.
    fn put_in_place<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        temp: &RelPath,
        path: &RelPath,
        entry: &Entry,
        instead_of: Option<&Entry>,
        heads: &[EventId],
    ) -> io::Result<Done> {
        let mut ready = Stamp::of(&shared.disk.stat(temp)?);
        if let Entry::File { mode, .. } = entry
            && *mode != ready.mode
        {
            shared.disk.set_mode(temp, *mode)?;
            ready = Stamp::of(&shared.disk.stat(temp)?);
        }
        let is = OnDisk { entry: entry.clone(), base: heads.to_vec() };
        let known = Known { is, stamp: Some(ready), is_fresh: true, is_unsure: true, is_held: false };
        let ready = Some(ready);
        if instead_of.is_none() {
            return match self.place(shared, temp, path, &known, |it, shared| it.rename(shared, temp, path)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.taken(shared, path),
                Err(error) => Err(error),
                Ok(()) => self.have_installed(shared, path, entry, heads, ready),
            };
        }
        let Some(before) = shared.as_known(path)? else { return Ok(Done::Surprise(path.clone())) };
        let aside = shared.new_aside();
        shared.disk.rename_new(temp, &aside)?;
        if let Err(error) = self.place(shared, &aside, path, &known, |it, shared| it.exchange(shared, &aside, path)) {
            shared.disk.rename_new(&aside, temp)?;
            return Err(error);
        }
        if !self.is_what_was_known(shared, &aside, &before)? && !mutant!("sync_no_look_after_exchange") {
            self.exchange(shared, &aside, path)?;
            shared.index.cancel_placement(&shared.disk)?;
            self.take_back(shared, temp, path, aside, known.is, ready)?;
            return Ok(Done::Surprise(path.clone()));
        }
        self.have_installed(shared, path, entry, heads, ready)?;
        self.staged.remove(path);
        let successor = if let Entry::File { content, .. } = entry { Some(*content) } else { None };
        self.keep_old(shared, path, aside, before, successor);
        Ok(Done::Yes)
    }

    /// Something is at a path that was thought to be free: a new file of the user, or another file if the file system ignores case.
    fn taken<F: FileSystem>(&self, shared: &Shared<F>, path: &RelPath) -> io::Result<Done> {
        if shared.disk.find(path)?.is_none() && shared.disk.stat(path).is_ok() {
            let fold = |name: &[u8]| String::from_utf8_lossy(name).to_lowercase();
            let parent = path.parent().unwrap_or_default();
            let names = shared.disk.list(&parent)?;
            let other =
                names.iter().find(|(name, _)| fold(name) == fold(path.name())).map(|(name, _)| parent.join(name));
            let other = other.and_then(Result::ok).map_or_else(|| "another file".to_owned(), |other| other.to_string());
            return Err(io::Error::other(format!("this disk cannot distinguish its name from {other}")));
        }
        Ok(Done::Surprise(path.clone()))
    }

    /// Does what gives something its place, after the index has it in its file: the user may replace it before the next [`Index::save`].
    ///
    /// [`Index::save`]: super::index::Index::save
    fn place<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        temp: &RelPath,
        path: &RelPath,
        known: &Known,
        act: impl FnOnce(&mut Self, &mut Shared<F>) -> io::Result<()>,
    ) -> io::Result<()> {
        let placement = Placement { temp: temp.clone(), known: known.clone() };
        shared.index.begin_placement(&shared.disk, path, &placement)?;
        let done = act(self, shared);
        if done.is_err() {
            shared.index.cancel_placement(&shared.disk)?;
        }
        done
    }

    /// What had its place for a moment is ready to be put there again, unless somebody has opened it then and writes it: that is kept.
    fn take_back<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        temp: &RelPath,
        path: &RelPath,
        aside: RelPath,
        is: OnDisk,
        ready: Option<Stamp>,
    ) -> io::Result<()> {
        let now = Stamp::of(&shared.disk.stat(&aside)?);
        let is_written = ready.is_some_and(|ready| !ready.is_moved(&now))
            || shared.disk.open(&aside).is_ok_and(|file| shared.disk.has_writer(&file));
        if !is_written || now.is_directory {
            return shared.disk.rename_new(&aside, temp);
        }
        self.staged.remove(path);
        self.keep_old(
            shared,
            path,
            aside,
            Known { is, stamp: ready, is_fresh: false, is_unsure: false, is_held: false },
            None,
        );
        Ok(())
    }

    /// Swaps what is at a path with something aside, in one step where the file system can.
    fn exchange<F: FileSystem>(&mut self, shared: &mut Shared<F>, aside: &RelPath, path: &RelPath) -> io::Result<()> {
        self.put.insert(path.clone(), shared.clock.now);
        match self.within(shared, path, |disk| disk.exchange(aside, path)) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                let out = shared.new_aside();
                self.within(shared, path, |disk| disk.rename_new(path, &out))?;
                if let Err(error) = self.within(shared, path, |disk| disk.rename_new(aside, path)) {
                    self.within(shared, path, |disk| disk.rename_new(&out, path))?;
                    return Err(error);
                }
                shared.disk.rename_new(&out, aside)
            }
            exchanged => exchanged,
        }
    }

    fn remove<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath, was: &Entry) -> io::Result<Done> {
        let Some(before) = shared.as_known(path)? else { return Ok(Done::Surprise(path.clone())) };
        if was.is_directory() {
            return match self.within(shared, path, |disk| disk.remove_directory(path)) {
                Ok(()) => self.have_removed(shared, path),
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                    self.keep_directory(shared, path, before)
                }
                Err(error) => Err(error),
            };
        }
        let temp = shared.new_aside();
        self.rename(shared, path, &temp)?;
        if !self.is_what_was_known(shared, &temp, &before)? {
            self.rename(shared, &temp, path)?;
            return Ok(Done::Surprise(path.clone()));
        }
        self.have_removed(shared, path)?;
        self.keep_old(shared, path, temp, before, None);
        Ok(Done::Yes)
    }

    /// A directory that is deleted elsewhere has something in it that nobody told. If it is news, it is told now, and the directory stays
    /// everywhere. If it is ignored, the directory stays here, and is not told again.
    fn keep_directory<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        before: Known,
    ) -> io::Result<Done> {
        let names = shared.disk.list(path)?;
        let is_news = |(name, stat): &(Box<[u8]>, Stat)| {
            let is_directory = stat.kind == crate::folder::Kind::Directory;
            path.join(name).is_ok_and(|path| !shared.rules.is_ignored(&path, is_directory))
        };
        if names.iter().any(is_news) {
            shared.todo.listings.insert(path.clone()); // it is looked at itself a little later
            return Ok(Done::Later);
        }
        if shared.history.tree().at(path).is_some() {
            return Err(io::Error::other("a peer replaced this directory by a file, but it contains ignored files"));
        }
        let base = shared.history.tree().heads(path);
        shared.index.put(path.clone(), Known { is: OnDisk { base, ..before.is }, ..before });
        let why = "a peer deleted this directory, but it stays here because it contains ignored files";
        shared.notices.push_back(Notice::Skipped { path: path.clone(), why: why.to_owned() });
        Ok(Done::Yes)
    }

    /// Whether this is what was known under its last name: nobody has written it a moment before it was taken away. One that was read right
    /// after a change is read again, for the next change may have had the same time.
    fn is_what_was_known<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        aside: &RelPath,
        known: &Known,
    ) -> io::Result<bool> {
        let now = Stamp::of(&shared.disk.stat(aside)?);
        let is_moved = known.stamp.is_some_and(|stamp| now.is_moved(&stamp));
        match known.is.entry {
            Entry::File { content, size, .. } if is_moved && known.is_fresh => shared.has_content(aside, size, content),
            Entry::File { .. } | Entry::Directory { .. } | Entry::Symlink { .. } => Ok(is_moved),
        }
    }

    /// Something has its place. `ready` is how it looked before: who was quick may have written it since.
    fn have_installed<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        entry: &Entry,
        heads: &[EventId],
        ready: Option<Stamp>,
    ) -> io::Result<Done> {
        let stat = match shared.disk.find(path)? {
            Some(stat) => stat,
            None => {
                // The disk has changed the name, as one that normalises Unicode does. The next scan finds this as a rename.
                shared.todo.listings.extend(path.parent());
                shared.disk.stat(path)?
            }
        };
        let stamp = Stamp::of(&stat);
        let is_fresh = ready.is_some_and(|ready| !ready.is_moved(&stamp)) && !entry.is_directory();
        let is = OnDisk { entry: entry.clone(), base: heads.to_vec() };
        shared.deletes.confirmed.remove(path);
        shared.index.put(path.clone(), Known { is, stamp: Some(stamp), is_fresh, is_unsure: true, is_held: false });
        if is_fresh {
            shared.look_again(path.clone());
        }
        if let Entry::File { content, .. } = entry {
            self.available.push(Available::Installed(*content));
        }
        shared.has_new_rules |= IgnoreRules::are_at(path);
        self.unsettled = Some(shared.clock.now);
        let bytes = if let Entry::File { size, .. } = entry { *size } else { 0 };
        let after = self.heard_ago(shared, path);
        shared.notices.push_back(Notice::Received { path: path.clone(), bytes: Some(bytes), after });
        if let Some(of) = shared.history.tree().at(path).and_then(|node| node.copy_of.clone()) {
            shared.notices.push_back(Notice::Conflict { path: of, copy: path.clone() });
        }
        Ok(Done::Yes)
    }

    fn have_removed<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath) -> io::Result<Done> {
        shared.deletes.record(shared.clock.now, shared.index.files_that_count());
        shared.index.remove(path);
        shared.has_new_rules |= IgnoreRules::are_at(path);
        let after = self.heard_ago(shared, path);
        self.unsettled = Some(shared.clock.now);
        shared.notices.push_back(Notice::Received { path: path.clone(), bytes: None, after });
        Ok(Done::Yes)
    }

    /// How long ago somebody told of it.
    fn heard_ago<F: FileSystem>(&mut self, shared: &mut Shared<F>, path: &RelPath) -> Duration {
        let now = shared.clock.now;
        self.heard.remove(path).map_or(Duration::ZERO, |heard| now.since(heard))
    }

    /// What was replaced or deleted goes to the store, now or when the disk lets it: somebody may need it from there.
    fn keep_old<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        aside: RelPath,
        was: Known,
        successor: Option<ContentId>,
    ) {
        shared.index.record_origin(&shared.history, path, &was);
        self.move_to_store(shared, path, aside, was, successor);
    }

    fn move_to_store<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        path: &RelPath,
        aside: RelPath,
        was: Known,
        successor: Option<ContentId>,
    ) {
        let Entry::File { content, .. } = was.is.entry else {
            if let Err(error) = self.remove_unneeded(shared, &aside, &was.is.entry) {
                shared.trouble(RelPath::private("tmp"), &error); // the next start sweeps it
            }
            return;
        };
        let stamp = was.stamp.expect("it was looked at");
        match shared.store.keep(&shared.disk, &aside, content, successor, (stamp.size, stamp.mtime)) {
            Ok(is_written) => {
                if is_written && !mutant!("sync_no_look_after_exchange") {
                    shared.late.written.insert(content);
                }
                shared.has_to_forget = true;
                self.available.push(Available::Stored(content));
            }
            Err(error) => {
                shared.trouble(RelPath::private("tmp"), &error);
                self.asides.push((aside, path.clone(), was, successor));
            }
        }
    }

    /// Tries again what the disk did not let it do.
    pub(super) fn keep_asides<F: FileSystem>(&mut self, shared: &mut Shared<F>) {
        for (aside, path, was, successor) in std::mem::take(&mut self.asides) {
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
            self.put.insert(to.clone(), shared.clock.now);
        }
        self.within(shared, from, |disk| self.within(shared, to, |_| disk.rename_new(from, to)))
    }

    /// Does something in the directory of a path, which may be closed to its owner.
    fn within<F: FileSystem, T>(
        &self,
        shared: &Shared<F>,
        path: &RelPath,
        act: impl Fn(&F) -> io::Result<T>,
    ) -> io::Result<T> {
        let parent = path.parent().unwrap_or_default();
        // Where the file system ignores case, the path could lead into another directory.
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
