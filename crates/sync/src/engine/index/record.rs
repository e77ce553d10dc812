//! The records of the index file, and their encoding.

use std::collections::BTreeSet;
use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{WireError, put_sized, take, take_sized};

use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::{ContentId, Entry, EventId, OnDisk, RelPath, WallTime};

/// Target size in bytes of a frame (a checksummed group of records) in the index file.
pub(super) const FRAME_BYTES: usize = 1 << 20;

pub(super) fn file() -> RelPath {
    RelPath::private("index")
}

pub(super) enum Record {
    Removed,
    Present(IndexEntry),
    /// The path is ignored. This was its entry before.
    Dormant(IndexEntry),
    /// The engine was about to change this record's path on the disk. After a crash, the state of that path is unknown.
    InstallStarted,
    /// The engine was about to rename a temporary file to this record's path. After a crash, the rename may or may not have happened.
    Placement(Placement),
    /// Number of events from the event log that the index reflects.
    IndexedEvents(u64),
    /// All earlier changes are durable, except in entries with `is_unflushed`. The log had this number of events.
    Flushed(u64),
    /// Inode of the event log file. The inode changes when the synchronised directory is copied or restored from a backup.
    LogInode(u64),
    /// [`FileSystem::lasting_id`], XORed with the next `LogInode`. An earlier release that writes another inode thus invalidates it.
    LastingId(u64),
    /// The device number in the stamps of a disk with a lasting id.
    Device(u64),
    /// The inode of a file that the engine replaced or deleted, and the event that created that version of the file.
    Origin(u64, EventId),
}
const REMOVED: u8 = 0;
const PRESENT: u8 = 1;
const INSTALL_STARTED: u8 = 2;
const INDEXED_EVENTS: u8 = 3;
const PLACEMENT: u8 = 4;
const LOG_INODE: u8 = 5;
const ORIGIN: u8 = 6;
const DORMANT: u8 = 7;
/// With this path, a record of the kind `INDEXED_EVENTS` marks a flush. Earlier releases would stop reading at a new kind.
const FLUSHED: &[u8] = b"flushed";
/// The same for the kind `LOG_INODE`. Earlier releases use only its last record, which has no path.
const LASTING_ID: &[u8] = b"id";
const DEVICE: &[u8] = b"device";

/// File metadata for change detection. If the metadata is unchanged, the content is assumed to be unchanged too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Stamp {
    pub(in crate::engine) size: u64,
    pub(in crate::engine) mode: u32,
    pub(in crate::engine) mtime: WallTime,
    pub(in crate::engine) ctime: WallTime,
    pub(in crate::engine) inode: u64,
    pub(in crate::engine) device: u64,
    pub(in crate::engine) is_directory: bool,
}

impl Stamp {
    pub(in crate::engine) const fn of(stat: &Stat) -> Self {
        let Stat { size, mode, mtime, ctime, inode, device, .. } = *stat;
        let is_directory = matches!(stat.kind, Kind::Directory);
        Self { size, mode: mode & 0o777, mtime, ctime, inode, device, is_directory }
    }

    pub(in crate::engine) const fn is_mount_point(&self) -> bool {
        self.device >> 63 == 1
    }

    /// Returns true if the metadata is equal except for the ctime, which a rename changes.
    pub(in crate::engine) fn equals_except_ctime(&self, other: &Self) -> bool {
        Self { ctime: other.ctime, ..*self } == *other
    }
}

/// The indexed state of one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) struct IndexEntry {
    pub(in crate::engine) on_disk: OnDisk,
    /// Metadata at the last scan, or `None` if the file must be read again.
    pub(in crate::engine) stamp: Option<Stamp>,
    /// True if the file was read directly after a write. A second write could then go unnoticed, because it may get the same timestamp (git
    /// calls this "racily clean").
    pub(in crate::engine) is_racy: bool,
    /// True if the entry is not flushed yet, so a power failure could undo it.
    pub(in crate::engine) is_unflushed: bool,
    /// True if the deletion of this file waits for the user's confirmation.
    pub(in crate::engine) is_held: bool,
}

impl IndexEntry {
    /// Returns the content id if the entry is a regular file.
    pub(in crate::engine) const fn content(&self) -> Option<ContentId> {
        self.on_disk.entry.content()
    }
}

/// A temporary file, symlink or directory that is about to be renamed to its final path.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Placement {
    /// The temporary path. After the rename, this path is unused, or it holds the old file that the new file replaced.
    pub(in crate::engine) temp: RelPath,
    /// Index entry of the target path after the rename.
    pub(in crate::engine) entry: IndexEntry,
}

impl Placement {
    /// Returns true if the rename has happened, that is, if the new file is not at the path `temp`. The new file is recognised by its size
    /// and mtime. Its inode is not used, because inodes change when a directory is restored from a backup.
    pub(super) fn is_done<F: FileSystem>(&self, disk: &F) -> io::Result<bool> {
        let key = |stamp: Stamp| (stamp.is_directory, stamp.size, stamp.mtime);
        let at_temp = disk.find(&self.temp)?.map(|stat| key(Stamp::of(&stat)));
        let is_in_tree = self.temp.name().starts_with(b"t"); // `temp` is then the new directory around the file
        Ok(at_temp.is_none() || (!is_in_tree && at_temp != self.entry.stamp.map(key)))
    }
}

/// Records which version a replaced or deleted file held. A program that still has the file open may write to it, and the engine must then
/// know which version was edited.
///
/// A version is identified by an event and a path. A content id would be ambiguous, because several files can have the same content. The
/// path is needed because a conflict copy has a different path than the one in its event.
pub(in crate::engine) struct Origin {
    pub(in crate::engine) inode: u64,
    pub(in crate::engine) event: EventId,
    pub(in crate::engine) path: RelPath,
}

/// Encodes a frame as length, checksum and body.
pub(super) fn put_frame(out: &mut BytesMut, body: &[u8]) {
    out.put_u32(body.len() as u32);
    out.put_u32(crc32c::crc32c(body));
    out.put_slice(body);
}

/// Reads the body of the frame at `offset` in a file of `size` bytes. Returns `None` if the frame is incomplete or damaged.
pub(super) fn read_frame<F: FileSystem>(disk: &F, file: &F::File, offset: u64, size: u64) -> io::Result<Option<Bytes>> {
    let mut header = [0; 8];
    disk.read_at(file, &mut header, offset)?;
    let len = (&header[..4]).get_u32();
    let sum = (&header[4..]).get_u32();
    if offset + 8 + u64::from(len) > size {
        return Ok(None);
    }
    let mut body = vec![0; len as usize];
    disk.read_at(file, &mut body, offset + 8)?;
    Ok((crc32c::crc32c(&body) == sum).then(|| body.into()))
}

/// The values by which a start recognises the directory for which the index was written.
#[derive(Clone, Copy)]
pub(super) struct Identity {
    pub(super) log_inode: u64,
    pub(super) lasting_id: Option<u64>,
    pub(super) device: u64,
}

/// Encodes the identity, the paths that are being changed, and the number of events that the index includes.
pub(super) fn put_state(
    out: &mut BytesMut,
    unfinished: &BTreeSet<RelPath>,
    indexed_events: Option<usize>,
    Identity { log_inode, lasting_id, device }: Identity,
) {
    for (path, value) in lasting_id.map(|id| (LASTING_ID, id ^ log_inode)).into_iter().chain([(DEVICE, device)]) {
        put_sized(out, path);
        out.put_u8(LOG_INODE);
        out.put_u64(value);
    }
    put_sized(out, &[]);
    out.put_u8(LOG_INODE);
    out.put_u64(log_inode);
    for path in unfinished {
        put_install_started(out, path);
    }
    if let Some(events) = indexed_events {
        put_sized(out, &[]); // this record has no path
        out.put_u8(INDEXED_EVENTS);
        out.put_u64(events as u64);
    }
}

pub(super) fn put_flushed(out: &mut BytesMut, events: usize) {
    put_sized(out, FLUSHED);
    out.put_u8(INDEXED_EVENTS);
    out.put_u64(events as u64);
}

pub(super) fn put_install_started(out: &mut BytesMut, path: &RelPath) {
    put_sized(out, path.as_bytes());
    out.put_u8(INSTALL_STARTED);
}

pub(super) fn put_record(out: &mut BytesMut, path: &RelPath, known: Option<&IndexEntry>) {
    put_sized(out, path.as_bytes());
    let Some(known) = known else { return out.put_u8(REMOVED) };
    out.put_u8(PRESENT);
    put_known(out, known);
}

pub(super) fn put_dormant(out: &mut BytesMut, path: &RelPath, known: &IndexEntry) {
    put_sized(out, path.as_bytes());
    out.put_u8(DORMANT);
    put_known(out, known);
}

fn put_known(out: &mut BytesMut, IndexEntry { on_disk, stamp, is_racy, is_unflushed, is_held }: &IndexEntry) {
    put_on_disk(out, on_disk);
    out.put_u8((*is_racy).into());
    out.put_u8(u8::from(*is_unflushed) + 2 * u8::from(*is_held));
    out.put_u8(stamp.is_some().into());
    if let Some(Stamp { size, mode, mtime, ctime, inode, device, is_directory }) = stamp {
        out.put_u64(*size);
        out.put_u32(*mode);
        out.put_i64(mtime.0);
        out.put_i64(ctime.0);
        out.put_u64(*inode);
        out.put_u64(*device);
        out.put_u8((*is_directory).into());
    }
}

pub(super) fn put_placement(out: &mut BytesMut, path: &RelPath, temp: &RelPath, entry: &IndexEntry) {
    put_sized(out, path.as_bytes());
    out.put_u8(PLACEMENT);
    put_sized(out, temp.name());
    put_known(out, entry);
}

pub(super) fn put_origin(out: &mut BytesMut, Origin { inode, event, path }: &Origin) {
    put_sized(out, path.as_bytes());
    out.put_u8(ORIGIN);
    out.put_u64(*inode);
    out.put_slice(&event.0);
}

pub(super) fn take_record(from: &mut Bytes) -> Result<(RelPath, Record), WireError> {
    let path = take_sized(from)?;
    let path =
        if path.is_empty() { RelPath::root() } else { RelPath::new(path).map_err(|_| WireError::Bad("path"))? };
    match from.try_get_u8()? {
        REMOVED => Ok((path, Record::Removed)),
        INSTALL_STARTED => Ok((path, Record::InstallStarted)),
        INDEXED_EVENTS if path.as_bytes() == FLUSHED => Ok((path, Record::Flushed(from.try_get_u64()?))),
        INDEXED_EVENTS => Ok((path, Record::IndexedEvents(from.try_get_u64()?))),
        LOG_INODE if path.as_bytes() == LASTING_ID => Ok((path, Record::LastingId(from.try_get_u64()?))),
        LOG_INODE if path.as_bytes() == DEVICE => Ok((path, Record::Device(from.try_get_u64()?))),
        LOG_INODE => Ok((path, Record::LogInode(from.try_get_u64()?))),
        ORIGIN => Ok((path, Record::Origin(from.try_get_u64()?, EventId(take_id(from)?)))),
        PLACEMENT => {
            let name = take_sized(from)?;
            // The name must not lead out of `.sync/tmp`.
            let is_name = |name: &&str| !name.contains('/') && RelPath::root().join(name.as_bytes()).is_ok();
            let name = str::from_utf8(&name).ok().filter(is_name).ok_or(WireError::Bad("name of a temporary file"))?;
            let temp = RelPath::private(&format!("tmp/{name}"));
            Ok((path, Record::Placement(Placement { temp, entry: take_known(from)? })))
        }
        PRESENT => Ok((path, Record::Present(take_known(from)?))),
        DORMANT => Ok((path, Record::Dormant(take_known(from)?))),
        value => Err(WireError::Unknown { what: "kind of record", value }),
    }
}

fn take_known(from: &mut Bytes) -> Result<IndexEntry, WireError> {
    let on_disk = take_on_disk(from)?;
    let is_racy = from.try_get_u8()? == 1;
    let flags = from.try_get_u8()?;
    let stamp = if from.try_get_u8()? == 0 {
        None
    } else {
        Some(Stamp {
            size: from.try_get_u64()?,
            mode: from.try_get_u32()?,
            mtime: WallTime(from.try_get_i64()?),
            ctime: WallTime(from.try_get_i64()?),
            inode: from.try_get_u64()?,
            device: from.try_get_u64()?,
            is_directory: from.try_get_u8()? == 1,
        })
    };
    Ok(IndexEntry { on_disk, stamp, is_racy, is_unflushed: flags & 1 != 0, is_held: flags & 2 != 0 })
}

fn put_on_disk(out: &mut BytesMut, OnDisk { entry, base }: &OnDisk) {
    match entry {
        Entry::File { content, size, mode, mtime } => {
            out.put_u8(0);
            out.put_slice(&content.0);
            out.put_u64(*size);
            out.put_u32(*mode);
            out.put_i64(mtime.0);
        }
        Entry::Directory { mode } => {
            out.put_u8(1);
            out.put_u32(*mode);
        }
        Entry::Symlink { target } => {
            out.put_u8(2);
            put_sized(out, target);
        }
    }
    out.put_u16(base.len() as u16);
    for id in base {
        out.put_slice(&id.0);
    }
}

fn take_on_disk(from: &mut Bytes) -> Result<OnDisk, WireError> {
    let entry = match from.try_get_u8()? {
        0 => Entry::File {
            content: ContentId(take_id(from)?),
            size: from.try_get_u64()?,
            mode: from.try_get_u32()?,
            mtime: WallTime(from.try_get_i64()?),
        },
        1 => Entry::Directory { mode: from.try_get_u32()? },
        2 => Entry::Symlink { target: take_sized(from)?[..].into() },
        value => return Err(WireError::Unknown { what: "kind of entry", value }),
    };
    let count = from.try_get_u16()?;
    let ids = take(from, 32 * usize::from(count))?;
    let base = ids.as_chunks().0.iter().copied().map(EventId).collect();
    Ok(OnDisk { entry, base })
}

fn take_id(from: &mut Bytes) -> Result<[u8; 32], WireError> {
    let mut id = [0; 32];
    from.try_copy_to_slice(&mut id)?;
    Ok(id)
}
