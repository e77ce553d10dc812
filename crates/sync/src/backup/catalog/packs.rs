//! The files that hold the pages of all listings.
//!
//! A pack never changes. It has its pages, then an index that is sorted by their ids, and then the number of pages in 8 bytes. A row of
//! the index has the id, the offset in 8 bytes, and the length in 4. All numbers are little-endian. The pack is named after the hash of
//! the index and the number.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::OnceLock;

use super::copies::{self, DIRECTORIES};
use super::encoding::{Input, invalid};
use super::entry::Entry;
use super::page;
use crate::folder::{FileSystem, is_absent, shortage, store};
use crate::merge::{ListingId, RelPath};

const SUFFIX: &str = ".pack";
const ROW_BYTES: u64 = 44;
/// Packs are merged once this many are below one of the [`SMALL_BYTES`], and not below the previous one.
const MAX_SMALL: usize = 16;
const SMALL_BYTES: [u64; 2] = [1 << 20, MERGED_BYTES as u64];
/// A merge writes its pages once they have this size.
const MERGED_BYTES: usize = 16 << 20;
/// Limits the attempts of a reader to list the packs while a merge replaces them.
const LIST_ATTEMPTS: usize = 5;

/// The index of all packs, and the pages that are not written yet. It keeps no file open.
#[derive(Default)]
pub(crate) struct Packs {
    names: Vec<String>,
    /// Sorted by id. Several packs can have one page.
    rows: Vec<Row>,
    unwritten: Pages,
    /// The packs that exist after another process has merged one of these.
    newer: OnceLock<Box<Self>>,
}

type Pages = BTreeMap<ListingId, Vec<u8>>;

/// How closely the copies of a pack are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    Index,
    AllPages,
}

/// A copy of a pack that is not intact.
pub(super) struct Flaw {
    pub(super) pack: String,
    pub(super) path: RelPath,
    pub(super) is_missing: bool,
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
        let mut names = names_on(disk)?;
        let mut packs = Self::with_names(disk, &names)?;
        for _ in 1..LIST_ATTEMPTS {
            if packs.names.len() == names.len() {
                break;
            }
            // A merge may have replaced a pack since the names were read.
            let now = names_on(disk)?;
            if now == names {
                break;
            }
            names = now;
            packs = Self::with_names(disk, &names)?;
        }
        Ok(packs)
    }

    fn with_names(disk: &impl FileSystem, names: &BTreeSet<String>) -> io::Result<Self> {
        let mut packs = Self::default();
        for name in names {
            let pack = packs.names.len() as u32;
            if let Some(rows) = from_any_copy(name, |path| read_index(disk, path, pack))? {
                packs.names.push(name.clone());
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
            if let Some(bytes) = from_any_copy(&self.names[row.pack as usize], |path| read_page(disk, path, row))? {
                return Ok(bytes);
            }
        }
        // Readers have no lock, so a merge may have moved the page.
        if self.rows_of(id).any(|row| is_gone(disk, &self.names[row.pack as usize])) {
            if self.newer.get().is_none() {
                let _ = self.newer.set(Box::new(Self::open(disk)?)); // another thread may have been faster
            }
            if let Some(newer) = self.newer.get() {
                return newer.page(disk, id);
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
        if !self.unwritten.is_empty() {
            let (name, rows) = write_pack(disk, &self.unwritten)?;
            self.insert(name, &rows);
            self.unwritten.clear();
        }
        Ok(())
    }

    fn insert(&mut self, name: String, rows: &[Row]) {
        // A pack with the same pages has the same name.
        if !self.names.contains(&name) {
            let pack = self.names.len() as u32;
            self.names.push(name);
            self.rows.extend(rows.iter().map(|row| Row { pack, ..*row }));
            self.rows.sort_by_key(|row| row.id);
        }
    }

    /// Returns the size of all written pages.
    pub(crate) fn bytes(&self) -> u64 {
        self.rows.iter().map(|row| u64::from(row.len)).sum()
    }

    /// Returns the names of the packs that have the page `id`.
    pub(super) fn holders(&self, id: ListingId) -> impl Iterator<Item = &String> {
        self.rows_of(id).map(|row| &self.names[row.pack as usize])
    }

    /// Replaces the packs of which a copy is missing or damaged, and removes the files of interrupted writes. The caller has the lock.
    pub(crate) fn repair(&mut self, disk: &impl FileSystem, check: Check) -> io::Result<()> {
        for directory in DIRECTORIES.map(RelPath::private) {
            for name in disk.names(&directory).unwrap_or_default() {
                if let Ok(name) = str::from_utf8(&name)
                    && name.ends_with(".tmp")
                {
                    remove_copies(disk, name)?;
                }
            }
        }
        let damaged: BTreeSet<String> = flaws(disk, check)?.into_iter().map(|flaw| flaw.pack).collect();
        if !damaged.is_empty() {
            copies::make_directories(disk)?;
        }
        self.rewrite(disk, &damaged, |_| true)
    }

    /// Keeps the number of packs low, and copies a page only a few times in its life. The caller has the lock.
    pub(crate) fn merge_small(&mut self, disk: &impl FileSystem) -> io::Result<()> {
        let mut sizes = vec![0; self.names.len()];
        for row in &self.rows {
            sizes[row.pack as usize] += u64::from(row.len);
        }
        let mut classes = SMALL_BYTES.map(|_| BTreeSet::new());
        for (name, size) in self.names.iter().zip(sizes) {
            if let Some(class) = SMALL_BYTES.iter().position(|limit| size < *limit) {
                classes[class].insert(name.clone());
            }
        }
        for class in classes.iter().filter(|class| class.len() >= MAX_SMALL) {
            self.rewrite(disk, class, |_| true)?;
        }
        Ok(())
    }

    /// Removes all pages but the `live` ones. The caller has the lock, and has just read each of those.
    pub(crate) fn retain(&mut self, disk: &impl FileSystem, live: &BTreeSet<ListingId>) -> io::Result<()> {
        // No live page was read from a pack without an index.
        for name in names_on(disk)?.iter().filter(|name| !self.names.contains(name)) {
            remove_copies(disk, name)?;
        }
        let dead = self.rows.iter().filter(|row| !live.contains(&row.id));
        let numbers: BTreeSet<u32> = dead.map(|row| row.pack).collect();
        let selected = numbers.into_iter().map(|pack| self.names[pack as usize].clone()).collect();
        self.rewrite(disk, &selected, |id| live.contains(&id))
    }

    /// Moves the live pages of the `selected` packs into new ones. A pack stays if one of its live pages is unreadable.
    fn rewrite(
        &mut self,
        disk: &impl FileSystem,
        selected: &BTreeSet<String>,
        is_live: impl Fn(ListingId) -> bool,
    ) -> io::Result<()> {
        let mut pages = Pages::new();
        let mut emptied = Vec::new();
        for name in selected {
            let Some(pack) = self.names.iter().position(|other| other == name) else { continue };
            let rows = self.rows.iter().filter(|row| row.pack as usize == pack && is_live(row.id));
            let read: io::Result<Pages> = rows.map(|row| Ok((row.id, self.page(disk, row.id)?))).collect();
            if let Ok(read) = read {
                pages.extend(read);
                emptied.push(name.as_str());
            }
            if pages.values().map(Vec::len).sum::<usize>() >= MERGED_BYTES {
                self.replace(disk, &std::mem::take(&mut emptied), &std::mem::take(&mut pages))?;
            }
        }
        self.replace(disk, &emptied, &pages)
    }

    /// Makes `pages` durable, and then removes the `old` packs.
    fn replace(&mut self, disk: &impl FileSystem, old: &[&str], pages: &Pages) -> io::Result<()> {
        let mut new = None;
        if !pages.is_empty() {
            let (name, rows) = write_pack(disk, pages)?;
            self.insert(name.clone(), &rows);
            new = Some(name);
        }
        for name in old.iter().filter(|name| new.as_deref() != Some(name)) {
            if let Some(pack) = self.names.iter().position(|other| other == name) {
                self.names.remove(pack);
                self.rows.retain(|row| row.pack as usize != pack);
                for row in self.rows.iter_mut().filter(|row| row.pack as usize > pack) {
                    row.pack -= 1;
                }
            }
            remove_copies(disk, name)?;
        }
        Ok(())
    }
}

/// Writes both copies durably. Returns the name and the index.
fn write_pack(disk: &impl FileSystem, pages: &Pages) -> io::Result<(String, Vec<Row>)> {
    let mut bytes = Vec::with_capacity(pages.values().map(|page| page.len() + ROW_BYTES as usize + 8).sum());
    let mut rows = Vec::new();
    for (id, page) in pages {
        let len = u32::try_from(page.len()).map_err(io::Error::other)?;
        rows.push(Row { id: *id, pack: 0, offset: bytes.len() as u64, len });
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
    Ok((name, rows))
}

fn remove_copies(disk: &impl FileSystem, name: &str) -> io::Result<()> {
    copies::paths(name).iter().try_for_each(|path| store::remove(disk, path))
}

fn is_gone(disk: &impl FileSystem, name: &str) -> bool {
    copies::paths(name).iter().all(|path| disk.stat(path).is_err_and(|error| is_absent(&error)))
}

/// Checks both copies of each pack.
pub(super) fn flaws(disk: &impl FileSystem, check: Check) -> io::Result<Vec<Flaw>> {
    let mut flaws = Vec::new();
    for name in names_on(disk)? {
        for path in copies::paths(&name) {
            match check_copy(disk, &path, check) {
                Ok(()) => {}
                Err(error) if shortage(&error).is_some() => return Err(error),
                Err(error) => flaws.push(Flaw { pack: name.clone(), path, is_missing: is_absent(&error) }),
            }
        }
    }
    Ok(flaws)
}

fn check_copy(disk: &impl FileSystem, path: &RelPath, check: Check) -> io::Result<()> {
    let rows = read_index(disk, path, 0)?;
    if check == Check::AllPages {
        for row in &rows {
            read_page(disk, path, row)?;
        }
    }
    Ok(())
}

/// Returns the names of the packs of which at least one copy exists.
fn names_on(disk: &impl FileSystem) -> io::Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    let mut errors = Vec::new();
    for directory in DIRECTORIES.map(RelPath::private) {
        match disk.names(&directory) {
            Ok(names) => all.extend(names.into_iter().filter_map(|name| String::from_utf8(name.into()).ok())),
            Err(error) if is_absent(&error) => {}
            Err(error) if shortage(&error).is_some() => return Err(error),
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

/// Returns `None` if both copies of the pack are missing or damaged.
fn from_any_copy<T>(name: &str, read: impl Fn(&RelPath) -> io::Result<T>) -> io::Result<Option<T>> {
    for path in copies::paths(name) {
        match read(&path) {
            Ok(found) => return Ok(Some(found)),
            Err(error) if shortage(&error).is_some() => return Err(error),
            Err(_) => {}
        }
    }
    Ok(None)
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
