//! Checks that a restart would find the log. A write to an open file succeeds even if the file was deleted, moved, replaced or overwritten.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use netbelt_base::atomic_file::AtomicFile;
use netbelt_os::disk::inode;

use super::compaction;
use super::error::Error;
use super::frame::{self, LogOffset, Rest};
use super::overwrites::{FrameMark, Overwrites, Probes};
use super::segment::{self, Access, Segment};
use crate::net::private;

/// What the files of a log must be.
#[derive(Debug)]
pub(super) struct Presence {
    /// A file outside the log that a restart needs.
    companion: PathBuf,
    /// The device and inode of the current segment, or `None` if they could not be read.
    inode: Option<(u64, u64)>,
    overwrites: Option<Overwrites>,
    /// Replaces `overwrites` on a system without its events.
    probes: Option<Probes>,
    /// The segments that must be read again, because another program may have changed them.
    suspects: BTreeSet<u64>,
    /// The last frame at the previous full check. Its loss shows an older copy where no event does, as on a network file system.
    sample: Option<FrameMark>,
}

/// Where a log is, and how it ends.
#[derive(Clone, Copy)]
pub(super) struct Extent<'a> {
    pub(super) dir: &'a Path,
    pub(super) first: LogOffset,
    pub(super) current: &'a Segment,
    /// The checksum of the last frame.
    pub(super) chain: u32,
    pub(super) last_frame: Option<FrameMark>,
}

impl Presence {
    pub(super) fn new(log: Extent<'_>, companion: PathBuf) -> Self {
        let overwrites = Overwrites::watch(log.dir);
        if let Some(Err(error)) = &overwrites {
            tracing::info!("cannot watch {} for other writers: {error}", log.dir.display());
        }
        let mut suspects = BTreeSet::new();
        let mut probes = overwrites.is_none().then(|| Probes::new(log.last_frame));
        if let Some(probes) = &mut probes {
            probes.collect(log.dir, log.first.segment, log.current, &mut suspects);
        }
        Self {
            companion,
            inode: inode(&log.current.path).ok(),
            overwrites: overwrites.and_then(Result::ok),
            probes,
            suspects,
            sample: None,
        }
    }

    /// Discards the new events of segment `number`, which the log itself has just renamed or closed.
    pub(super) fn on_own_change(&mut self, log: Extent<'_>, number: u64) {
        let was_suspect = self.suspects.contains(&number);
        self.collect_suspects(log);
        self.suspects.retain(|suspect| was_suspect || *suspect != number);
    }

    pub(super) fn on_new_segment(&mut self, log: Extent<'_>) {
        self.on_own_change(log, log.current.number - 1);
        self.inode = inode(&log.current.path).ok();
        self.sample = None;
        self.probes.iter_mut().for_each(Probes::on_new_segment);
    }

    /// Checks that a restart would find the frame that was just written. On Linux, this usually takes two system calls.
    pub(super) fn on_write(&mut self, log: Extent<'_>) -> Result<(), Error> {
        if let (Some(probes), Some(new)) = (&mut self.probes, log.last_frame)
            && !probes.on_write(log.current, new)
        {
            self.suspects.insert(log.current.number);
        }
        require(&log.current.path, self.inode)?;
        self.check_suspects(log)
    }

    /// Checks all files of the log.
    pub(super) fn check(&mut self, log: Extent<'_>) -> Result<(), Error> {
        let Extent { dir, first, current, .. } = log;
        require(&current.path, self.inode)?;
        require(&self.companion, None)?;
        for number in first.segment..current.number {
            require(&segment::path(dir, number), None)?;
        }
        if first.segment > 1 && matches!(compaction::find(dir), Ok(None)) {
            return Err(Error::lost(&compaction::path(dir, first)));
        }
        if let Some((offset, written)) = std::mem::replace(&mut self.sample, log.last_frame) {
            let mut found = [0; frame::HEADER_BYTES];
            if current.file.read_at(&mut found, offset).is_ok() && found != written {
                self.suspects.insert(current.number);
            }
        }
        self.check_suspects(log)
    }

    fn collect_suspects(&mut self, log: Extent<'_>) {
        if let Some(overwrites) = &self.overwrites {
            overwrites.collect(&(log.first.segment..=log.current.number), &mut self.suspects);
        }
    }

    fn check_suspects(&mut self, log: Extent<'_>) -> Result<(), Error> {
        self.collect_suspects(log);
        if let Some(probes) = &mut self.probes {
            probes.collect(log.dir, log.first.segment, log.current, &mut self.suspects);
        }
        self.suspects.retain(|number| (log.first.segment..=log.current.number).contains(number));
        for number in std::mem::take(&mut self.suspects) {
            match open_if_whole(log, number) {
                Ok(Some(segment)) => {
                    // The copy may be only in the page cache.
                    segment.file.sync_all().map_err(Error::io("make durable", &segment.path))?;
                }
                Err(Error::Io { .. }) => _ = self.suspects.insert(number), // proves no loss, as in `require`
                Ok(None) | Err(_) => {
                    if let Err(error) = renew(&self.companion) {
                        tracing::warn!("cannot mark {} as a copy: {error}", log.dir.display());
                    }
                    return Err(Error::lost(&segment::path(log.dir, number)));
                }
            }
        }
        Ok(())
    }
}

/// Gives the file a new inode, so that the next start rejects the directory as a copy. An older log would otherwise open without an error.
fn renew(path: &Path) -> io::Result<()> {
    let mut file = AtomicFile::in_own_directory(path, private::FILE_MODE)?;
    file.write_all(&fs::read(path)?)?;
    file.commit().map(drop)
}

/// Returns segment `number` if it has exactly the frames that the log wrote.
fn open_if_whole(log: Extent<'_>, number: u64) -> Result<Option<Segment>, Error> {
    let found = Segment::open(log.dir, number, Access::Read)?;
    let is_current = number == log.current.number;
    let chain = if is_current { log.chain } else { Segment::open(log.dir, number + 1, Access::Read)?.chain };
    let mut content = Vec::new();
    let size = found.read(&mut content)?;
    let scan = frame::scan(&content, segment::HEADER_BYTES, found.seal, found.chain);
    let has_own_header = !is_current || found.seal == log.current.seal;
    Ok((has_own_header && size == found.size && scan.chain == chain && scan.rest == Rest::Zeros).then_some(found))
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
