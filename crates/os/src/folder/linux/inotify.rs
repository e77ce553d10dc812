//! The calls of `inotify`.

use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::io::Errno;

use super::entries::path_of;
use crate::folder::types::{Event, EventKind, Interest};

/// The `inotify` events to watch in user directories. Reads are excluded, because hashing files would overflow the event queue. Writes
/// through `mmap` cause no event until the file is closed.
const EVENTS: WatchFlags = WatchFlags::CLOSE_WRITE
    .union(WatchFlags::MODIFY)
    .union(WatchFlags::CREATE)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::EXCL_UNLINK);

pub(crate) fn open() -> io::Result<OwnedFd> {
    inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).map_err(|error| match error {
        Errno::MFILE => io::Error::new(
            io::ErrorKind::QuotaExceeded,
            "too many programs watch for changes; raise sysctl fs.inotify.max_user_instances",
        ),
        error => error.into(),
    })
}

pub(crate) fn add(inotify: &OwnedFd, directory: &OwnedFd, interest: Interest) -> Result<i32, Errno> {
    let events = match interest {
        Interest::AllChanges => EVENTS,
        Interest::FinishedChanges => WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO | WatchFlags::DELETE,
        Interest::Closes => WatchFlags::CLOSE_WRITE,
    };
    inotify::add_watch(inotify, path_of(directory), events | WatchFlags::ONLYDIR)
}

/// Reads one buffer of pending events.
pub(crate) fn read(inotify: &OwnedFd, bytes: usize) -> io::Result<Vec<Event>> {
    let mut buffer = Vec::with_capacity(bytes);
    let mut events = Vec::new();
    let mut reader = Reader::new(inotify, buffer.spare_capacity_mut());
    loop {
        match reader.next() {
            Ok(event) => {
                let name = event.file_name().map(|name| name.to_bytes().to_vec());
                events.push(Event { watch: event.wd(), kind: kind_of(event.events()), name });
            }
            Err(Errno::WOULDBLOCK) => return Ok(events),
            Err(Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        }
        if reader.is_buffer_empty() {
            return Ok(events);
        }
    }
}

fn kind_of(events: ReadFlags) -> EventKind {
    let comes_or_goes = ReadFlags::CREATE | ReadFlags::DELETE | ReadFlags::MOVED_FROM | ReadFlags::MOVED_TO;
    if events.contains(ReadFlags::QUEUE_OVERFLOW) {
        EventKind::Overflow
    } else if events.intersects(ReadFlags::UNMOUNT | ReadFlags::IGNORED)
        || (events.contains(ReadFlags::ISDIR) && events.intersects(comes_or_goes))
    {
        EventKind::DirectoryReplaced
    } else if events.contains(ReadFlags::ISDIR | ReadFlags::ATTRIB) {
        EventKind::DirectoryAttributes
    } else if events.intersects(ReadFlags::CLOSE_WRITE | ReadFlags::MOVED_TO) {
        EventKind::Closed
    } else if events.contains(ReadFlags::MODIFY) {
        EventKind::Written
    } else {
        EventKind::Other
    }
}
