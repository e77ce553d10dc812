//! Finds the segments that another program may have overwritten. The times of a file cannot show that, because the log changes them too.

use std::collections::BTreeSet;
use std::io;
use std::mem::MaybeUninit;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

/// Space for at least one event with the longest name.
const BUFFER_BYTES: usize = 512;

#[derive(Debug)]
pub(super) struct Overwrites(OwnedFd);

impl Overwrites {
    pub(super) fn watch(dir: &Path) -> io::Result<Self> {
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        inotify::add_watch(&events, dir, WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO)?;
        Ok(Self(events))
    }

    /// Adds the segments that were renamed, or closed by a writer, since the previous call. After lost events, that is `all` of them.
    pub(super) fn collect(&self, all: &RangeInclusive<u64>, numbers: &mut BTreeSet<u64>) {
        let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
        let mut reader = inotify::Reader::new(&self.0, &mut buffer);
        while let Ok(event) = reader.next() {
            if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                numbers.extend(all.clone());
            }
            let name = event.file_name().and_then(|name| name.to_str().ok());
            numbers.extend(name.and_then(|name| name.strip_suffix(".log")?.parse::<u64>().ok()));
        }
    }
}
