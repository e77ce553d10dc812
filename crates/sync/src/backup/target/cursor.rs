//! Looks up paths in a tree, and keeps the listings above the last one for its neighbours.

use std::io;

use crate::backup::catalog::{Entry, Root, Trees};
use crate::folder::FileSystem;
use crate::merge::{ListingId, RelPath};

#[derive(Default)]
pub(super) struct Cursor {
    top: Option<(Root, Entry)>,
    /// By depth.
    listings: Vec<(ListingId, Vec<Entry>)>,
}

impl Cursor {
    pub(super) fn find<D: FileSystem>(
        &mut self,
        trees: &Trees<'_, D>,
        root: Root,
        path: &RelPath,
    ) -> io::Result<Option<Entry>> {
        let mut found = match &self.top {
            Some((known, top)) if *known == root => top.clone(),
            Some(_) | None => self.top.insert((root, trees.top(root)?)).1.clone(),
        };
        let names = path.as_bytes().split(|byte| *byte == b'/').filter(|name| !name.is_empty());
        for (depth, name) in names.enumerate() {
            let Some(listing) = found.listing() else { return Ok(None) };
            if self.listings.get(depth).is_none_or(|(known, _)| *known != listing) {
                self.listings.truncate(depth);
                self.listings.push((listing, trees.listing(listing)?));
            }
            let (_, entries) = &self.listings[depth];
            let Ok(at) = entries.binary_search_by(|entry| entry.name[..].cmp(name)) else { return Ok(None) };
            found = entries[at].clone();
        }
        Ok(Some(found))
    }
}
