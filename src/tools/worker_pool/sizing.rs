//! The size of the pool: its workers, threads and window, within the limits of files and processes.

use std::num::NonZeroUsize;

use crate::cli::Failure;
use crate::defaults::{FOLLOWED_WORKERS, WINDOW_PER_WORKER};
use crate::pool::process_limit::Share;
use crate::pool::{Pool, files, process};

use super::job::Work;
use super::options::Options;

/// Threads that start together with the workers: the reader and the printer.
const HELPERS: usize = 2;

/// Returns a pool of so many workers, or of as many as the limits of this machine allow.
pub(super) fn pool_for(options: &Options, workers: NonZeroUsize, work: &Work) -> Result<Pool, Failure> {
    let (pool, threads) = within_files(pool(options, workers, work), workers, options, work)?;
    // Jobs on other machines need no processes here.
    let Some(share) = work.hosts.is_none().then(|| Share::of(workers, HELPERS)).flatten() else {
        return Ok(pool.threads(threads));
    };
    let (pool, jobs) = (pool.threads(threads.min(share.threads)), share.jobs);
    if jobs == workers {
        return Ok(pool);
    }
    work.say(&format!(
        "at most {jobs} of {workers} jobs run at the same time, because of the limit of processes (see ulimit -u)"
    ));
    Ok(pool.open_at_most(jobs))
}

/// A pool of so many workers; where a file may ask for more, those are there, and wait.
fn pool(options: &Options, workers: NonZeroUsize, work: &Work) -> Pool {
    let mut pool = match &work.followed {
        Some(followed) => Pool::new(workers.max(MOST)).size(followed.size.clone()).queue(workers.saturating_mul(TWO)),
        None => Pool::new(workers),
    };
    pool = pool.stop_with(work.stop.clone()).alone_until(work.places.one_started.clone());
    if let Some(queue) = options.queue {
        pool = pool.queue(queue);
    }
    match (options.window, &work.followed) {
        _ if !options.keep_order => pool,
        (Some(window), _) => pool.keep_order_within(window),
        (None, Some(_)) => pool.keep_order_within(workers.max(MANY).saturating_mul(WINDOW)),
        (None, None) => pool.keep_order(),
    }
}

/// Files of a worker's thread: those of its runtime, and of the command that it starts.
const FILES_PER_THREAD: u64 = 3 + process::FILES_TO_START;
/// Files that are open now and then: stdout to watch its reader, stdin to count jobs, `/proc`.
const OTHER_FILES: u64 = 4;

/// Fits the pool to how many files may be open, and returns the number of threads that fit. A job may have long output, which takes files until it is printed.
fn within_files(
    pool: Pool,
    workers: NonZeroUsize,
    options: &Options,
    work: &Work,
) -> Result<(Pool, NonZeroUsize), Failure> {
    let ever = if work.followed.is_some() { workers.max(MOST) } else { workers };
    // The threads leave most of the files to the jobs.
    let most = usize::try_from(files::left() / (4 * FILES_PER_THREAD)).unwrap_or(usize::MAX);
    let threads = Pool::threads_for(ever).min(NonZeroUsize::new(most).unwrap_or(NonZeroUsize::MIN));
    // Without an order, a worker has one result in its hands, one on its way, and a job.
    let window = if options.keep_order { options.window } else { Some(ever.saturating_mul(THREE)) };
    let open = window.unwrap_or(ever.saturating_mul(WINDOW)).get() as u64;
    let files = |jobs: u64, threads: NonZeroUsize| {
        OTHER_FILES + threads.get() as u64 * FILES_PER_THREAD + jobs.saturating_mul(process::FILES)
    };
    // The pool's own files must fit below the original limit, which the jobs get.
    if files::left() >= files(0, threads) {
        files::raise(files(open, threads));
    }
    let room = files::left();
    let jobs = room.saturating_sub(files(0, threads)) / process::FILES;
    let Some(jobs) = NonZeroUsize::new(usize::try_from(jobs).unwrap_or(usize::MAX)) else {
        return Err(Failure::local(format!(
            "cannot start a job: the limit of open files leaves {room}, but {} are needed (raise it with ulimit -n)",
            files(1, threads)
        )));
    };
    if jobs < workers {
        work.say(&format!(
            "at most {jobs} of {workers} jobs run at the same time, because of the limit of open files (see ulimit -n)"
        ));
    }
    Ok((if jobs.get() as u64 >= open { pool } else { pool.open_at_most(jobs) }, threads))
}

const TWO: NonZeroUsize = NonZeroUsize::new(2).unwrap();
const THREE: NonZeroUsize = NonZeroUsize::new(3).unwrap();
/// Where a file says how many workers there are, results are held back as for so many at least: it may say more later.
const MANY: NonZeroUsize = NonZeroUsize::new(64).unwrap();
const MOST: NonZeroUsize = NonZeroUsize::new(FOLLOWED_WORKERS).unwrap();
const WINDOW: NonZeroUsize = NonZeroUsize::new(WINDOW_PER_WORKER).unwrap();
