//! A test peer with a history and an in-memory disk. The disk rejects the same operations as a real disk.

use std::collections::{BTreeMap, BTreeSet};

use super::super::*;

/// The entries on a disk, each with the events that produced it.
pub(super) type Files = BTreeMap<RelPath, OnDisk>;

#[derive(Clone)]
pub(super) struct Peer {
    pub(super) author: Author,
    pub(super) history: History,
    /// The stored batches of events, in the order of their arrival.
    pub(super) log: Vec<Batch>,
    pub(super) disk: Files,
    /// Paths at which the disk may still differ from the merged state of all events.
    pub(super) dirty: BTreeSet<RelPath>,
    pub(super) first_error: Option<String>,
}

impl Peer {
    pub(super) fn new(author: Author) -> Self {
        Self {
            author,
            history: History::new(),
            log: Vec::new(),
            disk: Files::new(),
            dirty: BTreeSet::new(),
            first_error: None,
        }
    }

    /// Applies the user's changes to the disk, and publishes them as one batch.
    pub(super) fn publish(&mut self, time: i64, changes: Vec<(RelPath, Option<Entry>)>) -> Batch {
        let changes = changes.into_iter().map(|(path, entry)| {
            let tree = self.history.tree();
            let replaces = match self.disk.get(&path) {
                Some(on_disk) => on_disk.base.clone(),
                // The path is not on this disk. If the merged state lacks the path too, the new file supersedes any earlier deletions. If
                // the merged state has the path, another peer's version is waiting to be installed, and the new file must not supersede it.
                None if tree.at(&path).is_none() => tree.heads(&path),
                None => Vec::new(),
            };
            Change::new(path, entry, replaces)
        });
        let batch = Batch::unsealed(self.author, self.history.tip(self.author), WallTime(time), changes.collect());
        for event in &batch.events {
            let Change { path, entry, .. } = &event.change;
            match entry.clone() {
                Some(entry) => drop(self.disk.insert(path.clone(), OnDisk { entry, base: vec![event.id] })),
                None => drop(self.disk.remove(path)),
            }
        }
        self.receive(batch.clone()).unwrap();
        batch
    }

    pub(super) fn receive(&mut self, batch: Batch) -> Result<Added, NotAdded> {
        let added = self.history.add(batch.clone())?;
        self.log.extend((added.new > 0).then_some(batch));
        self.dirty.append(&mut self.history.take_changed());
        Ok(added)
    }

    /// Receives at most `limit` missing batches from `other`.
    pub(super) fn receive_from(&mut self, other: &Self, limit: usize) {
        for number in other.history.missing(&self.history.known()).into_iter().take(limit) {
            self.receive(other.log[number].clone()).unwrap();
        }
    }

    /// Returns each path on the disk with the first byte of its content id, or with `None` if it is not a file.
    pub(super) fn files(&self) -> Vec<(String, Option<u8>)> {
        let content = |entry: &Entry| if let Entry::File { content, .. } = entry { Some(content.0[0]) } else { None };
        self.disk.iter().map(|(path, on_disk)| (path.to_string(), content(&on_disk.entry))).collect()
    }

    /// Plans the steps that bring the disk up to date. Runs and returns the first `limit` steps.
    pub(super) fn install(&mut self, limit: usize) -> Vec<Step> {
        let mut steps = plan(self.history.tree(), &self.disk, &self.dirty);
        if steps.len() <= limit {
            self.dirty.clear();
        }
        steps.truncate(limit);
        for step in &steps {
            if let Err(why) = apply_step(&mut self.disk, step.clone()) {
                self.first_error.get_or_insert_with(|| format!("{why}: {step:?} of {steps:#?}"));
                break;
            }
        }
        steps
    }
}

/// Exchanges all events between all peers, and reconciles every disk.
pub(super) fn converge(peers: &mut [Peer]) {
    for _ in 0..2 {
        for to in 0..peers.len() {
            let mut peer = peers[to].clone();
            for from in peers.iter() {
                peer.receive_from(from, usize::MAX);
            }
            peer.install(usize::MAX);
            peers[to] = peer;
        }
    }
}

/// Applies a step to `disk`. Fails if a real disk would reject the step, or if the step would destroy an unexpected entry.
pub(super) fn apply_step(disk: &mut Files, step: Step) -> Result<(), &'static str> {
    let there = |disk: &Files, path: &RelPath| disk.get(path).map(|on_disk| on_disk.entry.clone());
    let check = |disk: &Files, path: &RelPath, expected: &Option<Entry>| {
        let is_open = path
            .parent()
            .is_some_and(|parent| parent.is_root() || there(disk, &parent).is_some_and(|entry| entry.is_directory()));
        match there(disk, path) {
            _ if !is_open => Err("no directory for it"),
            Some(entry) if entry.is_directory() => Err("a directory is in its place"),
            there if there != *expected => Err("something else is in its place"),
            _ => Ok(()),
        }
    };
    match step {
        Step::Know { path, heads } => disk.get_mut(&path).ok_or("nothing to know")?.base = heads,
        Step::Touch { path, entry, heads } => {
            let on_disk = disk
                .get_mut(&path)
                .filter(|on_disk| on_disk.entry.is_alike(&entry))
                .ok_or("something else to touch")?;
            *on_disk = OnDisk { entry, base: heads };
        }
        Step::Move { from, to, entry, instead_of, heads } => {
            check(disk, &to, &instead_of)?;
            let moved = there(disk, &from).filter(|moved| moved.is_alike(&entry) && !moved.is_directory());
            moved.ok_or("something else to move")?;
            disk.remove(&from);
            disk.insert(to, OnDisk { entry, base: heads });
        }
        Step::Install { path, entry, instead_of, heads } => {
            check(disk, &path, &instead_of)?;
            disk.insert(path, OnDisk { entry, base: heads });
        }
        Step::Remove { path, was } => {
            if there(disk, &path) != Some(was) {
                return Err("something else to remove");
            }
            if !disk.below(&path).is_empty() {
                return Err("it is not empty");
            }
            disk.remove(&path);
        }
    }
    Ok(())
}
