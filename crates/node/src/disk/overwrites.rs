//! Finds the segments that another program may have overwritten. The times of a file cannot show that, because the log changes them too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use netbelt_os::disk::FinishedWrites;

use super::frame;
use super::segment::{self, Access, Segment};

/// The offset and the header of a frame.
pub(super) type FrameMark = (u64, [u8; frame::HEADER_BYTES]);

/// Finds them by the kernel's events.
#[derive(Debug)]
pub(super) struct Overwrites(FinishedWrites);

impl Overwrites {
    /// Returns `None` if the system has no such events.
    pub(super) fn watch(dir: &Path) -> Option<io::Result<Self>> {
        Some(FinishedWrites::watch(dir)?.map(Self))
    }

    /// Adds the segments that were renamed, or closed by a writer, since the previous call. After lost events, that is `all` of them.
    pub(super) fn collect(&self, all: &RangeInclusive<u64>, numbers: &mut BTreeSet<u64>) {
        let number = |name: &str| name.strip_suffix(".log")?.parse::<u64>().ok();
        if !self.0.drain(|name| numbers.extend(name.to_str().ok().and_then(number))) {
            numbers.extend(all.clone());
        }
    }
}

/// Finds them without events: an older copy lacks the latest frames, and the log never changes a full segment.
#[derive(Debug)]
pub(super) struct Probes {
    /// The inode and the time of the last change of each full segment.
    stamps: BTreeMap<u64, (u64, i64, i64)>,
    /// The last frame of the previous segment, whose time can be too coarse to show an early overwrite.
    previous_end: Option<FrameMark>,
    /// The last frame of the current segment.
    end: Option<FrameMark>,
}

impl Probes {
    pub(super) const fn new(end: Option<FrameMark>) -> Self {
        Self { stamps: BTreeMap::new(), previous_end: None, end }
    }

    pub(super) const fn on_new_segment(&mut self) {
        self.previous_end = self.end.take();
    }

    /// Records a `new` frame. Returns false if the frames before it may be missing.
    pub(super) fn on_write(&mut self, current: &Segment, new: FrameMark) -> bool {
        self.end.replace(new).is_none_or(|before| has(&current.file, before))
    }

    /// Adds the segments from `first` on that look changed.
    pub(super) fn collect(&mut self, dir: &Path, first: u64, current: &Segment, numbers: &mut BTreeSet<u64>) {
        self.stamps.retain(|number, _| *number >= first);
        for number in first..current.number {
            let Ok(file) = fs::metadata(segment::path(dir, number)) else { continue };
            let stamp = (file.ino(), file.ctime(), file.ctime_nsec());
            if self.stamps.insert(number, stamp).is_some_and(|before| before != stamp) {
                numbers.insert(number);
            }
        }
        if let Some(end) = self.previous_end
            && File::open(segment::path(dir, current.number - 1)).is_ok_and(|file| !has(&file, end))
        {
            numbers.insert(current.number - 1);
        }
        let is_intact = Segment::open(dir, current.number, Access::Read).is_ok_and(|found| found.seal == current.seal)
            && current.file.metadata().is_ok_and(|file| file.len() == current.size)
            && self.end.is_none_or(|end| has(&current.file, end));
        if !is_intact {
            numbers.insert(current.number);
        }
    }
}

fn has(file: &File, (offset, header): FrameMark) -> bool {
    let mut found = [0; frame::HEADER_BYTES];
    file.read_exact_at(&mut found, offset).is_ok() && found == header
}
