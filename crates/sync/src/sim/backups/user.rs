//! The user of the source, who changes files between two runs, and between two disk calls of a run.

use std::collections::BTreeMap;
use std::io;

use super::dice::Dice;
use super::promises::Journal;
use super::snapshot::{Data, Snapshot, user_files};
use crate::folder::attributes::{Attributes, Blob};
use crate::folder::{BackupDisk, FileSystem, WHOLE};
use crate::merge::RelPath;
use crate::sim::disk::SimDisk;
use crate::sim::net::path;

const SIZES: [usize; 12] = [0, 50, 50, 50, 50, 50, 50, 5000, 5000, WHOLE as usize, WHOLE as usize + 1, 300_000];
const DATABASE_BYTES: usize = 300_000;
/// The name of a file while it is saved. A run never sees it.
const SAVING: &[u8] = b"saving";

pub(super) struct User {
    disk: SimDisk,
    dice: Dice,
    last_name: usize,
    /// The old and the new path of the last rename.
    last_move: Option<(RelPath, RelPath)>,
    /// The paths that were changed last, whose transfers are most probably pending.
    recent: Vec<RelPath>,
    /// The present state of the disk.
    pub(super) files: Snapshot,
    pub(super) journal: Journal,
    /// The actions that the trace does not have yet.
    pub(super) actions: Vec<String>,
}

impl User {
    pub(super) fn new(disk: SimDisk, dice: Dice) -> Self {
        let files = user_files(&disk);
        let journal = Journal::default();
        Self { disk, dice, last_name: 0, last_move: None, recent: Vec::new(), files, journal, actions: Vec::new() }
    }

    /// Makes one random change, unless the disk refuses it.
    pub(super) fn work(&mut self) {
        let done = self.change_anything();
        self.conclude(done);
    }

    pub(super) fn create_file(&mut self) {
        let at = self.new_path();
        let done = self.create(&at);
        self.conclude(done);
    }

    /// Mostly changes a small part of one large file, so that its old versions depend on their successors.
    pub(super) fn update_database(&mut self) {
        let at = path("database");
        let mut bytes = self.disk.contents(&at);
        if bytes.len() < DATABASE_BYTES || self.dice.one_in(4) {
            bytes = self.dice.bytes(DATABASE_BYTES);
        }
        let offset = self.dice.below(bytes.len());
        bytes[offset] ^= 1;
        if self.files.get(&at).is_none_or(|item| item.digest().is_some()) && !self.dice.one_in(3) {
            let done = self.save(&at, &bytes).map(|()| format!("saves {at} with a change at {offset}"));
            self.conclude(done);
        }
    }

    pub(super) fn remove_directory(&mut self, at: &RelPath) {
        let done = self.remove(at);
        self.conclude(done);
    }

    /// Renames each entry whose name differs from another only in case.
    pub(super) fn end_collisions(&mut self) {
        while let Some(at) = self.collision() {
            let to = self.new_name_in(&at.parent().unwrap_or_default());
            let done = self.rename(&at, &to);
            self.conclude(done);
        }
    }

    /// Returns a path that a disk cannot store beside another if it ignores case.
    pub(super) fn collision(&self) -> Option<RelPath> {
        let collides = |at: &&RelPath| !at.is_root() && self.files.contains_key(&with_other_case(at));
        self.files.keys().find(collides).cloned()
    }

    fn conclude(&mut self, done: io::Result<String>) {
        self.actions.push(done.unwrap_or_else(|error| format!("fails: {error}")));
        // A power failure must not take the user's changes back.
        self.disk.settle();
        let files = user_files(&self.disk);
        self.journal.record(&self.files, &files);
        self.files = files;
    }

    fn paths(&self, is_wanted: impl Fn(Data) -> bool) -> Vec<RelPath> {
        self.files.iter().filter(|(at, item)| !at.is_root() && is_wanted(item.data)).map(|(at, _)| at.clone()).collect()
    }

    fn new_name_in(&mut self, directory: &RelPath) -> RelPath {
        self.last_name += 1;
        // The letter varies the place in the order of names.
        let name = format!("{}{}", self.dice.one_of(['a', 'm', 'z']), self.last_name);
        directory.join(name.as_bytes()).expect("the path is short")
    }

    /// Returns an unused path, sometimes in a directory that it has just created.
    fn new_path(&mut self) -> RelPath {
        let mut directories = self.paths(|data| data == Data::Directory);
        directories.push(RelPath::root());
        let mut directory = self.dice.any(&directories).unwrap_or_default();
        if self.dice.one_in(if directories.len() < 4 { 2 } else { 6 }) {
            let new = self.new_name_in(&directory);
            if self.write_into(&new, || self.disk.make_directory(&new, 0o755)).is_ok() {
                directory = new;
            }
        }
        self.new_name_in(&directory)
    }

    fn write_into(&self, at: &RelPath, act: impl Fn() -> io::Result<()>) -> io::Result<()> {
        self.disk.write_into(&at.parent().unwrap_or_default(), act)
    }

    fn any_file(&mut self) -> Option<RelPath> {
        let all = self.paths(|data| matches!(data, Data::File(_)));
        let recent = Vec::from_iter(self.recent.iter().rev().take(3).filter(|at| all.contains(at)).cloned());
        let large = self.paths(|data| matches!(data, Data::File(digest) if digest.size as u64 > WHOLE));
        let preferred = [&all, &all, &recent, &large][self.dice.below(4)];
        self.dice.any(preferred).or_else(|| self.dice.any(&all))
    }

    fn change_anything(&mut self) -> io::Result<String> {
        // A path that moves back and forth escapes the most walks.
        if let Some((from, to)) = self.last_move.clone()
            && self.dice.one_in(6)
            && self.files.contains_key(&to)
            && !self.files.contains_key(&from)
        {
            return self.rename(&to, &from);
        }
        let directories = self.paths(|data| data == Data::Directory);
        match (self.dice.below(10), self.any_file(), self.dice.any(&directories)) {
            (0..4, Some(file), _) => self.edit(&file),
            (4..7, Some(file), _) => self.change_names(&file),
            (7 | 8, _, Some(directory)) => self.change_directory(&directory),
            _ => self.change_other_kinds(),
        }
    }

    fn change_other_kinds(&mut self) -> io::Result<String> {
        let others = self.paths(|data| matches!(data, Data::Symlink(_) | Data::Special));
        let at = self.new_path();
        match (self.dice.below(4), self.dice.any(&others)) {
            (0, Some(other)) => self.change_kind(&other),
            (1, Some(other)) => self.rename(&other, &at),
            _ => self.create_any_kind(&at),
        }
    }

    fn create(&mut self, at: &RelPath) -> io::Result<String> {
        let size = self.dice.one_of(SIZES);
        let mut bytes = self.dice.bytes(size);
        if size as u64 > WHOLE && self.dice.one_in(4) {
            bytes[size / 4..size / 4 * 3].fill(0); // a hole
        }
        self.save(at, &bytes)?;
        Ok(format!("creates {at} with {size} bytes"))
    }

    fn create_any_kind(&mut self, at: &RelPath) -> io::Result<String> {
        match self.dice.below(6) {
            0 => {
                let target = format!("target {}", self.dice.below(1000));
                self.write_into(at, || self.disk.make_symlink(at, target.as_bytes()))?;
                Ok(format!("creates the symbolic link {at}"))
            }
            1 => self.write_into(at, || self.disk.make_fifo(at)).map(|()| format!("creates the FIFO {at}")),
            2 | 3 => {
                self.write_into(at, || self.disk.make_directory(at, 0o755))?;
                let inside = self.new_name_in(at);
                if self.dice.one_in(4) { Ok(format!("creates the directory {at}")) } else { self.create(&inside) }
            }
            _ => self.create(at),
        }
    }

    /// Writes a new file, and renames it to `at`.
    fn save(&mut self, at: &RelPath, bytes: &[u8]) -> io::Result<()> {
        let beside = at.parent().unwrap_or_default().join(SAVING).map_err(io::Error::other)?;
        self.recent.push(at.clone());
        self.write_into(at, || {
            self.disk.write_at(&self.disk.create(&beside)?, bytes, 0)?;
            self.disk.set_mode(&beside, 0o644)?;
            self.disk.rename_over(&beside, at)
        })
    }

    fn edit(&mut self, at: &RelPath) -> io::Result<String> {
        self.recent.push(at.clone());
        let file = self.disk.open(at)?;
        let before = self.disk.stat(at)?;
        let mut bytes = self.disk.contents(at);
        let patch = self.dice.bytes(20);
        let offset = self.dice.below(bytes.len().saturating_sub(patch.len()) + 1);
        match self.dice.below(10) {
            0 | 1 => {
                bytes.splice(offset..offset, patch);
                self.save(at, &bytes)?;
                Ok(format!("saves {at} with an insertion at {offset}"))
            }
            2 | 3 => self.disk.write_at(&file, &patch, offset as u64).map(|()| format!("edits {at} at {offset}")),
            // Tag editors and encrypted containers keep the size and the date.
            4 => {
                self.disk.write_at(&file, &patch, offset as u64)?;
                self.disk.set_mtime(at, before.mtime)?;
                Ok(format!("edits {at} at {offset}, and keeps its date"))
            }
            5 | 6 => {
                let len = self.dice.one_of([20, 20, 70_000]);
                self.disk.write_at(&file, &self.dice.bytes(len), before.size)?;
                Ok(format!("appends {len} bytes to {at}"))
            }
            7 => self.disk.set_len(&file, offset as u64).map(|()| format!("truncates {at} to {offset} bytes")),
            8 => {
                let mode = self.dice.one_of([0o644, 0o600, 0o444, 0o755]);
                self.disk.set_mode(at, mode).map(|()| format!("sets the mode of {at} to {mode:o}"))
            }
            _ => self.change_owners(at),
        }
    }

    fn change_owners(&mut self, at: &RelPath) -> io::Result<String> {
        let extended = BTreeMap::from([(Blob(b"user.tag".to_vec()), Blob(self.dice.bytes(2)))]);
        let user = self.dice.below(3) as u32;
        self.disk.set_owners(at, Attributes { user, group: 7, extended, ..Attributes::default() })?;
        Ok(format!("changes the attributes of {at}"))
    }

    fn rename(&mut self, from: &RelPath, to: &RelPath) -> io::Result<String> {
        self.write_into(from, || self.write_into(to, || self.disk.rename_over(from, to)))?;
        self.recent.push(to.clone());
        self.last_move = Some((from.clone(), to.clone()));
        Ok(format!("renames {from} to {to}"))
    }

    fn swap(&self, a: &RelPath, b: &RelPath) -> io::Result<String> {
        self.disk.exchange(a, b).map(|()| format!("swaps {a} and {b}"))
    }

    fn change_names(&mut self, at: &RelPath) -> io::Result<String> {
        let to = self.new_path();
        let other = self.any_file().unwrap_or_else(|| at.clone());
        match self.dice.below(14) {
            0..3 => self.rename(at, &to),
            3 => self.rename(at, &other),
            4 => self.swap(at, &other),
            5 | 6 => Ok(format!("{}, and {}", self.rename(at, &to)?, self.create(at)?)),
            7 => self.write_into(&to, || self.disk.hard_link(at, &to)).map(|()| format!("links {at} to {to}")),
            8 => self.save(&to, &self.disk.contents(at)).map(|()| format!("copies {at} to {to}")),
            9 => self.change_case(at),
            10 => self.change_kind(at),
            _ => self.remove(at),
        }
    }

    fn change_case(&mut self, at: &RelPath) -> io::Result<String> {
        let other = with_other_case(at);
        if self.dice.one_in(3) && !self.files.contains_key(&other) {
            self.create_any_kind(&other)
        } else {
            self.rename(at, &other)
        }
    }

    fn change_kind(&mut self, at: &RelPath) -> io::Result<String> {
        Ok(format!("{}, and {}", self.remove(at)?, self.create_any_kind(at)?))
    }

    fn change_directory(&mut self, at: &RelPath) -> io::Result<String> {
        let to = self.new_path();
        match self.dice.below(12) {
            0..4 => self.rename(at, &to),
            4 => Ok(format!("{}, and {}", self.rename(at, &to)?, self.create_any_kind(at)?)),
            5 => {
                let other = self.dice.any(&self.paths(|_| true)).unwrap_or(to);
                self.swap(at, &other)
            }
            6 | 7 => {
                let mode = self.dice.one_of([0o755, 0o700, 0o555]);
                self.disk.set_mode(at, mode).map(|()| format!("sets the mode of {at} to {mode:o}"))
            }
            8 => self.change_owners(at),
            9 => self.change_case(at),
            10 => self.change_kind(at),
            _ => self.remove(at),
        }
    }

    fn remove(&self, top: &RelPath) -> io::Result<String> {
        remove_all(&self.disk, top).map(|()| format!("removes {top}"))
    }
}

/// Removes a path with all below it, also from read-only directories.
pub(super) fn remove_all(disk: &SimDisk, top: &RelPath) -> io::Result<()> {
    let parent = top.parent().unwrap_or_default();
    let Ok(names) = disk.names(top) else { return disk.write_into(&parent, || disk.remove_file(top)) };
    for name in names {
        remove_all(disk, &top.with_suffix(&[b"/", &*name].concat()))?;
    }
    disk.write_into(&parent, || disk.remove_directory(top))
}

/// Changes the case of the first letter of the last name.
fn with_other_case(at: &RelPath) -> RelPath {
    let mut bytes = at.as_bytes().to_vec();
    bytes[at.as_bytes().len() - at.name().len()] ^= b'a' ^ b'A';
    path(&String::from_utf8_lossy(&bytes))
}
