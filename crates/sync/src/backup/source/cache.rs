//! The file `directories` of the cache, which has the [`View`] of the last run.
//!
//! The cache says only what the source had, and nothing about the backup. So it can be stale, lost or damaged, and the source is then
//! judged more strictly.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::blocks::{self, Block, Blocks};
use super::item::{self, Fingerprint, short_hash};
use super::view::{Node, View};
use crate::backup::catalog::encoding::{Input, invalid, put_bytes, put_number};
use crate::backup::catalog::{Entry, Place, Successor};
use crate::folder::BackupDisk;
use crate::folder::attributes::Id;
use crate::merge::RelPath;

pub(crate) const FILE: &str = "directories";
const HEADER: &[u8] = b"directories 1\n";
/// The file of blocks is rewritten when it exceeds twice its live blocks by this much.
const SLACK_BYTES: u64 = 1 << 20;

const MUST_LIST: u8 = 1;
const HAS_VISIBLE_FILE: u8 = 2;
const HAS_CTIME: u8 = 4;
const IS_LISTED: u8 = 8;
const HAS_LINKS: u8 = 16;

/// What the guard needs to know about the last run, if that run has left no cache of this format.
#[derive(Default)]
pub(crate) struct Seed {
    /// The directories below the top.
    pub(crate) places: BTreeMap<RelPath, Place>,
    pub(crate) held: BTreeSet<RelPath>,
    pub(crate) copied: usize,
}

#[derive(Default)]
pub(super) struct Cache {
    pub(super) view: View,
    /// All users and groups that an entry has had.
    pub(super) owners: BTreeSet<Id>,
    /// The paths whose deletion waits for a confirmation.
    pub(super) held: BTreeSet<RelPath>,
    /// The files that have replaced one of equal size since the guard last judged a run.
    pub(super) copied: usize,
    /// That of the file on the disk.
    checksum: Option<Fingerprint>,
}

impl Cache {
    pub(super) fn load(disk: &impl BackupDisk) -> Self {
        let read = || {
            let file = disk.open(&RelPath::private(FILE))?;
            let mut bytes = vec![0; disk.stat_file(&file)?.size as usize];
            disk.read_at(&file, &mut bytes, 0)?;
            let (body, checksum) = bytes.split_last_chunk().ok_or_else(|| invalid("length"))?;
            if short_hash(body) != *checksum {
                return Err(invalid("checksum"));
            }
            Ok(Self { checksum: Some(*checksum), ..Self::decode(body)? })
        };
        read().unwrap_or_default()
    }

    pub(super) fn seeded(seed: &Seed) -> Self {
        let view = View { nodes: BTreeMap::new(), hidden: seed.places.clone() };
        Self { view, held: seed.held.clone(), copied: seed.copied, ..Self::default() }
    }

    /// Returns true if the cache knows the files of the last run.
    pub(super) const fn is_intact(&self) -> bool {
        self.checksum.is_some()
    }

    /// Drops all that is in blocks, and keeps the mount points and the held deletions.
    pub(super) fn forget_files(&mut self) {
        for node in self.view.nodes.values_mut() {
            node.items = Block::Empty;
            node.fingerprint = item::fingerprint(&[]);
            node.ctime = None;
            node.listed_with = None;
        }
        self.checksum = None;
    }

    /// A failure only slows the next run down. The old file goes then, because a run that lists only some directories trusts it.
    pub(super) fn save<D: BackupDisk>(&mut self, disk: &D, blocks: &Blocks<D>) {
        if let Err(error) = self.compact(disk, blocks).and_then(|()| self.write(disk)) {
            tracing::warn!("cannot store the cache of the backup, so the next run reads all files: {error}");
            for name in [FILE, blocks::FILE] {
                let _ = disk.remove_file(&RelPath::private(name)); // it may be missing
            }
        }
    }

    fn write(&self, disk: &impl BackupDisk) -> io::Result<()> {
        let mut bytes = self.encode()?;
        let checksum = short_hash(&bytes);
        if self.checksum == Some(checksum) {
            return Ok(());
        }
        bytes.extend_from_slice(&checksum);
        let temporary = RelPath::private(&format!("{FILE}.tmp"));
        let _ = disk.remove_file(&temporary); // only a kill leaves it
        disk.write_at(&disk.create(&temporary)?, &bytes, 0)?;
        disk.rename_over(&temporary, &RelPath::private(FILE))
    }

    /// Drops the blocks that no directory has any more.
    fn compact<D: BackupDisk>(&mut self, disk: &D, blocks: &Blocks<D>) -> io::Result<()> {
        let len = |node: &Node| if let Block::Stored { len, .. } = node.items { u64::from(len) } else { 0 };
        let live: u64 = self.view.nodes.values().map(len).sum();
        if blocks.len() <= 2 * live + SLACK_BYTES {
            return Ok(());
        }
        let name = format!("{}.tmp", blocks::FILE);
        let _ = disk.remove_file(&RelPath::private(&name)); // only a kill leaves it
        let fresh = Blocks::open(disk, &name, false);
        for node in self.view.nodes.values_mut() {
            node.items = fresh.add(disk, &blocks.read(disk, &node.items)?);
        }
        disk.rename_over(&RelPath::private(&name), &RelPath::private(blocks::FILE))
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut out = HEADER.to_vec();
        put_number(&mut out, self.owners.len() as u64);
        for owner in &self.owners {
            out.push(matches!(owner, Id::Group(_)).into());
            put_number(&mut out, owner.number().into());
        }
        put_number(&mut out, self.held.len() as u64);
        for path in &self.held {
            put_bytes(&mut out, path.as_bytes());
        }
        put_number(&mut out, self.copied as u64);
        put_number(&mut out, self.view.hidden.len() as u64);
        for (path, place) in &self.view.hidden {
            put_bytes(&mut out, path.as_bytes());
            encode_place(*place, &mut out);
        }
        for (path, node) in &self.view.nodes {
            put_bytes(&mut out, path.as_bytes());
            encode_node(node, &mut out)?;
        }
        Ok(out)
    }

    fn decode(bytes: &[u8]) -> io::Result<Self> {
        let mut input = Input(bytes.strip_prefix(HEADER).ok_or_else(|| invalid("header"))?);
        let mut cache = Self::default();
        for _ in 0..input.number::<u64>()? {
            let is_group = input.byte()? == 1;
            let number = input.number()?;
            cache.owners.insert(if is_group { Id::Group(number) } else { Id::User(number) });
        }
        for _ in 0..input.number::<u64>()? {
            cache.held.insert(input.path()?);
        }
        cache.copied = input.number()?;
        let mut hidden = BTreeMap::new();
        for _ in 0..input.number::<u64>()? {
            hidden.insert(input.path()?, decode_place(&mut input)?);
        }
        let mut nodes = BTreeMap::new();
        while !input.is_empty() {
            nodes.insert(input.path()?, decode_node(&mut input)?);
        }
        cache.view = View { hidden, ..View::new(nodes) };
        Ok(cache)
    }
}

fn encode_place(place: Place, out: &mut Vec<u8>) {
    match place {
        Place::Ordinary => out.push(0),
        Place::Unknown => out.push(1),
        Place::Replaced(Successor::Ordinary) => out.extend([2, 0]),
        Place::Replaced(Successor::Mounted) => out.extend([2, 1]),
        Place::Replaced(Successor::InMemory) => out.extend([2, 2]),
        Place::InMemory => out.push(4),
        Place::Mounted(identity) => {
            out.push(3);
            out.extend_from_slice(&identity.to_le_bytes());
        }
    }
}

fn decode_place(input: &mut Input<'_>) -> io::Result<Place> {
    Ok(match input.byte()? {
        0 => Place::Ordinary,
        1 => Place::Unknown,
        2 => Place::Replaced(match input.byte()? {
            0 => Successor::Ordinary,
            1 => Successor::Mounted,
            2 => Successor::InMemory,
            _ => return Err(invalid("place")),
        }),
        3 => Place::Mounted(u64::from_le_bytes(input.array()?)),
        4 => Place::InMemory,
        _ => return Err(invalid("place")),
    })
}

fn encode_node(node: &Node, out: &mut Vec<u8>) -> io::Result<()> {
    let flags = [
        (node.must_list, MUST_LIST),
        (node.has_visible_file, HAS_VISIBLE_FILE),
        (node.has_links, HAS_LINKS),
        (node.ctime.is_some(), HAS_CTIME),
        (node.listed_with.is_some(), IS_LISTED),
    ];
    out.push(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum());
    out.extend_from_slice(&node.identity.to_le_bytes());
    out.extend_from_slice(&node.ctime.unwrap_or(0).to_le_bytes());
    out.extend_from_slice(&node.rules.to_le_bytes());
    out.extend_from_slice(&node.fingerprint);
    out.extend_from_slice(&node.listed_with.unwrap_or_default());
    encode_place(node.place, out);
    match node.items {
        Block::Empty => put_number(out, 0),
        Block::Stored { offset, len, checksum } => {
            put_number(out, len.into());
            put_number(out, offset);
            out.extend_from_slice(&checksum.to_le_bytes());
        }
        Block::InMemory(_) => return Err(io::Error::other("its disk is full or unwritable")),
    }
    node.entry.encode(out);
    Ok(())
}

fn decode_node(input: &mut Input<'_>) -> io::Result<Node> {
    let flags = input.byte()?;
    let identity = u64::from_le_bytes(input.array()?);
    let ctime = i64::from_le_bytes(input.array()?);
    let rules = u64::from_le_bytes(input.array()?);
    let fingerprint = input.array()?;
    let listed_with = input.array()?;
    let place = decode_place(input)?;
    let items = match input.number()? {
        0 => Block::Empty,
        len => Block::Stored { len, offset: input.number()?, checksum: u64::from_le_bytes(input.array()?) },
    };
    Ok(Node {
        identity,
        ctime: (flags & HAS_CTIME != 0).then_some(ctime),
        place,
        must_list: flags & MUST_LIST != 0,
        has_visible_file: flags & HAS_VISIBLE_FILE != 0,
        has_links: flags & HAS_LINKS != 0,
        rules,
        fingerprint,
        items,
        entry: Entry::decode(input)?,
        listed_with: (flags & IS_LISTED != 0).then_some(listed_with),
        trouble: None,
        subdirectories: Vec::new(),
    })
}

/// Parses `bytes` as each part of the cache. Panics if the result does not survive a round trip.
#[cfg(feature = "sim")]
pub fn fuzz(bytes: &[u8]) {
    if let Ok(items) = item::decode(bytes) {
        let encoded = item::encode(&items);
        assert_eq!(item::encode(&item::decode(&encoded).expect("items decode")), encoded);
    }
    if let Ok(cache) = Cache::decode(&[HEADER, bytes].concat()) {
        let encoded = cache.encode().expect("no block is in memory");
        assert_eq!(Cache::decode(&encoded).and_then(|again| again.encode()).expect("a cache decodes"), encoded);
    }
}
