//! Events and their format. Each event describes the change of one path, and is one line of JSON.
//!
//! Tools such as `jq` can read the log directly. An example event, followed by notes on the other fields and kinds:
//!
//! ```json
//! {"author":"5b0e..a1.0123456789abcdef","seq":12,"prev":"77ac..","kind":"update","path":"notes/a.txt","content":"9f31..","size":5,
//!  "mode":"644","mtime":"2026-01-02T03:04:05.123456789Z","time":"2026-01-02T03:04:06.120Z","replaces":["77ac.."]}
//! ```
//!
//! - `type` is `directory` or `symlink`, and is absent for files. A symlink has a `target`.
//! - Values that are not valid UTF-8 are stored as Base64 in `path_b64`, `target_b64` and `from_b64`.
//! - A `create` event replaces no other event.
//! - A `delete` event with `forget` also removes the old versions of the file on all peers.
//!
//! The id of an event is the hash of its line. Peers forward lines unchanged, so fields that a later version adds are ignored but
//! preserved.

use std::borrow::Cow;
use std::fmt::{self, Write};
use std::marker::PhantomData;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use bytes::BytesMut;
use serde::de::{self, Deserialize, Deserializer};
use serde::ser::{Serialize, Serializer};

use super::entry::Entry;
use super::id::{Author, ContentId, EventId, WallTime, encode_hex};
use super::path::{MAX_PATH, RelPath};

/// The creation, update or deletion of one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub path: RelPath,
    /// The new entry, or `None` for a deletion (a tombstone).
    pub entry: Option<Entry>,
    /// The events that this change supersedes. All of them are from earlier batches. Normally the author had a version of the path on disk,
    /// and the list holds the events that produced it ([`OnDisk::base`](super::OnDisk::base)). If the path was not on the author's disk,
    /// the list depends on the author's tree, which is the result of merging all events that the author had:
    ///
    /// - If the tree had no entry at the path either, the list contains the path's delete events (its [heads](super::Tree::heads)).
    /// - If the tree had an entry, the list is empty, because that entry had not reached the author's disk.
    ///
    /// Events are named by hash, not by sequence number, because a copied or restored directory would reuse sequence numbers.
    pub replaces: Vec<EventId>,
    /// The previous path, if the entry was renamed. Merging ignores this field.
    pub moved_from: Option<RelPath>,
    /// True if all peers must also remove the old versions of the path. Only a deletion can set this flag.
    pub forgets: bool,
}

impl Change {
    /// Creates a change that neither renames nor forgets.
    pub(crate) const fn new(path: RelPath, entry: Option<Entry>, replaces: Vec<EventId>) -> Self {
        Self { path, entry, replaces, moved_from: None, forgets: false }
    }
}

/// A change of one path, with the device that made it (the author) and its position among that author's events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The hash of the event's line in the log.
    pub id: EventId,
    pub author: Author,
    /// Position among the events of the author, starting at 1.
    pub seq: u64,
    /// The previous event of the same author, or `None` for the author's first event.
    pub prev: Option<EventId>,
    /// Time at which the event was written, by the author's clock.
    pub time: WallTime,
    pub change: Change,
}

/// The JSON form of an event.
#[derive(serde::Deserialize)]
struct Line<'a> {
    author: Author,
    seq: u64,
    #[serde(default)]
    prev: Option<EventId>,
    kind: Kind,
    #[serde(rename = "type", default)]
    what: Type,
    #[serde(borrow, default)]
    path: Cow<'a, str>,
    #[serde(borrow, default)]
    path_b64: Cow<'a, str>,
    #[serde(default)]
    content: Option<ContentId>,
    #[serde(default)]
    size: Option<u64>,
    #[serde(borrow, default)]
    target: Cow<'a, str>,
    #[serde(borrow, default)]
    target_b64: Cow<'a, str>,
    /// Permission bits as octal digits.
    #[serde(borrow, default)]
    mode: Cow<'a, str>,
    #[serde(default)]
    mtime: Option<WallTime>,
    time: WallTime,
    #[serde(default)]
    replaces: Vec<EventId>,
    #[serde(borrow, default)]
    from: Cow<'a, str>,
    #[serde(borrow, default)]
    from_b64: Cow<'a, str>,
    #[serde(default)]
    forget: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Create,
    Update,
    Delete,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
enum Type {
    #[default]
    File,
    Directory,
    Symlink,
}

/// Writes the events of one batch. serde would take twice as long, because it escapes each id.
pub(super) struct Writer {
    author: Author,
    time: WallTime,
    /// The sequence number and id of the author's previous event.
    after: Option<(u64, EventId)>,
    author_field: String,
    time_field: String,
}

impl Writer {
    pub(super) fn new(author: Author, after: Option<(u64, EventId)>, time: WallTime) -> Self {
        Self {
            author,
            time,
            after,
            author_field: format!(r#"{{"author":"{author}""#),
            time_field: format!(r#","time":"{time}""#),
        }
    }

    /// Creates the next event, and appends its line to `log`.
    pub(super) fn write(&mut self, change: Change, log: &mut Vec<u8>) -> Event {
        let (seq, prev) = self.after.map_or((1, None), |(seq, id)| (seq + 1, Some(id)));
        let mut line = BytesMut::with_capacity(1000);
        self.put_line(seq, prev, &change, &mut line).expect("writing to memory succeeds");
        let id = EventId(blake3::hash(&line).into());
        log.extend_from_slice(&line);
        log.push(b'\n');
        self.after = Some((seq, id));
        Event { id, author: self.author, seq, prev, time: self.time, change }
    }

    fn put_line(&self, seq: u64, prev: Option<EventId>, change: &Change, out: &mut BytesMut) -> fmt::Result {
        write!(out, r#"{},"seq":{seq}"#, self.author_field)?;
        prev.inspect(|prev| put_id(out, r#","prev":"#, &prev.0));
        out.write_str(match (&change.entry, change.replaces.is_empty()) {
            (None, _) => r#","kind":"delete""#,
            (Some(_), true) => r#","kind":"create""#,
            (Some(_), false) => r#","kind":"update""#,
        })?;
        out.write_str(match change.entry {
            None | Some(Entry::File { .. }) => "",
            Some(Entry::Directory { .. }) => r#","type":"directory""#,
            Some(Entry::Symlink { .. }) => r#","type":"symlink""#,
        })?;
        put_bytes(out, "path", change.path.as_bytes())?;
        match &change.entry {
            None => {}
            Some(Entry::File { content, size, mode, mtime }) => {
                put_id(out, r#","content":"#, &content.0);
                write!(out, r#","size":{size},"mode":"{mode:03o}","mtime":"{mtime}""#)?;
            }
            Some(Entry::Directory { mode }) => write!(out, r#","mode":"{mode:03o}""#)?,
            Some(Entry::Symlink { target }) => put_bytes(out, "target", target)?,
        }
        out.write_str(&self.time_field)?;
        if let [first, rest @ ..] = &change.replaces[..] {
            put_id(out, r#","replaces":["#, &first.0);
            for id in rest {
                put_id(out, ",", &id.0);
            }
            out.write_char(']')?;
        }
        put_bytes(out, "from", change.moved_from.as_ref().map_or(&[], RelPath::as_bytes))?;
        out.write_str(if change.forgets { r#","forget":true}"# } else { "}" })
    }
}

impl Event {
    /// Parses one line of the log, without its newline.
    pub(super) fn read(line: &[u8]) -> Result<Self, String> {
        let id = EventId(blake3::hash(line).into());
        // One check of the whole line is faster than one for each string.
        let parsed = str::from_utf8(line).map_or_else(|_| serde_json::from_slice(line), serde_json::from_str);
        let line: Line<'_> = parsed.map_err(|error| {
            // The error may quote the untrusted line, so replace control characters before they reach a terminal.
            error.to_string().replace(char::is_control, "?").chars().take(200).collect::<String>()
        })?;
        let path = |text: &str, base64: &str, name: &str| {
            let path = decode_bytes(text, base64).ok_or_else(|| format!("{name}_b64 is not Base64"))?;
            RelPath::from_slice(&path).map_err(|error| format!("{name}: {error}"))
        };
        let mode = || {
            let mode = u32::from_str_radix(&line.mode, 8).ok().filter(|mode| *mode <= 0o777);
            mode.ok_or("mode is not a number from 000 to 777")
        };
        let entry = match line.what {
            _ if line.kind == Kind::Delete => None,
            Type::File => Some(Entry::File {
                content: line.content.ok_or("a file has no content")?,
                size: line.size.ok_or("a file has no size")?,
                mode: mode()?,
                mtime: line.mtime.ok_or("a file has no mtime")?,
            }),
            Type::Directory => Some(Entry::Directory { mode: mode()? }),
            Type::Symlink => {
                let target = decode_bytes(&line.target, &line.target_b64).ok_or("target_b64 is not Base64")?;
                if target.is_empty() || target.len() > MAX_PATH || target.contains(&0) {
                    return Err("a link cannot have this target".into());
                }
                Some(Entry::Symlink { target: target.into() })
            }
        };
        if (line.seq == 1) != line.prev.is_none() || line.seq == 0 {
            return Err("seq must be 1 in the first event of an author, and prev must be in all others".into());
        }
        let is_moved = !line.from.is_empty() || !line.from_b64.is_empty();
        let change = Change {
            path: path(&line.path, &line.path_b64, "path")?,
            entry,
            moved_from: if is_moved { Some(path(&line.from, &line.from_b64, "from")?) } else { None },
            replaces: line.replaces,
            forgets: line.forget && line.kind == Kind::Delete,
        };
        Ok(Self { id, author: line.author, seq: line.seq, prev: line.prev, time: line.time, change })
    }
}

fn put_id(out: &mut BytesMut, before: &str, id: &[u8; 32]) {
    for part in &[before.as_bytes(), b"\"", encode_hex(id).as_flattened(), b"\""] {
        out.extend_from_slice(part);
    }
}

/// Writes the field `name` if the bytes are UTF-8, and otherwise `name_b64`.
fn put_bytes(out: &mut BytesMut, name: &str, bytes: &[u8]) -> fmt::Result {
    match str::from_utf8(bytes) {
        Ok("") => Ok(()),
        Ok(text) => write!(out, r#","{name}":{}"#, serde_json::to_string(text).map_err(|_| fmt::Error)?),
        Err(_) => write!(out, r#","{name}_b64":"{}""#, BASE64.encode(bytes)),
    }
}

/// Decodes `base64`, or returns the bytes of `text` if `base64` is empty.
fn decode_bytes<'a>(text: &'a str, base64: &str) -> Option<Cow<'a, [u8]>> {
    if base64.is_empty() { Some(text.as_bytes().into()) } else { BASE64.decode(base64).ok().map(Cow::Owned) }
}

/// A serde visitor that parses a JSON string with `FromStr`.
struct FromStrVisitor<T>(PhantomData<T>);

impl<T: FromStr<Err: fmt::Display>> de::Visitor<'_> for FromStrVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
}

macro_rules! text_in_json {
    ($($name:ty),*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                from.deserialize_str(FromStrVisitor(PhantomData))
            }
        }
    )*};
}

text_in_json!(Author, ContentId, EventId, crate::merge::ListingId, WallTime);
