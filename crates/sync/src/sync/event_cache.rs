//! The format of `.sync/checkpoint-events`: the events that the checkpoint loads, which would take much longer to parse from the log.
//!
//! The file is only a cache. It has frames like the index, the first with the header of its checkpoint.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::index::{put_entry, put_frame, read_frame, take_entry, take_id};
use crate::folder::FileSystem;
use crate::merge::{Change, EventId, History, Outline, RelPath, WallTime, WrongLog};
use netbelt_protocols::wire::{WireError, put_sized, take_sized};

const FRAME_BYTES: usize = if cfg!(test) { 500 } else { 64 << 10 };
const HAS_ENTRY: u8 = 1;
const IS_MOVED: u8 = 2;
const FORGETS: u8 = 4;

pub(super) fn path() -> RelPath {
    RelPath::private("checkpoint-events")
}

pub(super) fn write<F: FileSystem>(disk: &F, file: &F::File, header: &[u8], history: &History) -> io::Result<()> {
    let (mut events, mut body, mut offset) = (history.events(), BytesMut::from(header), 0);
    while !body.is_empty() {
        let mut frame = BytesMut::new();
        put_frame(&mut frame, &body);
        disk.write_at(file, &frame, offset)?;
        offset += frame.len() as u64;
        body.clear();
        while body.len() < FRAME_BYTES
            && let Some(event) = events.next()
        {
            body.put_slice(&event.id.0);
            body.put_i64(event.time.0);
            put_change(&mut body, &event.change);
        }
    }
    Ok(())
}

/// Fails if the file is missing or damaged, or belongs to a checkpoint with another header.
pub(super) fn load(disk: &impl FileSystem, header: &[u8], outline: Outline) -> io::Result<History> {
    let file = disk.open(&path())?;
    let (size, mut offset) = (disk.stat_file(&file)?.size, 0);
    let mut next_frame = || {
        let body = read_frame(disk, &file, offset, size)?.ok_or(WrongLog)?;
        offset += 8 + body.len() as u64;
        io::Result::Ok(body)
    };
    if next_frame()? != header {
        return Err(WrongLog.into());
    }
    let mut rest = Bytes::new();
    outline.load_parsed(|| {
        if rest.is_empty() {
            rest = next_frame()?;
        }
        take_event(&mut rest).map_err(io::Error::other)
    })
}

fn put_change(out: &mut BytesMut, Change { path, entry, moved_from, forgets, replaces: _ }: &Change) {
    out.put_u8(
        HAS_ENTRY * u8::from(entry.is_some())
            + IS_MOVED * u8::from(moved_from.is_some())
            + FORGETS * u8::from(*forgets),
    );
    [path].into_iter().chain(moved_from).for_each(|path| put_sized(out, path.as_bytes()));
    entry.iter().for_each(|entry| put_entry(out, entry));
}

fn take_event(from: &mut Bytes) -> Result<(EventId, WallTime, Change), WireError> {
    let take_path = |from: &mut Bytes| RelPath::new(take_sized(from)?).map_err(|_| WireError::Bad("path"));
    let (id, time, flags) = (EventId(take_id(from)?), WallTime(from.try_get_i64()?), from.try_get_u8()?);
    let change = Change {
        path: take_path(from)?,
        moved_from: (flags & IS_MOVED != 0).then(|| take_path(from)).transpose()?,
        entry: (flags & HAS_ENTRY != 0).then(|| take_entry(from)).transpose()?,
        forgets: flags & FORGETS != 0,
        replaces: Vec::new(),
    };
    Ok((id, time, change))
}
