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
//!
//! `super::compaction` and `checkpoint` keep old events out of memory.

pub(super) mod checkpoint;
pub(crate) mod erased;

use std::io;

use bytes::Bytes;
use checkpoint::{Checkpoint, Frame};
use crc32c::crc32c;
use thiserror::Error;
use zstd::zstd_safe::{find_frame_compressed_size, get_error_name, get_frame_content_size};

use crate::folder::{FileSystem, is_absent};
use crate::merge::{Added, BadLog, Batch, History, MAX_BATCH, NotAdded, Recall, RelPath, WrongLog, batches};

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
    /// Number of frames that the checkpoint covers.
    checkpointed: usize,
    /// Length of `events.jsonl` in bytes.
    len: u64,
    /// Number of bytes of `events.jsonl` that are flushed to disk.
    durable: u64,
    /// Cache of the last decompressed frame, because batches are usually read in sequence.
    cached_frame: Option<(usize, Bytes)>,
    /// Size at which `events.jsonl` is compressed.
    pub(super) pack_threshold: u64,
}

impl From<WrongLog> for io::Error {
    fn from(error: WrongLog) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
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
    /// Loads the log, and truncates an incomplete last batch. Also returns the number of truncated bytes. With `uses_checkpoint`, old
    /// events may be unloaded.
    pub(super) fn open(disk: &F, uses_checkpoint: bool) -> Result<(Self, History, u64), LogError> {
        let path = active_path();
        let file = match disk.find(&path)? {
            Some(_) => disk.open_to_write(&path)?,
            None => {
                let file = disk.create(&path)?;
                disk.sync_directory(&log_directory())?;
                file
            }
        };
        let frames = Vec::new();
        let batches = Vec::new();
        let pack_threshold = PACK_THRESHOLD;
        let mut log = Self {
            file,
            frames,
            batches,
            packed: 0,
            checkpointed: 0,
            len: 0,
            durable: 0,
            cached_frame: None,
            pack_threshold,
        };
        let mut history = uses_checkpoint.then(|| log.load_checkpoint(disk).ok()).flatten().unwrap_or_else(|| {
            (log.frames, log.batches, log.packed, log.cached_frame) = Default::default();
            History::new()
        });
        log.checkpointed = log.frames.len();
        each_frame(disk, log.next_file(), |frame, text| {
            log.frames.push(Frame { first: log.batches.len(), ..frame });
            add_whole(&packed_path(frame.file), text, false, |place, batch| {
                log.replay(disk, &mut history, place, batch)
            })
        })?;
        log.packed = log.batches.len();
        let text = read_all(disk, &log.file)?;
        let len = add(&path, &text, false, |place, batch| log.replay(disk, &mut history, place, batch))? as u64;
        history.settle();
        history.recall(Recall::ChangedHeads(0), |batch| log.read(disk, batch))?;
        let cut = text.len() as u64 - len;
        if cut > 0 {
            disk.set_len(&log.file, len)?;
        }
        disk.sync(&log.file)?; // the previous process may have been killed before it flushed the file
        log.len = len;
        log.durable = len;
        Ok((log, history, cut))
    }

    fn replay(&mut self, disk: &F, history: &mut History, place: (u64, u32), batch: Batch) -> Replayed {
        history.recall(Recall::For(&batch), |batch| self.read(disk, batch))?;
        Ok(history.add_more(batch).inspect(|added| self.batches.extend((added.new > 0).then_some(place))))
    }

    /// Fails if the checkpoint is missing or damaged, or if any byte of the compressed files differs from what it describes.
    fn load_checkpoint(&mut self, disk: &F) -> io::Result<History> {
        let Checkpoint { frames, batches, outline } =
            Checkpoint::decode(&read_all(disk, &disk.open(&checkpoint_path())?)?).ok_or(WrongLog)?;
        for of_file in frames.chunk_by(|a, b| a.file == b.file) {
            let size =
                of_file.iter().map(|frame| Ok(read_frame(disk, frame)?.len() as u64)).sum::<io::Result<u64>>()?;
            if disk.stat(&packed_path(of_file[0].file))?.size != size {
                return Err(WrongLog.into());
            }
        }
        self.packed = batches.len();
        self.frames = frames;
        self.batches = batches;
        outline.load(|batch| self.read(disk, batch))
    }

    pub(super) const fn needs_packing(&self) -> bool {
        self.len >= self.pack_threshold
    }

    pub(super) const fn needs_checkpoint(&self) -> bool {
        self.checkpointed < self.frames.len()
    }

    /// Compresses the rest of the log, and writes a checkpoint. After a failure, none is due until the next compression.
    pub(super) fn write_checkpoint(&mut self, disk: &F, history: &History) -> io::Result<()> {
        let packed = if self.len > 0 { self.pack_all(disk) } else { Ok(()) };
        self.checkpointed = self.frames.len();
        packed?;
        let bytes = Checkpoint::encode(&self.frames, &self.batches, history);
        write_atomically(disk, &checkpoint_path(), |file| disk.write_at(file, &bytes, 0))
    }

    pub(super) fn drop_cache(&mut self) {
        self.cached_frame = None;
    }

    fn next_file(&self) -> u32 {
        self.frames.last().map_or(1, |last| last.file + 1)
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
                let text = Bytes::from(unpack(&read_frame(disk, &self.frames[number])?)?);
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
        if self.needs_packing() { self.pack_all(disk) } else { Ok(()) }
    }

    fn pack_all(&mut self, disk: &F) -> io::Result<()> {
        self.sync(disk)?;
        let number = self.next_file();
        let mut frames = Vec::new();
        let mut places = Vec::new();
        if self.packed < self.batches.len() {
            write_atomically(disk, &packed_path(number), |file| {
                let mut offset = 0;
                let mut first = self.packed;
                let mut text = Vec::new();
                for batch in self.packed..self.batches.len() {
                    let one = self.read(disk, batch)?;
                    places.push((text.len() as u64, one.len() as u32));
                    text.extend_from_slice(&one);
                    if text.len() >= FRAME_BYTES || batch + 1 == self.batches.len() {
                        let bytes = zstd::bulk::compress(&text, 1)?;
                        disk.write_at(file, &bytes, offset)?;
                        frames.push(Frame {
                            first,
                            file: number,
                            offset,
                            len: bytes.len() as u32,
                            checksum: crc32c(&bytes),
                        });
                        offset += bytes.len() as u64;
                        first = batch + 1;
                        text.clear();
                    }
                }
                Ok(())
            })?;
        }
        disk.set_len(&self.file, 0)?;
        self.len = 0;
        self.durable = 0;
        self.frames.extend(frames);
        self.batches.splice(self.packed.., places);
        self.packed = self.batches.len();
        disk.sync(&self.file)
    }
}

/// Reads the log without modifying it, even while another process is writing it. If `is_strict` is true, verifies every signature.
pub fn read_log<F: FileSystem>(disk: &F, is_strict: bool) -> Result<History, LogError> {
    let mut history = History::new();
    let path = active_path();
    // Read `events.jsonl` first. If another process compresses it meanwhile, its events are then read twice instead of being missed.
    let text = match disk.open(&path) {
        Err(error) if is_absent(&error) => Vec::new(),
        file => read_all(disk, &file?)?,
    };
    let mut replay = |_, batch| Ok(history.add_more(batch));
    each_frame(disk, 1, |frame, text| add_whole(&packed_path(frame.file), text, is_strict, &mut replay))?;
    add(&path, &text, is_strict, replay)?;
    history.settle();
    history.erased = erased::read(disk)?;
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
    first_file: u32,
    mut each: impl FnMut(Frame, &[u8]) -> Result<(), LogError>,
) -> Result<(), LogError> {
    for number in first_file.. {
        let path = packed_path(number);
        let Some(_) = disk.find(&path)? else { break };
        let bytes = read_all(disk, &disk.open(&path)?)?;
        let mut at = 0;
        while at < bytes.len() {
            let damaged =
                |why: String| LogError::Damaged { file: path.clone(), why: format!("damaged at byte {at}: {why}") };
            let len =
                find_frame_compressed_size(&bytes[at..]).map_err(|code| damaged(get_error_name(code).to_owned()))?;
            let text = unpack(&bytes[at..at + len]).map_err(|error| damaged(error.to_string()))?;
            each(
                Frame {
                    first: 0,
                    file: number,
                    offset: at as u64,
                    len: len as u32,
                    checksum: crc32c(&bytes[at..at + len]),
                },
                &text,
            )?;
            at += len;
        }
    }
    Ok(())
}

fn read_frame<F: FileSystem>(disk: &F, frame: &Frame) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; frame.len as usize];
    disk.read_at(&disk.open(&packed_path(frame.file))?, &mut bytes, frame.offset)?;
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{}: {WrongLog}", packed_path(frame.file)));
    if crc32c(&bytes) == frame.checksum { Ok(bytes) } else { Err(damaged()) }
}

fn unpack(frame: &[u8]) -> io::Result<Vec<u8>> {
    let len = get_frame_content_size(frame).ok().flatten().unwrap_or(u64::MAX);
    zstd::bulk::decompress(frame, len.min((FRAME_BYTES + MAX_BATCH) as u64) as usize)
}

type Replayed = io::Result<Result<Added, NotAdded>>;

/// Passes each batch in `text` to `replay`, with its offset and length. Returns the end offset of the last complete batch.
fn add(
    file: &RelPath,
    text: &[u8],
    is_strict: bool,
    mut replay: impl FnMut((u64, u32), Batch) -> Replayed,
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
        replay((range.start as u64, range.len() as u32), batch)?
            .map_err(|why| damaged(format!("the batch at byte {} does not continue the log: {why}", range.start)))?;
    }
    Ok(text.len())
}

/// Like `add`, but fails if the last batch is incomplete.
fn add_whole(
    file: &RelPath,
    text: &[u8],
    is_strict: bool,
    replay: impl FnMut((u64, u32), Batch) -> Replayed,
) -> Result<(), LogError> {
    if add(file, text, is_strict, replay)? < text.len() {
        return Err(LogError::Damaged { file: file.clone(), why: "it ends in the middle of a batch".to_owned() });
    }
    Ok(())
}

/// Creates the file at `path` atomically, with the data that `write` produces.
pub(super) fn write_atomically<F: FileSystem>(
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

pub(super) fn read_all<F: FileSystem>(disk: &F, file: &F::File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(disk.stat_file(file)?.size).map_err(io::Error::other)?];
    let read = disk.read_at(file, &mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

fn log_directory() -> RelPath {
    active_path().parent().expect("it is in .sync")
}

fn checkpoint_path() -> RelPath {
    RelPath::private("checkpoint")
}

fn active_path() -> RelPath {
    RelPath::private("events.jsonl")
}

fn packed_path(number: u32) -> RelPath {
    RelPath::private(&format!("events-{number:06}.jsonl.zst"))
}
