//! Shares the limit of processes (`ulimit -u`) between the pool and its jobs.
//!
//! The limit also counts threads. A job fails if it cannot start a process of its own, so the pool must not take the room that a job would
//! have under `xargs`, which is one process.

use std::fs;
use std::num::NonZeroUsize;

use rustix::process::{Resource, getrlimit, getuid};

/// Room for so many processes is enough for a job. The pool starts more than one worker thread only in the room beyond that.
const AMPLE: usize = 8;
/// The other processes of a user are counted only if the limit is less than this far above the needs of the jobs.
const OTHERS: usize = 4096;

/// How many jobs and worker threads fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// Jobs that can run at the same time.
    pub jobs: NonZeroUsize,
    /// Threads for the workers.
    pub threads: NonZeroUsize,
}

impl Share {
    /// Returns the share of `workers` jobs, if this process will start `helpers` more threads besides those of the workers. `None` if the
    /// limit is far away.
    pub fn of(workers: NonZeroUsize, helpers: usize) -> Option<Self> {
        let limit = usize::try_from(getrlimit(Resource::Nproc).current?).ok()?;
        if getuid().is_root() || limit > workers.get() * AMPLE + OTHERS {
            return None;
        }
        let statuses =
            fs::read_dir("/proc").ok()?.flatten().filter(|entry| entry.file_name().to_str().is_some_and(is_pid));
        let used: usize = statuses.filter_map(|entry| own_threads(&fs::read(entry.path().join("status")).ok()?)).sum();
        let own = own_threads(&fs::read("/proc/self/status").ok()?)?;
        Some(Self::divide(workers, limit.saturating_sub(used.saturating_sub(own)), own + helpers))
    }

    /// `room` is for the jobs and all threads of this process, which needs `fixed` threads besides those of the workers.
    fn divide(workers: NonZeroUsize, room: usize, fixed: usize) -> Self {
        let per_job = (room.saturating_sub(1) / workers).min(AMPLE);
        let room = room.saturating_sub(fixed + 1);
        // Jobs that have room for one process each cannot fail for this reason: they wait until they can start.
        let jobs = if per_job < 2 {
            workers
        } else {
            NonZeroUsize::new(room / per_job).unwrap_or(NonZeroUsize::MIN).min(workers)
        };
        Self { jobs, threads: NonZeroUsize::MIN.saturating_add(room.saturating_sub(workers.get() * AMPLE)) }
    }
}

fn is_pid(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the number of threads in a `/proc/PID/status`, if the process belongs to this user.
fn own_threads(status: &[u8]) -> Option<usize> {
    let status = String::from_utf8_lossy(status);
    let number =
        |name| status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    number("Threads:").filter(|_| number("Uid:") == Some(getuid().as_raw() as usize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_has_as_much_room_as_under_xargs() {
        for (workers, room) in (1..20).flat_map(|workers| (20..200).map(move |room| (workers, room))) {
            let Share { jobs, threads } = Share::divide(NonZeroUsize::new(workers).unwrap(), room, 4);
            let under_xargs = ((room - 1) / workers).min(AMPLE);
            assert!(under_xargs < 2 || jobs.get() * under_xargs + threads.get() + 4 <= room, "{workers} in {room}");
            assert!(jobs.get() == workers || room < workers * AMPLE + 5, "{workers} in {room}");
        }
    }
}
