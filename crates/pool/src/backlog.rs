//! Limits the memory and the open files of finished jobs that wait for an earlier job, so that their number needs no limit.

use tokio::sync::watch;

use crate::capture::Capture;

/// No job starts while the waiting jobs use this much memory. From half of it on, their output moves to temporary files.
const MAX_BYTES: usize = 64 << 20;
/// Maximum number of temporary files, if the limit of open files allows as many.
const MAX_FILES: u64 = 4096;
/// The memory of a waiting job without its values and output.
const BYTES_PER_JOB: usize = 1 << 10;

#[derive(Clone, Debug, Default)]
pub struct Backlog(watch::Sender<Load>);

#[derive(Clone, Copy, Debug)]
struct Load {
    bytes: usize,
    files: u64,
    max_files: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self { bytes: 0, files: 0, max_files: MAX_FILES }
    }
}

/// The share of one job in a [`Backlog`], until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    backlog: Backlog,
    bytes: usize,
    files: u64,
}

impl Backlog {
    pub(crate) fn limit_files(&self, files: u64) {
        self.0.send_modify(|load| load.max_files = files.clamp(1, MAX_FILES));
    }

    /// Waits until another job may start. Each running job can still exceed the limits by its own share.
    pub(crate) async fn room(&self) {
        let _ = self.0.subscribe().wait_for(|load| load.bytes < MAX_BYTES && load.files < load.max_files).await;
    }

    /// Adds a finished job, and moves its output to files if memory is short.
    pub(crate) fn claim(&self, values: &[Vec<u8>], output: Option<&mut (Capture, Capture)>) -> Claim {
        let load = *self.0.borrow();
        let is_short = load.bytes > MAX_BYTES / 2 && load.files + 2 < load.max_files;
        let mut bytes = BYTES_PER_JOB + values.iter().map(|value| size_of_val(value) + value.capacity()).sum::<usize>();
        let mut files = 0;
        for capture in output.into_iter().flat_map(|(stdout, stderr)| [stdout, stderr]) {
            capture.compact(is_short);
            bytes += capture.head().len();
            files += u64::from(capture.file().is_some());
        }
        self.0.send_if_modified(|load| {
            load.bytes += bytes;
            load.files += files;
            false // more load lets no job start
        });
        Claim { backlog: self.clone(), bytes, files }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.backlog.0.send_modify(|load| {
            load.bytes -= self.bytes;
            load.files -= self.files;
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn has_room(backlog: &Backlog) -> bool {
        pin!(backlog.room()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn number_of_jobs_without_output_is_bounded() {
        let backlog = Backlog::default();
        let mut claims: Vec<_> = (0..65_536).map(|_| backlog.claim(&[], None)).collect();
        assert!(!has_room(&backlog));
        claims.pop();
        assert!(has_room(&backlog));
    }
}
