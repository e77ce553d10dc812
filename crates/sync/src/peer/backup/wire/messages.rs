//! The requests of a source, and the replies of the agent. The first byte of a message is its kind.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::backup::catalog::encoding::{Input, invalid, put_bytes, put_number};
use crate::backup::catalog::{Entry, Report};
use crate::backup::destination::{Move, Refusal, Survey};
use crate::merge::{ChunkId, DeviceId, ListingId, RelPath};

/// Increase this number with each change of the frames, the messages or the changes.
pub(in crate::peer) const VERSION: u32 = 2;
pub(super) const MAX_LANES: usize = 16;
/// The number of frames that a lane may send ahead of their acknowledgements.
pub(super) const WINDOW: usize = 16;
/// A frame ends after the change that fills it, which can have large attributes.
const MAX_CHANGES_BYTES: usize = 16 << 20;
const MAX_JSON_BYTES: usize = 16 << 20;
const MAX_ITEMS: usize = 50_000_000;

pub(super) enum Request<'a> {
    Call(Call),
    /// Has the reply [`Reply::Lanes`]. All earlier lanes must be closed.
    Lanes {
        at_least: usize,
    },
    /// Has the reply [`Reply::Taken`], once the lane has applied them.
    Changes {
        lane: usize,
        changes: &'a [u8],
    },
    /// Has no reply.
    Close {
        lane: usize,
    },
}

/// Stands for the method of a destination.
pub(super) enum Call {
    Survey,
    Top,
    /// Has one reply for each id.
    Listings(Vec<ListingId>),
    Begin(Box<Report>),
    MoveDirectories(Vec<Move>),
    Commit,
    Finish(Box<Report>),
}

pub(super) enum Reply {
    /// The first message of the agent, and its reply to [`Call::Begin`].
    Ready(Option<DeviceId>),
    Survey(Survey),
    Top(Entry),
    Listing(Vec<Entry>),
    Moved,
    Committed(Vec<Refusal>),
    Finished(Vec<String>),
    /// The number of lanes.
    Lanes(usize),
    Taken {
        lane: usize,
    },
    Chunks {
        lane: usize,
        chunks: Vec<ChunkId>,
    },
}

mod request {
    pub(super) const SURVEY: u8 = 1;
    pub(super) const TOP: u8 = 2;
    pub(super) const LISTINGS: u8 = 3;
    pub(super) const BEGIN: u8 = 4;
    pub(super) const MOVE_DIRECTORIES: u8 = 5;
    pub(super) const COMMIT: u8 = 6;
    pub(super) const FINISH: u8 = 7;
    pub(super) const LANES: u8 = 8;
    pub(super) const CHANGES: u8 = 9;
    pub(super) const CLOSE: u8 = 10;
}

mod reply {
    pub(super) const READY: u8 = 1;
    pub(super) const SURVEY: u8 = 2;
    pub(super) const TOP: u8 = 3;
    pub(super) const LISTING: u8 = 4;
    pub(super) const MOVED: u8 = 5;
    pub(super) const COMMITTED: u8 = 6;
    pub(super) const FINISHED: u8 = 7;
    pub(super) const LANES: u8 = 8;
    pub(super) const TAKEN: u8 = 9;
    pub(super) const CHUNKS: u8 = 10;
}

impl<'a> Request<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Call(Call::Survey) => out.push(request::SURVEY),
            Self::Call(Call::Top) => out.push(request::TOP),
            Self::Call(Call::Listings(ids)) => {
                out.push(request::LISTINGS);
                put_list(out, ids, |out, id| out.extend_from_slice(&id.0));
            }
            Self::Call(Call::Begin(report)) => {
                out.push(request::BEGIN);
                put_json(out, report);
            }
            Self::Call(Call::MoveDirectories(moves)) => {
                out.push(request::MOVE_DIRECTORIES);
                put_list(out, moves, |out, Move { from, to }| {
                    put_path(out, from);
                    put_path(out, to);
                });
            }
            Self::Call(Call::Commit) => out.push(request::COMMIT),
            Self::Call(Call::Finish(report)) => {
                out.push(request::FINISH);
                put_json(out, report);
            }
            Self::Lanes { at_least } => out.extend_from_slice(&[request::LANES, *at_least as u8]),
            Self::Changes { lane, changes } => {
                out.extend_from_slice(&[request::CHANGES, *lane as u8]);
                put_bytes(out, changes);
            }
            Self::Close { lane } => out.extend_from_slice(&[request::CLOSE, *lane as u8]),
        }
    }

    pub(super) fn decode(bytes: &'a [u8]) -> io::Result<Self> {
        let input = &mut Input(bytes);
        let request = match input.byte()? {
            request::SURVEY => Self::Call(Call::Survey),
            request::TOP => Self::Call(Call::Top),
            request::LISTINGS => Self::Call(Call::Listings(list(input, |input| input.array().map(ListingId))?)),
            request::BEGIN => Self::Call(Call::Begin(json(input)?)),
            request::MOVE_DIRECTORIES => {
                let moves = list(input, |input| Ok(Move { from: inner_path(input)?, to: inner_path(input)? }))?;
                Self::Call(Call::MoveDirectories(moves))
            }
            request::COMMIT => Self::Call(Call::Commit),
            request::FINISH => Self::Call(Call::Finish(json(input)?)),
            request::LANES => Self::Lanes { at_least: input.byte()?.into() },
            request::CHANGES => {
                Self::Changes { lane: input.byte()?.into(), changes: limited(input, MAX_CHANGES_BYTES)? }
            }
            request::CLOSE => Self::Close { lane: input.byte()?.into() },
            _ => return Err(invalid("kind of request")),
        };
        if input.is_empty() { Ok(request) } else { Err(invalid("length")) }
    }
}

impl Reply {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ready(id) => {
                out.push(reply::READY);
                out.extend(id.iter().flat_map(|id| id.0));
            }
            Self::Survey(Survey { lost, foreign, partial, rules, mount_points }) => {
                out.push(reply::SURVEY);
                put_list(out, lost, put_path);
                put_list(out, foreign, put_path);
                put_list(out, partial, put_path);
                put_bytes(out, rules);
                put_json(out, mount_points);
            }
            Self::Top(entry) => {
                out.push(reply::TOP);
                entry.encode(out);
            }
            Self::Listing(entries) => {
                out.push(reply::LISTING);
                put_list(out, entries, |out, entry| entry.encode(out));
            }
            Self::Moved => out.push(reply::MOVED),
            Self::Committed(refusals) => {
                out.push(reply::COMMITTED);
                put_list(out, refusals, |out, Refusal { path, why, needs_whole_file }| {
                    put_path(out, path);
                    put_bytes(out, why.as_bytes());
                    out.push(u8::from(*needs_whole_file));
                });
            }
            Self::Finished(warnings) => {
                out.push(reply::FINISHED);
                put_list(out, warnings, |out, text| put_bytes(out, text.as_bytes()));
            }
            Self::Lanes(count) => out.extend_from_slice(&[reply::LANES, *count as u8]),
            Self::Taken { lane } => out.extend_from_slice(&[reply::TAKEN, *lane as u8]),
            Self::Chunks { lane, chunks } => {
                out.extend_from_slice(&[reply::CHUNKS, *lane as u8]);
                put_list(out, chunks, |out, chunk| out.extend_from_slice(&chunk.0));
            }
        }
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let input = &mut Input(bytes);
        let reply = match input.byte()? {
            reply::READY if input.is_empty() => Self::Ready(None),
            reply::READY => Self::Ready(Some(DeviceId(input.array()?))),
            reply::SURVEY => Self::Survey(Survey {
                lost: list(input, Input::path)?,
                foreign: list(input, inner_path)?,
                partial: list(input, inner_path)?,
                rules: input.bytes()?.to_vec(),
                mount_points: json(input)?,
            }),
            reply::TOP => match Entry::decode(input)? {
                top if top.listing().is_some() => Self::Top(top),
                _ => return Err(invalid("top directory")),
            },
            reply::LISTING => {
                let entries: Vec<_> = list(input, Entry::decode)?;
                if !entries.is_sorted_by(|a, b| a.name < b.name) {
                    return Err(invalid("order of names"));
                }
                Self::Listing(entries)
            }
            reply::MOVED => Self::Moved,
            reply::COMMITTED => Self::Committed(list(input, |input| {
                Ok(Refusal { path: input.path()?, why: text(input)?, needs_whole_file: input.byte()? != 0 })
            })?),
            reply::FINISHED => Self::Finished(list(input, text)?),
            reply::LANES => match input.byte()?.into() {
                count @ 1..=MAX_LANES => Self::Lanes(count),
                _ => return Err(invalid("number of lanes")),
            },
            reply::TAKEN => Self::Taken { lane: input.byte()?.into() },
            reply::CHUNKS => {
                Self::Chunks { lane: input.byte()?.into(), chunks: list(input, |input| input.array().map(ChunkId))? }
            }
            _ => return Err(invalid("kind of reply")),
        };
        if input.is_empty() { Ok(reply) } else { Err(invalid("length")) }
    }
}

pub(super) fn put_path(out: &mut Vec<u8>, path: &RelPath) {
    put_bytes(out, path.as_bytes());
}

/// Reads a path that is not the root.
pub(super) fn inner_path(input: &mut Input<'_>) -> io::Result<RelPath> {
    let path = input.path()?;
    if path.is_root() { Err(invalid("path")) } else { Ok(path) }
}

pub(super) fn limited<'a>(input: &mut Input<'a>, limit: usize) -> io::Result<&'a [u8]> {
    let bytes = input.bytes()?;
    if bytes.len() > limit { Err(invalid("length")) } else { Ok(bytes) }
}

fn text(input: &mut Input<'_>) -> io::Result<String> {
    String::from_utf8(input.bytes()?.to_vec()).map_err(|_| invalid("text"))
}

fn put_json(out: &mut Vec<u8>, value: &impl Serialize) {
    put_bytes(out, &serde_json::to_vec(value).expect("the value is JSON"));
}

fn json<T: DeserializeOwned>(input: &mut Input<'_>) -> io::Result<T> {
    serde_json::from_slice(limited(input, MAX_JSON_BYTES)?).map_err(|_| invalid("JSON"))
}

fn put_list<T>(
    out: &mut Vec<u8>,
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    put: impl Fn(&mut Vec<u8>, T),
) {
    let items = items.into_iter();
    put_number(out, items.len() as u64);
    for item in items {
        put(out, item);
    }
}

/// Reserves no memory for items that are not there.
fn list<'a, T, L: FromIterator<T>>(
    input: &mut Input<'a>,
    item: impl Fn(&mut Input<'a>) -> io::Result<T>,
) -> io::Result<L> {
    let count: usize = input.number()?;
    if count > MAX_ITEMS {
        return Err(invalid("length of a list"));
    }
    (0..count).map(|_| item(input)).collect()
}
