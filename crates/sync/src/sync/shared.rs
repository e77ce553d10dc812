//! What all parts of the engine need: the disk, the clock, and what is known of both sides.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::time::Duration;

use ed25519_dalek::SigningKey;

use super::copies::OwnCopies;
use super::deletes::{Deletes, Verdict};
use super::index::{Index, Known, Stamp, git_of};
use super::late::LateWrites;
use super::log::Log;
use super::notice::{Notice, Trouble};
use super::peer::{Part, Peer};
use super::todo::{Found, Todo, Writer};
use crate::folder::{FileHasher, FileSystem, IgnoreRules, Manifest, Stat, Store};
use crate::merge::{Author, Batch, Change, ContentId, DeviceId, Entry, EventId, History, RelPath, WallTime};
use netbelt_machines::mutant;
use netbelt_machines::protocol::Time;

/// The engine tries again what has failed after this pause. Each further failure doubles the pause.
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// The index is saved when there is nothing else to do, but not more often than this.
pub(super) const SAVE: Duration = Duration::from_millis(200);
/// Up to this number of files are made durable one by one; more of them together with everything else on the file system.
pub(super) const ONE_BY_ONE: usize = 16;
/// If the index cannot be saved, the next attempt follows after this time.
const SAVE_AGAIN: Duration = Duration::from_secs(5);

/// How much of the history stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// For so long after it was replaced or deleted.
    pub age: Duration,
    /// So many bytes at the most, the latest first.
    pub bytes: u64,
}

/// What time it is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// For what is due.
    pub now: Time,
    /// For what is told to others.
    pub wall: WallTime,
}

/// What is known of the last run if it did not end in order.
#[derive(Default)]
pub(super) struct Recovery {
    /// Paths where the disk may have something that an earlier run installed, with the versions that it had before, if they are known.
    pub(super) old_paths: BTreeMap<RelPath, Vec<EventId>>,
    /// Paths that could not be read since a power failure. The index has forgotten them.
    pub(super) unread: BTreeSet<RelPath>,
    /// Paths where the user's version may not be based on the version that is known.
    pub(super) are_apart: BTreeSet<RelPath>,
}

/// What all parts of the engine need. The parts use each other only through it, or through the engine.
pub(super) struct Shared<F: FileSystem> {
    pub(super) disk: F,
    pub(super) clock: Clock,
    pub(super) key: SigningKey,
    pub(super) author: Author,
    /// All events, and the tree of files that follows from them.
    pub(super) history: History,
    pub(super) log: Log<F>,
    /// What the disk has.
    pub(super) index: Index<F>,
    /// Old versions.
    pub(super) store: Store,
    pub(super) rules: IgnoreRules,
    pub(super) buffer: Vec<u8>,
    /// Paths that cannot be synchronised now.
    pub(super) troubles: BTreeMap<RelPath, Trouble>,
    pub(super) notices: VecDeque<Notice>,
    pub(super) todo: Todo,
    pub(super) deletes: Deletes,
    /// How long old versions stay.
    pub(super) keep: Keep,
    /// Bytes of files that peers have deleted since the last cleaning.
    pub(super) removed: u64,
    pub(super) recovery: Recovery,
    /// The disk was full, so old versions must make room.
    pub(super) needs_room: bool,
    /// Old versions are not removed for this reason before this time.
    pub(super) room_at: Time,
    pub(super) late: LateWrites,
    pub(super) copies: OwnCopies,
    pub(super) has_new_rules: bool,
    /// The store may have content that must be deleted everywhere.
    pub(super) has_to_forget: bool,
    /// When the index is saved.
    pub(super) save_at: Time,
    /// The next incarnation of `author`, for when a copy of this directory has used the present one.
    pub(super) next_life: u64,
    /// Connected peers, with the messages that wait for them.
    pub(super) peers: BTreeMap<DeviceId, Peer>,
    /// The last run did not end in order, and the first scan after it is not complete.
    pub(super) recovers: bool,
    /// The machine may have lost its power since the last run, so files may lack what was written last.
    pub(super) lost_power: bool,
    /// The directory was copied, or restored from a backup, and not everything has been looked at since. Files may be missing.
    pub(super) is_copy: bool,
    pub(super) next_temp: u64,
}

impl<F: FileSystem> Shared<F> {
    /// Records that something cannot be done at a path now. The user is told once, and the engine tries again later.
    pub(super) fn trouble(&mut self, path: RelPath, why: &io::Error) {
        // Only the system knows that the disk is full. If a file is too large for it, old versions would not help.
        let is_full = matches!(why.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        self.needs_room |= is_full && (why.raw_os_error().is_some() || self.copies.take_space());
        match why.kind() {
            io::ErrorKind::CrossesDevices => {
                self.trouble_because(path, "sync-peer writes no changes into a file system that is mounted here");
            }
            _ => self.trouble_because(path, why.to_string()),
        }
    }

    /// Like [`Self::trouble`], with a reason that is no error of the disk.
    pub(super) fn trouble_because(&mut self, path: RelPath, why: impl Into<String>) {
        let (now, why) = (self.clock.now, why.into());
        let before = self.troubles.get(&path);
        if before.is_none_or(|before| before.why != why) {
            self.notices.push_back(Notice::Skipped { path: path.clone(), why: why.clone() });
        }
        let (pause, again_at) = match before {
            None => (SHORTEST_PAUSE, now + SHORTEST_PAUSE),
            // The next attempt is still to come, so there is nothing new.
            Some(before) if !before.is_tried => (before.pause, before.again_at),
            Some(before) => {
                let pause = (2 * before.pause).min(LONGEST_PAUSE);
                (pause, now + pause)
            }
        };
        self.troubles.insert(path, Trouble { why, pause, again_at, is_tried: false });
    }

    /// Returns an unused path for a file or directory that is being prepared.
    pub(super) fn new_temp(&mut self) -> RelPath {
        self.next_temp += 1;
        RelPath::private(&format!("tmp/{}", self.next_temp))
    }

    /// Returns an unused path for something that a user had, until it is in the store. After a kill, the next start rescues what it finds there.
    pub(super) fn new_aside(&mut self) -> RelPath {
        self.next_temp += 1;
        RelPath::private(&format!("tmp/x{}", self.next_temp))
    }

    /// Reads a whole file. Returns `None` if the file does not have this size.
    pub(super) fn read_manifest(&mut self, path: &RelPath, size: u64) -> io::Result<Option<Manifest>> {
        let (file, mut hasher) = (self.disk.open(path)?, FileHasher::new(size, &Manifest::default()));
        while hasher.work(&self.disk, &file, &mut self.buffer)? {}
        Ok(hasher.finish())
    }

    /// Returns true if the file has this content. Reads the whole file.
    pub(super) fn has_content(&mut self, path: &RelPath, size: u64, content: ContentId) -> io::Result<bool> {
        Ok(self.read_manifest(path, size)?.is_some_and(|manifest| manifest.content() == content))
    }

    /// Returns the path and all known paths below it.
    pub(super) fn with_all_below(&self, path: &RelPath) -> Vec<RelPath> {
        let below = self.index.range(path).map(|(path, _)| path.clone());
        [path.clone()].into_iter().chain(below).collect()
    }

    /// Returns what the index has for a path, if the disk still has the same.
    pub(super) fn as_known(&self, path: &RelPath) -> io::Result<Option<Known>> {
        let Some(known) = self.index.get(path) else { return Ok(None) };
        let stat = self.disk.find(path)?.map(|stat| Stamp::of(&stat));
        let is_same = match (&known.is.entry, stat, known.stamp) {
            (Entry::Directory { .. }, Some(now), Some(_)) => now.is_directory,
            (Entry::File { .. } | Entry::Symlink { .. }, now, seen) => now.is_some() && now == seen,
            (Entry::Directory { .. }, _, _) => false,
        };
        Ok(is_same.then(|| known.clone()))
    }

    /// Returns true if the tree has this content at the path, and the disk does not.
    pub(super) fn lacks_content(&self, path: &RelPath, content: ContentId) -> bool {
        let has_it = |entry: &Entry| matches!(entry, Entry::File { content: other, .. } if *other == content);
        self.history.tree().at(path).is_some_and(|node| has_it(&node.entry))
            && !self.index.get(path).is_some_and(|known| has_it(&known.is.entry))
    }

    /// Returns true if the directory is on another file system than before, and all of its files are missing: a disk is not mounted, or another
    /// one is mounted over it. The device number alone is no proof, because it can change with each start of the system.
    pub(super) fn lacks_disk(&self, directory: &RelPath) -> bool {
        let Some(before) = self.index.get(directory).and_then(|known| known.stamp) else { return false };
        let Ok(now) = self.disk.stat(directory) else { return false };
        if now.device == before.device {
            return false;
        }
        let is_in_it = |(path, _): &(&RelPath, &Known)| path.parent().as_ref() == Some(directory);
        let is_same = |(path, known): (&RelPath, &Known)| {
            let is_it = |stat: Stat| now.inode == before.inode || known.stamp.is_some_and(|it| it.inode == stat.inode);
            self.disk.find(path).is_ok_and(|stat| stat.is_some_and(is_it))
        };
        let is_missing = |(path, _): (&RelPath, &Known)| !matches!(self.disk.find(path), Ok(Some(_)));
        // The user may have copied everything to a new disk.
        let known = || self.index.range(directory).filter(is_in_it);
        known().any(is_missing) && !known().any(is_same)
    }

    /// Returns true if the tree still contains this version, at its path or in a conflict copy.
    pub(super) fn stands_beside(&self, known: &Known) -> bool {
        known.is.base.iter().any(|event| self.history.counts(event))
    }

    /// Appends changes to the log, as events that no peer knows yet. The inner error means that the disk is full, and that the log is unchanged.
    pub(super) fn write_events(&mut self, mut changes: Vec<Change>) -> io::Result<Result<Vec<Batch>, io::Error>> {
        let (before, mut after, mut batches) = (self.log.batches(), self.history.tip(self.author), Vec::new());
        if mutant!("sync_sequence_used_twice") {
            let tip = after.and_then(|(_, tip)| self.history.get(&tip));
            after = tip.and_then(|tip| Some((tip.seq - 1, tip.prev?)));
        }
        while !changes.is_empty() {
            let rest = changes.split_off(Batch::fits(&changes));
            let (batch, text) = Batch::write(&self.key, self.author, after, self.clock.wall, changes);
            if let Err(error) = self.log.append(&self.disk, &text) {
                self.log.take_back(&self.disk, before)?;
                return Ok(Err(error));
            }
            after = batch.events.last().map(|event| (event.seq, event.id));
            batches.push(batch);
            changes = rest;
        }
        Ok(Ok(batches))
    }

    /// Returns true if this content is in a file or in the store.
    pub(super) fn is_here(&self, content: ContentId, size: u64) -> io::Result<bool> {
        // The index may still have files whose deletion is not published yet.
        let is_there = |path| matches!(self.disk.find(path), Ok(Some(_)));
        Ok(size == 0
            || self.index.with_content(content).any(is_there)
            || self.store.has_content(&self.disk, content)?)
    }

    /// Copies a part of a file into a hole of another file. Holes stay holes.
    pub(super) fn copy_data(&self, from: &F::File, range: Range<u64>, to: &F::File, offset: u64) -> io::Result<()> {
        let mut at = range.start;
        while let Some(data) = self.disk.next_data(from, at)?.filter(|data| data.start < range.end) {
            let data = data.start.max(at)..data.end.min(range.end);
            at = data.end;
            let offset = offset + (data.start - range.start);
            self.disk.copy(from, data, to, offset)?;
        }
        Ok(())
    }

    /// Looks at a path again.
    pub(super) fn look_again(&mut self, path: RelPath) {
        self.todo.look_again(self.clock.now, path);
    }

    /// Looks at a path that a program may be writing, unless that is due already: otherwise, each attempt to copy the file would begin the look
    /// anew, and it would never end.
    pub(super) fn touch(&mut self, path: RelPath) {
        if !self.todo.looks.contains_key(&path) {
            self.todo.hear(self.clock.now, path, Writer::MayWrite);
        }
    }

    /// Looks at a path when something else has happened, which takes a while.
    pub(super) fn look_soon(&mut self, path: RelPath) {
        self.todo.look_soon(self.clock.now, path);
    }

    /// Returns true if the disk may lack what was written last: the machine lost its power, and not everything has been looked at since.
    pub(super) const fn may_have_lost(&self) -> bool {
        self.recovers && self.lost_power
    }

    /// The number of log events whose changes are in the index. Unknown after a power failure, until everything has been looked at.
    pub(super) fn noted(&self) -> Option<usize> {
        (!self.may_have_lost()).then(|| self.history.count())
    }

    /// Sends a new batch to all peers except the one from which it came.
    pub(super) fn announce(&mut self, number: usize, from: Option<DeviceId>, contents: &[ContentId]) {
        for (_, peer) in self.peers.iter_mut().filter(|(id, peer)| Some(**id) != from && peer.has_told) {
            peer.parts.push_back(Part::Batch { number, contents: contents.to_vec(), is_old: false });
        }
    }

    /// Makes all files durable, and records this in the index.
    pub(super) fn settle(&mut self) -> io::Result<()> {
        self.disk.sync_all()?;
        while !self.index.settle_some() {
            self.save_index();
        }
        Ok(())
    }

    pub(super) fn save_index_if_due(&mut self) {
        if self.clock.now >= self.save_at && self.index.has_news() {
            self.save_index();
        }
    }

    pub(super) fn save_index(&mut self) {
        self.save_at = self.clock.now + SAVE;
        if let Err(error) = self.index.save(&self.disk, self.noted(), false) {
            self.save_at = self.clock.now + SAVE_AGAIN;
            self.trouble(RelPath::private("index"), &error);
        }
    }

    /// Tells what the disk is to have: it follows. When there is no room, nothing has happened: that is the inner error.
    pub(super) fn tell(&mut self, changes: Vec<Change>) -> io::Result<io::Result<()>> {
        // These events say what the disk will have. Should this life end now, the next one is not to think that it had that.
        if let Err(error) = self.index.save(&self.disk, self.noted().and(Some(usize::MAX)), false) {
            return Ok(Err(error));
        }
        let before = self.log.batches();
        let batches = match self.write_events(changes)? {
            Ok(batches) => batches,
            Err(error) => {
                self.save_index();
                return Ok(Err(error));
            }
        };
        self.log.sync(&self.disk)?;
        for (number, batch) in (before..).zip(batches) {
            self.history.add(batch).expect("it comes after all that is known");
            self.announce(number, None, &[]);
        }
        self.save_index();
        Ok(Ok(()))
    }

    /// Publishes that these paths are gone, with everything below them. Returns false if the deletion is held.
    pub(super) fn delete(&mut self, gone: BTreeSet<RelPath>) -> bool {
        if gone.is_empty() {
            return true;
        }
        let moved: BTreeSet<_> = self.todo.found.values().filter_map(|found| found.from.as_ref()).collect();
        let is_file = |path: &RelPath| {
            self.index.get(path).is_some_and(|known| matches!(known.is.entry, Entry::File { .. }))
                && !moved.contains(path)
        };
        // Its objects are gone, and git is there: it has packed them.
        let is_packed = |path: &RelPath| {
            let head = git_of(path).and_then(|git| git.join(b"HEAD").ok());
            head.is_some_and(|head| matches!(self.disk.find(&head), Ok(Some(_))))
        };
        let told = self.todo.found.iter().filter(|(path, found)| found.entry.is_none() && is_file(path));
        let told = told.filter(|(path, _)| git_of(path).is_none()).count();
        let files = gone.iter().filter(|path| is_file(path) && !is_packed(path)).cloned().collect();
        if self.judge_deletion(&files, self.index.files_that_count() - told) == Verdict::Hold {
            self.deletes.held.extend(gone);
            return false;
        }
        self.deletes.record(self.clock.now, self.index.files_that_count());
        for path in gone {
            self.deletes.held.remove(&path); // it may have been, until now
            self.todo.found.insert(path, Found { entry: None, stamp: None, is_fresh: false, from: None });
        }
        true
    }

    /// Asks the guard whether these files may be deleted, here or on the peers. If not, the index remembers that, and the user is asked.
    pub(super) fn judge_deletion(&mut self, gone: &BTreeSet<RelPath>, files: usize) -> Verdict {
        let was_held = gone.iter().any(|path| self.index.get(path).is_some_and(|known| known.is_held));
        let verdict = self.deletes.judge(self.clock.now, gone, files, was_held);
        if verdict == Verdict::Hold {
            for path in gone {
                if let Some(known) = self.index.get(path).cloned() {
                    self.index.put(path.clone(), Known { is_held: true, ..known });
                }
            }
            self.notices.push_back(Notice::Doubtful { files: gone.len(), of: files });
        }
        verdict
    }

    /// Judges all held deletions again, and together, because a part of them may be few enough to pass.
    pub(super) fn judge_held_again(&mut self) {
        for path in std::mem::take(&mut self.deletes.held) {
            self.look_again(path.clone());
            self.todo.wanted.insert(path);
        }
    }
}
