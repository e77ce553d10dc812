//! Writes small new files of a restore on a second thread, because creating them takes most of its time.
//!
//! The thread handles only the usual case. It changes no directory's mode and replaces nothing, so it cannot disturb the first thread. It
//! returns each file that it could not write, and the first thread then tries again, and reports the failure.
//!
//! It gets no files of a read-only directory. It could create its temporary file while the first thread has made that writable, and then
//! neither rename nor remove it.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use super::placing::{finish, temporary_name};
use crate::folder::attributes::{Omitted, Wanted};
use crate::folder::{Disk, FileSystem, Hasher};
use crate::merge::{Entry, RelPath};
use netbelt_base::threads;

/// Fewer files are not worth a thread.
pub(super) const MIN_FILES: usize = 16;
/// The number in the name of the thread's temporary file.
pub(super) const THREAD: u8 = 2;
const MAX_FILES: usize = 1024;
const MAX_BYTES: usize = 8 << 20;

pub(super) struct NewFile {
    /// The number of its job.
    pub(super) number: usize,
    pub(super) name: RelPath,
    pub(super) entry: Entry,
    pub(super) wanted: Option<Wanted>,
    pub(super) bytes: Vec<u8>,
}

/// Files of one directory.
#[derive(Default)]
pub(super) struct Batch {
    files: Vec<NewFile>,
    bytes: usize,
}

impl Batch {
    pub(super) fn push(&mut self, file: NewFile) {
        self.bytes += file.bytes.len();
        self.files.push(file);
    }

    pub(super) const fn is_full(&self) -> bool {
        self.files.len() >= MAX_FILES || self.bytes >= MAX_BYTES
    }
}

/// A batch that is being written. Dropping it waits for the thread, so that no temporary file remains.
pub(super) struct Writing {
    files: Arc<Vec<NewFile>>,
    /// `None` if no thread has started.
    thread: Option<JoinHandle<Vec<Written>>>,
}

/// What a file lacks, or `None` if it was not written.
type Written = Option<BTreeSet<Omitted>>;

impl Writing {
    pub(super) fn start(directory: io::Result<Disk>, batch: Batch) -> Self {
        let files = Arc::new(batch.files);
        let shared = Arc::clone(&files);
        let spawn = |directory: Disk| {
            threads::spawn("restore", move || shared.iter().map(|file| write(&directory, file)).collect())
        };
        Self { files, thread: directory.and_then(spawn).ok() }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the thread. Returns each file with its result.
    pub(super) fn finish(&mut self) -> impl Iterator<Item = (&NewFile, Written)> + Send {
        let written = self.thread.take().and_then(|thread| thread.join().ok()).unwrap_or_default();
        self.files.iter().zip(written.into_iter().chain(std::iter::repeat(None)))
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        drop(self.finish());
    }
}

fn write(directory: &Disk, NewFile { name, entry, wanted, bytes, .. }: &NewFile) -> Written {
    let Entry::File { content, size, mode, mtime } = *entry else { return None };
    let mut hasher = Hasher::new(size);
    hasher.update(bytes);
    hasher.finish().filter(|manifest| manifest.content() == content)?;
    let temp = temporary_name(THREAD).ok()?;
    let placed = directory.create(&temp).and_then(|file| {
        directory.write_at(&file, bytes, 0)?;
        let omitted = finish(directory, &file, mode, mtime, wanted.as_ref())?;
        directory.rename_new(&temp, name).map(|()| omitted)
    });
    placed.inspect_err(|_| drop(directory.remove_file(&temp))).ok()
}
