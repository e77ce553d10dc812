//! Receives the changes of one thread of the source.

use std::io;

use super::reusable::Reusable;
use super::shared::Shared;
use super::stage::{Fault, Original, Stage, Workplace};
use super::upload::{MAX_BUFFERED_BYTES, Upload};
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Body, Entry};
use crate::backup::destination::{Lane, Refusal};
use crate::folder::{BackupDisk, Manifest, Store, WHOLE, content_of, is_full, reserve};
use crate::merge::{ChunkId, RelPath};

const COPY_BUFFER_BYTES: u64 = 1 << 20;

/// The outer error ends the run. The inner one refuses a path.
type Outcome<T> = io::Result<Result<T, Fault>>;

pub(super) struct TargetLane<'a, D: BackupDisk> {
    shared: &'a Shared<D>,
    place: Workplace<D>,
    /// For the next file.
    known: Reusable<D>,
    file: Option<Arriving<'a, D>>,
}

enum Arriving<'a, D: BackupDisk> {
    Open(Box<Upload<'a, D>>),
    /// The rest of its data is dropped. It counts as refused only if the source does not abandon it.
    Failed(RelPath, Fault),
}

impl<'a, D: BackupDisk> TargetLane<'a, D> {
    pub(super) fn new(shared: &'a Shared<D>) -> io::Result<Self> {
        let place = Workplace::new(shared.disk.for_thread(), shared.read().batch()?.number);
        Ok(Self { shared, place, known: Reusable::new(), file: None })
    }

    /// Repeats `attempt` while the disk is full, and old versions can make room for `bytes`.
    fn with_room<T>(&mut self, bytes: u64, mut attempt: impl FnMut(&mut Self) -> Outcome<T>) -> Outcome<T> {
        let mut may_succeed = true;
        loop {
            match attempt(self)? {
                // Even if this frees nothing, the end of the batch or another lane may have. So one more attempt follows.
                Err(Fault::Disk(error)) if is_full(&error) && may_succeed => {
                    may_succeed = self.shared.make_room(bytes, &error)?;
                }
                result => return Ok(result),
            }
        }
    }

    /// Runs `work`, which concerns `path`, on the open batch. Then ends the batch if that is due. `bytes` is the size of the new data.
    fn in_batch<T>(
        &mut self,
        path: &RelPath,
        bytes: u64,
        work: impl FnOnce(&mut Stage<'_, D>) -> Result<T, Fault>,
    ) -> Outcome<T> {
        let state = self.shared.read();
        let batch = state.batch()?;
        if self.place.batch != batch.number {
            // The old handle has directories open that are now in the plain copy.
            self.place = Workplace::new(self.shared.disk.for_thread(), batch.number);
        }
        if let Err(error) = state.check_unblocked(path) {
            return Ok(Err(error.into()));
        }
        let result = work(&mut Stage { place: &mut self.place, batch, books: &state.books });
        let is_due = batch.count(self.place.disk.now(), bytes);
        drop(state);
        if is_due {
            self.shared.end_batch(self.place.batch)?;
        }
        Ok(result)
    }

    fn report(&self, path: &RelPath, result: Result<(), Fault>) {
        let Err(fault) = result else { return };
        let (why, needs_whole_file) = match fault {
            Fault::Disk(error) => (error.to_string(), false),
            Fault::NeedsWholeFile => ("the backup's earlier copy is missing or damaged".to_owned(), true),
        };
        self.shared.notes.lock().refusals.push(Refusal { path: path.clone(), why, needs_whole_file });
    }

    fn open(&mut self, path: &RelPath, size: u64, verifies: bool, mut known: Reusable<D>) -> Outcome<Upload<'a, D>> {
        // A large file counts before it is written, so that the earlier files need not wait for it.
        if size > MAX_BUFFERED_BYTES
            && let Err(fault) = self.in_batch(path, size, |_| Ok(()))?
        {
            return Ok(Err(fault));
        }
        let uploading = &self.shared.uploading;
        self.with_room(size, |lane| {
            Ok(Upload::begin(&lane.place.disk, path, size, verifies, &mut known, uploading).map_err(Fault::Disk))
        })
    }

    fn append(&mut self, mut step: impl FnMut(&D, &mut Upload<'a, D>) -> Result<(), Fault>) -> io::Result<()> {
        let mut file = self.file.take().ok_or_else(|| invalid("order of changes"))?;
        if let Arriving::Open(upload) = &mut file
            && let Err(fault) = self.with_room(upload.missing_bytes(), |lane| Ok(step(&lane.place.disk, upload)))?
        {
            upload.discard(&self.place.disk);
            file = Arriving::Failed(upload.path.clone(), fault);
        }
        self.file = Some(file);
        Ok(())
    }

    fn conclude(&mut self, upload: &mut Upload<'a, D>, entry: &Entry, claimed: &Manifest) -> Outcome<()> {
        let manifest = match upload.verify(entry, claimed) {
            Ok(manifest) => manifest,
            Err(fault) => return Ok(Err(fault)),
        };
        let bytes = entry.size().filter(|size| *size <= MAX_BUFFERED_BYTES).unwrap_or_default();
        let attempt =
            |lane: &mut Self| lane.in_batch(&upload.path, bytes, |stage| Ok(upload.stage(stage, entry, &manifest)?));
        let mut result = self.with_room(bytes, attempt)?;
        // Small edits should still be saved on a disk that another program has filled.
        let is_small = entry.size().is_some_and(|size| size <= WHOLE);
        while is_small && matches!(&result, Err(Fault::Disk(error)) if is_full(error)) && self.release_spare() {
            result = attempt(self)?;
        }
        Ok(result)
    }

    fn release_spare(&self) -> bool {
        // No other lane may use or refill the reserve meanwhile.
        let _state = self.shared.write();
        reserve::release_spare(&self.place.disk)
    }

    /// Uploads a file from the backup's own data.
    fn copy(&mut self, path: &RelPath, entry: &Entry, size: u64, original: &Original<D>) -> io::Result<()> {
        self.start_file(path, size, true, Reusable::new())?;
        match original {
            Original::Whole(file) => {
                let mut buffer = vec![0; size.min(COPY_BUFFER_BYTES) as usize];
                while matches!(&self.file, Some(Arriving::Open(upload)) if upload.missing_bytes() > 0) {
                    self.append(|disk, upload| copy_piece(disk, file, size, upload, &mut buffer))?;
                }
            }
            Original::Reduced { manifest, successor } => {
                for (chunk, _) in &manifest.chunks {
                    self.append(|disk, upload| {
                        let stored = || Store::default().read_content(disk, content_of(*chunk)).ok()?;
                        let bytes = successor.read(disk, *chunk).or_else(stored).ok_or(Fault::NeedsWholeFile)?;
                        upload.write(disk, &bytes, true)
                    })?;
                }
            }
        }
        self.end_file(entry, &Manifest::default())
    }

    fn start_file(&mut self, path: &RelPath, size: u64, verifies: bool, known: Reusable<D>) -> io::Result<()> {
        if self.file.is_some() || path.is_root() {
            return Err(invalid("change"));
        }
        self.file = Some(match self.open(path, size, verifies, known)? {
            Ok(upload) => Arriving::Open(Box::new(upload)),
            Err(fault) => Arriving::Failed(path.clone(), fault),
        });
        Ok(())
    }
}

/// Appends the next hole or the next data of `file`, which should have `size` bytes.
fn copy_piece<D: BackupDisk>(
    disk: &D,
    file: &D::File,
    size: u64,
    upload: &mut Upload<'_, D>,
    buffer: &mut [u8],
) -> Result<(), Fault> {
    // Even without data, a wrong result is then the fault of the backup's file.
    upload.write(disk, &[], true)?;
    let offset = size - upload.missing_bytes();
    let data = disk.next_data(file, offset).map_err(|_| Fault::NeedsWholeFile)?.unwrap_or(size..size);
    if data.start > offset {
        return upload.zeros(disk, data.start.min(size) - offset);
    }
    let len = data.end.min(size).saturating_sub(offset).min(COPY_BUFFER_BYTES) as usize;
    match disk.read_at(file, &mut buffer[..len], offset) {
        Ok(0) | Err(_) => Err(Fault::NeedsWholeFile),
        Ok(read) => upload.write(disk, &buffer[..read], true),
    }
}

impl<D: BackupDisk> Lane for TargetLane<'_, D> {
    fn put(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()> {
        if entry.content().is_some() || (path.is_root() && entry.listing().is_none()) {
            return Err(invalid("change"));
        }
        let result = self.with_room(0, |lane| lane.in_batch(path, 0, |stage| Ok(stage.put(path, entry)?)))?;
        self.report(path, result);
        Ok(())
    }

    fn adopt(&mut self, path: &RelPath, entry: &Entry, from: &RelPath) -> io::Result<()> {
        let Body::File { size, content } = entry.body else { return Err(invalid("change")) };
        if path.is_root() {
            return Err(invalid("change"));
        }
        // Below a blocked path, the plain copy can have the files of another disk.
        let is_blocked = self.shared.read().check_unblocked(from).is_err();
        let adopt = |stage: &mut Stage<'_, D>| {
            if is_blocked { Err(Fault::NeedsWholeFile) } else { stage.adopt(path, entry, content, from) }
        };
        match self.with_room(0, |lane| lane.in_batch(path, 0, adopt))? {
            Ok(Some(original)) => self.copy(path, entry, size, &original)?,
            result => self.report(path, result.map(drop)),
        }
        Ok(())
    }

    fn delete(&mut self, path: &RelPath) -> io::Result<()> {
        if path.is_root() {
            return Err(invalid("change"));
        }
        let result = self.in_batch(path, 0, |stage| {
            stage.batch.delete(path);
            Ok(())
        })?;
        self.report(path, result);
        Ok(())
    }

    fn known_chunks(&mut self, path: &RelPath, size: u64) -> io::Result<Vec<ChunkId>> {
        let mut known = Reusable::new();
        // The source sends the chunks of a file that fails here.
        let _ = self.in_batch(path, 0, |stage| {
            if let Some(entry) = stage.current(path)? {
                known.add_current(&stage.place.disk, path, &entry)?;
            }
            Ok(())
        })?;
        let _ = known.add_partial(&self.place.disk, path, size);
        self.known = known;
        Ok(self.known.ids())
    }

    fn begin_file(&mut self, path: &RelPath, size: u64) -> io::Result<()> {
        let known = std::mem::replace(&mut self.known, Reusable::new());
        self.start_file(path, size, self.shared.verifies, known)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.append(|disk, upload| upload.write(disk, bytes, false))
    }

    fn zeros(&mut self, count: u64) -> io::Result<()> {
        self.append(|disk, upload| upload.zeros(disk, count))
    }

    fn reuse(&mut self, chunk: ChunkId) -> io::Result<()> {
        self.append(|disk, upload| {
            let bytes = upload.known.read(disk, chunk).ok_or(Fault::NeedsWholeFile)?;
            upload.write(disk, &bytes, true)
        })
    }

    fn end_file(&mut self, entry: &Entry, manifest: &Manifest) -> io::Result<()> {
        match self.file.take().ok_or_else(|| invalid("order of changes"))? {
            Arriving::Open(mut upload) => {
                let result = self.conclude(&mut upload, entry, manifest)?;
                if result.is_err() {
                    upload.discard(&self.place.disk);
                }
                self.report(&upload.path, result);
            }
            Arriving::Failed(path, fault) => self.report(&path, Err(fault)),
        }
        Ok(())
    }

    fn abandon_file(&mut self) -> io::Result<()> {
        self.file = None;
        Ok(())
    }

    fn close(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}
