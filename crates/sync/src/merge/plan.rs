//! Plans the ordered steps that make the files on a disk match the merged tree.
//!
//! An old file stays until its replacement is ready, so a path is never missing for long. The disk is consistent after every step, and a
//! new plan can continue from that state. The caller can therefore stop as soon as a step finds an unexpected entry on the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use netbelt_wire::mutant;

use super::entry::Entry;
use super::id::EventId;
use super::path::RelPath;
use super::tree::Tree;

/// A file, directory or link on the disk whose current state is already recorded in the event log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnDisk {
    pub entry: Entry,
    /// The events that produced this entry. The next local change of the entry supersedes them. If the entry came from a peer, the list is
    /// copied from the `Step` that wrote the entry. If the entry was changed locally, the list holds the event of that change.
    pub base: Vec<EventId>,
}

pub trait Disk {
    fn at(&self, path: &RelPath) -> Option<&OnDisk>;

    /// Returns the paths of all descendants of `directory`, in any order.
    fn below(&self, directory: &RelPath) -> Vec<RelPath>;
}

impl Disk for BTreeMap<RelPath, OnDisk> {
    fn at(&self, path: &RelPath) -> Option<&OnDisk> {
        self.get(path)
    }

    fn below(&self, directory: &RelPath) -> Vec<RelPath> {
        let after = self.range((Bound::Excluded(directory), Bound::Unbounded)).map(|(path, _)| path);
        after.take_while(|path| path.is_below(directory)).cloned().collect()
    }
}

/// One operation on a disk. The field `heads` lists the events behind the new entry. The caller copies that list to [`OnDisk::base`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Leaves the disk unchanged, because the entry is already correct. The caller only records which events produced the entry.
    Know { path: RelPath, heads: Vec<EventId> },
    /// Changes only the permissions and the modification time.
    Touch { path: RelPath, entry: Entry, heads: Vec<EventId> },
    /// Renames a file that is not needed at its old path. May also change the permissions and the modification time.
    Move {
        from: RelPath,
        to: RelPath,
        entry: Entry,
        /// The file or symlink at `to` that this step overwrites.
        instead_of: Option<Entry>,
        heads: Vec<EventId>,
    },
    /// Creates a directory, symlink or file. The content of a file comes from another local file, an old version or a peer.
    Install {
        path: RelPath,
        entry: Entry,
        /// The file or symlink that this step overwrites.
        instead_of: Option<Entry>,
        heads: Vec<EventId>,
    },
    /// Removes an entry. For a directory, earlier steps have removed all known children.
    Remove {
        path: RelPath,
        /// The entry that this step expects to remove.
        was: Entry,
    },
}

/// Returns the steps that make the disk match the tree. Covers the `changed` paths, and their parents and children where necessary. Each
/// path needs at most two steps.
pub fn plan(tree: &Tree, disk: &impl Disk, changed: &BTreeSet<RelPath>) -> Vec<Step> {
    let paths = affected(tree, disk, changed);
    let place = |path| Slot {
        path,
        want: tree.at(path).map(|node| &node.entry),
        have: disk.at(path),
        source: None,
        target: None,
        is_emptied: false,
        is_filled: false,
    };
    let mut planner = Planner { tree, disk, slots: paths.iter().map(place).collect(), steps: Vec::new() };

    let mut directories = Vec::new();
    let mut files = Vec::new();
    let mut late = Vec::new();
    let mut obsolete = Vec::new();
    for (nth, place) in planner.slots.iter().enumerate() {
        let want = place.want;
        let have = place.have();
        match want {
            Some(want) if have.is_some_and(|have| want.is_alike(have)) => continue,
            Some(want) if want.is_directory() => directories.push(nth),
            // A file can replace a directory only after the directory is empty.
            Some(_) if have.is_some_and(Entry::is_directory) => late.push(nth),
            Some(_) => files.push(nth),
            None => {}
        }
        obsolete.extend(have.map(|_| nth));
    }
    if mutant!("plan_parent_after_child") {
        directories.reverse();
    }

    planner.update_metadata();
    planner.find_moves(&obsolete, &files);
    for nth in &directories {
        planner.clear(*nth);
    }
    for nth in &directories {
        planner.install(*nth, None);
    }
    for nth in &files {
        planner.fill_chain(*nth);
    }
    for nth in obsolete.iter().rev() {
        planner.remove(*nth);
    }
    for nth in &late {
        planner.install(*nth, None);
    }
    planner.steps
}

/// Returns the changed paths, their missing parent directories, and the descendants of directories that must be removed.
fn affected(tree: &Tree, disk: &impl Disk, changed: &BTreeSet<RelPath>) -> BTreeSet<RelPath> {
    let is_directory = |path: &RelPath| disk.at(path).is_some_and(|on_disk| on_disk.entry.is_directory());
    let is_removed =
        |path: &RelPath| is_directory(path) && !tree.at(path).is_some_and(|node| node.entry.is_directory());
    let mut paths = changed.clone();
    let mut last_parent = RelPath::root();
    for path in changed {
        if !path.is_in(&last_parent) && tree.at(path).is_some() {
            last_parent = path.parent().unwrap_or_default();
            paths.extend(path.ancestors().take_while(|parent| !parent.is_root() && !is_directory(parent)));
        }
        // Skip a directory whose parent is removed too, because this loop collects all descendants of that parent.
        let is_parent_removed = || path.parent().is_some_and(|parent| changed.contains(&parent) && is_removed(&parent));
        if is_removed(path) && !is_parent_removed() {
            paths.extend(disk.below(path));
        }
    }
    paths
}

/// The affected paths in sorted order, and the steps that are planned so far.
struct Planner<'a, D> {
    tree: &'a Tree,
    disk: &'a D,
    slots: Vec<Slot<'a>>,
    steps: Vec<Step>,
}

struct Slot<'a> {
    path: &'a RelPath,
    want: Option<&'a Entry>,
    /// The entry on the disk before the first step.
    have: Option<&'a OnDisk>,
    /// Index of another path whose obsolete file has the content that this path needs. That file can be renamed to this path.
    source: Option<usize>,
    /// Index of the path to which this path's old file can be renamed. The inverse of `source`.
    target: Option<usize>,
    /// True if a planned step has moved the old file away.
    is_emptied: bool,
    /// True if a step that creates the new entry at this path has already been planned.
    is_filled: bool,
}

impl<'a> Slot<'a> {
    fn have(&self) -> Option<&'a Entry> {
        self.have.map(|on_disk| &on_disk.entry)
    }
}

impl<D: Disk> Planner<'_, D> {
    /// Plans the steps for paths that already have the right content. Only their metadata or their recorded events may need an update.
    fn update_metadata(&mut self) {
        for Slot { path, want, have, .. } in &self.slots {
            let Some((want, have)) = want.zip(*have).filter(|(want, have)| want.is_alike(&have.entry)) else {
                continue;
            };
            let heads = self.tree.heads(path);
            let path = (*path).clone();
            if *want != have.entry {
                self.steps.push(Step::Touch { path, entry: want.clone(), heads });
            } else if heads != have.base {
                self.steps.push(Step::Know { path, heads });
            }
        }
    }

    /// Pairs each new file with an obsolete file of the same content, so that a rename can replace a copy. An obsolete file that will be
    /// deleted is preferred to one that will be overwritten. Files are paired in path order. Thus, if a directory with several identical
    /// files is renamed, each file keeps its name.
    fn find_moves(&mut self, obsolete: &[usize], files: &[usize]) {
        let mut contents = BTreeMap::<_, VecDeque<_>>::new();
        let (vanishing, replaced): (Vec<usize>, Vec<usize>) =
            obsolete.iter().partition(|nth| self.slots[**nth].want.is_none());
        for from in vanishing.into_iter().chain(replaced) {
            if let Some(Entry::File { content, .. }) = self.slots[from].have() {
                contents.entry(content).or_default().push_back(from);
            }
        }
        for to in files.iter().copied() {
            let Some(Entry::File { content, .. }) = self.slots[to].want else { continue };
            if let Some(from) = contents.get_mut(content).and_then(VecDeque::pop_front) {
                self.slots[to].source = Some(from);
                self.slots[from].target = Some(to);
            }
        }
    }

    /// Plans to free the path in slot `nth` for a new directory. The file at that path is normally removed. It is moved instead if another
    /// path needs its content, provided that the other path is vacant and its parent directory exists.
    fn clear(&mut self, nth: usize) {
        let Slot { path, target, .. } = self.slots[nth];
        let Some(was) = self.slots[nth].have() else { return };
        let is_directory =
            |path: RelPath| path.is_root() || self.disk.at(&path).is_some_and(|there| there.entry.is_directory());
        let is_open =
            |to: &usize| self.slots[*to].have.is_none() && self.slots[*to].path.parent().is_some_and(is_directory);
        if let Some(to) = target.filter(is_open) {
            return self.rename(nth, to, None);
        }
        if let Some(to) = target {
            self.slots[to].source = None;
            self.slots[nth].target = None;
        }
        self.steps.push(Step::Remove { path: path.clone(), was: was.clone() });
    }

    /// Plans the chain of renames that slot `nth` belongs to, such as `a` to `b` and `b` to `c`. Each file moves away before another file
    /// takes its path. If the renames form a cycle, one file is overwritten before it can move. That file is then recreated at its new path
    /// from the store of old versions.
    fn fill_chain(&mut self, nth: usize) {
        if self.slots[nth].is_filled {
            return;
        }
        let is_wanted = |from: &usize| self.slots[*from].want.is_some();
        let mut first = nth;
        while let Some(from) = self.slots[first].source.filter(|from| is_wanted(from) && *from != nth) {
            first = from;
        }
        let takers = std::iter::successors(Some(first), |nth| self.slots[*nth].target.filter(|taker| *taker != first));
        for to in takers.collect::<Vec<_>>().into_iter().rev() {
            let instead_of = if self.slots[to].is_emptied { None } else { self.slots[to].have() };
            // A path must keep its old file until its new version is written. So rename the source file only if the source path is to be
            // deleted, or gets its new file from another rename. Otherwise copy the content.
            let is_free = |from: &Slot<'_>| !from.is_filled && (from.want.is_none() || from.source.is_some());
            match self.slots[to].source.filter(|from| is_free(&self.slots[*from])) {
                Some(from) => self.rename(from, to, instead_of),
                None => self.install(to, instead_of),
            }
        }
    }

    fn rename(&mut self, from: usize, to: usize, instead_of: Option<&Entry>) {
        let Slot { path, want, .. } = self.slots[to];
        self.steps.push(Step::Move {
            from: self.slots[from].path.clone(),
            to: path.clone(),
            entry: want.expect("it is wanted").clone(),
            instead_of: instead_of.cloned(),
            heads: self.tree.heads(path),
        });
        self.slots[from].is_emptied = true;
        self.slots[to].is_filled = true;
    }

    fn install(&mut self, nth: usize, instead_of: Option<&Entry>) {
        let Slot { path, want, .. } = self.slots[nth];
        self.steps.push(Step::Install {
            path: path.clone(),
            entry: want.expect("it is wanted").clone(),
            instead_of: instead_of.cloned(),
            heads: self.tree.heads(path),
        });
        self.slots[nth].is_filled = true;
    }

    /// Plans to remove the obsolete entry in slot `nth`. Does nothing if another step renames or overwrites the entry.
    fn remove(&mut self, nth: usize) {
        let place = &self.slots[nth];
        let was = place.have().expect("it is there");
        if !place.is_emptied && (place.want.is_none() || was.is_directory()) {
            self.steps.push(Step::Remove { path: place.path.clone(), was: was.clone() });
        }
    }
}
