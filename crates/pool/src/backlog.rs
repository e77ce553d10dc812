//! Limits the finished jobs that wait for an earlier job: their memory, their temporary files, and their number.

use rustix::fs::statvfs;
use tokio::sync::watch;

use crate::capture::Capture;

/// No job starts while the waiting jobs use this much memory. From half of it on, their output moves to temporary files.
const MAX_BYTES: usize = 64 << 20;
/// Maximum number of temporary files, if the limit of open files allows as many.
const MAX_FILES: u64 = 4096;
/// The temporary files may fill one part in this many of the free space. The rest is for the running jobs.
const DISK_SHARE: u64 = 4;
/// The memory of a waiting job without its values and output.
const BYTES_PER_JOB: usize = 1 << 10;

#[derive(Clone, Debug, Default)]
pub struct Backlog(watch::Sender<Load>);

#[derive(Clone, Copy, Debug)]
struct Load {
    bytes: usize,
    files: u64,
    max_files: u64,
    file_bytes: u64,
    max_file_bytes: u64,
    jobs: usize,
    max_jobs: usize,
}

impl Default for Load {
    fn default() -> Self {
        let free = statvfs(tempfile::env::temp_dir()).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        Self {
            bytes: 0,
            files: 0,
            max_files: MAX_FILES,
            file_bytes: 0,
            max_file_bytes: free / DISK_SHARE,
            jobs: 0,
            max_jobs: usize::MAX,
        }
    }
}

impl Load {
    const fn has_room(&self) -> bool {
        self.bytes < MAX_BYTES
            && self.files < self.max_files
            && self.file_bytes <= self.max_file_bytes
            && self.jobs < self.max_jobs
    }
}

/// The share of one job in a [`Backlog`], until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    backlog: Backlog,
    bytes: usize,
    files: u64,
    file_bytes: u64,
}

impl Backlog {
    pub fn limit_jobs(&self, jobs: usize) {
        self.0.send_modify(|load| load.max_jobs = jobs);
    }

    pub(crate) fn limit_files(&self, files: u64) {
        self.0.send_modify(|load| load.max_files = files.clamp(1, MAX_FILES));
    }

    /// Waits until another job may start. Each running job can still exceed the limits by its own share.
    pub(crate) async fn room(&self) {
        let _ = self.0.subscribe().wait_for(Load::has_room).await;
    }

    /// Adds a finished job, and moves its output to files if memory is short.
    pub(crate) fn claim(&self, values: &[Vec<u8>], output: Option<&mut (Capture, Capture)>) -> Claim {
        let load = *self.0.borrow();
        let is_short = load.bytes > MAX_BYTES / 2 && load.files + 2 < load.max_files;
        let mut bytes = BYTES_PER_JOB + values.iter().map(|value| size_of_val(value) + value.capacity()).sum::<usize>();
        let mut files = 0;
        let mut file_bytes = 0;
        for capture in output.into_iter().flat_map(|(stdout, stderr)| [stdout, stderr]) {
            capture.compact(is_short);
            bytes += capture.head().len();
            files += u64::from(capture.file().is_some());
            file_bytes += capture.file().map_or(0, |_| capture.bytes());
        }
        self.0.send_if_modified(|load| {
            load.bytes += bytes;
            load.files += files;
            load.file_bytes += file_bytes;
            load.jobs += 1;
            false // more load lets no job start
        });
        Claim { backlog: self.clone(), bytes, files, file_bytes }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.backlog.0.send_modify(|load| {
            load.bytes -= self.bytes;
            load.files -= self.files;
            load.file_bytes -= self.file_bytes;
            load.jobs -= 1;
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
