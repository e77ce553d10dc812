//! The directories of the source, as the last walk has found them. Their files are in [blocks](super::blocks).

use std::collections::BTreeMap;

use super::blocks::Block;
use super::item::{Fingerprint, Item, short_hash};
use crate::backup::catalog::{Body, Entry, MountPoints, Place, listing_id, pair_up};
use crate::merge::{ListingId, RelPath};

#[derive(Clone)]
pub(super) struct Node {
    pub(super) identity: u64,
    /// That of the directory when it was listed. `None` if it may change without a new one.
    pub(super) ctime: Option<i64>,
    /// The directory whose files the backup has at this path.
    pub(super) place: Place,
    /// True if the directory has rules, ignored names or errors, which only a new listing shows.
    pub(super) must_list: bool,
    /// True if it has a regular file whose name begins with no dot.
    pub(super) has_visible_file: bool,
    /// True if one of its files has further names, through which it can change.
    pub(super) has_links: bool,
    /// Covers the rules of this directory and of those above it.
    pub(super) rules: u64,
    pub(super) fingerprint: Fingerprint,
    pub(super) items: Block,
    /// The directory's own entry. Its listing counts only if [`View::listing`] returns it.
    pub(super) entry: Entry,
    /// The digest of the subdirectories' entries with which that listing was computed. `None` if the items have changed since.
    pub(super) listed_with: Option<Fingerprint>,
    /// The reason why the backup keeps what it has at this path.
    pub(super) trouble: Option<String>,
    pub(super) subdirectories: Vec<RelPath>,
}

/// One name of a directory of the source.
pub(super) enum Own<'a> {
    Item(Item),
    Directory(&'a RelPath, &'a Node),
}

impl Own<'_> {
    pub(super) fn name(&self) -> &[u8] {
        match self {
            Self::Item(item) => &item.name,
            Self::Directory(path, _) => path.name(),
        }
    }
}

#[derive(Default)]
pub(super) struct View {
    pub(super) nodes: BTreeMap<RelPath, Node>,
    /// The mount points below directories that are unreadable or unmounted at present.
    pub(super) hidden: BTreeMap<RelPath, Place>,
}

impl View {
    pub(super) fn new(mut nodes: BTreeMap<RelPath, Node>) -> Self {
        for path in Vec::from_iter(nodes.keys().cloned()) {
            if let Some(parent) = path.parent().and_then(|parent| nodes.get_mut(&parent)) {
                parent.subdirectories.push(path);
            }
        }
        let mut view = Self { nodes, hidden: BTreeMap::new() };
        // A listing has the entries of the subdirectories, so a change in one of them outdates all listings above it.
        for path in view.bottom_up() {
            let node = &view.nodes[&path];
            if node.listed_with.is_some() && node.listed_with != view.digest_of_subdirectories(node) {
                view.node_mut(&path).listed_with = None;
            }
        }
        view
    }

    pub(super) fn place(&self, path: &RelPath) -> Option<Place> {
        self.nodes.get(path).map(|node| node.place).or_else(|| self.hidden.get(path).copied())
    }

    pub(super) fn mount_points(&self) -> MountPoints {
        MountPoints::among(self.places())
    }

    fn places(&self) -> impl Iterator<Item = (&RelPath, Place)> {
        let of_nodes = self.nodes.iter().map(|(path, node)| (path, node.place));
        of_nodes.chain(self.hidden.iter().map(|(path, place)| (path, *place)))
    }

    /// Returns true if the walk could not find out whether `path` exists.
    pub(super) fn hides(&self, path: &RelPath) -> bool {
        let nearest = self.nodes.get(path).or_else(|| path.ancestors().find_map(|at| self.nodes.get(&at)));
        nearest.is_some_and(|node| node.trouble.is_some() || matches!(node.place, Place::Replaced(_)))
    }

    /// Remembers the mount points of the `previous` view that this one hides.
    pub(super) fn keep_hidden_places(&mut self, previous: &Self) {
        for (path, place) in previous.places() {
            if place != Place::Ordinary && !self.nodes.contains_key(path) && self.hides(path) {
                self.hidden.insert(path.clone(), place);
            }
        }
    }

    pub(super) fn bottom_up(&self) -> Vec<RelPath> {
        self.nodes.keys().rev().cloned().collect()
    }

    pub(super) fn node_mut(&mut self, path: &RelPath) -> &mut Node {
        self.nodes.get_mut(path).expect("the path is one of the view")
    }

    /// Returns the id that the directory has in a backup which lacks nothing of it, if all its files have been read.
    pub(super) fn listing(node: &Node) -> Option<ListingId> {
        node.listed_with.and(node.entry.listing())
    }

    /// Returns `None` unless the listings of all subdirectories are known.
    pub(super) fn digest_of_subdirectories(&self, node: &Node) -> Option<Fingerprint> {
        let mut bytes = Vec::new();
        for path in &node.subdirectories {
            let child = &self.nodes[path];
            Self::listing(child)?;
            child.entry.encode(&mut bytes);
        }
        Some(short_hash(&bytes))
    }

    /// Returns the body of a directory with these `items`, or `None` if one of them is not read yet. The listings of its subdirectories
    /// must be known.
    pub(super) fn body(&self, node: &Node, items: &[Item]) -> Option<Body> {
        let files: Vec<&Entry> = items.iter().map(|item| item.entry.as_ref()).collect::<Option<_>>()?;
        let directories = node.subdirectories.iter().map(|path| &self.nodes[path].entry);
        let entries: Vec<&Entry> =
            pair_up(files, directories, |a, b| a.name.cmp(&b.name)).filter_map(|(a, b)| a.or(b)).collect();
        let files = entries.iter().map(|entry| entry.files()).sum();
        Some(Body::Directory { listing: listing_id(entries), files })
    }
}
