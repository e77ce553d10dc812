//! Compares the view with the head of the backup, from the top. It fetches only the listings that differ.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;

use super::admission::Admission;
use super::blocks::{Block, Blocks};
use super::disks::ReplacedDisks;
use super::item::Item;
use super::view::{Node, Own, View};
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Body, Entry, Place, empty_listing, pair_up};
use crate::backup::destination::{Destination, Move};
use crate::folder::BackupDisk;
use crate::merge::{ContentId, ListingId, RelPath};

/// What a round has to send.
#[derive(Default)]
pub(super) struct Plan {
    /// The directories that are new, or whose own attributes differ, each with true if more than its time does.
    pub(super) directories: Vec<(RelPath, bool)>,
    pub(super) work: Vec<Work>,
    /// For each file with several names that must be stored, the name that is read.
    pub(super) linked: BTreeMap<u64, FirstName>,
    pub(super) moves: Vec<Move>,
    pub(super) gone: Vec<Gone>,
    /// The files and links that must wait for the deletion of a directory at their path.
    pub(super) deferred: Vec<RelPath>,
    pub(super) donors: Donors,
    /// The number and the size of the files that may have to be sent.
    pub(super) files: u64,
    pub(super) bytes: u64,
}

/// A directory with files to store.
pub(super) struct Work {
    pub(super) path: RelPath,
    /// The entries that the backup has under the names of its items.
    pub(super) old: Block,
}

pub(super) struct FirstName {
    pub(super) path: RelPath,
    pub(super) item: Item,
    pub(super) old: Option<Entry>,
}

/// A path of the backup that the source lacks or ignores, in a directory that it has.
pub(super) struct Gone {
    pub(super) path: RelPath,
    pub(super) entry: Entry,
    /// The entries at and below the path that are no directories, each with the size and the content of a regular file.
    pub(super) leaves: Vec<(RelPath, Option<(u64, ContentId)>)>,
    /// The other entries, each after its parent.
    pub(super) directories: Vec<RelPath>,
}

impl Gone {
    const fn new(path: RelPath, entry: Entry) -> Self {
        Self { path, entry, leaves: Vec::new(), directories: Vec::new() }
    }
}

/// Returns true for a directory with files. Replacing it would delete them before the guard has judged that.
pub(super) const fn is_in_the_way(old: &Entry) -> bool {
    old.listing().is_some() && old.files() > 0
}

/// The contents that leave their paths in this round, and so may appear at others.
#[derive(Default)]
pub(super) struct Donors {
    pub(super) sizes: HashSet<u64>,
    pub(super) paths: HashMap<ContentId, RelPath>,
}

impl Donors {
    fn add(&mut self, path: &RelPath, entry: &Entry) {
        if let Body::File { size, content } = entry.body {
            self.sizes.insert(size);
            self.paths.insert(content, path.clone());
        }
    }
}

impl Plan {
    /// Returns true if at most the times of directories differ.
    pub(super) fn is_idle(&self) -> bool {
        self.work.is_empty()
            && self.moves.is_empty()
            && self.gone.is_empty()
            && self.directories.iter().all(|(_, is_material)| !is_material)
    }
}

/// Visits listings level by level, with one request for each level. `visit` adds those of the next level.
pub(super) fn descend<T>(
    destination: &dyn Destination,
    mut level: Vec<(T, ListingId)>,
    mut visit: impl FnMut(T, Vec<Entry>, &mut Vec<(T, ListingId)>) -> io::Result<()>,
) -> io::Result<()> {
    let empty = empty_listing();
    while !level.is_empty() {
        let mut next = Vec::new();
        let (empties, stored): (Vec<_>, Vec<_>) = level.into_iter().partition(|(_, id)| *id == empty);
        for (subject, _) in empties {
            visit(subject, Vec::new(), &mut next)?;
        }
        let (subjects, ids): (Vec<_>, Vec<_>) = stored.into_iter().unzip();
        let mut subjects = subjects.into_iter();
        if !ids.is_empty() {
            destination.listings(&ids, &mut |entries| {
                visit(subjects.next().ok_or_else(|| invalid("number of listings"))?, entries, &mut next)
            })?;
        }
        if subjects.next().is_some() {
            return Err(invalid("number of listings"));
        }
        level = next;
    }
    Ok(())
}

pub(super) fn join(directory: &RelPath, name: &[u8]) -> io::Result<RelPath> {
    directory.join(name).map_err(|_| invalid("path"))
}

/// Pairs the names of a directory with the entries that the backup has in it.
pub(super) fn pairs<'a>(
    view: &'a View,
    node: &'a Node,
    items: Vec<Item>,
    old: Vec<Entry>,
) -> impl Iterator<Item = (Option<Own<'a>>, Option<Entry>)> {
    let directories = node.subdirectories.iter().map(|path| Own::Directory(path, &view.nodes[path]));
    let own = pair_up(items.into_iter().map(Own::Item), directories, |a, b| a.name().cmp(b.name()));
    pair_up(own.filter_map(|(item, directory)| item.or(directory)), old, |own, old| own.name().cmp(&old.name))
}

/// What one round compares.
pub(super) struct Sides<'a, D: BackupDisk> {
    pub(super) disk: &'a D,
    pub(super) blocks: &'a Blocks<D>,
    pub(super) admission: &'a Admission<'a>,
    pub(super) destination: &'a dyn Destination,
    /// The backup's top directory.
    pub(super) top: &'a Entry,
}

/// With `finds_moves`, the plan lacks the files of renamed directories. `confirmed` is the value of `--yes-delete`.
pub(super) fn compare<D: BackupDisk>(
    sides: &Sides<'_, D>,
    view: &mut View,
    finds_moves: bool,
    confirmed: usize,
) -> io::Result<Plan> {
    let (mut plan, disks) = Comparison::run(sides, view, finds_moves)?;
    let unmounted = disks.unmounted(confirmed);
    if !unmounted.is_empty() {
        drop(plan);
        for (path, why) in unmounted {
            view.node_mut(&path).trouble = Some(why);
        }
        // A comparison skips a directory with trouble, so the second plan leaves these as they are.
        (plan, _) = Comparison::run(sides, view, finds_moves)?;
    }
    list_leaves(&mut plan, sides.destination)?;

    for node in view.nodes.values_mut().filter(|node| node.trouble.is_none()) {
        if let Place::Replaced(successor) = node.place {
            node.place = successor.place(node.identity);
        }
    }
    Ok(plan)
}

struct Comparison<'a, D: BackupDisk> {
    sides: &'a Sides<'a, D>,
    view: &'a View,
    plan: Plan,
    /// The directories that the backup lacks, in those that it has. They are compared last, because they may have been renamed.
    fresh: Vec<RelPath>,
    disks: ReplacedDisks<'a>,
}

impl<'a, D: BackupDisk> Comparison<'a, D> {
    fn run(sides: &'a Sides<'a, D>, view: &'a View, finds_moves: bool) -> io::Result<(Plan, ReplacedDisks<'a>)> {
        let mut this = Self { sides, view, plan: Plan::default(), fresh: Vec::new(), disks: ReplacedDisks::new(view) };
        let mut first = Vec::new();
        this.directory(&RelPath::root(), Some(sides.top), &mut first);
        descend(sides.destination, first, |path, old, next| this.entries(&path, old, next))?;
        this.fresh_directories(finds_moves)?;
        Ok((this.plan, this.disks))
    }

    /// Compares the directory's own entry, and adds it to `next` if the listings differ or its files must be counted.
    fn directory(&mut self, path: &RelPath, old: Option<&Entry>, next: &mut Vec<(RelPath, ListingId)>) {
        let node = &self.view.nodes[path];
        if node.trouble.is_some() {
            return;
        }
        let Some((old, listing)) = old.and_then(|old| Some((old, old.listing()?))) else {
            return self.fresh.push(path.clone());
        };
        let is_material = old.mode != node.entry.mode || old.attributes != node.entry.attributes;
        if is_material || old.mtime != node.entry.mtime {
            self.plan.directories.push((path.clone(), is_material));
        }
        if View::listing(node) != Some(listing) || self.disks.of(path).is_some() {
            next.push((path.clone(), listing));
        }
    }

    fn entries(&mut self, path: &RelPath, old: Vec<Entry>, next: &mut Vec<(RelPath, ListingId)>) -> io::Result<()> {
        let view = self.view;
        let node = &view.nodes[path];
        let Sides { disk, blocks, admission, .. } = self.sides;
        let items = blocks.items(disk, &node.items)?;
        if let Some(counts) = self.disks.of(path) {
            for (own, old) in pairs(view, node, items.clone(), old.clone()) {
                let Some(old) = old else { continue };
                let path = join(path, &old.name)?;
                counts.add(own.as_ref(), &old, || admission.ignores(&path, old.listing().is_some()));
            }
        }
        let mut has_work = false;
        let mut replaced = Vec::new();
        for pair in pairs(view, node, items, old) {
            match pair {
                (Some(Own::Directory(child, _)), old) => self.directory(child, old.as_ref(), next),
                (Some(Own::Item(item)), old) => {
                    if let Some(old) = &old {
                        old.encode(&mut replaced);
                    }
                    if let Some(entry) = old.as_ref().filter(|old| is_in_the_way(old)) {
                        let path = join(path, &item.name)?;
                        self.plan.deferred.push(path.clone());
                        self.plan.gone.push(Gone::new(path, entry.clone()));
                    } else if item.entry.is_none() || item.entry != old {
                        has_work = true;
                        self.changed_item(path, item, old)?;
                    }
                }
                (None, Some(entry)) => self.plan.gone.push(Gone::new(join(path, &entry.name)?, entry)),
                (None, None) => {}
            }
        }
        if has_work {
            self.plan.work.push(Work { path: path.clone(), old: blocks.add(disk, &replaced) });
        }
        Ok(())
    }

    fn changed_item(&mut self, directory: &RelPath, item: Item, old: Option<Entry>) -> io::Result<()> {
        let stamp = item.stamp;
        if !stamp.is_file {
            return Ok(());
        }
        self.plan.files += 1;
        self.plan.bytes = self.plan.bytes.saturating_add(stamp.size);
        if let Some(old) = old.as_ref().filter(|old| old.size() != Some(stamp.size) || old.mtime != stamp.mtime) {
            self.plan.donors.add(&join(directory, &item.name)?, old);
        }
        if stamp.links > 1 {
            // If the backup has the content under one of the names, all others must share that copy.
            let may_have_content = |old: &Option<Entry>| old.as_ref().is_some_and(|old| old.size() == Some(stamp.size));
            let first = self.plan.linked.get(&stamp.identity);
            if first.is_none_or(|first| !may_have_content(&first.old) && may_have_content(&old)) {
                self.plan.linked.insert(stamp.identity, FirstName { path: join(directory, &item.name)?, item, old });
            }
        }
        Ok(())
    }

    fn fresh_directories(&mut self, finds_moves: bool) -> io::Result<()> {
        let mut vanished = HashMap::new();
        for gone in &self.plan.gone {
            if finds_moves && gone.entry.files() > 0 {
                vanished.extend(gone.entry.listing().map(|listing| (listing, gone.path.clone())));
            }
        }
        while let Some(path) = self.fresh.pop() {
            self.plan.directories.push((path.clone(), true));
            match View::listing(&self.view.nodes[&path]).and_then(|listing| vanished.remove(&listing)) {
                Some(from) => self.plan.moves.push(Move { from, to: path }),
                None => self.entries(&path, Vec::new(), &mut Vec::new())?,
            }
        }
        let moved: HashSet<_> = self.plan.moves.iter().map(|moved| &moved.from).collect();
        self.plan.gone.retain(|gone| !moved.contains(&gone.path));
        Ok(())
    }
}

/// Lists what is below each [`Gone`], and offers their contents.
fn list_leaves(Plan { gone, donors, .. }: &mut Plan, destination: &dyn Destination) -> io::Result<()> {
    let tops: Vec<_> = gone.iter().map(|gone| (gone.path.clone(), gone.entry.clone())).collect();
    let mut add = |number: usize, path: RelPath, entry: &Entry, next: &mut Vec<_>| match entry.listing() {
        Some(listing) => {
            gone[number].directories.push(path.clone());
            next.push(((number, path), listing));
        }
        None => {
            donors.add(&path, entry);
            gone[number].leaves.push((path, entry.size().zip(entry.content())));
        }
    };
    let mut first = Vec::new();
    for (number, (path, entry)) in tops.into_iter().enumerate() {
        add(number, path, &entry, &mut first);
    }
    descend(destination, first, |(number, directory), entries, next| {
        for entry in entries {
            add(number, join(&directory, &entry.name)?, &entry, next);
        }
        Ok(())
    })
}
