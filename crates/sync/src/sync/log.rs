//! The event log, which stores signed batches of file change events in `events.jsonl`, in their order of arrival.
//!
//! When that file is large and the engine is idle, its contents move into a compressed file of about a quarter of the size. These files are
//! numbered, starting with `events-000001.jsonl.zst`. Events are never dropped, so a peer can catch up even after a year offline. To print
//! the whole log, run `zstdcat events-*.jsonl.zst | cat - events.jsonl`.
//!
//! The log is the source of truth for which files exist. The index and the manifests can be rebuilt from the log and the files.
//!
//! A compressed file is a sequence of zstd frames. Each frame holds whole batches, so it can be read independently. A crash during
//! compression can store a batch twice, and the duplicate is ignored.

use std::io;

use bytes::Bytes;
use thiserror::Error;
use zstd::zstd_safe::{find_frame_compressed_size, get_error_name};

use crate::folder::{FileSystem, is_absent};
use crate::merge::{BadLog, History, MAX_BATCH, RelPath, batches};

/// Default size at which `events.jsonl` is compressed: about 10,000 events.
const PACK_THRESHOLD: u64 = 4 << 20;
/// Approximate uncompressed size of one zstd frame. A frame always ends at the end of a batch.
const FRAME_BYTES: usize = 1 << 20;

/// The files of the event log, and the location of each batch of events. Batches have the same numbers as in the [`History`].
pub(super) struct Log<F: FileSystem> {
    file: F::File,
    frames: Vec<Frame>,
    /// Offset and length of each batch of events, either in its decompressed zstd frame or in `events.jsonl`.
    batches: Vec<(u64, u32)>,
    /// Number of batches in compressed files.
    packed: usize,
    /// Length of `events.jsonl` in bytes.
    len: u64,
    /// Number of bytes of `events.jsonl` that are flushed to disk.
    durable: u64,
    /// Cache of the last decompressed frame, because batches are usually read in sequence.
    cached_frame: Option<(usize, Bytes)>,
    /// Size at which `events.jsonl` is compressed.
    pub(super) pack_threshold: u64,
}

/// Location of a group of batches that are compressed together.
#[derive(Clone, Copy)]
struct Frame {
    /// Number of the first batch in the frame.
    first: usize,
    /// Number of the compressed file, starting at 1.
    file: u32,
    offset: u64,
    len: u32,
}

#[derive(Debug, Error)]
pub enum LogError {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error("{file}: {why}")]
    Damaged {
        file: RelPath,
        /// Description and position of the damage.
        why: String,
    },
}

impl<F: FileSystem> Log<F> {
    /// Loads the log into `history`, and truncates an incomplete last batch. Also returns the number of truncated bytes.
    pub(super) fn open(disk: &F, history: &mut History) -> Result<(Self, u64), LogError> {
        let (mut frames, mut batches) = (Vec::new(), Vec::new());
        each_frame(disk, |frame, text| {
            frames.push(Frame { first: batches.len(), ..frame });
            add_whole(&packed_path(frame.file), text, history, &mut batches, false)
        })?;
        let path = active_path();
        let file = match disk.find(&path)? {
            Some(_) => disk.open_to_write(&path)?,
            None => {
                let file = disk.create(&path)?;
                disk.sync_directory(&log_directory())?;
                file
            }
        };
        let (text, packed) = (read_all(disk, &file)?, batches.len());
        let len = add(&path, &text, history, &mut batches, false)?;
        history.settle();
        let cut = text.len() - len;
        if cut > 0 {
            disk.set_len(&file, len as u64)?;
        }
        disk.sync(&file)?; // the previous process may have been killed before it flushed the file
        let len = len as u64;
        Ok((
            Self {
                file,
                frames,
                batches,
                packed,
                len,
                durable: len,
                cached_frame: None,
                pack_threshold: PACK_THRESHOLD,
            },
            cut as u64,
        ))
    }

    /// Appends a batch without flushing it.
    pub(super) fn append(&mut self, disk: &F, text: &[u8]) -> io::Result<()> {
        if let Err(error) = disk.write_at(&self.file, text, self.len) {
            disk.set_len(&self.file, self.len)?; // remove the partial write
            return Err(error);
        }
        self.batches.push((self.len, text.len() as u32));
        self.len += text.len() as u64;
        Ok(())
    }

    /// Removes the batch with this number and all later batches. Panics if one of these batches has already been flushed.
    pub(super) fn truncate(&mut self, disk: &F, batch: usize) -> io::Result<()> {
        let Some((start, _)) = self.batches.get(batch) else { return Ok(()) };
        assert!(self.durable <= *start, "what is durable is not taken back");
        self.len = *start;
        self.batches.truncate(batch);
        disk.set_len(&self.file, self.len)
    }

    pub(super) fn sync(&mut self, disk: &F) -> io::Result<()> {
        if self.durable < self.len {
            disk.sync(&self.file)?;
            self.durable = self.len;
        }
        Ok(())
    }

    pub(super) fn batches(&self) -> usize {
        self.batches.len()
    }

    pub(super) fn read(&mut self, disk: &F, batch: usize) -> io::Result<Bytes> {
        let (start, len) = self.batches[batch];
        if batch >= self.packed {
            let mut text = vec![0; len as usize];
            let read = disk.read_at(&self.file, &mut text, start)?;
            text.truncate(read);
            return Ok(text.into());
        }
        let number = self.frames.partition_point(|frame| frame.first <= batch) - 1;
        let text = match &self.cached_frame {
            Some((last, text)) if *last == number => text.clone(),
            _ => {
                let frame = self.frames[number];
                let mut bytes = vec![0; frame.len as usize];
                let read = disk.read_at(&disk.open(&packed_path(frame.file))?, &mut bytes, frame.offset)?;
                let text = Bytes::from(unpack(&bytes[..read])?);
                self.cached_frame = Some((number, text.clone()));
                text
            }
        };
        let range = start as usize..start as usize + len as usize;
        if range.end > text.len() {
            return Err(io::ErrorKind::UnexpectedEof.into()); // the file was modified externally
        }
        Ok(text.slice(range))
    }

    /// If `events.jsonl` has reached the size `pack_threshold`, moves its contents into a new compressed file.
    pub(super) fn pack(&mut self, disk: &F) -> io::Result<()> {
        if self.len < self.pack_threshold {
            return Ok(());
        }
        self.sync(disk)?;
        let number = self.frames.last().map_or(1, |last| last.file + 1);
        let (mut frames, mut places) = (Vec::new(), Vec::new());
        if self.packed < self.batches.len() {
            write_atomically(disk, &packed_path(number), |file| {
                let (mut offset, mut first, mut text) = (0, self.packed, Vec::new());
                for batch in self.packed..self.batches.len() {
                    let one = self.read(disk, batch)?;
                    places.push((text.len() as u64, one.len() as u32));
                    text.extend_from_slice(&one);
                    if text.len() >= FRAME_BYTES || batch + 1 == self.batches.len() {
                        let bytes = zstd::bulk::compress(&text, zstd::DEFAULT_COMPRESSION_LEVEL)?;
                        disk.write_at(file, &bytes, offset)?;
                        frames.push(Frame { first, file: number, offset, len: bytes.len() as u32 });
                        offset += bytes.len() as u64;
                        first = batch + 1;
                        text.clear();
                    }
                }
                Ok(())
            })?;
        }
        disk.set_len(&self.file, 0)?;
        (self.len, self.durable) = (0, 0);
        self.frames.extend(frames);
        self.batches.splice(self.packed.., places);
        self.packed = self.batches.len();
        disk.sync(&self.file)
    }
}

/// Reads the log without modifying it, even while another process is writing it. If `is_strict` is true, verifies every signature.
pub fn read_log<F: FileSystem>(disk: &F, is_strict: bool) -> Result<History, LogError> {
    let (mut history, mut places, path) = (History::new(), Vec::new(), active_path());
    // Read `events.jsonl` first. If another process compresses it meanwhile, its events are then read twice instead of being missed.
    let text = match disk.open(&path) {
        Err(error) if is_absent(&error) => Vec::new(),
        file => read_all(disk, &file?)?,
    };
    each_frame(disk, |frame, text| add_whole(&packed_path(frame.file), text, &mut history, &mut places, is_strict))?;
    add(&path, &text, &mut history, &mut places, is_strict)?;
    history.settle();
    Ok(history)
}

/// Returns the total size of the log files in bytes.
pub fn log_bytes<F: FileSystem>(disk: &F) -> io::Result<u64> {
    let packed = (1..).map_while(|number| disk.find(&packed_path(number)).transpose());
    let live = disk.find(&active_path()).transpose();
    packed.chain(live).map(|stat| Ok(stat?.size)).sum()
}

/// Calls `each` for every zstd frame of the compressed log files, with the frame's location and its decompressed text.
fn each_frame<F: FileSystem>(
    disk: &F,
    mut each: impl FnMut(Frame, &[u8]) -> Result<(), LogError>,
) -> Result<(), LogError> {
    for number in 1.. {
        let path = packed_path(number);
        let Some(_) = disk.find(&path)? else { break };
        let (bytes, mut at) = (read_all(disk, &disk.open(&path)?)?, 0);
        while at < bytes.len() {
            let damaged =
                |why: String| LogError::Damaged { file: path.clone(), why: format!("damaged at byte {at}: {why}") };
            let len =
                find_frame_compressed_size(&bytes[at..]).map_err(|code| damaged(get_error_name(code).to_owned()))?;
            let text = unpack(&bytes[at..at + len]).map_err(|error| damaged(error.to_string()))?;
            each(Frame { first: 0, file: number, offset: at as u64, len: len as u32 }, &text)?;
            at += len;
        }
    }
    Ok(())
}

fn unpack(frame: &[u8]) -> io::Result<Vec<u8>> {
    zstd::bulk::decompress(frame, FRAME_BYTES + MAX_BATCH)
}

/// Adds the batches in `text` to `history`, and their positions to `places`. Returns the end offset of the last complete batch.
fn add(
    file: &RelPath,
    text: &[u8],
    history: &mut History,
    places: &mut Vec<(u64, u32)>,
    is_strict: bool,
) -> Result<usize, LogError> {
    let damaged = |why: String| LogError::Damaged { file: file.clone(), why };
    for batch in batches(text) {
        let (range, batch) = match batch {
            Ok(batch) => batch,
            Err(BadLog::Unfinished { from, .. }) => return Ok(from),
            Err(bad) => return Err(damaged(bad.to_string())),
        };
        if is_strict {
            batch.verify().map_err(|why| damaged(format!("at byte {}: {why}", range.start)))?;
        }
        let added = history.add_more(batch);
        let added = added
            .map_err(|why| damaged(format!("the batch at byte {} does not continue the log: {why}", range.start)))?;
        if added.new > 0 {
            places.push((range.start as u64, range.len() as u32));
        }
    }
    Ok(text.len())
}

/// Adds the batches in `text` to `history`, and their positions to `places`. Fails if the last batch is incomplete.
fn add_whole(
    file: &RelPath,
    text: &[u8],
    history: &mut History,
    places: &mut Vec<(u64, u32)>,
    is_strict: bool,
) -> Result<(), LogError> {
    if add(file, text, history, places, is_strict)? < text.len() {
        return Err(LogError::Damaged { file: file.clone(), why: "it ends in the middle of a batch".to_owned() });
    }
    Ok(())
}

/// Creates the file at `path` atomically, with the data that `write` produces.
fn write_atomically<F: FileSystem>(
    disk: &F,
    path: &RelPath,
    write: impl FnOnce(&F::File) -> io::Result<()>,
) -> io::Result<()> {
    let next = RelPath::private("events.next");
    match disk.remove_file(&next) {
        Err(error) if !is_absent(&error) => return Err(error),
        Ok(()) | Err(_) => {} // a killed process may have left this file behind
    }
    let file = disk.create(&next)?;
    let written = write(&file).and_then(|()| disk.sync(&file)).and_then(|()| disk.rename_over(&next, path));
    if written.is_err() {
        let _ = disk.remove_file(&next); // on failure, the next attempt removes the file
    }
    written.and_then(|()| disk.sync_directory(&log_directory()))
}

fn read_all<F: FileSystem>(disk: &F, file: &F::File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(disk.stat_file(file)?.size).map_err(io::Error::other)?];
    let read = disk.read_at(file, &mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

fn log_directory() -> RelPath {
    active_path().parent().expect("it is in .sync")
}

fn active_path() -> RelPath {
    RelPath::private("events.jsonl")
}

fn packed_path(number: u32) -> RelPath {
    RelPath::private(&format!("events-{number:06}.jsonl.zst"))
}
