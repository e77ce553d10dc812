//! The user of the folder in [nights](super::nights), and what a run must have of that user's files.

use std::collections::{BTreeMap, BTreeSet};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, path, text_of};

/// The content at each path.
pub(super) type Files = BTreeMap<String, String>;

/// The content of a directory, as in [`Net::tree`].
pub(super) const DIRECTORY: &str = "/";
/// A scan lists them in this order, so a move from the last to the first can escape it.
const TOPS: [&str; 3] = ["a", "m", "z"];
const SIZES: [usize; 4] = [50, 50, 5000, 70_000];
const LOG: &str = "m/log";
const NO_FAULT: &str = "the disk has no fault";

pub(super) struct User {
    rng: ChaCha8Rng,
    last_name: usize,
    /// The old and the new path of the last rename.
    last_move: Option<(RelPath, RelPath)>,
    /// For each content, the first content of its file. It identifies the file under any name.
    identities: BTreeMap<String, String>,
    /// The identities of the files that were changed or moved last, whose transfers are most probably pending.
    recent: Vec<String>,
    /// True if a program appends to a log during this run.
    has_logger: bool,
    /// The files that were changed or moved during this run.
    touched: BTreeSet<String>,
    deleted: BTreeSet<String>,
    /// Those whose name another file has taken.
    rotated: BTreeSet<String>,
    /// Those that a save has given a new inode.
    saved: BTreeSet<String>,
    /// Number of renames and deletions during this run.
    departures: usize,
    /// The paths that have existed at some time during this run.
    existed: BTreeSet<String>,
}

impl User {
    pub(super) fn new(seed: u64) -> Self {
        let (identities, recent, touched, deleted, rotated, saved) = Default::default();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Self {
            rng,
            last_name: 0,
            last_move: None,
            identities,
            recent,
            has_logger: false,
            touched,
            deleted,
            rotated,
            saved,
            departures: 0,
            existed: BTreeSet::new(),
        }
    }

    fn files(net: &Net) -> Files {
        net.tree(0).into_iter().filter(|(_, text)| text != DIRECTORY).collect()
    }

    /// Returns the files at the start of the run.
    pub(super) fn begin_run(&mut self, net: &Net) -> Files {
        (self.touched, self.deleted, self.rotated, self.saved, self.departures) = Default::default();
        self.existed = net.tree(0).into_keys().collect();
        self.has_logger = self.below(3) > 0;
        Self::files(net)
    }

    fn below(&mut self, end: usize) -> usize {
        self.rng.next_u32() as usize % end
    }

    fn bytes(&mut self, size: usize) -> Vec<u8> {
        let mut bytes = vec![0; size];
        self.rng.fill_bytes(&mut bytes);
        for byte in bytes.iter_mut().take(100) {
            *byte = b'a' + *byte % 26;
        } // a short content is printed
        bytes
    }

    fn new_path(&mut self, directory: &str) -> RelPath {
        self.last_name += 1;
        path(&format!("{directory}/{}", self.last_name))
    }

    fn directories(net: &Net) -> Vec<String> {
        net.tree(0).into_iter().filter(|(at, text)| text == DIRECTORY && at.contains('/')).map(|(at, _)| at).collect()
    }

    fn any_directory(&mut self, net: &mut Net) -> String {
        let top = TOPS[self.below(TOPS.len())];
        let all = Self::directories(net);
        if net.kind(0, &path(top)).is_none() {
            net.peers[0].disk.editor().make_directory(&path(top), 0o755).expect(NO_FAULT);
        }
        if all.is_empty() || self.below(2) == 0 { top.to_owned() } else { all[self.below(all.len())].clone() }
    }

    pub(super) fn create(&mut self, net: &mut Net) {
        let mut directory = self.any_directory(net);
        if self.below(3) == 0 && TOPS.contains(&&*directory) {
            directory = self.new_path(&directory).to_string();
        }
        let at = self.new_path(&directory);
        self.create_at(net, &at);
    }

    fn create_at(&mut self, net: &mut Net, at: &RelPath) {
        let size = SIZES[self.below(SIZES.len())];
        self.create_with_size(net, at, size);
    }

    /// Adds a file as a recorder does.
    pub(super) fn record(&mut self, net: &mut Net, size: usize) {
        let at = self.new_path("recordings");
        self.create_with_size(net, &at, size);
        self.existed.extend(at.ancestors().chain([at.clone()]).map(|path| path.to_string()));
    }

    fn create_with_size(&mut self, net: &mut Net, at: &RelPath, size: usize) {
        let bytes = self.bytes(size);
        net.save_bytes(0, at, &bytes).expect(NO_FAULT);
        self.identities.insert(text_of(&bytes), text_of(&bytes));
        self.recent.push(text_of(&bytes));
    }

    /// Applies `change` to the file `at`, which keeps its identity.
    fn edit(&mut self, net: &mut Net, at: &RelPath, change: impl FnOnce(&mut Net, &[u8])) {
        let before = net.peers[0].disk.contents(at);
        let identity = self.identities[&text_of(&before)].clone();
        change(net, &self.bytes(before.len()));
        self.identities.insert(text_of(&net.peers[0].disk.contents(at)), identity.clone());
        self.recent.push(identity.clone());
        self.touched.insert(identity);
    }

    pub(super) fn write_logs(&mut self, net: &mut Net) {
        let log = path(LOG);
        if self.has_logger && net.kind(0, &log).is_none() {
            net.save_bytes(0, &log, b"log").expect(NO_FAULT);
            self.existed.extend(net.tree(0).into_keys());
            self.identities.insert("log".to_owned(), "log".to_owned());
        } else if self.has_logger {
            self.edit(net, &log, |net, old| net.write_bytes(0, &log, b".", old.len() as u64).expect(NO_FAULT));
        }
    }

    /// Returns the identities of the files at and below `top`, which is about to be moved or deleted.
    fn depart(&mut self, net: &Net, top: &RelPath) -> Vec<String> {
        self.departures += 1;
        net.peers[0].tree(top).values().filter_map(|(text, _)| self.identities.get(text).cloned()).collect()
    }

    fn rename(&mut self, net: &mut Net, from: &RelPath, directory: &str) {
        let to = self.new_path(directory);
        self.rename_to(net, from, to);
    }

    fn rename_to(&mut self, net: &mut Net, from: &RelPath, to: RelPath) {
        let moved = self.depart(net, from);
        self.recent.extend(moved.first().cloned());
        self.touched.extend(moved);
        net.rename_over(0, from, &to).expect(NO_FAULT);
        self.last_move = Some((from.clone(), to));
    }

    pub(super) fn work(&mut self, net: &mut Net) {
        self.change_anything(net);
        self.existed.extend(net.tree(0).into_keys());
    }

    fn change_anything(&mut self, net: &mut Net) {
        // A path that keeps moving back and forth uses up the searches.
        let exists = |at: &RelPath| net.kind(0, at).is_some();
        let can_return =
            |(from, to): &(RelPath, RelPath)| exists(to) && !exists(from) && from.parent().iter().all(exists);
        if let Some((from, to)) = self.last_move.clone().filter(can_return)
            && (self.departures > 2 || self.below(4) == 0)
        {
            return self.rename_to(net, &to, from);
        }
        let mut files = Self::files(net);
        files.remove(LOG);
        self.recent.retain(|file| file != "log");
        let is_recent = |text: &String| self.recent.iter().rev().take(3).any(|file| *file == self.identities[text]);
        let recent = Vec::from_iter(files.iter().filter(|(_, text)| is_recent(text)).map(|(at, _)| at.clone()));
        let files = if recent.is_empty() || self.below(2) == 0 { files.into_keys().collect() } else { recent };
        if files.is_empty() {
            return self.create(net);
        }
        let at = path(&files[self.below(files.len())]);
        let directory = self.any_directory(net);
        let folder = at.parent().filter(|parent| !TOPS.contains(&&*parent.to_string()));
        match (self.below(13), folder) {
            (0 | 1, _) => {
                self.saved.insert(self.identities[&text_of(&net.peers[0].disk.contents(&at))].clone());
                self.edit(net, &at, |net, bytes| net.save_bytes(0, &at, bytes).expect(NO_FAULT));
            }
            (2 | 3, _) => self.edit(net, &at, |net, bytes| net.write_bytes(0, &at, bytes, 0).expect(NO_FAULT)),
            // Tag editors and encrypted containers keep the size and the date.
            (kind @ (4 | 5), _) => {
                self.edit(net, &at, |net, bytes| {
                    let disk = net.peers[0].disk.editor();
                    let date = disk.stat(&at).expect(NO_FAULT).mtime;
                    net.write_bytes(0, &at, bytes, 0).and_then(|()| disk.set_mtime(&at, date)).expect(NO_FAULT);
                });
                if kind == 5 {
                    self.rename(net, &at, &directory);
                }
            }
            (6..=8, Some(folder)) => self.rename(net, &folder, directory.split('/').next().unwrap_or_default()),
            (6..=9, _) => self.rename(net, &at, &directory),
            (10, _) => {
                let deleted = self.depart(net, &at);
                self.deleted.extend(deleted);
                net.remove_all(0, &at).expect(NO_FAULT);
            }
            (11, _) => {
                self.rotated.insert(self.identities[&text_of(&net.peers[0].disk.contents(&at))].clone());
                self.rename(net, &at, &at.parent().unwrap_or_default().to_string());
                self.create_at(net, &at);
            }
            _ => self.create(net),
        }
    }

    /// Checks the `result` of a successful run. `before` has the files at its start, and `stored` those of the previous run.
    pub(super) fn check(&self, before: &Files, stored: &Files, result: &Files) -> Result<(), String> {
        if let Some(at) = result.keys().find(|at| !self.existed.contains(*at)) {
            return Err(format!("runs: {at} was absent during the whole run, which has it"));
        }
        let identity = |(at, text): (&String, &String)| {
            self.identities
                .get(text)
                .ok_or_else(|| format!("integrity: a run has {at} with a content that no file had"))
        };
        let found =
            result.iter().filter(|(_, text)| *text != DIRECTORY).map(identity).collect::<Result<BTreeSet<_>, _>>()?;
        for (at, text) in before {
            let file = &self.identities[text];
            if !self.touched.contains(file) && !self.deleted.contains(file) && result.get(at) != Some(text) {
                return Err(format!("runs: {at} did not change during the run, but is {:?} in it", result.get(at)));
            }
            // A file that was moved and edited between two runs is a new one. Two moves can hide a new file from all scans.
            // So is a file that is saved and moved, because it keeps no inode, date or content.
            let is_it = |(old_at, old): (&String, &String)| {
                old == text || (old_at == at && self.identities.get(old) == Some(file))
            };
            let was_stored = stored.iter().any(is_it) && !self.rotated.contains(file) && !self.saved.contains(file);
            if !found.contains(file) && !self.deleted.contains(file) && (was_stored || self.departures <= 1) {
                return Err(format!("runs: {at} was only edited or moved during the run, which has it under no name"));
            }
        }
        Ok(())
    }
}
