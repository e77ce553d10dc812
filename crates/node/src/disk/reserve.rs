//! Reserves disk space, so that the log can still be compacted when the disk is full.
//!
//! Compaction needs space for a snapshot. The log therefore keeps a reserve file that is large enough for a snapshot and for the writes
//! that arrive in the meantime. If the disk has no space for the next log segment, the log deletes this file and asks the application to
//! write a snapshot immediately. After the snapshot, the log removes its old segments and creates the reserve file again. If there is too
//! little space for that file, the log cannot recover when the disk next fills up.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use netbelt_os::disk::allocate;
use tokio::sync::Notify;

use super::background::{Background, Throttle};
use super::segment::{HEADER_BYTES, LOG_FILL_PAUSE, write_zeros};
use crate::net::private;

/// Name of the file that reserves disk space. Older netbelt versions ignore this file, because it is not named like a segment.
const FILE: &str = "reserve";

/// A handle to the disk space that a log reserves for writing a snapshot when the disk is full. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct Reserve(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    snapshot_bytes: AtomicU64,
    reserved_bytes: AtomicU64,
    spent: Notify,
}

impl Reserve {
    /// Sets the expected size of a snapshot, which determines how much disk space is reserved.
    pub fn set_snapshot_bytes(&self, snapshot_bytes: u64) {
        self.0.snapshot_bytes.store(snapshot_bytes, Ordering::Relaxed);
    }

    pub fn bytes(&self) -> u64 {
        self.0.reserved_bytes.load(Ordering::Relaxed)
    }

    /// Waits until the disk is full and the log has freed the reserved space.
    pub async fn spent(&self) {
        self.0.spent.notified().await;
    }
}

/// Manages the file that reserves disk space for a snapshot.
#[derive(Debug)]
pub(super) struct ReserveFile {
    path: PathBuf,
    segment_bytes: u64,
    reserve: Reserve,
    needs_size_check: bool,
    /// True if the reserved space was freed for a snapshot, and the log has not been compacted since.
    is_released: bool,
    resizing: Option<Background<()>>,
    /// The free space at the last attempt to refill an empty reserve.
    free_at_refill: u64,
}

impl ReserveFile {
    pub(super) fn new(dir: &Path, segment_bytes: u64, reserve: Reserve) -> Self {
        let path = dir.join(FILE);
        reserve.0.reserved_bytes.store(fs::metadata(&path).map_or(0, |file| file.len()), Ordering::Relaxed);
        Self {
            path,
            segment_bytes,
            reserve,
            needs_size_check: true,
            is_released: false,
            resizing: None,
            free_at_refill: 0,
        }
    }

    /// Schedules a check of how much space to reserve. Called for each new segment, because a growing log may need a larger snapshot.
    pub(super) const fn on_new_segment(&mut self) {
        self.needs_size_check = !self.is_released;
    }

    /// Returns true if the reserved space was freed for a snapshot, and the log has not been compacted since.
    pub(super) const fn is_released(&self) -> bool {
        self.is_released
    }

    pub(super) const fn on_compaction(&mut self) {
        self.needs_size_check = true;
        self.is_released = false;
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.reserve.bytes() > self.target_bytes()
    }

    /// Refills an empty reserve once the disk has room for it and for a segment. A quota can fail the attempt, so the next one waits for
    /// more free space.
    pub(super) fn refill(&mut self, free_bytes: u64) {
        if self.reserve.bytes() > 0 {
            self.free_at_refill = 0;
        } else if !self.is_released && !self.is_resizing() {
            self.free_at_refill = self.free_at_refill.min(free_bytes);
            if free_bytes - self.free_at_refill >= self.target_bytes() + self.segment_bytes {
                self.free_at_refill = free_bytes;
                self.needs_size_check = true;
                self.resize_if_needed();
            }
        }
    }

    /// Resizes the reserve file in the background if its size is wrong. The size is checked only after a new segment, a compaction or a
    /// refill, so a failed resize is not retried until then.
    pub(super) fn resize_if_needed(&mut self) {
        if !self.needs_size_check || self.is_resizing() {
            return;
        }
        self.needs_size_check = false;
        let wanted = self.target_bytes();
        if wanted == self.reserve.bytes() {
            return;
        }
        let path = self.path.clone();
        let reserve = self.reserve.clone();
        let work = move |throttle: &Throttle| match resize(&path, wanted, || throttle.pause(LOG_FILL_PAUSE)) {
            Ok(()) => reserve.0.reserved_bytes.store(wanted, Ordering::Relaxed),
            Err(error) => tracing::warn!(
                "{}: cannot reserve {wanted} bytes for a full disk, only {}: {error}",
                path.display(),
                reserve.bytes()
            ),
        };
        self.resizing = Background::start("log-reserve", work).ok();
    }

    /// Returns the number of bytes to reserve: 1.5 times the snapshot size plus half a segment, rounded up to whole log segments. The
    /// factor 1.5 leaves space for the client writes that arrive while the snapshot is being written (see
    /// [`SNAPSHOT_PAUSE`](netbelt_wire::defaults::SNAPSHOT_PAUSE)).
    fn target_bytes(&self) -> u64 {
        let snapshot = self.reserve.0.snapshot_bytes.load(Ordering::Relaxed);
        let bytes = snapshot + snapshot / 2 + self.segment_bytes / 2;
        bytes.div_ceil(self.segment_bytes - HEADER_BYTES as u64) * self.segment_bytes
    }

    pub(super) fn is_resizing(&self) -> bool {
        self.resizing.as_ref().is_some_and(|resizing| !resizing.is_finished())
    }

    /// Frees the reserved disk space. Returns false if no space was freed.
    pub(super) fn release(&mut self) -> bool {
        self.resizing.take().into_iter().for_each(Background::finish);
        let held = self.reserve.0.reserved_bytes.swap(0, Ordering::Relaxed);
        self.is_released |= held > 0;
        held > 0 && fs::remove_file(&self.path).is_ok()
    }

    pub(super) fn notify_released(&self) {
        self.reserve.0.spent.notify_one();
    }
}

/// Resizes the file and allocates its disk blocks. On failure, restores the previous size.
fn resize(path: &Path, size: u64, pause: impl FnMut()) -> io::Result<()> {
    let file = private::file().open(path)?;
    let before = file.metadata()?.len();
    if size <= before {
        return file.set_len(size);
    }
    let grown = allocate(&file, before, size).unwrap_or_else(|| write_zeros(&file, before, size, pause));
    if grown.is_err() {
        let restored = if before > 0 { file.set_len(before) } else { fs::remove_file(path) };
        restored?;
    }
    grown
}
