//! Writes a bbolt database from sorted buckets.
//!
//! All pages are planned from the sizes first. The file can then be written from start to end, also to a pipe.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::BufMut;

use super::page::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, Header, IS_BUCKET, LAST_OWN_TRANSACTION, LEAF, META, Meta};

const PAGE_BYTES: usize = 4096;
/// The most children of a branch. That many keys of etcd, which have up to 18 bytes, fit one page.
const FAN_OUT: usize = 100;

/// Pairs in the order of their keys, which must be distinct.
pub(super) trait Bucket: Send + Sync {
    fn len(&self) -> usize;
    /// Returns the key of a pair, and the length of its value.
    fn entry(&self, index: usize) -> (Vec<u8>, usize);
    fn read_value(&self, index: usize, into: &mut [u8]) -> io::Result<()>;
}

pub(super) type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

impl Bucket for Pairs {
    fn len(&self) -> usize {
        Self::len(self)
    }

    fn entry(&self, index: usize) -> (Vec<u8>, usize) {
        (self[index].0.clone(), self[index].1.len())
    }

    fn read_value(&self, index: usize, into: &mut [u8]) -> io::Result<()> {
        into.copy_from_slice(&self[index].1);
        Ok(())
    }
}

pub(super) type Buckets = BTreeMap<&'static [u8], Box<dyn Bucket>>;

/// A leaf or a branch, with the pages that it occupies.
struct Node {
    header: Header,
    /// The index of its bucket.
    bucket: usize,
    /// The index of its first pair in that bucket.
    first: usize,
    /// For a leaf, indices of the bucket's pairs. For a branch, indices of nodes.
    elements: Range<usize>,
}

/// A database whose pages have their places.
pub(crate) struct Layout {
    /// The last one is the root bucket, whose values are the others.
    buckets: Vec<Box<dyn Bucket>>,
    nodes: Vec<Node>,
    pages: u64,
}

impl Layout {
    pub(super) fn of(buckets: Buckets) -> Self {
        let mut layout = Self { buckets: Vec::new(), nodes: Vec::new(), pages: 2 };
        let root =
            |(name, bucket): (&[u8], _)| (name.to_vec(), [layout.add_tree(bucket).to_le_bytes(), [0; 8]].concat());
        let roots: Pairs = buckets.into_iter().map(root).collect();
        layout.add_tree(Box::new(roots));
        layout
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }

    /// Returns the id of the root, which is the last node.
    fn add_tree(&mut self, pairs: Box<dyn Bucket>) -> u64 {
        let mut level = self.nodes.len();
        let mut first = 0;
        let mut bytes = HEADER_BYTES;
        for index in 0..pairs.len() {
            let (key, len) = pairs.entry(index);
            let size = ELEMENT_BYTES + key.len() + len;
            // A leaf grows until little of it is padding, because the whole file counts against etcd's quota.
            let padding = bytes.next_multiple_of(PAGE_BYTES) - bytes;
            if size > padding && padding <= bytes / 8 {
                self.add_node(LEAF, first, first..index, bytes);
                first = index;
                bytes = HEADER_BYTES;
            }
            bytes += size;
        }
        self.add_node(LEAF, first, first..pairs.len(), bytes);
        while let children @ 2.. = self.nodes.len() - level {
            // The branches share the children evenly, because bbolt panics when it rebalances an only child.
            let branches = children.div_ceil(FAN_OUT);
            for branch in 0..branches {
                let [start, end] = [branch, branch + 1].map(|branch| level + children * branch / branches);
                self.add_node(BRANCH, self.nodes[start].first, start..end, PAGE_BYTES);
            }
            level += children;
        }
        self.buckets.push(pairs);
        self.nodes[level].header.id
    }

    fn add_node(&mut self, kind: u16, first: usize, elements: Range<usize>, bytes: usize) {
        let pages = bytes.div_ceil(PAGE_BYTES);
        let count = u16::try_from(elements.len()).expect("a leaf ends with the first full page after 32 KiB");
        let header = Header { id: self.pages, kind, elements: count, overflow: pages as u32 - 1 };
        self.nodes.push(Node { header, bucket: self.buckets.len(), first, elements });
        self.pages += pages as u64;
    }

    /// Returns the bytes of the file, in pieces.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        let root = self.nodes.last().expect("the root bucket has a node").header.id;
        let metas = [0, LAST_OWN_TRANSACTION].map(|id| {
            let mut page = Vec::with_capacity(PAGE_BYTES);
            Header { id, kind: META, elements: 0, overflow: 0 }.put(&mut page);
            page.extend(Meta { page_size: PAGE_BYTES as u32, root, pages: self.pages, transaction: id }.encode());
            page.resize(PAGE_BYTES, 0);
            Ok(page)
        });
        metas.into_iter().chain(self.nodes.iter().map(|node| self.encode(node)))
    }

    fn encode(&self, node: &Node) -> io::Result<Vec<u8>> {
        let pairs = &self.buckets[node.bucket];
        let size = (node.header.overflow as usize + 1) * PAGE_BYTES;
        let flags = if node.bucket + 1 == self.buckets.len() { IS_BUCKET } else { 0 };
        let mut table = Vec::new();
        let mut page = vec![0; size];
        node.header.put(&mut table);
        let mut used = HEADER_BYTES + node.elements.len() * ELEMENT_BYTES;
        for index in node.elements.clone() {
            let child = (node.header.kind == BRANCH).then(|| &self.nodes[index]);
            let (key, len) = pairs.entry(child.map_or(index, |child| child.first));
            let distance = used - table.len();
            page[used..][..key.len()].copy_from_slice(&key);
            used += key.len();
            if let Some(child) = child {
                for field in [distance, key.len()] {
                    table.put_u32_le(field as u32);
                }
                table.put_u64_le(child.header.id);
            } else {
                table.put_u32_le(flags);
                for field in [distance, key.len(), len] {
                    table.put_u32_le(field as u32);
                }
                pairs.read_value(index, &mut page[used..][..len])?;
                used += len;
            }
        }
        page[..table.len()].copy_from_slice(&table);
        Ok(page)
    }
}
