//! One arriving file. It enters the batch only when it is complete, so a batch can end while it arrives.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io;

use netbelt_os::lock::Mutex;

use super::batch::explained;
use super::layout::{is_unsupported, mode_of};
use super::partial::{self, Partial, write_sparsely};
use super::reusable::Reusable;
use super::stage::{Fault, Stage};
use crate::backup::catalog::{Body, Entry};
use crate::folder::{BackupDisk, FileSystem, Hasher, Manifest, WHOLE};
use crate::merge::RelPath;

/// A file of up to this size waits in memory.
pub(super) const MAX_BUFFERED_BYTES: u64 = 1 << 20;
/// This limits the memory for a manifest, which a sparse file fills at no cost to the source.
const MAX_FILE_BYTES: u64 = 1 << 45;

pub(super) struct Upload<'a, D: FileSystem> {
    pub(super) path: RelPath,
    size: u64,
    /// The number of bytes so far.
    offset: u64,
    /// `None` if the source is trusted.
    hasher: Option<Hasher>,
    /// True if the backup has supplied some of the data.
    has_own_data: bool,
    pub(super) known: Reusable<D>,
    sink: Sink<'a, D>,
}

enum Sink<'a, D: FileSystem> {
    Memory { bytes: Vec<u8>, has_holes: bool },
    File { partial: Partial<D>, _claim: Claim<'a> },
}

/// Keeps a second lane from writing to the same file in `.sync/partial`.
struct Claim<'a> {
    uploading: &'a Mutex<BTreeSet<RelPath>>,
    path: RelPath,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.uploading.lock().remove(&self.path);
    }
}

impl<'a, D: BackupDisk> Upload<'a, D> {
    /// Takes the chunks out of `known` if it succeeds.
    pub(super) fn begin(
        disk: &D,
        path: &RelPath,
        size: u64,
        verifies: bool,
        known: &mut Reusable<D>,
        uploading: &'a Mutex<BTreeSet<RelPath>>,
    ) -> io::Result<Self> {
        let sink = if size <= MAX_BUFFERED_BYTES {
            Sink::Memory { bytes: Vec::with_capacity(size as usize), has_holes: false }
        } else if size > MAX_FILE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        } else if uploading.lock().insert(path.clone()) {
            let claim = Claim { uploading, path: path.clone() };
            Sink::File { partial: Partial::open(disk, path, known.offered_of(path))?, _claim: claim }
        } else {
            return Err(io::Error::other("it was sent twice at once"));
        };
        let hasher = (verifies || !known.is_empty()).then(|| Hasher::new(size));
        let known = std::mem::replace(known, Reusable::new());
        Ok(Self { path: path.clone(), size, offset: 0, hasher, has_own_data: false, known, sink })
    }

    pub(super) const fn missing_bytes(&self) -> u64 {
        self.size - self.offset
    }

    /// Appends data of the source, or the backup's own. Can be repeated after an error.
    pub(super) fn write(&mut self, disk: &D, bytes: &[u8], is_own: bool) -> Result<(), Fault> {
        self.has_own_data |= is_own;
        if bytes.len() as u64 > self.missing_bytes() {
            return Err(self.mismatch());
        }
        // A chunk of the backup does not say where its file had holes.
        match &mut self.sink {
            Sink::Memory { bytes: buffer, has_holes } => {
                buffer.extend_from_slice(bytes);
                *has_holes |= is_own;
            }
            Sink::File { partial, .. } => partial.write(disk, bytes, self.offset, is_own)?,
        }
        if let Some(hasher) = &mut self.hasher {
            hasher.update(bytes);
        }
        self.offset += bytes.len() as u64;
        Ok(())
    }

    pub(super) fn zeros(&mut self, disk: &D, count: u64) -> Result<(), Fault> {
        if count > self.missing_bytes() {
            return Err(self.mismatch());
        }
        match &mut self.sink {
            Sink::Memory { bytes, has_holes } => {
                bytes.resize(bytes.len() + count as usize, 0);
                *has_holes |= count > 0;
            }
            Sink::File { partial, .. } => partial.skip(disk, count, self.offset)?,
        }
        if let Some(hasher) = &mut self.hasher {
            hasher.zeros(count);
        }
        self.offset += count;
        Ok(())
    }

    fn mismatch(&self) -> Fault {
        if self.has_own_data {
            Fault::NeedsWholeFile
        } else {
            Fault::Disk(io::Error::other("the data that has arrived differs from its description"))
        }
    }

    /// Compares the data with `entry`. Returns its manifest, which is the `claimed` one if the source is trusted.
    pub(super) fn verify<'m>(&mut self, entry: &Entry, claimed: &'m Manifest) -> Result<Cow<'m, Manifest>, Fault> {
        let Body::File { size, content } = entry.body else { return Err(self.mismatch()) };
        let manifest = match self.hasher.take() {
            Some(hasher) => Cow::Owned(hasher.finish().ok_or_else(|| self.mismatch())?),
            None => Cow::Borrowed(claimed),
        };
        // The manifest of a small file is not stored.
        let is_unused = matches!(manifest, Cow::Borrowed(_)) && size <= WHOLE;
        let is_right = size == self.size && self.offset == size && (is_unused || manifest.content() == content);
        if is_right { Ok(manifest) } else { Err(self.mismatch()) }
    }

    /// Puts the verified file into the batch. Can be repeated after an error.
    pub(super) fn stage(&self, stage: &mut Stage<'_, D>, entry: &Entry, manifest: &Manifest) -> io::Result<()> {
        let staged = stage.prepare(&self.path)?;
        let disk = &stage.place.disk;
        stage.batch.put_manifest(disk, manifest)?;
        match &self.sink {
            Sink::Memory { bytes, has_holes } => {
                let file = disk.create(&staged).map_err(explained)?;
                let written = if *has_holes {
                    write_sparsely(disk, &file, bytes, 0).and_then(|()| disk.set_len(&file, self.size))
                } else {
                    disk.write_at(&file, bytes, 0)
                };
                if let Err(error) = written.and_then(|()| set_attributes(disk, &file, &staged, entry)) {
                    drop(file);
                    // If it stays, it can reach the plain copy with its directory. The next run then sets it aside.
                    let _ = disk.remove_file(&staged);
                    return Err(error);
                }
            }
            Sink::File { partial, .. } => {
                disk.set_len(&partial.file, self.size)?;
                set_attributes(disk, &partial.file, &partial.place, entry)?;
                disk.rename_new(&partial.place, &staged).map_err(explained)?;
                partial::discard(disk, &self.path);
            }
        }
        stage.batch.put(&self.path, entry, Some(&staged));
        Ok(())
    }

    /// Frees the space of a refused file.
    pub(super) fn discard(&self, disk: &D) {
        if matches!(self.sink, Sink::File { .. }) {
            partial::discard(disk, &self.path);
        }
    }
}

fn set_attributes<D: BackupDisk>(disk: &D, file: &D::File, path: &RelPath, entry: &Entry) -> io::Result<()> {
    match disk.set_attributes(file, mode_of(entry), entry.mtime) {
        Err(error) if is_unsupported(&error) => disk.set_mtime(path, entry.mtime),
        set => set,
    }
}
