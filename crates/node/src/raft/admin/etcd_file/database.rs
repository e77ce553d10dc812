//! Reads the buckets of a bbolt database. It accepts each page and each byte only once, so its time is linear also in a damaged file.

use std::fs::File;
use std::os::unix::fs::FileExt;

use bytes::{Buf, Bytes};

use super::error::SnapshotError::{self, Cut, Damaged};
use super::page::{BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, Header, IS_BUCKET, LEAF, META_BYTES, Meta};

/// The sizes of a page, as powers of two.
const PAGE_BITS: std::ops::RangeInclusive<u32> = 7..=24;
/// Each branch has at least two children, so no file has a deeper tree.
const MAX_DEPTH: u32 = 64;

pub(super) struct Database<'a> {
    file: &'a File,
    meta: Meta,
    is_visited: Vec<bool>,
}

/// An element of a leaf.
pub(super) struct Pair {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    /// The position of the value in the file.
    pub(super) offset: u64,
    is_bucket: bool,
}

type Visit<'a> = &'a mut dyn FnMut(Pair) -> Result<(), SnapshotError>;

impl<'a> Database<'a> {
    /// Chooses the newer of the valid meta pages. `len` is the length of the file.
    pub(super) fn open(file: &'a File, len: u64) -> Result<Self, SnapshotError> {
        let read_meta = |page_start: u64| {
            let mut bytes = [0; META_BYTES];
            let start = page_start + HEADER_BYTES as u64;
            if start + META_BYTES as u64 <= len {
                file.read_exact_at(&mut bytes, start)?;
            }
            let has_valid_size = |meta: &Meta| PAGE_BITS.map(|bits| 1 << bits).any(|size| size == meta.page_size);
            Ok::<_, SnapshotError>(Meta::decode(&bytes).filter(has_valid_size))
        };
        let mut newest = read_meta(0)?;
        // Without page 0, the position of page 1 is unknown.
        for size in PAGE_BITS.map(|bits| 1_u32 << bits) {
            if newest.is_none_or(|first| first.page_size == size)
                && let Some(second) = read_meta(size.into())?.filter(|second| second.page_size == size)
            {
                newest = newest.filter(|first| first.transaction >= second.transaction).or(Some(second));
            }
        }
        let meta = newest.ok_or(Damaged("each meta page"))?;
        let expected = meta.pages.saturating_mul(meta.page_size.into());
        if expected > len {
            return Err(Cut { found: len, expected });
        }
        Ok(Self { file, meta, is_visited: vec![false; meta.pages as usize] })
    }

    pub(super) const fn transaction(&self) -> u64 {
        self.meta.transaction
    }

    /// Returns the buckets in the order of their names, which are the keys.
    pub(super) fn buckets(&mut self) -> Result<Vec<Pair>, SnapshotError> {
        let mut buckets: Vec<Pair> = Vec::new();
        self.walk_page(self.meta.root, 0, &mut |pair| {
            if !pair.is_bucket || buckets.last().is_some_and(|before| before.key >= pair.key) {
                return Err(Damaged("the list of buckets"));
            }
            buckets.push(pair);
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Visits the pairs of a bucket in the order of their keys.
    pub(super) fn walk(&mut self, bucket: &Pair, visit: Visit<'_>) -> Result<(), SnapshotError> {
        let mut last = Bytes::new();
        let mut visit_in_order = |pair: Pair| {
            if pair.is_bucket || pair.key <= last {
                return Err(Damaged("the order of a bucket"));
            }
            last = pair.key.clone();
            visit(pair)
        };
        match bucket.value.get(..BUCKET_BYTES).ok_or(Damaged("a bucket"))?.get_u64_le() {
            0 => {
                let page = bucket.value.slice(BUCKET_BYTES..);
                let offset = bucket.offset + BUCKET_BYTES as u64;
                self.walk_elements(&page, offset, 0, &mut visit_in_order)
            }
            root => self.walk_page(root, 0, &mut visit_in_order),
        }
    }

    fn walk_page(&mut self, id: u64, depth: u32, visit: Visit<'_>) -> Result<(), SnapshotError> {
        if !(2..self.meta.pages).contains(&id) || depth > MAX_DEPTH {
            return Err(Damaged("a reference to a page"));
        }
        let size = self.meta.page_size as usize;
        let mut page = vec![0; size];
        let offset = id * size as u64;
        self.file.read_exact_at(&mut page, offset)?;
        let header = Header::decode(&page).filter(|header| header.id == id).ok_or(Damaged("the id of a page"))?;
        let pages = self.is_visited[id as usize..].get_mut(..=header.overflow as usize);
        let pages = pages.filter(|pages| !pages.contains(&true)).ok_or(Damaged("the extent of a page"))?;
        pages.fill(true);
        page.resize(pages.len() * size, 0);
        self.file.read_exact_at(&mut page[size..], offset + size as u64)?;
        self.walk_elements(&page.into(), offset, depth, visit)
    }

    /// `offset` is the position of `page` in the file.
    fn walk_elements(&mut self, page: &Bytes, offset: u64, depth: u32, visit: Visit<'_>) -> Result<(), SnapshotError> {
        let header = Header::decode(page).filter(|header| [BRANCH, LEAF].contains(&header.kind));
        let Header { kind, elements, .. } = header.ok_or(Damaged("the kind of a page"))?;
        let mut used = HEADER_BYTES + usize::from(elements) * ELEMENT_BYTES;
        let table = page.get(HEADER_BYTES..used).ok_or(Damaged("the length of a page"))?;
        for (mut element, position) in table.chunks(ELEMENT_BYTES).zip((HEADER_BYTES as u64..).step_by(ELEMENT_BYTES)) {
            if kind == BRANCH {
                self.walk_page((&element[8..]).get_u64_le(), depth + 1, visit)?;
                continue;
            }
            let is_bucket = element.get_u32_le() & IS_BUCKET != 0;
            let key = position + u64::from(element.get_u32_le());
            let value = key + u64::from(element.get_u32_le());
            let end = value + u64::from(element.get_u32_le());
            if key < used as u64 || end > page.len() as u64 {
                return Err(Damaged("an element of a page"));
            }
            used = end as usize;
            let offset = offset + value;
            let key = key as usize;
            let value = value as usize;
            visit(Pair { key: page.slice(key..value), value: page.slice(value..used), offset, is_bucket })?;
        }
        Ok(())
    }
}
