//! The records of the index, and their format in its file.

use std::collections::BTreeSet;
use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::{ContentId, Entry, EventId, OnDisk, RelPath, WallTime};
use netbelt_machines::wire::{WireError, put_sized, take_sized};

/// What the file says of a path.
pub(super) enum Record {
    Gone,
    There(Known),
    /// The disk was about to follow the tree there.
    Begun,
    /// Something was about to get its place there.
    Placement(Placement),
    /// The number of log events whose changes are in the index.
    Noted(u64),
    /// The log has this inode. A restored or copied directory has another one.
    Home(u64),
    /// The engine replaced or deleted the file with this inode, which this event describes.
    Origin(u64, EventId),
}
const GONE: u8 = 0;
const THERE: u8 = 1;
const BEGUN: u8 = 2;
const NOTED: u8 = 3;
const PLACEMENT: u8 = 4;
const HOME: u8 = 5;
const ORIGIN: u8 = 6;

/// How a file looked: while that is the same, so is its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sync) struct Stamp {
    pub(in crate::sync) size: u64,
    pub(in crate::sync) mode: u32,
    pub(in crate::sync) mtime: WallTime,
    pub(in crate::sync) ctime: WallTime,
    pub(in crate::sync) inode: u64,
    pub(in crate::sync) device: u64,
    pub(in crate::sync) is_directory: bool,
}

impl Stamp {
    pub(in crate::sync) const fn of(stat: &Stat) -> Self {
        let Stat { size, mode, mtime, ctime, inode, device, .. } = *stat;
        let is_directory = matches!(stat.kind, Kind::Directory);
        Self { size, mode: mode & 0o777, mtime, ctime, inode, device, is_directory }
    }

    /// Whether it is the same file with the same content, under another name perhaps: a rename changes only the time of change.
    pub(in crate::sync) fn is_moved(&self, other: &Self) -> bool {
        Self { ctime: other.ctime, ..*self } == *other
    }
}

/// Something on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::sync) struct Known {
    pub(in crate::sync) is: OnDisk,
    /// None: it has to be read before anything is said about it.
    pub(in crate::sync) stamp: Option<Stamp>,
    /// It was read so soon after its last change that another one may have the same time.
    pub(in crate::sync) is_fresh: bool,
    /// A power cut may still undo it.
    pub(in crate::sync) is_unsure: bool,
    /// That it is gone, or to go, is not believed until somebody says so.
    pub(in crate::sync) is_held: bool,
}

impl Known {
    /// The content of a file.
    pub(super) const fn content(&self) -> Option<ContentId> {
        match self.is.entry {
            Entry::File { content, .. } => Some(content),
            _ => None,
        }
    }
}

/// A file, symlink or directory that one rename or exchange puts in its place.
#[derive(Clone, Debug)]
pub(in crate::sync) struct Placement {
    /// Its name before that. Afterwards the name is free, or has what was at the place before.
    pub(in crate::sync) temp: RelPath,
    /// What the place has afterwards.
    pub(in crate::sync) known: Known,
}

impl Placement {
    /// Returns true if it has got its place. A backup copies files to other inodes, so that only size and time identify what has the name.
    pub(super) fn is_done<F: FileSystem>(&self, disk: &F) -> io::Result<bool> {
        let look = |stamp: Stamp| (stamp.is_directory, stamp.size, stamp.mtime);
        let there = disk.find(&self.temp)?.map(|stat| look(Stamp::of(&stat)));
        Ok(there.is_none() || there != self.known.stamp.map(look))
    }
}

/// The version and the path of a file that the engine replaced or deleted. A program may still write to this file. The content does not
/// identify the file, because several files can have the same content, and a conflict copy has another path than its event.
pub(in crate::sync) struct Origin {
    pub(in crate::sync) inode: u64,
    pub(in crate::sync) event: EventId,
    pub(in crate::sync) path: RelPath,
}

/// Length, checksum, and what stands in it.
pub(super) fn put_frame(out: &mut BytesMut, body: &[u8]) {
    out.put_u32(body.len() as u32);
    out.put_u32(crc32c::crc32c(body));
    out.put_slice(body);
}

pub(super) fn next_frame(from: &mut Bytes) -> Option<Bytes> {
    let mut rest = from.clone();
    let (len, sum) = (rest.try_get_u32().ok()? as usize, rest.try_get_u32().ok()?);
    let body = (rest.len() >= len).then(|| rest.split_to(len))?;
    *from = rest;
    (crc32c::crc32c(&body) == sum).then_some(body)
}

/// Writes what does not belong to a single path: where something was begun, how much of the log is noted, and the inode of the log.
pub(super) fn put_state(out: &mut BytesMut, begun: &BTreeSet<RelPath>, noted: Option<usize>, home: u64) {
    put_sized(out, &[]);
    out.put_u8(HOME);
    out.put_u64(home);
    for path in begun {
        put_sized(out, path.as_bytes());
        out.put_u8(BEGUN);
    }
    if let Some(events) = noted {
        put_sized(out, &[]); // it is of no path
        out.put_u8(NOTED);
        out.put_u64(events as u64);
    }
}

pub(super) fn put_record(out: &mut BytesMut, path: &RelPath, known: Option<&Known>) {
    put_sized(out, path.as_bytes());
    let Some(known) = known else { return out.put_u8(GONE) };
    out.put_u8(THERE);
    put_known(out, known);
}

fn put_known(out: &mut BytesMut, Known { is, stamp, is_fresh, is_unsure, is_held }: &Known) {
    put_on_disk(out, is);
    out.put_u8((*is_fresh).into());
    out.put_u8(u8::from(*is_unsure) + 2 * u8::from(*is_held));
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

pub(super) fn put_placement(out: &mut BytesMut, path: &RelPath, Placement { temp, known }: &Placement) {
    put_sized(out, path.as_bytes());
    out.put_u8(PLACEMENT);
    put_sized(out, temp.name());
    put_known(out, known);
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
        GONE => Ok((path, Record::Gone)),
        BEGUN => Ok((path, Record::Begun)),
        NOTED => Ok((path, Record::Noted(from.try_get_u64()?))),
        HOME => Ok((path, Record::Home(from.try_get_u64()?))),
        ORIGIN => Ok((path, Record::Origin(from.try_get_u64()?, EventId(take_id(from)?)))),
        PLACEMENT => {
            let name = take_sized(from)?;
            let name = std::str::from_utf8(&name).map_err(|_| WireError::Bad("name of a temporary file"))?;
            let temp = RelPath::private(&format!("tmp/{name}"));
            Ok((path, Record::Placement(Placement { temp, known: take_known(from)? })))
        }
        THERE => Ok((path, Record::There(take_known(from)?))),
        value => Err(WireError::Unknown { what: "kind of record", value }),
    }
}

fn take_known(from: &mut Bytes) -> Result<Known, WireError> {
    let is = take_on_disk(from)?;
    let (is_fresh, flags) = (from.try_get_u8()? == 1, from.try_get_u8()?);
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
    Ok(Known { is, stamp, is_fresh, is_unsure: flags & 1 != 0, is_held: flags & 2 != 0 })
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
    base.iter().for_each(|id| out.put_slice(&id.0));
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
    let base = (0..count).map(|_| take_id(from).map(EventId)).collect::<Result<_, _>>()?;
    Ok(OnDisk { entry, base })
}

fn take_id(from: &mut Bytes) -> Result<[u8; 32], WireError> {
    let mut id = [0; 32];
    from.try_copy_to_slice(&mut id)?;
    Ok(id)
}
