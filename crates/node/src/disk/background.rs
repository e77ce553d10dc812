//! Throttled background work for the log on disk.
//!
//! An `fdatasync` flushes all pending writes of the disk, and may also discard the blocks of removed files. Filling a new log file with
//! zeros, or removing a few log files, delays the next `fdatasync` by about 20 ms. Background work therefore runs in small steps with
//! pauses. The pauses are skipped once a caller is waiting for the work to finish.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use netbelt_base::threads;

/// A background thread. Dropping this value joins the thread, so that the log's directory is not modified after the log is closed.
#[derive(Debug)]
pub(super) struct Background<T> {
    throttle: Throttle,
    /// `None` after the thread has been joined.
    thread: Option<JoinHandle<T>>,
}

/// Slows down background work with pauses. A caller that waits for the work to finish sets the inner flag, which disables the pauses.
#[derive(Clone, Debug, Default)]
pub(super) struct Throttle(Arc<AtomicBool>);

impl Throttle {
    /// Sleeps between two steps of the work, unless a caller waits for the result.
    pub(super) fn pause(&self, length: Duration) {
        if !self.0.load(Ordering::Relaxed) {
            thread::park_timeout(length);
        }
    }
}

impl<T: Send + 'static> Background<T> {
    /// Runs `work` on a new thread. Fails only if the thread cannot be spawned.
    pub(super) fn start(name: &str, work: impl FnOnce(&Throttle) -> T + Send + 'static) -> io::Result<Self> {
        let throttle = Throttle::default();
        let thread = threads::spawn(name, {
            let throttle = throttle.clone();
            move || work(&throttle)
        })?;
        Ok(Self { throttle, thread: Some(thread) })
    }

    /// Disables the pauses and waits for the result.
    pub(super) fn finish(mut self) -> T {
        let thread = self.unthrottle().expect("taken here and in drop only");
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl<T> Background<T> {
    fn unthrottle(&mut self) -> Option<JoinHandle<T>> {
        self.throttle.0.store(true, Ordering::Relaxed);
        let thread = self.thread.take()?;
        thread.thread().unpark();
        Some(thread)
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        if let Some(thread) = self.unthrottle() {
            let _ = thread.join();
        }
    }
}
