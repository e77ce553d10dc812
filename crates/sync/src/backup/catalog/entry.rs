//! One name in a directory, with all that a restore needs.

use std::collections::BTreeMap;
use std::io;

use super::encoding::{Input, invalid, put_bytes, put_number};
use crate::folder::attributes::{Attributes, Blob};
use crate::merge::{self, ContentId, ListingId, MAX_NAME, PRIVATE, WallTime};

const FILE: u8 = 0;
const DIRECTORY: u8 = 1;
const SYMLINK: u8 = 2;
const FIFO: u8 = 3;
const CHARACTER_DEVICE: u8 = 4;
const BLOCK_DEVICE: u8 = 5;
/// These bits share a byte with the kind.
const HAS_ATTRIBUTES: u8 = 0x10;
const HAS_LINK: u8 = 0x20;
const MAX_TARGET_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) name: Box<[u8]>,
    /// The permissions, up to 0o777.
    pub(crate) mode: u32,
    pub(crate) mtime: WallTime,
    /// `None` if no source has described the entry, as in an adopted copy. Their `lacking` is 0.
    pub(crate) attributes: Option<Attributes>,
    /// Equal for the names of one file, if it has several.
    pub(crate) link: Option<u64>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    File {
        size: u64,
        content: ContentId,
    },
    Directory {
        listing: ListingId,
        /// The number of regular files at any depth.
        files: u64,
    },
    Symlink {
        target: Box<[u8]>,
    },
    Special(Special),
}

/// It exists only in listings, and not in the plain copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Special {
    Fifo,
    /// overlayfs records a deleted file as the device 0:0.
    CharacterDevice {
        major: u32,
        minor: u32,
    },
    BlockDevice {
        major: u32,
        minor: u32,
    },
}

impl Entry {
    /// Returns a private directory of which nothing else is known.
    pub(crate) fn bare_directory(name: &[u8], listing: ListingId) -> Self {
        let body = Body::Directory { listing, files: 0 };
        Self { name: name.into(), mode: 0o700, mtime: WallTime(0), attributes: None, link: None, body }
    }

    pub(crate) const fn listing(&self) -> Option<ListingId> {
        if let Body::Directory { listing, .. } = self.body { Some(listing) } else { None }
    }

    pub(crate) const fn content(&self) -> Option<ContentId> {
        if let Body::File { content, .. } = self.body { Some(content) } else { None }
    }

    /// Returns `None` unless it is a regular file.
    pub(crate) const fn size(&self) -> Option<u64> {
        if let Body::File { size, .. } = self.body { Some(size) } else { None }
    }

    /// Returns the number of regular files that the entry is or contains.
    pub(crate) const fn files(&self) -> u64 {
        match self.body {
            Body::File { .. } => 1,
            Body::Directory { files, .. } => files,
            Body::Symlink { .. } | Body::Special(_) => 0,
        }
    }

    /// Returns the part that two-way peers would exchange, or `None` for a special file.
    pub(crate) fn synchronised(&self) -> Option<merge::Entry> {
        let Self { mode, mtime, .. } = *self;
        match &self.body {
            &Body::File { size, content } => Some(merge::Entry::File { content, size, mode, mtime }),
            Body::Directory { .. } => Some(merge::Entry::Directory { mode }),
            Body::Symlink { target } => Some(merge::Entry::Symlink { target: target.clone() }),
            Body::Special(_) => None,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let mut kind = match self.body {
            Body::File { .. } => FILE,
            Body::Directory { .. } => DIRECTORY,
            Body::Symlink { .. } => SYMLINK,
            Body::Special(Special::Fifo) => FIFO,
            Body::Special(Special::CharacterDevice { .. }) => CHARACTER_DEVICE,
            Body::Special(Special::BlockDevice { .. }) => BLOCK_DEVICE,
        };
        if self.attributes.is_some() {
            kind |= HAS_ATTRIBUTES;
        }
        if self.link.is_some() {
            kind |= HAS_LINK;
        }
        put_bytes(out, &self.name);
        out.push(kind);
        put_number(out, self.mode.into());
        out.extend_from_slice(&self.mtime.0.to_le_bytes());
        if let Some(attributes) = &self.attributes {
            encode_attributes(attributes, out);
        }
        if let Some(link) = self.link {
            out.extend_from_slice(&link.to_le_bytes());
        }
        match &self.body {
            Body::File { size, content } => {
                put_number(out, *size);
                out.extend_from_slice(&content.0);
            }
            Body::Directory { listing, files } => {
                put_number(out, *files);
                out.extend_from_slice(&listing.0);
            }
            Body::Symlink { target } => put_bytes(out, target),
            Body::Special(Special::Fifo) => {}
            Body::Special(Special::CharacterDevice { major, minor } | Special::BlockDevice { major, minor }) => {
                put_number(out, (*major).into());
                put_number(out, (*minor).into());
            }
        }
    }

    /// Refuses a name that could leave its directory.
    pub(crate) fn decode(input: &mut Input<'_>) -> io::Result<Self> {
        let name = input.bytes()?;
        if !is_valid_name(name) {
            return Err(invalid("name"));
        }
        let kind = input.byte()?;
        let mode = input.number()?;
        if mode > 0o777 {
            return Err(invalid("mode"));
        }
        let mtime = WallTime(i64::from_le_bytes(input.array()?));
        let attributes = if kind & HAS_ATTRIBUTES != 0 { Some(decode_attributes(input)?) } else { None };
        let link = if kind & HAS_LINK != 0 { Some(u64::from_le_bytes(input.array()?)) } else { None };
        let body = match kind & !(HAS_ATTRIBUTES | HAS_LINK) {
            FILE => Body::File { size: input.number::<i64>()?.cast_unsigned(), content: ContentId(input.array()?) },
            DIRECTORY => Body::Directory { files: input.number()?, listing: ListingId(input.array()?) },
            SYMLINK => {
                let target = input.bytes()?;
                if target.len() > MAX_TARGET_BYTES || target.contains(&0) {
                    return Err(invalid("target of a link"));
                }
                Body::Symlink { target: target.into() }
            }
            FIFO => Body::Special(Special::Fifo),
            CHARACTER_DEVICE => {
                Body::Special(Special::CharacterDevice { major: input.number()?, minor: input.number()? })
            }
            BLOCK_DEVICE => Body::Special(Special::BlockDevice { major: input.number()?, minor: input.number()? }),
            _ => return Err(invalid("kind of entry")),
        };
        Ok(Self { name: name.into(), mode, mtime, attributes, link, body })
    }
}

fn is_valid_name(name: &[u8]) -> bool {
    (1..=MAX_NAME).contains(&name.len())
        && !matches!(name, b"." | b"..")
        && !name.eq_ignore_ascii_case(PRIVATE)
        && memchr::memchr2(b'/', 0, name).is_none()
}

fn encode_attributes(attributes: &Attributes, out: &mut Vec<u8>) {
    put_number(out, attributes.user.into());
    put_number(out, attributes.group.into());
    put_number(out, attributes.special.into());
    put_number(out, attributes.extended.len() as u64);
    for (Blob(name), Blob(value)) in &attributes.extended {
        put_bytes(out, name);
        put_bytes(out, value);
    }
}

fn decode_attributes(input: &mut Input<'_>) -> io::Result<Attributes> {
    let user = input.number()?;
    let group = input.number()?;
    let special = input.number()?;
    if special & !0o7000 != 0 {
        return Err(invalid("mode"));
    }
    let mut extended = BTreeMap::new();
    for _ in 0..input.number::<u16>()? {
        extended.insert(Blob(input.bytes()?.to_vec()), Blob(input.bytes()?.to_vec()));
    }
    Ok(Attributes { user, group, special, lacking: 0, extended })
}
