//! Runs one single-threaded runtime per core. Each connection stays on one runtime, so its data needs no locks and never moves between
//! threads.

use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;

use tokio::net::TcpStream;
use tokio::runtime::{Handle, Runtime};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{tcp, threads};

/// A runtime has descriptors for epoll, its waker and signal handling.
pub const FILES_PER_WORKER: usize = 4;

/// A set of worker threads with one runtime each. Dropping it stops the threads, without waiting for them.
#[derive(Debug)]
pub struct Workers {
    all: Vec<Worker>,
    /// Index of the worker that took the last task.
    last: AtomicUsize,
}

#[derive(Debug)]
struct Worker {
    load: Arc<AtomicUsize>,
    remote: Option<WorkerThread>,
}

#[derive(Debug)]
struct WorkerThread {
    runtime: Handle,
    stop: DropGuard,
    thread: JoinHandle<()>,
}

impl Worker {
    fn start(name: &str, number: usize) -> io::Result<Self> {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let run = move |runtime: &Runtime| runtime.block_on(stopped.cancelled());
        let (runtime, thread) = threads::with_runtime(&format!("{name}-{number}"), run)?;
        Ok(Self { load: Arc::default(), remote: Some(WorkerThread { runtime, stop: stop.drop_guard(), thread }) })
    }
}

impl Workers {
    /// Returns how many sockets the limit of open files allows beside the workers' `files`: at least a quarter of the rest.
    pub fn most_sockets(files: usize) -> usize {
        let limit = usize::try_from(netbelt_os::files::current_limit()).unwrap_or(usize::MAX);
        tcp::most_connections(usize::MAX).saturating_sub(files).max(limit.saturating_sub(files) / 4)
    }

    /// Creates `count` workers. The first worker uses the current runtime, and the others get new threads named after `name`.
    ///
    /// # Errors
    /// Fails if a thread or its runtime cannot be created.
    pub fn start(name: &str, count: usize) -> io::Result<Self> {
        let mut all = vec![Worker { load: Arc::default(), remote: None }];
        for number in 1..count {
            all.push(Worker::start(name, number)?);
        }
        Ok(Self { all, last: AtomicUsize::new(0) })
    }

    /// Like [`Self::start`], but each worker gets a new thread, and the current runtime gets no tasks.
    pub fn start_apart(name: &str, count: NonZeroUsize) -> io::Result<Self> {
        let all = (1..=count.get()).map(|number| Worker::start(name, number)).collect::<io::Result<_>>()?;
        Ok(Self { all, last: AtomicUsize::new(0) })
    }

    /// Returns the number of running tasks on all workers.
    pub fn load(&self) -> usize {
        self.all.iter().map(|worker| worker.load.load(Ordering::Relaxed)).sum()
    }

    /// Chooses the worker with the fewest tasks. Tasks that start together tend to be busy together, so a tie goes to another worker than
    /// the last one, unless that is idle.
    fn choose(&self) -> &Worker {
        let last = self.last.load(Ordering::Relaxed);
        let rank = |index: &usize| {
            let load = self.all[*index].load.load(Ordering::Relaxed);
            (load, load > 0 && *index == last)
        };
        let index = (0..self.all.len()).min_by_key(rank).expect("the first worker always exists");
        self.last.store(index, Ordering::Relaxed);
        &self.all[index]
    }

    /// Runs a task on the worker with the fewest tasks.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        Self::spawn_on(self.choose(), task);
    }

    fn spawn_on(worker: &Worker, task: impl Future<Output = ()> + Send + 'static) {
        let busy = LoadGuard::on(&worker.load);
        let task = async move {
            task.await;
            drop(busy);
        };
        drop(match &worker.remote {
            None => tokio::spawn(task),
            Some(remote) => remote.runtime.spawn(task),
        });
    }

    /// Moves `stream` to the worker with the fewest tasks and runs `serve` on that worker. `serve` receives an error if the move fails.
    pub fn give<F: Future<Output = ()> + Send + 'static>(
        &self,
        stream: TcpStream,
        serve: impl FnOnce(io::Result<TcpStream>) -> F + Send + 'static,
    ) {
        let worker = self.choose();
        if worker.remote.is_none() {
            return Self::spawn_on(worker, serve(Ok(stream)));
        }
        // A tokio socket belongs to one runtime, so deregister it from the current runtime and register it again on the worker's.
        let stream = stream.into_std();
        Self::spawn_on(worker, async move { serve(stream.and_then(TcpStream::from_std)).await });
    }

    /// Stops the worker threads, and waits until they have cancelled their remaining tasks.
    pub fn end(self) {
        for remote in self.all.into_iter().filter_map(|worker| worker.remote) {
            drop(remote.stop);
            drop(remote.thread.join()); // the panic hook has already reported any panic
        }
    }
}

/// A guard that adds one to a worker's task count until it is dropped.
struct LoadGuard(Arc<AtomicUsize>);

impl LoadGuard {
    fn on(load: &Arc<AtomicUsize>) -> Self {
        load.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(load))
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
