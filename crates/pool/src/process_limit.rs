//! Divides the process limit (`ulimit -u`) between the pool's threads and its jobs.
//!
//! A job fails if it cannot fork, and the pool's threads count towards the same limit. `xargs` takes only one process from the limit for
//! itself. The pool aims to leave each job as many processes as `xargs` would.

use std::fs;
use std::num::NonZeroUsize;

use rustix::process::{Resource, getrlimit, getuid};

/// Number of processes reserved for each job. The pool starts additional worker threads only if this reserve stays intact.
const PROCESSES_PER_JOB: usize = 8;
/// Number of processes that the user's other programs may need. If the process limit covers these processes and the reserve of every job,
/// the pool ignores the limit.
const MARGIN: usize = 4096;

/// The numbers of jobs and worker threads that fit into the process limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    pub jobs: NonZeroUsize,
    pub threads: NonZeroUsize,
}

impl Share {
    /// Returns how many jobs and threads fit into the process limit, or `None` if the limit is too high to matter. The number of jobs is at
    /// most `workers`. `helpers` is the number of threads, other than workers, that this process will start later.
    pub fn of(workers: NonZeroUsize, helpers: usize) -> Option<Self> {
        let limit = usize::try_from(getrlimit(Resource::Nproc).current?).ok()?;
        if getuid().is_root() || limit > workers.get() * PROCESSES_PER_JOB + MARGIN {
            return None;
        }
        let statuses =
            fs::read_dir("/proc").ok()?.flatten().filter(|entry| entry.file_name().to_str().is_some_and(is_pid));
        let used: usize = statuses.filter_map(|entry| own_threads(&fs::read(entry.path().join("status")).ok()?)).sum();
        let own = own_threads(&fs::read("/proc/self/status").ok()?)?;
        Some(Self::divide(workers, limit.saturating_sub(used.saturating_sub(own)), own + helpers))
    }

    /// Divides the `capacity` available processes between jobs and worker threads. `fixed` is the number of other threads in this process.
    fn divide(workers: NonZeroUsize, capacity: usize, fixed: usize) -> Self {
        let per_job = (capacity.saturating_sub(1) / workers).min(PROCESSES_PER_JOB);
        let capacity = capacity.saturating_sub(fixed + 1);
        // If the limit leaves fewer than two processes per job, keep all workers. Each job then waits until its process can start.
        let jobs = if per_job < 2 {
            workers
        } else {
            NonZeroUsize::new(capacity / per_job).unwrap_or(NonZeroUsize::MIN).min(workers)
        };
        Self {
            jobs,
            threads: NonZeroUsize::MIN.saturating_add(capacity.saturating_sub(workers.get() * PROCESSES_PER_JOB)),
        }
    }
}

fn is_pid(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the thread count from the contents of `/proc/PID/status`, or `None` if another user owns the process.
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
    fn pool_leaves_enough_processes_for_each_job() {
        for (workers, room) in (1..20).flat_map(|workers| (20..200).map(move |room| (workers, room))) {
            let Share { jobs, threads } = Share::divide(NonZeroUsize::new(workers).unwrap(), room, 4);
            let under_xargs = ((room - 1) / workers).min(PROCESSES_PER_JOB);
            assert!(under_xargs < 2 || jobs.get() * under_xargs + threads.get() + 4 <= room, "{workers} in {room}");
            assert!(jobs.get() == workers || room < workers * PROCESSES_PER_JOB + 5, "{workers} in {room}");
        }
    }
}
