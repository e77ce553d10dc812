//! Reads the trees of a backup, and opens only the listings that an answer needs.

use std::cmp::Ordering;
use std::io;

use serde::{Deserialize, Serialize};

use super::encoding::invalid;
use super::entry::Entry;
use super::packs::Packs;
use super::page::{Page, check_order, empty_listing};
use crate::folder::FileSystem;
use crate::merge::{ListingId, RelPath};

/// Identifies a tree. It is a listing whose only entry is the top directory, so that it covers that directory's attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Root(pub(crate) ListingId);

impl Root {
    /// The name of the top directory's entry.
    pub(crate) const NAME: &[u8] = b"top";

    /// The tree before the first run.
    pub(crate) fn empty() -> Self {
        Self(empty_listing())
    }

    /// Adds the tree of the directory `top`, whose listing `packs` must have.
    pub(crate) fn add(packs: &mut Packs, disk: &impl FileSystem, top: Entry) -> Self {
        Self(packs.add(disk, &[Entry { name: Self::NAME.into(), ..top }]))
    }
}

pub(crate) struct Trees<'a, D> {
    pub(crate) disk: &'a D,
    pub(crate) packs: &'a Packs,
}

impl<D: FileSystem> Trees<'_, D> {
    fn page(&self, id: ListingId) -> io::Result<Page> {
        if id == empty_listing() {
            Ok(Page::Entries(Vec::new()))
        } else {
            Page::decode(&self.packs.page(self.disk, id)?)
        }
    }

    fn part(&self, id: ListingId) -> io::Result<Vec<Entry>> {
        match self.page(id)? {
            Page::Entries(entries) => Ok(entries),
            Page::Index(_) => Err(invalid("index of pages")),
        }
    }

    /// Returns the entries of a directory, sorted by name.
    pub(crate) fn listing(&self, id: ListingId) -> io::Result<Vec<Entry>> {
        let parts = match self.page(id)? {
            Page::Entries(entries) => return Ok(entries),
            Page::Index(parts) => parts,
        };
        let mut entries = Vec::new();
        for part in parts {
            entries.append(&mut self.part(part.page)?);
        }
        check_order(entries.iter().map(|entry| &entry.name[..]))?;
        Ok(entries)
    }

    /// Reads only the page that can have `name`.
    fn entry(&self, listing: ListingId, name: &[u8]) -> io::Result<Option<Entry>> {
        let mut entries = match self.page(listing)? {
            Page::Entries(entries) => entries,
            Page::Index(parts) => match parts.iter().rfind(|part| *part.first_name <= *name) {
                Some(part) => self.part(part.page)?,
                None => return Ok(None),
            },
        };
        Ok(entries.binary_search_by(|entry| entry.name[..].cmp(name)).ok().map(|at| entries.swap_remove(at)))
    }

    pub(crate) fn top(&self, root: Root) -> io::Result<Entry> {
        if root == Root::empty() {
            return Ok(Entry::bare_directory(Root::NAME, empty_listing()));
        }
        self.entry(root.0, Root::NAME)?.filter(|top| top.listing().is_some()).ok_or_else(|| invalid("root"))
    }

    pub(crate) fn find(&self, root: Root, path: &RelPath) -> io::Result<Option<Entry>> {
        let mut found = self.top(root)?;
        for name in path.as_bytes().split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            let Some(listing) = found.listing() else { return Ok(None) };
            let Some(entry) = self.entry(listing, name)? else { return Ok(None) };
            found = entry;
        }
        Ok(Some(found))
    }

    /// Visits `entry`, which is at `path`, and then all below it in the order of the paths.
    pub(crate) fn walk(
        &self,
        path: &RelPath,
        entry: &Entry,
        visit: &mut impl FnMut(&RelPath, &Entry) -> io::Result<()>,
    ) -> io::Result<()> {
        visit(path, entry)?;
        let Some(listing) = entry.listing() else { return Ok(()) };
        for child in self.listing(listing)? {
            self.walk(&join(path, &child.name)?, &child, visit)?;
        }
        Ok(())
    }

    /// Visits each path whose entry differs, with the old and the new one, in the order of the paths. A directory differs if anything
    /// in it does. It is entered only if `visit` returns true.
    pub(crate) fn diff(
        &self,
        path: &RelPath,
        old: Option<&Entry>,
        new: Option<&Entry>,
        visit: &mut impl FnMut(&RelPath, Option<&Entry>, Option<&Entry>) -> io::Result<bool>,
    ) -> io::Result<()> {
        if old == new || !visit(path, old, new)? {
            return Ok(());
        }
        let [old, new] = [old, new].map(|entry| entry.and_then(Entry::listing));
        if old == new {
            return Ok(());
        }
        let old = self.listing(old.unwrap_or_else(empty_listing))?;
        let new = self.listing(new.unwrap_or_else(empty_listing))?;
        for (old, new) in pair_up(&old, &new, |old, new| old.name.cmp(&new.name)) {
            if old != new
                && let Some(either) = old.or(new)
            {
                self.diff(&join(path, &either.name)?, old, new, visit)?;
            }
        }
        Ok(())
    }
}

/// Fails if the path gets too long or too deep, which also limits the recursion.
fn join(directory: &RelPath, name: &[u8]) -> io::Result<RelPath> {
    directory.join(name).map_err(|_| invalid("path"))
}

/// Merges two sorted sequences. Items that `compare` finds equal come as one pair.
pub(crate) fn pair_up<A, B>(
    left: impl IntoIterator<Item = A>,
    right: impl IntoIterator<Item = B>,
    compare: impl Fn(&A, &B) -> Ordering,
) -> impl Iterator<Item = (Option<A>, Option<B>)> {
    let mut left = left.into_iter().peekable();
    let mut right = right.into_iter().peekable();
    std::iter::from_fn(move || {
        let order = match (left.peek(), right.peek()) {
            (Some(a), Some(b)) => compare(a, b),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return None,
        };
        Some((left.next_if(|_| order.is_le()), right.next_if(|_| order.is_ge())))
    })
}
