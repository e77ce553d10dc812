//! Reads one regular file, and gives the backup a version that the file has really had.

use std::collections::HashSet;
use std::io;
use std::time::Duration;

use netbelt_os::folder::Status;

use super::compare::Donors;
use super::item::{Stamp, TICK, is_settled};
use crate::backup::catalog::{Body, Entry};
use crate::backup::destination::Lane;
use crate::folder::attributes::Attributes;
use crate::folder::{BackupDisk, FileHasher, Hasher, Manifest};
use crate::merge::{ContentId, RelPath};

/// A file of up to this size is read into memory, and sent whole. Asking for its chunks would cost more than it saves.
const SMALL_BYTES: u64 = 256 << 10;
const MAX_ATTEMPTS: u32 = 4;
const BUSY: &str = "it changes during each read: back up a snapshot, or let its program pause";

/// Why a file was not stored.
pub(super) enum Failure {
    /// It ends the run.
    Destination(io::Error),
    Source(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Source(error)
    }
}

/// A file as it was read.
#[derive(Clone)]
pub(super) struct Version {
    pub(super) stamp: Stamp,
    pub(super) entry: Entry,
    pub(super) is_racy: bool,
    /// The reason why its extended attributes are unknown.
    pub(super) unread: Option<String>,
}

pub(super) struct Upload<'a, D: BackupDisk> {
    pub(super) disk: &'a D,
    pub(super) lane: &'a mut dyn Lane,
    pub(super) buffer: &'a mut Vec<u8>,
    pub(super) path: &'a RelPath,
    /// Tells the hard links of this file system from those of others.
    pub(super) link_salt: u64,
    /// What the backup has at this path.
    pub(super) old: Option<&'a Entry>,
    pub(super) donors: &'a Donors,
    /// True if an interrupted run has left a part of the file.
    pub(super) is_resumed: bool,
    /// True if the backup could not use what it seemed to have.
    pub(super) sends_all: bool,
    /// Gets the number of bytes that were read for sending.
    pub(super) on_bytes: &'a dyn Fn(u64),
}

/// The open file during one attempt.
struct Reading<'a, F> {
    file: &'a F,
    status: Status,
    is_settled: bool,
}

pub(super) fn link_key(stamp: &Stamp, salt: u64) -> Option<u64> {
    (stamp.links > 1).then_some(stamp.identity ^ salt)
}

impl<D: BackupDisk> Upload<'_, D> {
    pub(super) fn run(&mut self) -> Result<Version, Failure> {
        let (file, mut status) = self.disk.open_with_status(self.path)?;
        for attempt in 0..MAX_ATTEMPTS {
            // A write within the tick of the ctime would leave no trace. Coarse or future ctimes are not worth the wait.
            let age = self.disk.now().0.saturating_sub(status.ctime);
            if (0..TICK).contains(&age) {
                self.disk.pause(Duration::from_nanos((TICK - age).cast_unsigned()));
            }
            if attempt > 0 || age < TICK {
                status = self.disk.status_of(&file)?;
            }
            let reading = Reading { file: &file, status, is_settled: is_settled(status.ctime, self.disk.now()) };
            let version = if status.size <= SMALL_BYTES {
                self.small(&reading)?
            } else if attempt > 0 || self.may_have_parts(status.size) {
                self.by_chunks(&reading)?
            } else {
                self.stream(&reading)?
            };
            if let Some(version) = version {
                return Ok(version);
            }
        }
        Err(io::Error::other(BUSY).into())
    }

    fn may_have_parts(&self, size: u64) -> bool {
        let replaces_file = self.old.is_some_and(|old| old.content().is_some());
        !self.sends_all && (replaces_file || self.is_resumed || self.donors.sizes.contains(&size))
    }

    /// Each of the three ways to send returns `None` if the file has changed meanwhile.
    fn small(&mut self, reading: &Reading<'_, D::File>) -> Result<Option<Version>, Failure> {
        let size = reading.status.size;
        self.grow_buffer(size);
        let len = self.disk.read_at(reading.file, &mut self.buffer[..size as usize], 0)?;
        let mut hasher = Hasher::new(size);
        hasher.update(&self.buffer[..len]);
        let Some(manifest) = hasher.finish() else { return Ok(None) };
        let Some(version) = self.confirm(reading, &manifest)? else { return Ok(None) };
        if !self.adopt(&version.entry, manifest.content())? {
            let bytes = &self.buffer[..len];
            self.lane.begin_file(self.path, size).map_err(Failure::Destination)?;
            append(self.lane, bytes)?;
            self.lane.end_file(&version.entry, &manifest).map_err(Failure::Destination)?;
        }
        (self.on_bytes)(size);
        Ok(Some(version))
    }

    /// Hashes a new file while it is sent.
    fn stream(&mut self, reading: &Reading<'_, D::File>) -> Result<Option<Version>, Failure> {
        self.within_upload(reading.status.size, |this| {
            let Some(manifest) = this.send_all(reading)? else { return Ok(None) };
            Ok(this.confirm(reading, &manifest)?.map(|version| (version, manifest)))
        })
    }

    fn send_all(&mut self, Reading { file, status, .. }: &Reading<'_, D::File>) -> Result<Option<Manifest>, Failure> {
        self.grow_buffer(SMALL_BYTES);
        let mut hasher = Hasher::new(status.size);
        let mut offset = 0;
        while offset < status.size {
            let data = self.disk.next_data(file, offset)?.unwrap_or(status.size..status.size);
            let hole = data.start.clamp(offset, status.size) - offset;
            if hole > 0 {
                hasher.zeros(hole);
                self.lane.zeros(hole).map_err(Failure::Destination)?;
                (self.on_bytes)(hole);
                offset += hole;
            }
            // Some file systems report an empty range, and then the rest counts as data.
            let end = if data.end > offset { data.end.min(status.size) } else { status.size };
            while offset < end {
                let piece = &mut self.buffer[..(end - offset).min(SMALL_BYTES) as usize];
                if self.disk.read_at(file, piece, offset)? < piece.len() {
                    return Ok(None);
                }
                hasher.update(piece);
                append(self.lane, piece)?;
                (self.on_bytes)(piece.len() as u64);
                offset += piece.len() as u64;
            }
        }
        Ok(hasher.finish())
    }

    /// Hashes the file first, and sends only the chunks that the backup lacks.
    fn by_chunks(&mut self, reading: &Reading<'_, D::File>) -> Result<Option<Version>, Failure> {
        let size = reading.status.size;
        let Some(manifest) = self.hash(reading, &Manifest::default())? else { return Ok(None) };
        let Some(version) = self.confirm(reading, &manifest)? else { return Ok(None) };
        if self.adopt(&version.entry, manifest.content())? {
            (self.on_bytes)(size);
            return Ok(Some(version));
        }
        let mut known = HashSet::new();
        if !self.sends_all {
            known.extend(self.lane.known_chunks(self.path, size).map_err(Failure::Destination)?);
        }
        self.within_upload(size, |this| {
            // The chunks of a hole are all equal, so only the first is read.
            let mut zeros = None;
            for (chunk, range) in manifest.ranges() {
                let len = range.end - range.start;
                if zeros == Some(chunk) {
                    this.lane.zeros(len).map_err(Failure::Destination)?;
                } else if known.contains(&chunk) {
                    this.lane.reuse(chunk).map_err(Failure::Destination)?;
                } else {
                    this.grow_buffer(len);
                    let bytes = &mut this.buffer[..len as usize];
                    if this.disk.read_at(reading.file, bytes, range.start)? < bytes.len()
                        || blake3::hash(bytes) != chunk.0
                    {
                        return Ok(None);
                    }
                    if is_hole(bytes) {
                        zeros = Some(chunk);
                    }
                    append(this.lane, bytes)?;
                }
                (this.on_bytes)(len);
            }
            Ok(Some((version, manifest)))
        })
    }

    /// Runs `send` between the start and the end of an upload. If it fails, what has arrived stays for the next attempt.
    fn within_upload(
        &mut self,
        size: u64,
        send: impl FnOnce(&mut Self) -> Result<Option<(Version, Manifest)>, Failure>,
    ) -> Result<Option<Version>, Failure> {
        self.lane.begin_file(self.path, size).map_err(Failure::Destination)?;
        match send(self) {
            Ok(Some((version, manifest))) => {
                self.lane.end_file(&version.entry, &manifest).map_err(Failure::Destination)?;
                Ok(Some(version))
            }
            Err(failure @ Failure::Destination(_)) => Err(failure),
            unfinished => {
                self.lane.abandon_file().map_err(Failure::Destination)?;
                unfinished.map(|_| None)
            }
        }
    }

    /// Returns the version if the file has had this content. That also holds for a file that has only grown during the read.
    fn confirm(&mut self, reading: &Reading<'_, D::File>, manifest: &Manifest) -> io::Result<Option<Version>> {
        let Reading { file, status, is_settled } = reading;
        let stamp = Stamp::of(status);
        let (mut attributes, unread) = match self.disk.attributes_of(file, status) {
            Ok(attributes) => (attributes, None),
            Err(error) => (Attributes::unread(status), Some(error.to_string())),
        };
        let is_unchanged = Stamp::of(&self.disk.status_of(file)?) == stamp;
        let is_racy = !is_unchanged || !is_settled;
        if is_racy && self.hash(reading, manifest)?.as_ref() != Some(manifest) {
            return Ok(None);
        }
        if !is_unchanged {
            // Otherwise a user could have the setuid bit of root's file put on a content of their own.
            attributes = attributes.without_privileges();
        }
        let entry = Entry {
            name: self.path.name().into(),
            mode: status.mode & 0o777,
            mtime: stamp.mtime,
            attributes: Some(Attributes { lacking: 0, ..attributes }),
            link: link_key(&stamp, self.link_salt),
            body: Body::File { size: status.size, content: manifest.content() },
        };
        Ok(Some(Version { stamp, entry, is_racy: is_racy || unread.is_some(), unread }))
    }

    /// Returns true if the backup has the content, and so needs at most the entry.
    fn adopt(&mut self, entry: &Entry, content: ContentId) -> Result<bool, Failure> {
        if self.old == Some(entry) {
            return Ok(true);
        }
        let is_at_path = self.old.is_some_and(|old| old.content() == Some(content));
        let from = if is_at_path { Some(self.path) } else { self.donors.paths.get(&content) };
        match from {
            Some(from) if !self.sends_all => {
                self.lane.adopt(self.path, entry, from).map_err(Failure::Destination)?;
                Ok(true)
            }
            Some(_) | None => Ok(false),
        }
    }

    fn hash(&self, reading: &Reading<'_, D::File>, expected: &Manifest) -> io::Result<Option<Manifest>> {
        hash(self.disk, reading.file, reading.status.size, expected)
    }

    fn grow_buffer(&mut self, len: u64) {
        if self.buffer.len() < len as usize {
            self.buffer.resize(len as usize, 0);
        }
    }
}

/// Hashes the first `size` bytes of a file. Returns `None` if it is shorter.
pub(super) fn hash<D: BackupDisk>(
    disk: &D,
    file: &D::File,
    size: u64,
    expected: &Manifest,
) -> io::Result<Option<Manifest>> {
    let mut buffer = vec![0; size.min(SMALL_BYTES) as usize];
    let mut hasher = FileHasher::new(size, expected);
    while hasher.work(disk, file, &mut buffer)? {}
    Ok(hasher.finish())
}

/// Returns true for a run of zeros that is worth a hole.
fn is_hole(bytes: &[u8]) -> bool {
    static BLOCK: [u8; 4096] = [0; _];
    bytes.len() >= 4 * BLOCK.len() && bytes.chunks(BLOCK.len()).all(|block| BLOCK.starts_with(block))
}

fn append(lane: &mut dyn Lane, bytes: &[u8]) -> Result<(), Failure> {
    let sent = match bytes.len() {
        0 => Ok(()),
        len if is_hole(bytes) => lane.zeros(len as u64),
        _ => lane.write(bytes),
    };
    sent.map_err(Failure::Destination)
}
