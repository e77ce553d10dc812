//! The files that hold the pages of all listings.
//!
//! A pack never changes. It has its pages, then an index that is sorted by their ids, and then the number of pages in 8 bytes. A row of
//! the index has the id, the offset in 8 bytes, and the length in 4. All numbers are little-endian. The pack is named after the hash of
//! the index and the number.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::copies::{self, DIRECTORIES};
use super::encoding::{Input, invalid};
use super::entry::Entry;
use super::page;
use crate::folder::{FileSystem, is_absent};
use crate::merge::{ListingId, RelPath};

const SUFFIX: &str = ".pack";
const ROW_BYTES: u64 = 44;

/// The index of all packs, and the pages that are not written yet. It keeps no file open.
#[derive(Default)]
pub(crate) struct Packs {
    names: Vec<String>,
    /// Sorted by id. Several packs can have one page.
    rows: Vec<Row>,
    unwritten: BTreeMap<ListingId, Vec<u8>>,
}

#[derive(Clone, Copy)]
struct Row {
    id: ListingId,
    /// The position in `names`.
    pack: u32,
    offset: u64,
    len: u32,
}

impl Packs {
    /// Reads the indexes. Leaves out a pack whose index is unreadable in both copies, so that only its own pages are missing.
    pub(crate) fn open(disk: &impl FileSystem) -> io::Result<Self> {
        let mut packs = Self::default();
        for name in names_on(disk)? {
            let pack = packs.names.len() as u32;
            if let Some(rows) = copies::paths(&name).iter().find_map(|path| read_index(disk, path, pack).ok()) {
                packs.names.push(name);
                packs.rows.extend(rows);
            }
        }
        packs.rows.sort_by_key(|row| row.id);
        Ok(packs)
    }

    /// Returns the verified bytes of a page, from any copy.
    pub(super) fn page(&self, disk: &impl FileSystem, id: ListingId) -> io::Result<Vec<u8>> {
        if let Some(bytes) = self.unwritten.get(&id) {
            return Ok(bytes.clone());
        }
        for row in self.rows_of(id) {
            for path in copies::paths(&self.names[row.pack as usize]) {
                if let Ok(bytes) = read_page(disk, &path, row) {
                    return Ok(bytes);
                }
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("both copies of the listing {id:?} are unreadable")))
    }

    fn rows_of(&self, id: ListingId) -> impl Iterator<Item = &Row> {
        self.rows[self.rows.partition_point(|row| row.id < id)..].iter().take_while(move |row| row.id == id)
    }

    /// Adds the listing of the sorted `entries`. Its new pages stay in memory until [`Self::write`].
    pub(crate) fn add(&mut self, disk: &impl FileSystem, entries: &[Entry]) -> ListingId {
        page::encode(&Vec::from_iter(entries), |id, bytes| {
            if self.rows_of(id).next().is_none() || self.page(disk, id).is_err() {
                self.unwritten.insert(id, bytes);
            }
        })
    }

    /// Makes the added pages durable, in both copies. After an error, they stay in memory.
    pub(crate) fn write(&mut self, disk: &impl FileSystem) -> io::Result<()> {
        if self.unwritten.is_empty() {
            return Ok(());
        }
        let pack = self.names.len() as u32;
        let mut bytes =
            Vec::with_capacity(self.unwritten.values().map(|page| page.len() + ROW_BYTES as usize + 8).sum());
        let mut rows = Vec::new();
        for (id, page) in &self.unwritten {
            let len = u32::try_from(page.len()).map_err(io::Error::other)?;
            rows.push(Row { id: *id, pack, offset: bytes.len() as u64, len });
            bytes.extend_from_slice(page);
        }
        let index_start = bytes.len();
        for row in &rows {
            bytes.extend_from_slice(&row.id.0);
            bytes.extend_from_slice(&row.offset.to_le_bytes());
            bytes.extend_from_slice(&row.len.to_le_bytes());
        }
        bytes.extend_from_slice(&(rows.len() as u64).to_le_bytes());
        let name = name_for(&bytes[index_start..]);
        for path in copies::paths(&name) {
            copies::replace(disk, &path, &bytes)?;
        }
        self.names.push(name);
        self.rows.extend(rows);
        self.rows.sort_by_key(|row| row.id);
        self.unwritten.clear();
        Ok(())
    }
}

/// Returns the names of the packs of which at least one copy exists.
fn names_on(disk: &impl FileSystem) -> io::Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    let mut errors = Vec::new();
    for directory in DIRECTORIES.map(RelPath::private) {
        match disk.names(&directory) {
            Ok(names) => all.extend(names.into_iter().filter_map(|name| String::from_utf8(name.into()).ok())),
            Err(error) if is_absent(&error) => {}
            Err(error) => errors.push(error),
        }
    }
    all.retain(|name| name.ends_with(SUFFIX));
    match errors.pop() {
        Some(error) if all.is_empty() => Err(error),
        Some(_) | None => Ok(all),
    }
}

fn name_for(index: &[u8]) -> String {
    format!("{}{SUFFIX}", &blake3::hash(index).to_hex()[..32])
}

fn read_index(disk: &impl FileSystem, path: &RelPath, pack: u32) -> io::Result<Vec<Row>> {
    let file = disk.open(path)?;
    let size = disk.stat_file(&file)?.size;
    let mut count = [0; 8];
    disk.read_at(&file, &mut count, size.saturating_sub(8))?;
    let count = u64::from_le_bytes(count);
    let start = size.checked_sub(count.saturating_mul(ROW_BYTES).saturating_add(8)).ok_or_else(|| invalid("index"))?;
    let mut index = vec![0; (size - start) as usize];
    disk.read_at(&file, &mut index, start)?;
    if name_for(&index).as_bytes() != path.name() {
        return Err(invalid("index"));
    }
    let mut input = Input(&index);
    let mut rows = Vec::new();
    for _ in 0..count {
        let id = ListingId(input.array()?);
        let offset = u64::from_le_bytes(input.array()?);
        let len = u32::from_le_bytes(input.array()?);
        if offset.saturating_add(len.into()) > start {
            return Err(invalid("index"));
        }
        rows.push(Row { id, pack, offset, len });
    }
    Ok(rows)
}

fn read_page(disk: &impl FileSystem, path: &RelPath, row: &Row) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; row.len as usize];
    disk.read_at(&disk.open(path)?, &mut bytes, row.offset)?;
    if page::id_of(&bytes) == row.id { Ok(bytes) } else { Err(invalid("page")) }
}
