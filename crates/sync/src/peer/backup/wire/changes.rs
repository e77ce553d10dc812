//! The calls of a lane. A frame has many of them, so small files need no frame of their own.

use std::io;

use super::messages::{inner_path, limited, put_path};
use crate::backup::catalog::encoding::{Input, invalid, put_bytes, put_number};
use crate::backup::catalog::{Entry, Root};
use crate::folder::MAX_CHUNK;
use crate::merge::{ChunkId, RelPath};

const PUT: u8 = 1;
const ADOPT: u8 = 2;
const DELETE: u8 = 3;
const KNOWN_CHUNKS: u8 = 4;
const BEGIN_FILE: u8 = 5;
const WRITE: u8 = 6;
const ZEROS: u8 = 7;
const REUSE: u8 = 8;
const END_FILE: u8 = 9;
const ABANDON_FILE: u8 = 10;
/// No file system has larger files.
const MAX_FILE_BYTES: u64 = i64::MAX as u64;

/// Stands for the method of a lane. It borrows its paths and entries for encoding, and owns them after decoding.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change<'a, P, E> {
    Put { path: P, entry: E },
    Adopt { path: P, entry: E, from: P },
    Delete { path: P },
    KnownChunks { path: P, size: u64 },
    BeginFile { path: P, size: u64 },
    Write(&'a [u8]),
    Zeros(u64),
    Reuse(ChunkId),
    EndFile(E),
    AbandonFile,
}

impl Change<'_, &RelPath, &Entry> {
    pub(super) fn encode(self, out: &mut Vec<u8>) {
        match self {
            Self::Put { path, entry } => {
                out.push(PUT);
                put_path(out, path);
                if path.is_root() {
                    Entry { name: Root::NAME.into(), ..entry.clone() }.encode(out);
                } else {
                    entry.encode(out);
                }
            }
            Self::Adopt { path, entry, from } => {
                out.push(ADOPT);
                put_path(out, path);
                entry.encode(out);
                put_path(out, from);
            }
            Self::Delete { path } => {
                out.push(DELETE);
                put_path(out, path);
            }
            Self::KnownChunks { path, size } => {
                out.push(KNOWN_CHUNKS);
                put_path(out, path);
                put_number(out, size);
            }
            Self::BeginFile { path, size } => {
                out.push(BEGIN_FILE);
                put_path(out, path);
                put_number(out, size);
            }
            Self::Write(bytes) => {
                out.push(WRITE);
                put_bytes(out, bytes);
            }
            Self::Zeros(count) => {
                out.push(ZEROS);
                put_number(out, count);
            }
            Self::Reuse(chunk) => {
                out.push(REUSE);
                out.extend_from_slice(&chunk.0);
            }
            Self::EndFile(entry) => {
                out.push(END_FILE);
                entry.encode(out);
            }
            Self::AbandonFile => out.push(ABANDON_FILE),
        }
    }
}

/// Decodes the changes of one lane. It passes on only those that a lane allows at that point.
#[derive(Default)]
pub(super) struct Decoder {
    upload: Option<Upload>,
}

struct Upload {
    path: RelPath,
    /// At least the length so far.
    bytes: u64,
}

impl Decoder {
    pub(super) fn next<'a>(&mut self, input: &mut Input<'a>) -> io::Result<Change<'a, RelPath, Entry>> {
        let kind = input.byte()?;
        let Some(upload) = &mut self.upload else { return self.next_between_files(kind, input) };
        let (change, bytes) = match kind {
            WRITE => {
                let bytes = limited(input, MAX_CHUNK as usize)?;
                (Change::Write(bytes), bytes.len() as u64)
            }
            ZEROS => {
                let count = input.number()?;
                (Change::Zeros(count), count)
            }
            REUSE => (Change::Reuse(ChunkId(input.array()?)), MAX_CHUNK.into()),
            END_FILE => {
                let entry = file_at(&upload.path, input)?;
                self.upload = None;
                return Ok(Change::EndFile(entry));
            }
            ABANDON_FILE => {
                self.upload = None;
                return Ok(Change::AbandonFile);
            }
            _ => return Err(invalid("change during an upload")),
        };
        upload.bytes = upload.bytes.saturating_add(bytes);
        if upload.bytes > MAX_FILE_BYTES { Err(invalid("size")) } else { Ok(change) }
    }

    fn next_between_files<'a>(&mut self, kind: u8, input: &mut Input<'a>) -> io::Result<Change<'a, RelPath, Entry>> {
        match kind {
            PUT => {
                let path = input.path()?;
                let entry = entry_at(&path, input)?;
                if entry.content().is_some() || (path.is_root() && entry.listing().is_none()) {
                    return Err(invalid("kind of entry"));
                }
                Ok(Change::Put { path, entry })
            }
            ADOPT => {
                let path = inner_path(input)?;
                let entry = file_at(&path, input)?;
                Ok(Change::Adopt { path, entry, from: inner_path(input)? })
            }
            DELETE => Ok(Change::Delete { path: inner_path(input)? }),
            KNOWN_CHUNKS => Ok(Change::KnownChunks { path: inner_path(input)?, size: size(input)? }),
            BEGIN_FILE => {
                let path = inner_path(input)?;
                let size = size(input)?;
                self.upload = Some(Upload { path: path.clone(), bytes: 0 });
                Ok(Change::BeginFile { path, size })
            }
            _ => Err(invalid("change between uploads")),
        }
    }
}

fn size(input: &mut Input<'_>) -> io::Result<u64> {
    Ok(input.number::<i64>()?.cast_unsigned())
}

/// The path decides the name, so that the listings and the plain copy cannot disagree.
fn entry_at(path: &RelPath, input: &mut Input<'_>) -> io::Result<Entry> {
    let mut entry = Entry::decode(input)?;
    let name = if path.is_root() { Root::NAME } else { path.name() };
    if *entry.name != *name {
        entry.name = name.into();
    }
    Ok(entry)
}

fn file_at(path: &RelPath, input: &mut Input<'_>) -> io::Result<Entry> {
    let entry = entry_at(path, input)?;
    if entry.content().is_some() { Ok(entry) } else { Err(invalid("kind of entry")) }
}
