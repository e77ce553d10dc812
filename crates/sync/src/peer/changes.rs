//! What the commands of the history show, whether it comes from an event log or from the trees of a backup.

use std::collections::{BTreeMap, BTreeSet};

use crate::backup::catalog;
use crate::merge::{DeviceId, Entry, Event, EventId, RelPath, Tree, WallTime};

/// What a path is.
#[derive(Clone, PartialEq, Eq)]
pub enum Item {
    Plain(Entry),
    /// Only a backup has these.
    Special(SpecialFile),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SpecialFile {
    pub(super) kind: catalog::Special,
    pub mode: u32,
}

/// The paths of one state, or a part of them.
pub type Items = BTreeMap<RelPath, Item>;

impl SpecialFile {
    /// Returns the type, as `ls` prints it.
    pub const fn type_name(&self) -> &'static str {
        match self.kind {
            catalog::Special::Fifo => "fifo",
            catalog::Special::CharacterDevice { .. } => "character_device",
            catalog::Special::BlockDevice { .. } => "block_device",
        }
    }
}

impl Item {
    /// Leaves out the attributes that the history does not show, such as owners and the times of directories.
    pub(super) fn of(entry: &catalog::Entry) -> Self {
        match entry.body {
            catalog::Body::Special(kind) => Self::Special(SpecialFile { kind, mode: entry.mode }),
            catalog::Body::File { .. } | catalog::Body::Directory { .. } | catalog::Body::Symlink { .. } => {
                Self::Plain(entry.synchronised().expect("only a special file has no plain form"))
            }
        }
    }

    /// Like [`Self::of`], but the mode also has the setuid, setgid and sticky bits. It is only for `ls`: a checkout has no
    /// owners, so it must not set them.
    pub(super) fn with_special_bits(entry: &catalog::Entry) -> Self {
        let mut item = Self::of(entry);
        if let Self::Plain(Entry::File { mode, .. } | Entry::Directory { mode }) = &mut item
            && let Some(attributes) = &entry.attributes
        {
            *mode |= attributes.special;
        }
        item
    }

    /// Returns `None` unless it is a regular file.
    pub const fn size(&self) -> Option<u64> {
        if let Self::Plain(Entry::File { size, .. }) = self { Some(*size) } else { None }
    }

    pub const fn is_directory(&self) -> bool {
        matches!(self, Self::Plain(Entry::Directory { .. }))
    }

    /// Returns true if both are equal apart from their permissions and times.
    fn is_alike(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Plain(a), Self::Plain(b)) => a.is_alike(b),
            (Self::Special(a), Self::Special(b)) => a.kind == b.kind,
            (Self::Plain(_) | Self::Special(_), _) => false,
        }
    }
}

/// Returns the entries of `tree` at and below `top`.
pub fn items_in(tree: &Tree, top: &RelPath) -> Items {
    let itself = tree.at(top).map(|node| (top, node));
    itself
        .into_iter()
        .chain(tree.below(top))
        .map(|(path, node)| (path.clone(), Item::Plain(node.entry.clone())))
        .collect()
}

/// One change of a path. In a backup of trees, it has the id and the time of its run.
#[derive(Clone)]
pub struct Change {
    pub id: EventId,
    pub time: WallTime,
    pub device: DeviceId,
    pub path: RelPath,
    /// `None` for a deletion.
    pub item: Option<Item>,
}

impl From<Event> for Change {
    fn from(Event { id, author, time, change, .. }: Event) -> Self {
        Self { id, time, device: author.device, path: change.path, item: change.entry.map(Item::Plain) }
    }
}

pub struct Difference<'a> {
    pub path: &'a RelPath,
    /// One of `added`, `deleted`, `renamed`, `touched` and `changed`.
    pub what: &'static str,
    /// The old path of a renamed file.
    pub source: Option<&'a RelPath>,
    pub before: Option<&'a Item>,
    pub after: Option<&'a Item>,
}

/// Compares two states. They may lack the paths at which they are equal.
pub fn differences<'a>(old: &'a Items, new: &'a Items) -> Vec<Difference<'a>> {
    let mut deleted = BTreeMap::<_, Vec<&RelPath>>::new();
    for (path, item) in old.iter().filter(|(path, _)| !new.contains_key(path)) {
        if let Item::Plain(Entry::File { content, size: 1.., .. }) = item {
            deleted.entry(content).or_default().push(path);
        }
    }
    let paths: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let mut lines = Vec::new();
    let mut moved = BTreeSet::new();
    for path in paths {
        let before = old.get(path);
        let after = new.get(path);
        let source = match (before, after) {
            (None, Some(Item::Plain(Entry::File { content, .. }))) => deleted.get_mut(content).and_then(Vec::pop),
            _ => None,
        };
        moved.extend(source);
        let what = match (before, after) {
            _ if before == after => continue,
            (None, _) if source.is_some() => "renamed",
            (None, _) => "added",
            (_, None) => "deleted",
            (Some(before), Some(after)) if before.is_alike(after) => "touched",
            _ => "changed",
        };
        lines.push(Difference { path, what, source, before, after });
    }
    lines.retain(|line| line.what != "deleted" || !moved.contains(line.path));
    lines
}
