//! A large file while it arrives. It outlasts a kill, so that the next upload to its path can continue it.

use std::collections::BTreeSet;
use std::io;

use super::layout::{PARTIAL, child};
use crate::folder::store::remove;
use crate::folder::{BackupDisk, FileSystem, is_absent};
use crate::merge::{MAX_PATH, RelPath};

/// The file with this suffix holds the path for which its namesake is.
const LABEL: &[u8] = b".path";
const BLOCK_BYTES: usize = 4096;

/// Returns the place of the unfinished upload to `path`.
pub(super) fn place_of(path: &RelPath) -> RelPath {
    child(&RelPath::private(PARTIAL), &blake3::hash(path.as_bytes()).to_hex().as_bytes()[..32])
}

/// Returns the paths that have an unfinished upload.
pub(super) fn paths(disk: &impl BackupDisk) -> io::Result<BTreeSet<RelPath>> {
    let directory = RelPath::private(PARTIAL);
    let names = match disk.names(&directory) {
        Err(error) if is_absent(&error) => Vec::new(),
        names => names?,
    };
    let read_label = |place: RelPath| {
        let mut bytes = vec![0; MAX_PATH];
        let len = disk.read_at(&disk.open(&place.with_suffix(LABEL)).ok()?, &mut bytes, 0).ok()?;
        RelPath::from_slice(&bytes[..len]).ok().filter(|path| place_of(path) == place)
    };
    Ok(names
        .iter()
        .filter(|name| !name.ends_with(LABEL))
        .filter_map(|name| read_label(child(&directory, name)))
        .collect())
}

/// Removes what is left of an upload to `path`. The end of the run removes what this cannot.
pub(super) fn discard(disk: &impl BackupDisk, path: &RelPath) {
    let place = place_of(path);
    let _ = disk.remove_file(&place);
    let _ = disk.remove_file(&place.with_suffix(LABEL));
}

pub(super) struct Partial<D: FileSystem> {
    pub(super) place: RelPath,
    pub(super) file: D::File,
    /// While the upload equals an earlier one that is still in the file, the length of the chunks that it may reuse from that one.
    earlier: Option<u64>,
}

impl<D: BackupDisk> Partial<D> {
    /// `offered` is the length of the chunks of an earlier upload that the source knows.
    pub(super) fn open(disk: &D, path: &RelPath, offered: u64) -> io::Result<Self> {
        let place = place_of(path);
        if offered > 0
            && let Ok(file) = disk.open_to_write(&place)
        {
            return Ok(Self { place, file, earlier: Some(offered) });
        }
        disk.write_at(&create(disk, &place.with_suffix(LABEL))?, path.as_bytes(), 0)?;
        Ok(Self { file: create(disk, &place)?, place, earlier: None })
    }

    /// Can be repeated after an error.
    pub(super) fn write(&mut self, disk: &D, bytes: &[u8], offset: u64, makes_holes: bool) -> io::Result<()> {
        if self.earlier.is_some_and(|earlier| offset < earlier) {
            let mut there = vec![0; bytes.len()];
            if disk.read_at(&self.file, &mut there, offset)? == bytes.len() && there == bytes {
                return Ok(());
            }
        }
        self.diverge(disk, offset)?;
        if makes_holes {
            write_sparsely(disk, &self.file, bytes, offset)
        } else {
            disk.write_at(&self.file, bytes, offset)
        }
    }

    /// Leaves a hole.
    pub(super) fn skip(&mut self, disk: &D, count: u64, offset: u64) -> io::Result<()> {
        if self.earlier.is_some() && disk.next_data(&self.file, offset)?.is_some_and(|data| data.start < offset + count)
        {
            self.diverge(disk, offset)?;
        }
        Ok(())
    }

    /// Drops the data of the earlier upload from `offset` on.
    fn diverge(&mut self, disk: &D, offset: u64) -> io::Result<()> {
        let Some(earlier) = self.earlier else { return Ok(()) };
        if offset >= earlier {
            disk.set_len(&self.file, offset)?;
        } else {
            // The source may still reuse the later chunks, through the handle that has offered them. So this takes a new file.
            let file = create(disk, &self.place)?;
            let mut at = 0;
            while let Some(data) = disk.next_data(&self.file, at)?.filter(|data| data.start < offset && at < offset) {
                at = data.end.min(offset);
                disk.copy_into_hole(&self.file, data.start..at, &file, data.start)?;
            }
            self.file = file;
        }
        self.earlier = None;
        Ok(())
    }
}

fn create<D: BackupDisk>(disk: &D, path: &RelPath) -> io::Result<D::File> {
    remove(disk, path)?;
    disk.create(path)
}

/// Writes into a hole, and leaves out the blocks of zeros. The caller sets the length of the file.
pub(super) fn write_sparsely<D: FileSystem>(disk: &D, file: &D::File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut unwritten = 0;
    let mut at = 0;
    while at < bytes.len() {
        let into_block = ((offset + at as u64) % BLOCK_BYTES as u64) as usize;
        let end = bytes.len().min(at + BLOCK_BYTES - into_block);
        if bytes[at..end] == [0; BLOCK_BYTES][..end - at] {
            if unwritten < at {
                disk.write_at(file, &bytes[unwritten..at], offset + unwritten as u64)?;
            }
            unwritten = end;
        }
        at = end;
    }
    disk.write_at(file, &bytes[unwritten..], offset + unwritten as u64)
}
