//! Creates, opens and removes segment files. A segment gets its final name only when it is complete.
//!
//! A new segment starts as `next.tmp`. That file is filled with zeros, gets its header and is renamed, with an fsync after each step. A
//! crash therefore leaves a complete segment or a `next.tmp`, and the next start removes the latter. Writing the zeros in advance means
//! that a later fdatasync flushes only data and no metadata (file size or extents). [`traffic`](super::traffic) omits them where that gains
//! little.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crc32c::crc32c;
use netbelt_base::atomic_file::dir_of;

use super::background::{Background, Throttle};
use super::error::Error;
use super::frame::{Seal, ZEROS};
use super::options::Options;
use super::traffic::Fill;
use crate::net::private;

/// Delay after each 256 KiB of zeros while a segment is preallocated. The delay keeps client writes from waiting long for the disk.
/// Preallocation then takes 150 ms per segment, which is still much faster than a snapshot can fill a segment.
pub(super) const LOG_FILL_PAUSE: Duration = Duration::from_millis(2);
/// An obsolete log segment is truncated in steps of this size.
const LOG_REMOVE_PIECE: u64 = 1 << 20;
/// Delay between the steps in which an obsolete log segment is truncated. With these delays, removing a segment takes 150 ms.
const LOG_REMOVE_PAUSE: Duration = Duration::from_millis(10);
/// Size of a segment's header; the first frame follows it.
pub(super) const HEADER_BYTES: usize = 64;

/// Alignment for direct I/O. No common disk has larger blocks.
pub(super) const BLOCK: usize = 4096;

/// The format this program writes, and the newest that it reads.
pub(super) const FORMAT: u8 = 1;

// Offsets of the header fields. The bytes between the fields are zero.
const MAGIC_AT: usize = 0;
const FORMAT_AT: usize = 8;
const NUMBER_AT: usize = 16;
const SALT_AT: usize = 24;
const SIZE_AT: usize = 32;
pub(super) const CHAIN_AT: usize = 40;
const CRC_AT: usize = 60;

const MAGIC: [u8; 8] = *b"nbeltlog";
const NEXT: &str = "next.tmp";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    /// Read the existing records, then append new ones.
    Write,
}

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) file: File,
    pub(super) path: PathBuf,
    pub(super) number: u64,
    /// Size in bytes according to the header. A damaged file may have another length.
    pub(super) size: u64,
    /// The `crc` of the previous segment's last frame, or 0 in the first segment.
    pub(super) chain: u32,
    pub(super) seal: Seal,
}

impl Segment {
    /// Turns the preallocated file into the segment with this `number`. `chain` is the checksum of the previous segment's last frame.
    pub(super) fn create(dir: &Path, file: File, number: u64, options: Options, chain: u32) -> Result<Segment, Error> {
        let path = path(dir, number);
        let next = dir.join(NEXT);
        let size = options.segment_bytes;
        let salt = options.salt;
        file.write_all_at(&header(number, salt, size, chain), 0).map_err(Error::io("write to", &next))?;
        file.sync_data().map_err(Error::io("make durable", &next))?;
        fs::rename(&next, &path).map_err(Error::io("rename the next segment to", &path))?;
        sync_dir(dir)?;
        Ok(Segment { file, path, number, size, chain, seal: Seal::new(salt, number) })
    }

    pub(super) fn open(dir: &Path, number: u64, access: Access) -> Result<Segment, Error> {
        let path = path(dir, number);
        let file = OpenOptions::new()
            .read(true)
            .write(access == Access::Write)
            .open(&path)
            .map_err(Error::io("open", &path))?;
        let mut header = [0; HEADER_BYTES];
        let corrupt = |offset, why| Error::Corrupt { file: path.clone(), offset: offset as u64, why };
        file.read_exact_at(&mut header, 0).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => corrupt(0, "the file is shorter than a segment's header"),
            _ => Error::io("read", &path)(error),
        })?;
        if header[..FORMAT_AT] != MAGIC {
            return Err(corrupt(MAGIC_AT, "the file does not begin like a segment"));
        }
        // Check the format before the checksum, because a newer format may store the checksum elsewhere.
        if header[FORMAT_AT] > FORMAT {
            return Err(Error::NewerFormat { file: path, version: header[FORMAT_AT], supported: FORMAT });
        }
        if crc32c(&header[..CRC_AT]) != u32_at(&header, CRC_AT) {
            return Err(corrupt(MAGIC_AT, "the segment's header fails its checksum"));
        }
        if u64_at(&header, NUMBER_AT) != number {
            return Err(corrupt(NUMBER_AT, "the number in the segment's header is not the one in its name"));
        }
        let size = u64_at(&header, SIZE_AT);
        if header[FORMAT_AT] != FORMAT || !Options::is_valid_segment_size(size) {
            return Err(corrupt(FORMAT_AT, "the segment's header has invalid values"));
        }
        let chain = u32_at(&header, CHAIN_AT);
        let seal = Seal::new(u64_at(&header, SALT_AT), number);
        Ok(Segment { file, path, number, size, chain, seal })
    }

    /// Reads the whole segment into `buffer`, padded with zeros if the file is too short. Returns the length of the file.
    pub(super) fn read(&self, buffer: &mut Vec<u8>) -> Result<u64, Error> {
        let file_len = self.file.metadata().map_err(Error::io("examine", &self.path))?.len();
        if buffer.len() as u64 != self.size {
            *buffer = vec![0; self.size as usize]; // cheap, because the kernel provides zeroed pages
        }
        let (present, missing) = buffer.split_at_mut(file_len.min(self.size) as usize);
        self.file.read_exact_at(present, 0).map_err(Error::io("read", &self.path))?;
        missing.fill(0);
        Ok(file_len)
    }

    /// Writes `bytes` at `offset`, then calls fdatasync.
    pub(super) fn write_durably(&self, bytes: &[u8], offset: u64) -> Result<(), Error> {
        self.file.write_all_at(bytes, offset).map_err(Error::io("write to", &self.path))?;
        self.file.sync_data().map_err(Error::io("make durable", &self.path))
    }

    /// Resizes the file to the size in its header, and overwrites everything from `offset` with zeros. Does not call fsync.
    pub(super) fn zero_from(&self, offset: u64) -> Result<(), Error> {
        self.file.set_len(self.size).map_err(Error::io("resize", &self.path))?;
        write_zeros(&self.file, offset, self.size, || ()).map_err(Error::io("write zeros to", &self.path))
    }
}

/// A background thread that preallocates the next segment's file.
pub(super) type Filling = Background<Result<(File, Fill), Error>>;

/// Starts to preallocate the next segment in the background. Fails only if the thread cannot be spawned.
pub(super) fn start_filling(dir: &Path, size: u64, how: Fill) -> io::Result<Filling> {
    let dir = dir.to_path_buf();
    Background::start("log-fill", move |throttle| fill(&dir, size, how, || throttle.pause(LOG_FILL_PAUSE)))
}

/// Background threads that remove obsolete segments.
#[derive(Debug, Default)]
pub(super) struct Removing(Vec<Background<()>>);

impl Removing {
    /// Starts to remove the given segments. If a removal fails, it is retried when the log is next opened.
    pub(super) fn start(&mut self, dir: &Path, numbers: impl IntoIterator<Item = u64>) {
        let paths: Vec<_> = numbers.into_iter().map(|number| path(dir, number)).collect();
        self.0.retain(|removing| !removing.is_finished());
        if paths.is_empty() {
            return;
        }
        let left = |error: &dyn std::fmt::Display| {
            tracing::warn!("cannot delete old segments of the log before the next start: {error}");
        };
        let started = Background::start("log-remove", move |throttle| {
            for path in paths {
                if let Err(error) = shrink(&path, throttle).and_then(|()| remove(&path)) {
                    left(&error);
                }
            }
        });
        match started {
            Ok(removing) => self.0.push(removing),
            Err(error) => left(&error),
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.0.iter().all(Background::is_finished)
    }

    /// Waits until all removals have finished.
    pub(super) fn finish(&mut self) {
        self.0.drain(..).for_each(Background::finish);
    }
}

/// Truncates a file in steps before its removal, so that its blocks are freed gradually.
fn shrink(path: &Path, throttle: &Throttle) -> Result<(), Error> {
    let file = match OpenOptions::new().write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(Error::io("open", path))?,
    };
    let mut size = file.metadata().map_err(Error::io("examine", path))?.len();
    while size > LOG_REMOVE_PIECE {
        size -= LOG_REMOVE_PIECE;
        file.set_len(size).map_err(Error::io("shorten", path))?;
        throttle.pause(LOG_REMOVE_PAUSE);
    }
    Ok(())
}

/// Creates the file of the next segment without allocating its blocks.
pub(super) fn sparse(dir: &Path, size: u64) -> Result<File, Error> {
    let path = dir.join(NEXT);
    let file = private::file().read(true).truncate(true).open(&path).map_err(Error::io("create", &path))?;
    file.set_len(size).map_err(Error::io("resize", &path))?;
    Ok(file)
}

/// Preallocates `size` bytes durably in `next.tmp`, and also returns how it has done so. Calls `pause` after each chunk of zeros. Uses
/// direct I/O if possible, because the zeros need not be cached.
pub(super) fn fill(dir: &Path, size: u64, how: Fill, mut pause: impl FnMut()) -> Result<(File, Fill), Error> {
    let path = dir.join(NEXT);
    let filled = private::file().read(true).truncate(true).open(&path).and_then(|file| {
        if how == Fill::Allocate
            && let Some(allocated) = netbelt_os::disk::allocate(&file, 0, size)
        {
            return allocated.and_then(|()| file.sync_all()).map(|()| (file, how));
        }
        let written = open_direct(&path, size)?.map(|direct| write_zeros(&direct, 0, size, &mut pause));
        match written {
            // Some file systems accept `O_DIRECT` on open but reject the write.
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => write_zeros(&file, 0, size, pause)?,
            Some(written) => written?,
            None => write_zeros(&file, 0, size, pause)?,
        }
        file.sync_all()?;
        Ok((file, Fill::Zeros))
    });
    filled.map_err(|error| {
        // Free the space, because the disk may be full. If the removal fails, the next start removes the file.
        let _ = fs::remove_file(&path);
        Error::io("fill", &path)(error)
    })
}

/// Opens a file of `size` bytes for direct writes. Returns `None` if direct I/O is not possible.
pub(super) fn open_direct(path: &Path, size: u64) -> io::Result<Option<File>> {
    if !size.is_multiple_of(BLOCK as u64) {
        return Ok(None); // the last block would extend past the end of the file
    }
    netbelt_os::disk::open_direct(path)
}

/// Creates `dir` if it is missing, and removes any half-created segment (`next.tmp`).
pub(super) fn prepare_dir(dir: &Path) -> Result<(), Error> {
    match private::create_dir(dir) {
        Ok(()) => sync_dir(dir_of(dir))?,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(Error::io("create", dir)(error)),
    }
    remove(&dir.join(NEXT))
}

/// Returns the segment numbers in `dir` in ascending order. Ignores files that do not end in `.log`.
pub(super) fn list(dir: &Path) -> Result<Vec<u64>, Error> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir).map_err(Error::io("list", dir))? {
        let file = entry.map_err(Error::io("list", dir))?.path();
        if !has_extension(&file, "log") {
            continue;
        }
        let number: Option<u64> = file.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        match number {
            Some(number) if path(dir, number) == file => numbers.push(number),
            _ => return Err(Error::unknown(file)),
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Returns true if the file has this extension. Trailing digits, as in `.log2`, also match, because a newer netbelt may add them.
pub(super) fn has_extension(file: &Path, extension: &str) -> bool {
    let found = file.extension().and_then(|found| found.to_str()).and_then(|found| found.strip_prefix(extension));
    found.is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_digit()))
}

pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.log"))
}

/// Removes a file. A missing file is not an error.
pub(super) fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Calls fsync on `dir`, which makes its entries durable.
pub(super) fn sync_dir(dir: &Path) -> Result<(), Error> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(Error::io("make durable", dir))
}

fn header(number: u64, salt: u64, size: u64, chain: u32) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    let mut put = |at: usize, field: &[u8]| header[at..at + field.len()].copy_from_slice(field);
    put(MAGIC_AT, &MAGIC);
    put(FORMAT_AT, &[FORMAT]);
    put(NUMBER_AT, &number.to_le_bytes());
    put(SALT_AT, &salt.to_le_bytes());
    put(SIZE_AT, &size.to_le_bytes());
    put(CHAIN_AT, &chain.to_le_bytes());
    let crc = crc32c(&header[..CRC_AT]);
    header[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
    header
}

pub(super) fn write_zeros(file: &File, from: u64, to: u64, mut pause: impl FnMut()) -> io::Result<()> {
    let mut at = from;
    while at < to {
        let len = (to - at).min(ZEROS.len() as u64);
        file.write_all_at(&ZEROS[..len as usize], at)?;
        at += len;
        pause();
    }
    Ok(())
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}
