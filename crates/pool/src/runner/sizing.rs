//! Limits the numbers of workers, threads and unprinted results, so that the pool stays within its limits of open files and processes.

use std::num::NonZeroUsize;

use netbelt_base::files;
use netbelt_wire::defaults::WINDOW_PER_WORKER;

use super::job::Work;
use crate::process_limit::Share;
use crate::{Pool, process};

/// With a workers file, the user can raise the number of workers while the pool runs. The pool therefore creates at least this many
/// workers at start-up. Each idle worker uses over a kilobyte of memory.
const RESIZABLE_WORKERS: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
/// Number of threads that the pool needs besides its worker threads. One reads the jobs, and one prints the results.
const HELPERS: usize = 2;

/// The wishes that [`pool_for`] fits to the limits of the system.
#[derive(Debug)]
pub struct Sizing {
    pub workers: NonZeroUsize,
    pub queue: Option<NonZeroUsize>,
    pub window: Option<NonZeroUsize>,
    /// True if each job reads a block from a pipe.
    pub pipe: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot start a job: the limit of open files leaves {room} file descriptors, but {needed} are needed")]
pub struct TooFewFiles {
    room: u64,
    needed: u64,
}

/// Configures a pool that runs `workers` jobs at a time, or fewer if the system's limits require it.
pub fn pool_for(options @ &Sizing { workers, .. }: &Sizing, work: &Work) -> Result<Pool, TooFewFiles> {
    let (pool, threads) = fit_to_file_limit(options, work)?;
    // Remote jobs need no local processes.
    let Some(share) = work.hosts.is_none().then(|| Share::of(workers, HELPERS)).flatten() else {
        return Ok(pool.threads(threads));
    };
    let pool = pool.threads(threads.min(share.threads));
    let jobs = share.jobs;
    if jobs == workers {
        return Ok(pool);
    }
    work.notice(&format!(
        "at most {jobs} of {workers} jobs run at the same time, because of the limit of processes (see ulimit -u)"
    ));
    Ok(pool.open_at_most(jobs))
}

/// Configures the pool from the options. With a workers file, creates spare workers, because the user may raise the count later.
fn pool(options @ &Sizing { workers, .. }: &Sizing, work: &Work) -> Pool {
    let mut pool = match &work.workers_file {
        Some(followed) => {
            Pool::new(workers.max(RESIZABLE_WORKERS)).size(followed.size.clone()).queue(workers.saturating_mul(TWO))
        }
        None => Pool::new(workers),
    };
    pool = pool.stop_with(work.stop.clone()).alone_until(work.local.one_started.clone());
    // One block that is read in advance keeps the workers busy, and blocks are large.
    if let Some(queue) = options.queue.or(options.pipe.then_some(NonZeroUsize::MIN)) {
        pool = pool.queue(queue);
    }
    if let Some(backlog) = &work.backlog {
        pool = pool.keep_order_with(backlog.clone());
    }
    if let Some(window) = options.window { pool.open_at_most(window) } else { pool }
}

/// File descriptors per worker thread: three for its runtime, plus those needed to spawn a command.
const FILES_PER_THREAD: u64 = 3 + process::FILES_TO_START;
/// File descriptors reserved for three tasks: watching stdout, counting the jobs on stdin, and listing processes.
const OTHER_FILES: u64 = 4;

/// Shrinks the pool to fit the limit of open files. Returns the pool and its thread count. Long output is stored in temporary files, so
/// even a finished job needs file descriptors until its result is printed.
fn fit_to_file_limit(options: &Sizing, work: &Work) -> Result<(Pool, NonZeroUsize), TooFewFiles> {
    let pool = pool(options, work);
    let workers = options.workers;
    let max_workers = if work.workers_file.is_some() { workers.max(RESIZABLE_WORKERS) } else { workers };
    // The threads may use at most a quarter of the available file descriptors.
    let most = usize::try_from(files::left() / (4 * FILES_PER_THREAD)).unwrap_or(usize::MAX);
    let threads = Pool::threads_for(max_workers).min(NonZeroUsize::new(most).unwrap_or(NonZeroUsize::MIN));
    // Without ordered results, reserve files for three jobs per worker: one that is running and two whose results are not yet printed.
    let window = if work.backlog.is_some() { options.window } else { Some(max_workers.saturating_mul(THREE)) };
    let open = window.unwrap_or(max_workers.saturating_mul(WINDOW)).get() as u64;
    // With outlets, each job has two more files, and the reader of the results has one.
    let outlets = u64::from(work.open_outlets.is_some());
    let per_job = process::FILES + u64::from(options.pipe) + 2 * outlets;
    let other = OTHER_FILES + outlets;
    let files = |jobs: u64, threads: NonZeroUsize| {
        other + threads.get() as u64 * FILES_PER_THREAD + jobs.saturating_mul(per_job)
    };
    // Whenever the pool spawns a job, it briefly restores the original limit of open files. The files of an idle pool must therefore fit
    // within the original limit. Raise the limit only if they do.
    if files::left() >= files(0, threads) {
        files::raise(files(open, threads));
    }
    let room = files::left();
    let jobs = room.saturating_sub(files(0, threads)) / per_job;
    let Some(jobs) = NonZeroUsize::new(usize::try_from(jobs).unwrap_or(usize::MAX)) else {
        return Err(TooFewFiles { room, needed: files(1, threads) });
    };
    if jobs < workers {
        work.notice(&format!(
            "at most {jobs} of {workers} jobs run at the same time, because of the limit of open files (see ulimit -n)"
        ));
    }
    let is_enough = match &work.backlog {
        // The finished jobs get the files that the running jobs leave.
        Some(backlog) if jobs > max_workers => {
            backlog.limit_files(((jobs.get() - max_workers.get()) as u64).saturating_mul(per_job));
            true
        }
        Some(_) | None => jobs.get() as u64 >= open,
    };
    Ok((if is_enough { pool } else { pool.open_at_most(jobs) }, threads))
}

const TWO: NonZeroUsize = NonZeroUsize::new(2).unwrap();
const THREE: NonZeroUsize = NonZeroUsize::new(3).unwrap();
/// With ordered results, the limit of open files is raised for this many jobs per worker.
const WINDOW: NonZeroUsize = NonZeroUsize::new(WINDOW_PER_WORKER).unwrap();
