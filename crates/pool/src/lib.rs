//! A worker pool with a bounded queue and optionally ordered results.
//!
//! Configure a [`Pool`] and start it with an async function. Submit jobs of any type through [`Jobs`], and read a [`Done`] for each from
//! [`Results`]. [`Size`] changes the number of workers while the pool runs.
//!
//! ```
//! use std::num::NonZeroUsize;
//! use netbelt_pool::Pool;
//!
//! # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
//! let three = NonZeroUsize::new(3).unwrap();
//! let (mut jobs, mut results) = Pool::new(three).keep_order().start(|_worker, n: u32| async move { n * 2 })?;
//! tokio::spawn(async move {
//!     for n in 1..=5 {
//!         jobs.submit(n).await.unwrap(); // waits while the queue is full
//!     }
//! }); // the pool stops when `jobs` is dropped and all jobs have finished
//! let mut doubled = Vec::new();
//! while let Some(done) = results.next().await {
//!     doubled.push(done.result);
//! }
//! assert_eq!(doubled, [2, 4, 6, 8, 10]);
//! # Ok::<(), std::io::Error>(())
//! # })?;
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! Memory use is bounded, because a slow consumer of results slows down the producer of jobs. `submit` waits while the job queue is full,
//! and a worker waits while the result queue is full. With ordered results, a window limits how far the workers can run ahead of the oldest
//! unfinished job.

#![warn(missing_docs)]

use std::future::Future;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread::{self, JoinHandle, available_parallelism};
use std::{io, panic};

use backlog::Backlog;
use netbelt_base::threads;
use netbelt_wire::defaults::WINDOW_PER_WORKER;
use reorder::Reorder;
#[doc(inline)]
pub use size::Size;
use tokio::runtime::Runtime;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

// The modules run commands as jobs, for netbelt's tools. Start reading at `runner`.
#[doc(hidden)]
pub mod backlog;
#[doc(hidden)]
pub mod blocks;
#[doc(hidden)]
pub mod capture;
mod csv;
#[doc(hidden)]
pub mod cure;
#[doc(hidden)]
pub mod exit;
#[doc(hidden)]
pub mod family;
#[doc(hidden)]
pub mod functions;
#[doc(hidden)]
pub mod groups;
#[doc(hidden)]
pub mod inputs;
#[doc(hidden)]
pub mod joblog;
#[doc(hidden)]
pub mod lines;
#[doc(hidden)]
pub mod list;
#[doc(hidden)]
pub mod parts;
#[doc(hidden)]
pub mod placeholders;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod process_limit;
#[cfg(feature = "nats")]
#[doc(hidden)]
pub mod queue;
#[doc(hidden)]
pub mod queue_url;
#[doc(hidden)]
pub mod refusal;
#[doc(hidden)]
pub mod remote;
#[doc(hidden)]
pub mod reorder;
#[doc(hidden)]
pub mod runner;
mod script;
#[doc(hidden)]
pub mod shell;
#[doc(hidden)]
pub mod shutdown;
#[doc(hidden)]
pub mod size;
mod substitution;
#[doc(hidden)]
pub mod template;
#[doc(hidden)]
pub mod termination;

/// Number of queued jobs per worker. Two are enough to keep each worker busy, without reading far ahead in the input.
const QUEUE_PER_WORKER: usize = 2;
/// Maximum number of threads per processor. Some threads spawn processes while others read the output of processes.
const THREADS_PER_PROCESSOR: usize = 4;

/// Builder for a pool of N workers.
///
/// The workers share a few threads per processor, and each thread has its own tokio runtime. A single thread would be too slow, because
/// spawning a process blocks the thread until the new program is loaded. One thread per worker would use up the threads and file
/// descriptors that the jobs need.
#[derive(Clone, Debug)]
pub struct Pool {
    workers: NonZeroUsize,
    size: Size,
    threads: NonZeroUsize,
    queue: NonZeroUsize,
    /// Maximum number of jobs that have started but whose results have not been returned yet.
    window: Option<NonZeroUsize>,
    backlog: Option<Backlog>,
    in_order: bool,
    alone_until: CancellationToken,
    stop: CancellationToken,
}

impl Pool {
    /// Creates a pool that queues two jobs per worker and returns results in completion order.
    pub fn new(workers: NonZeroUsize) -> Self {
        let queue = workers.saturating_mul(const { NonZeroUsize::new(QUEUE_PER_WORKER).unwrap() });
        let alone_until = CancellationToken::new();
        alone_until.cancel();
        let threads = Self::threads_for(workers);
        let stop = CancellationToken::new();
        let size = Size::new(workers.get());
        Self { workers, size, threads, queue, window: None, backlog: None, in_order: false, alone_until, stop }
    }

    /// Limits the number of active workers to the current value of `size`. The other workers wait.
    #[must_use]
    pub fn size(mut self, size: Size) -> Self {
        self.size = size;
        self
    }

    /// Returns the default number of threads: one per worker, but at most a few per processor.
    pub fn threads_for(workers: NonZeroUsize) -> NonZeroUsize {
        let processors = available_parallelism().unwrap_or(NonZeroUsize::MIN);
        workers.min(processors.saturating_mul(const { NonZeroUsize::new(THREADS_PER_PROCESSOR).unwrap() }))
    }

    /// Sets the number of threads that run the workers. The pool uses fewer threads if the system cannot start them all.
    #[must_use]
    pub fn threads(mut self, threads: NonZeroUsize) -> Self {
        self.threads = threads.min(self.workers);
        self
    }

    /// Delays all workers except the first until `token` is cancelled. With a low `ulimit -u`, the other worker threads could otherwise use
    /// up the process limit before the first job starts.
    #[must_use]
    pub fn alone_until(mut self, token: CancellationToken) -> Self {
        self.alone_until = token;
        self
    }

    /// Sets the number of jobs that can wait for a worker.
    #[must_use]
    pub fn queue(mut self, jobs: NonZeroUsize) -> Self {
        self.queue = jobs;
        self
    }

    /// Makes the pool return results in submission order. The pool runs ahead of the oldest unfinished job by at most 16 jobs per worker.
    #[must_use]
    pub fn keep_order(self) -> Self {
        let window = self.workers.saturating_mul(const { NonZeroUsize::new(WINDOW_PER_WORKER).unwrap() });
        self.keep_order_within(window)
    }

    /// Makes the pool return results in submission order. While the oldest job is unfinished, at most `window - 1` later jobs can start.
    #[must_use]
    pub fn keep_order_within(mut self, window: NonZeroUsize) -> Self {
        self.in_order = true;
        self.open_at_most(window)
    }

    /// Makes the pool return results in submission order, and start jobs only while `backlog` has room.
    pub(crate) fn keep_order_with(self, backlog: Backlog) -> Self {
        Self { in_order: true, backlog: Some(backlog), ..self }
    }

    /// Limits the number of jobs that have started but whose results the caller has not read yet. Does not affect the order of results.
    #[must_use]
    pub fn open_at_most(mut self, jobs: NonZeroUsize) -> Self {
        self.window = Some(self.window.map_or(jobs, |window| window.min(jobs)));
        self
    }

    /// Stops starting jobs when `stop` is cancelled. Running jobs still finish.
    #[must_use]
    pub fn stop_with(mut self, stop: CancellationToken) -> Self {
        self.stop = stop;
        self
    }

    /// Starts the workers. For each job, a worker calls `work` with its worker number (starting at 1) and the job.
    ///
    /// # Errors
    /// Fails if the first thread or its runtime cannot be created.
    pub fn start<J, R, W, F>(self, work: W) -> io::Result<(Jobs<J>, Results<R>)>
    where
        J: Send + 'static,
        R: Send + 'static,
        W: Fn(usize, J) -> F + Clone + Send + 'static,
        F: Future<Output = R> + Send + 'static,
    {
        let (submit, queue) = mpsc::channel(self.queue.get());
        let (result_sender, results) = mpsc::channel(self.workers.get());
        let window = self.window.map(|window| Arc::new(Semaphore::new(window.get().min(Semaphore::MAX_PERMITS))));
        let queue = Arc::new(Mutex::new(queue));
        let size = self.size.clone();
        let stop = self.stop.clone();
        let shared = Shared { queue, window, backlog: self.backlog.clone(), size, stop, results: result_sender, work };
        let order = self.in_order.then(Reorder::default);
        let (_, thread) = threads::with_runtime("workers-1", move |runtime| shared.run_first_thread(runtime, &self))?;
        Ok((Jobs { submit, submitted: 0 }, Results { results, order, thread: Some(thread) }))
    }
}

/// Channels and limits that all workers share, and the function that they call for each job.
struct Shared<J, R, W> {
    queue: Arc<Queue<J>>,
    window: Option<Arc<Semaphore>>,
    backlog: Option<Backlog>,
    size: Size,
    stop: CancellationToken,
    results: mpsc::Sender<PendingResult<R>>,
    work: W,
}

impl<J, R, W: Clone> Clone for Shared<J, R, W> {
    fn clone(&self) -> Self {
        let queue = Arc::clone(&self.queue);
        let window = self.window.clone();
        let size = self.size.clone();
        Self {
            queue,
            window,
            backlog: self.backlog.clone(),
            size,
            stop: self.stop.clone(),
            results: self.results.clone(),
            work: self.work.clone(),
        }
    }
}

type Queue<J> = Mutex<mpsc::Receiver<(u64, J)>>;
/// Limits the number of unread results. Reading a result releases its permit.
type Permit = Option<OwnedSemaphorePermit>;
type PendingResult<R> = (Done<R>, Permit);

/// Outcome of the workers on one thread. `Err` contains the panic of a job.
type ThreadResult = thread::Result<()>;

impl<J, R, W, F> Shared<J, R, W>
where
    J: Send + 'static,
    R: Send + 'static,
    W: Fn(usize, J) -> F + Clone + Send + 'static,
    F: Future<Output = R> + Send + 'static,
{
    /// Runs the pool's first thread. It starts worker 1, then spawns the other threads, and then starts its own remaining workers.
    fn run_first_thread(self, runtime: &Runtime, pool: &Pool) -> ThreadResult {
        let mut workers = JoinSet::new();
        workers.spawn_on(self.clone().run_jobs(1), runtime.handle());
        let alone = async {
            tokio::select! {
                () = pool.alone_until.cancelled() => Ok(()),
                Some(ended) = workers.join_next() => ended.map_err(JoinError::into_panic),
            }
        };
        let first = runtime.block_on(alone);
        let count = pool.workers.get();
        let threads = pool.threads.get();
        let numbers = move |thread| (thread..=count).step_by(threads);
        let mut own: Vec<_> = numbers(1).skip(1).collect();
        let mut others = Vec::new();
        for number in 2..=threads {
            let shared = self.clone();
            let run = move |runtime: &Runtime| shared.run_workers(runtime, numbers(number), JoinSet::new());
            match threads::with_runtime(&format!("workers-{number}"), run) {
                Ok((_, thread)) => others.push(thread),
                Err(error) => {
                    tracing::debug!("no thread for some of the workers: {error}");
                    own.extend(numbers(number));
                }
            }
        }
        let all = self.run_workers(runtime, own.into_iter(), workers);
        let others = others.into_iter().map(|thread| thread.join().flatten());
        others.fold(first.and(all), Result::and)
    }

    /// Spawns one worker per number in `numbers` into the set `workers`. Then waits until all workers in the set have exited.
    fn run_workers(
        self,
        runtime: &Runtime,
        numbers: impl Iterator<Item = usize>,
        mut workers: JoinSet<()>,
    ) -> ThreadResult {
        for number in numbers {
            workers.spawn_on(self.clone().run_jobs(number), runtime.handle());
        }
        drop(self); // the result channel closes only when all senders are dropped
        runtime.block_on(async {
            let mut all = Ok(());
            while let Some(ended) = workers.join_next().await {
                all = all.and(ended.map_err(JoinError::into_panic));
            }
            all
        })
    }

    /// Runs jobs one at a time until there are no more jobs or the pool stops.
    async fn run_jobs(self, worker: usize) {
        let Self { queue, window, backlog, size, stop, results, work } = self;
        let mut gate = size.gate_for(worker);
        let next = || next_job(&queue, window.as_ref(), backlog.as_ref());
        while let Some((number, job, permit)) = stop.run_until_cancelled(gate.run_while_active(next)).await.flatten() {
            let running = Box::pin(work(worker, job)); // boxed, so that idle workers need no memory for this future
            let done = Done { number, worker, result: running.await };
            if results.send((done, permit)).await.is_err() {
                return; // the receiver was dropped
            }
        }
    }
}

/// Returns the next job, with a permit from the semaphore that limits unread results. Taking the permit before the job avoids a
/// deadlock: later jobs could otherwise hold all permits, while their results wait for an older job that cannot get one.
async fn next_job<J>(
    queue: &Queue<J>,
    window: Option<&Arc<Semaphore>>,
    backlog: Option<&Backlog>,
) -> Option<(u64, J, Permit)> {
    if let Some(backlog) = backlog {
        backlog.room().await;
    }
    let permit = match window {
        Some(window) => Some(Arc::clone(window).acquire_owned().await.expect("the window is never closed")),
        None => None,
    };
    let (number, job) = queue.lock().await.recv().await?;
    Some((number, job, permit))
}

/// Handle for submitting jobs. After it is dropped, the pool finishes the queued jobs and stops.
#[derive(Debug)]
pub struct Jobs<J> {
    submit: mpsc::Sender<(u64, J)>,
    submitted: u64,
}

impl<J> Jobs<J> {
    /// Queues a job, waiting while the queue is full. Jobs are numbered in submission order, starting at 1.
    ///
    /// # Errors
    /// Returns the job if the pool has stopped.
    pub async fn submit(&mut self, job: J) -> Result<(), J> {
        let Ok(place) = self.submit.reserve().await else { return Err(job) };
        self.submitted += 1;
        place.send((self.submitted, job));
        Ok(())
    }
}

/// A finished job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Done<R> {
    /// Position in submission order, starting at 1.
    pub number: u64,
    /// Number of the worker that ran the job, starting at 1.
    pub worker: usize,
    /// The value that the job has returned.
    pub result: R,
}

/// Receives the results of a pool, in completion order or in submission order.
#[derive(Debug)]
pub struct Results<R> {
    results: mpsc::Receiver<PendingResult<R>>,
    order: Option<Reorder<PendingResult<R>>>,
    /// The first worker thread, which joins the other threads.
    thread: Option<JoinHandle<ThreadResult>>,
}

impl<R> Results<R> {
    /// Returns the next result, or `None` after all workers have exited. Cancel-safe.
    ///
    /// # Panics
    /// If a job panicked, resumes its panic after all other results have been returned.
    pub async fn next(&mut self) -> Option<Done<R>> {
        loop {
            if let Some((done, _place)) = self.order.as_mut().and_then(Reorder::take_next) {
                return Some(done);
            }
            match (self.results.recv().await, &mut self.order) {
                (Some((done, place)), Some(order)) => order.put(done.number, (done, place)),
                (Some((done, _)), None) => return Some(done),
                (None, order) => {
                    // All workers have exited, so a missing result belongs to a job that panicked. Skip it and return the other results.
                    if let Some((done, _place)) = order.as_mut().and_then(Reorder::skip) {
                        return Some(done);
                    }
                    let ended = self.thread.take().map_or(Ok(()), |thread| thread.join().flatten());
                    ended.unwrap_or_else(|panic| panic::resume_unwind(panic));
                    return None;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use proptest::prelude::*;
    use tokio::sync::Semaphore;

    use super::*;

    fn nonzero(number: usize) -> NonZeroUsize {
        NonZeroUsize::new(number).unwrap()
    }

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        threads::runtime().unwrap().block_on(future)
    }

    /// Tracks the current and the peak number of running jobs. A job counts until it drops the guard from `enter`.
    #[derive(Clone, Default)]
    struct Gauge(Arc<(AtomicUsize, AtomicUsize)>);

    impl Gauge {
        fn enter(&self) -> GaugeGuard {
            let now = self.0.0.fetch_add(1, Ordering::SeqCst) + 1;
            self.0.1.fetch_max(now, Ordering::SeqCst);
            GaugeGuard(self.clone())
        }

        fn peak(&self) -> usize {
            self.0.1.load(Ordering::SeqCst)
        }
    }

    struct GaugeGuard(Gauge);

    impl Drop for GaugeGuard {
        fn drop(&mut self) {
            self.0.0.0.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Runs jobs 1 to `last`, and returns their results and the peak concurrency. `yields` sets how often each job yields.
    fn run(pool: Pool, last: u64, yields: Vec<u8>) -> (Vec<Done<u64>>, usize) {
        let gauge = Gauge::default();
        let inside = gauge.clone();
        let work = move |_worker, job: u64| {
            let inside = inside.clone();
            let times = yields[job as usize % yields.len()];
            async move {
                let _inside = inside.enter();
                for _ in 0..times {
                    tokio::task::yield_now().await;
                }
                2 * job
            }
        };
        let done = block_on(async {
            let (mut jobs, mut results) = pool.start(work).unwrap();
            let submit = async move {
                for job in 1..=last {
                    jobs.submit(job).await.unwrap();
                }
            };
            let collect = async {
                let mut all = Vec::new();
                while let Some(done) = results.next().await {
                    all.push(done);
                }
                all
            };
            tokio::join!(submit, collect).1
        });
        (done, gauge.peak())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn each_job_runs_exactly_once(
            workers in 1_usize..6,
            queue in 1_usize..6,
            window in prop::option::of(1_usize..12),
            jobs in 0_u64..60,
            yields in prop::collection::vec(0_u8..20, 1..8),
        ) {
            let mut pool = Pool::new(nonzero(workers)).queue(nonzero(queue));
            if let Some(window) = window {
                pool = pool.keep_order_within(nonzero(window));
            }
            let (done, most) = run(pool, jobs, yields);
            let numbers: Vec<_> = done.iter().map(|done| done.number).collect();
            let wanted: Vec<_> = (1..=jobs).collect();
            prop_assert!(done.iter().all(|done| done.result == 2 * done.number && (1..=workers).contains(&done.worker)));
            if window.is_some() {
                prop_assert_eq!(numbers, wanted, "in order");
            } else {
                prop_assert_eq!(numbers.iter().copied().collect::<BTreeSet<_>>(), wanted.iter().copied().collect());
                prop_assert_eq!(numbers.len(), wanted.len());
            }
            prop_assert!(most <= workers.min(window.unwrap_or(workers)), "{most} at a time");
        }

        #[test]
        fn pool_limits_number_of_unread_results(
            workers in 1_usize..5,
            window in 1_usize..8,
            yields in prop::collection::vec(0_u8..20, 1..8),
        ) {
            // Counts the jobs that have started and whose results the test has not read yet. The count can exceed `window` by one, because
            // the pool can start another job before the test decrements the count.
            let open = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&open);
            let most = Arc::new(AtomicUsize::new(0));
            let seen = Arc::clone(&most);
            let work = move |_worker, job: u64| {
                seen.fetch_max(counter.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                let times = yields[job as usize % yields.len()];
                async move {
                    for _ in 0..times {
                        tokio::task::yield_now().await;
                    }
                }
            };
            block_on(async {
                let pool = Pool::new(nonzero(workers)).keep_order_within(nonzero(window));
                let (mut jobs, mut results) = pool.start(work).unwrap();
                let feeder = tokio::spawn(async move {
                    for job in 1..=40 {
                        jobs.submit(job).await.unwrap();
                    }
                });
                while results.next().await.is_some() {
                    open.fetch_sub(1, Ordering::SeqCst);
                    tokio::task::yield_now().await;
                }
                feeder.await.unwrap();
            });
            prop_assert!(most.load(Ordering::SeqCst) <= window + 1);
        }
    }

    #[test]
    fn submitting_a_job_waits_while_queue_is_full() {
        block_on(async {
            let gate = Arc::new(Semaphore::new(0));
            let at_work = Arc::clone(&gate);
            let (mut jobs, mut results) = Pool::new(nonzero(1))
                .queue(nonzero(2))
                .start(move |_worker, ()| {
                    let gate = Arc::clone(&at_work);
                    async move { gate.acquire_owned().await.unwrap().forget() }
                })
                .unwrap();
            for _ in 0..3 {
                jobs.submit(()).await.unwrap(); // one job runs and two are queued
            }
            let mut fourth = Box::pin(jobs.submit(()));
            tokio::select! {
                biased;
                _ = &mut fourth => panic!("the queue is full"),
                () = tokio::task::yield_now() => {}
            }
            gate.add_permits(1);
            assert!(results.next().await.is_some());
            fourth.await.unwrap();
            gate.add_permits(3);
            drop(jobs);
            for left in [true, true, true, false] {
                assert_eq!(results.next().await.is_some(), left);
            }
        });
    }

    #[test]
    fn queued_jobs_do_not_start_after_pool_is_stopped() {
        block_on(async {
            let stop = CancellationToken::new();
            let gate = Arc::new(Semaphore::new(0));
            let started_jobs = Arc::new(Semaphore::new(0));
            let at_work = Arc::clone(&gate);
            let started = Arc::clone(&started_jobs);
            let pool = Pool::new(nonzero(2)).keep_order().stop_with(stop.clone());
            let (mut jobs, mut results) = pool
                .start(move |_worker, job: u64| {
                    let gate = Arc::clone(&at_work);
                    let started = Arc::clone(&started);
                    async move {
                        started.add_permits(1);
                        gate.acquire_owned().await.unwrap().forget();
                        job
                    }
                })
                .unwrap();
            for job in 1..=4 {
                jobs.submit(job).await.unwrap();
            }
            started_jobs.acquire_many(2).await.unwrap().forget();
            stop.cancel();
            gate.add_permits(9);
            let mut done = Vec::new();
            while let Some(one) = results.next().await {
                done.push(one.result);
            }
            assert_eq!(done, [1, 2]);
            assert_eq!(jobs.submit(5).await, Err(5));
        });
    }

    #[test]
    fn pool_propagates_panic_after_returning_other_results() {
        let mut seen = Vec::new();
        let panic = panic::catch_unwind(panic::AssertUnwindSafe(|| {
            block_on(async {
                let pool = Pool::new(nonzero(2)).keep_order();
                let (mut jobs, mut results) = pool
                    .start(|_worker, job: u64| async move {
                        assert!(job != 2, "job 2 is bad");
                        job
                    })
                    .unwrap();
                let feeder = tokio::spawn(async move {
                    for job in 1..=5 {
                        jobs.submit(job).await.unwrap();
                    }
                });
                while let Some(done) = results.next().await {
                    seen.push(done.result);
                }
                feeder.await.unwrap();
            });
        }));
        assert_eq!(seen, [1, 3, 4, 5]);
        assert!(panic.is_err());
    }
}
