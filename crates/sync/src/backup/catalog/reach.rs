//! Finds what trees need. Trees share most of their pages, so this works on pages, and not on whole listings.

use std::collections::BTreeSet;
use std::io;

use super::encoding::invalid;
use super::entry::{Body, Entry};
use super::page::{Page, empty_listing};
use super::tree::{Root, Trees, pair_up};
use crate::folder::FileSystem;
use crate::merge::{ContentId, ListingId, RelPath};

/// The pages of a listing. A listing that is not split has been read already.
enum Parts {
    Whole(Vec<Entry>),
    Split(Vec<ListingId>),
}

impl Parts {
    fn ids(&self) -> BTreeSet<ListingId> {
        match self {
            Self::Whole(_) => BTreeSet::new(),
            Self::Split(ids) => ids.iter().copied().collect(),
        }
    }
}

impl<D: FileSystem> Trees<'_, D> {
    fn parts(&self, id: ListingId) -> io::Result<Parts> {
        if id == empty_listing() {
            return Ok(Parts::Whole(Vec::new()));
        }
        Ok(match Page::decode(&self.packs.page(self.disk, id)?)? {
            Page::Entries(entries) => Parts::Whole(entries),
            Page::Index(parts) => Parts::Split(parts.iter().map(|part| part.page).collect()),
        })
    }

    /// Returns the entries of those `parts` that are not `shared`.
    fn unshared_entries(&self, parts: Parts, shared: &BTreeSet<ListingId>) -> io::Result<Vec<Entry>> {
        let ids = match parts {
            Parts::Whole(entries) => return Ok(entries),
            Parts::Split(ids) => ids,
        };
        let mut entries = Vec::new();
        for id in ids.into_iter().filter(|id| !shared.contains(id)) {
            let Parts::Whole(mut more) = self.parts(id)? else { return Err(invalid("index of pages")) };
            entries.append(&mut more);
        }
        Ok(entries)
    }

    /// Reads all pages of the trees, and returns their ids. Passes the content and the size of their files to `visit`.
    pub(crate) fn reach(
        &self,
        roots: impl IntoIterator<Item = Root>,
        mut visit: impl FnMut(ContentId, u64),
    ) -> io::Result<BTreeSet<ListingId>> {
        let mut reached = BTreeSet::new();
        let mut waiting: Vec<ListingId> = roots.into_iter().map(|root| root.0).collect();
        while let Some(id) = waiting.pop() {
            if !reached.insert(id) {
                continue;
            }
            match self.parts(id)? {
                Parts::Split(ids) => waiting.extend(ids),
                Parts::Whole(entries) => {
                    for entry in entries {
                        match entry.body {
                            Body::File { size, content } => visit(content, size),
                            Body::Directory { listing, .. } => waiting.push(listing),
                            Body::Symlink { .. } | Body::Special(_) => {}
                        }
                    }
                }
            }
        }
        Ok(reached)
    }

    /// Visits each file at or below `path` in the tree `old`, unless `new` has its content at the same path. Also passes its size.
    pub(crate) fn visit_leaving(
        &self,
        path: &RelPath,
        old: Root,
        new: Root,
        visit: &mut impl FnMut(&RelPath, ContentId, u64),
    ) -> io::Result<()> {
        if old != new
            && let Some(old) = self.find(old, path)?
        {
            self.visit_leaving_entry(path, &old, self.find(new, path)?.as_ref(), visit)?;
        }
        Ok(())
    }

    fn visit_leaving_entry(
        &self,
        path: &RelPath,
        old: &Entry,
        new: Option<&Entry>,
        visit: &mut impl FnMut(&RelPath, ContentId, u64),
    ) -> io::Result<()> {
        if let Body::File { size, content } = old.body
            && new.and_then(Entry::content) != Some(content)
        {
            visit(path, content, size);
        }
        let Some(old) = old.listing() else { return Ok(()) };
        let new = new.and_then(Entry::listing).unwrap_or_else(empty_listing);
        if old == new {
            return Ok(());
        }
        let old = self.parts(old)?;
        let new = self.parts(new)?;
        let shared = &old.ids() & &new.ids();
        let old = self.unshared_entries(old, &shared)?;
        let new = self.unshared_entries(new, &shared)?;
        for (old, new) in pair_up(&old, &new, |old, new| old.name.cmp(&new.name)) {
            if let Some(old) = old
                && new.is_none_or(|new| new.body != old.body)
            {
                // This fails if the path gets too deep, which limits the recursion.
                let below = path.join(&old.name).map_err(|_| invalid("path"))?;
                self.visit_leaving_entry(&below, old, new, visit)?;
            }
        }
        Ok(())
    }
}
