//! Checks that a restart would find the log. A write to an open file succeeds even if the file was deleted, moved or replaced.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use rustix::io::Errno;

use super::compaction;
use super::error::Error;
use super::frame::{self, LogOffset};
use super::segment::{self, Segment};

/// What the files of a log must be.
#[derive(Debug)]
pub(super) struct Presence {
    /// A file outside the log that a restart needs.
    companion: PathBuf,
    /// The device and inode of the current segment, or `None` if they could not be read.
    inode: Option<(u64, u64)>,
    /// The offset of the last frame in the current segment, or of the segment's header.
    last_write: u64,
    /// Bytes that the previous full check has read, and their offset. A copy onto the segment keeps its inode, but changes them.
    sample: Option<(u64, [u8; frame::HEADER_BYTES])>,
}

impl Presence {
    pub(super) fn new(segment: &Path, companion: PathBuf) -> Self {
        Self { companion, inode: inode(segment).ok(), last_write: 0, sample: None }
    }

    pub(super) fn on_new_segment(&mut self, path: &Path) {
        (self.inode, self.last_write, self.sample) = (inode(path).ok(), 0, None);
    }

    /// Checks that `path` still names the segment that has the new frame at `offset`. This takes one system call.
    pub(super) fn on_write(&mut self, path: &Path, offset: u64) -> Result<(), Error> {
        self.last_write = offset;
        require(path, self.inode)
    }

    /// Checks all files of the log in `dir`, which begins at `first`.
    pub(super) fn check(&mut self, dir: &Path, first: LogOffset, current: &Segment) -> Result<(), Error> {
        require(&current.path, self.inode)?;
        require(&self.companion, None)?;
        (first.segment..current.number).try_for_each(|number| require(&segment::path(dir, number), None))?;
        if first.segment > 1 && matches!(compaction::find(dir), Ok(None)) {
            return Err(Error::lost(&compaction::path(dir, first)));
        }
        let read = |offset| {
            let mut bytes = [0; frame::HEADER_BYTES];
            current.file.read_at(&mut bytes, offset).ok().map(|_| (offset, bytes))
        };
        if self.sample.is_some_and(|sample| read(sample.0).is_some_and(|now| now != sample)) {
            return Err(Error::lost(&current.path));
        }
        self.sample = read(self.last_write);
        Ok(())
    }
}

/// Fails if `path` is missing, or has another inode than `expected`. Other errors, such as a lack of memory, prove no loss.
fn require(path: &Path, expected: Option<(u64, u64)>) -> Result<(), Error> {
    let is_lost = match inode(path) {
        Ok(found) => expected.is_some_and(|expected| expected != found),
        Err(error) => {
            matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::StaleNetworkFileHandle)
        }
    };
    if is_lost { Err(Error::lost(path)) } else { Ok(()) }
}

/// Asks for no times, because Linux updates the time of a file at the next write if a program has read it.
fn inode(path: &Path) -> io::Result<(u64, u64)> {
    match statx(CWD, path, AtFlags::empty(), StatxFlags::INO) {
        Err(Errno::NOSYS) => fs::metadata(path).map(|file| (file.dev(), file.ino())),
        found => Ok(found.map(|file| (makedev(file.stx_dev_major, file.stx_dev_minor), file.stx_ino))?),
    }
}
