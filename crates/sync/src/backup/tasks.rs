//! Runs tasks on several threads. A task can add further ones, as a directory adds its subdirectories.

use std::io;
use std::thread::Builder;

use netbelt_os::lock::{Condvar, Mutex};

use crate::folder::BackupDisk;

struct Queue<T> {
    waiting: Vec<T>,
    running: usize,
    /// The first error, which ends all work.
    error: Option<io::Error>,
}

/// Runs `work` for each task, on one thread for each of the `workers`. It gets that thread's disk and worker, and a list for further
/// tasks. Returns the first error.
pub(crate) fn run<D: BackupDisk, W: Send, T: Send>(
    disk: &D,
    workers: &mut [W],
    tasks: Vec<T>,
    work: impl Fn(&D, &mut W, T, &mut Vec<T>) -> io::Result<()> + Sync,
) -> io::Result<()> {
    if tasks.is_empty() {
        return Ok(());
    }
    let queue = Mutex::new(Queue { waiting: tasks, running: 0, error: None });
    let changed = Condvar::new();
    let serve = |worker: &mut W| {
        let disk = disk.for_thread();
        while let Some(task) = take(&disk, &queue, &changed) {
            let mut running = Running { queue: &queue, changed: &changed, added: Vec::new(), result: None };
            running.result = Some(work(&disk, worker, task, &mut running.added));
        }
    };
    let (first, others) = workers.split_first_mut().expect("there is a worker");
    std::thread::scope(|scope| {
        for worker in others {
            // If the system refuses a thread, the others do its work.
            let _ = Builder::new().name("backup".to_owned()).spawn_scoped(scope, || serve(worker));
        }
        serve(first);
    });
    queue.lock().error.take().map_or(Ok(()), Err)
}

/// Waits for a task. Returns `None` if none can come any more.
fn take<T>(disk: &impl BackupDisk, queue: &Mutex<Queue<T>>, changed: &Condvar) -> Option<T> {
    let must_wait = |queue: &mut Queue<T>| queue.waiting.is_empty() && queue.running > 0 && queue.error.is_none();
    let mut queue = changed.wait_while(queue.lock(), must_wait);
    if queue.waiting.is_empty() || queue.error.is_some() {
        return None;
    }
    queue.running += 1;
    let next = disk.next_task(queue.waiting.len());
    Some(queue.waiting.swap_remove(next))
}

/// Ends a task when it is dropped, so that a panic does not leave the other threads waiting.
struct Running<'a, T> {
    queue: &'a Mutex<Queue<T>>,
    changed: &'a Condvar,
    added: Vec<T>,
    result: Option<io::Result<()>>,
}

impl<T> Drop for Running<'_, T> {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        let was_empty = queue.waiting.is_empty();
        queue.running -= 1;
        queue.waiting.append(&mut self.added);
        if let Err(error) = self.result.take().unwrap_or_else(|| Err(io::Error::other("a thread has failed"))) {
            queue.error.get_or_insert(error);
        }
        // Threads wait only while no task does.
        if was_empty || queue.error.is_some() {
            self.changed.notify_all();
        }
    }
}
