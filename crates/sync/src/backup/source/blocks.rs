//! The file `items` of the cache, which has a block of bytes for each directory. So a run needs little memory, however many files it has.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::item::{self, Item};
use crate::folder::BackupDisk;
use crate::merge::RelPath;

pub(super) const FILE: &str = "items";

#[derive(Clone, Default)]
pub(super) enum Block {
    #[default]
    Empty,
    Stored {
        offset: u64,
        len: u32,
        /// The file is never flushed, so a power failure can damage it.
        checksum: u64,
    },
    /// A full disk must not stop a backup, and a dry run writes nothing.
    InMemory(Arc<[u8]>),
}

impl Block {
    pub(super) const fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }
}

/// The cache has no intact block where its table says.
#[derive(Debug, thiserror::Error)]
#[error("the cache of the backup is damaged")]
struct Damaged;

pub(super) fn is_damage(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn Error + Send + Sync>::is::<Damaged>)
}

pub(super) struct Blocks<D: BackupDisk> {
    file: Option<D::File>,
    /// `None` if the file is only read.
    end: Option<AtomicU64>,
}

impl<D: BackupDisk> Blocks<D> {
    /// Without a usable file, all blocks stay in memory.
    pub(super) fn open(disk: &D, name: &str, is_dry: bool) -> Self {
        let path = RelPath::private(name);
        if is_dry {
            return Self { file: disk.open(&path).ok(), end: None };
        }
        let file = disk.open_to_write(&path).or_else(|_| disk.create(&path)).ok();
        let end = file.as_ref().and_then(|file| disk.stat_file(file).ok()).map(|stat| AtomicU64::new(stat.size));
        Self { file, end }
    }

    pub(super) fn len(&self) -> u64 {
        self.end.as_ref().map_or(0, |end| end.load(Ordering::Relaxed))
    }

    pub(super) fn add(&self, disk: &D, bytes: &[u8]) -> Block {
        if bytes.is_empty() {
            return Block::Empty;
        }
        if let (Some(file), Some(end), Ok(len)) = (&self.file, &self.end, u32::try_from(bytes.len())) {
            let offset = end.fetch_add(len.into(), Ordering::Relaxed);
            if disk.write_at(file, bytes, offset).is_ok() {
                return Block::Stored { offset, len, checksum: checksum_of(bytes) };
            }
        }
        Block::InMemory(bytes.into())
    }

    /// Its only failure is [damage](is_damage).
    pub(super) fn read(&self, disk: &D, block: &Block) -> io::Result<Vec<u8>> {
        match *block {
            Block::Empty => Ok(Vec::new()),
            Block::InMemory(ref bytes) => Ok(bytes.to_vec()),
            Block::Stored { offset, len, checksum } => {
                let mut bytes = vec![0; len as usize];
                let is_read = self.file.as_ref().is_some_and(|file| disk.read_at(file, &mut bytes, offset).is_ok());
                if is_read && checksum_of(&bytes) == checksum { Ok(bytes) } else { Err(io::Error::other(Damaged)) }
            }
        }
    }

    pub(super) fn items(&self, disk: &D, block: &Block) -> io::Result<Vec<Item>> {
        item::decode(&self.read(disk, block)?).map_err(|_| io::Error::other(Damaged))
    }
}

fn checksum_of(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*item::short_hash(bytes).first_chunk().expect("the hash has 16 bytes"))
}
