//! Writes a server's lines to stdout and stderr without letting a stalled reader stall the server.
//!
//! A thread writes each stream. While the reader keeps up, the caller waits for that thread, so the streams keep their order, and a kill
//! loses no line. Otherwise lines are queued, and beyond a limit dropped and counted.

use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netbelt_base::{stdio, threads};
use netbelt_os::lock::{Condvar, Mutex};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Limits the wait for a stream that had room, which another process can have filled first. It is shorter than an election.
const LOG_TIMEOUT: Duration = Duration::from_millis(50);
/// The same for stdout, whose ready line must precede the events.
const STDOUT_TIMEOUT: Duration = Duration::from_secs(1);
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) static STDOUT: Outlet = Outlet::new(false);
pub(super) static STDERR: Outlet = Outlet::new(true);

pub(super) struct Outlet {
    is_stderr: bool,
    is_started: AtomicBool,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    queued: Vec<u8>,
    /// True from the moment that a line is queued until all lines are written.
    is_busy: bool,
    dropped: u64,
    /// The error of the last write.
    error: Option<io::Error>,
}

/// Waits a short time for the queued lines.
pub(super) fn finish() {
    for outlet in [&STDOUT, &STDERR] {
        drop(outlet.wait(outlet.lock(), EXIT_TIMEOUT));
    }
}

impl Outlet {
    const fn new(is_stderr: bool) -> Self {
        let state = State { queued: Vec::new(), is_busy: false, dropped: 0, error: None };
        Self { is_stderr, is_started: AtomicBool::new(false), state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Starts the thread. Until then, a write blocks its caller.
    pub(super) fn start(&'static self) -> io::Result<()> {
        threads::spawn("outlet", || self.run())?;
        self.is_started.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Writes whole lines. An error is reported only if it occurs without delay.
    pub(super) fn write(&self, lines: &[u8]) -> io::Result<()> {
        if !self.is_started.load(Ordering::Relaxed) {
            return self.write_now(lines);
        }
        let readiness = self.readiness();
        let mut state = self.lock();
        if state.queued.len() + lines.len() > MAX_QUEUED_BYTES {
            state.dropped += lines.split_inclusive(|byte| *byte == b'\n').count() as u64;
            return Ok(());
        } else if readiness.contains(PollFlags::ERR) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        state.queued.extend_from_slice(lines);
        let was_busy = std::mem::replace(&mut state.is_busy, true);
        self.changed.notify_all();
        if was_busy || readiness.is_empty() {
            return Ok(());
        }
        self.wait(state, if self.is_stderr { LOG_TIMEOUT } else { STDOUT_TIMEOUT }).error.take().map_or(Ok(()), Err)
    }

    fn readiness(&self) -> PollFlags {
        let readiness = |stream: BorrowedFd<'_>| {
            let mut polled = [PollFd::new(&stream, PollFlags::OUT)];
            poll(&mut polled, Some(&Timespec::default())).map_or(PollFlags::empty(), |_| polled[0].revents())
        };
        if self.is_stderr { readiness(io::stderr().as_fd()) } else { readiness(io::stdout().as_fd()) }
    }

    fn write_now(&self, lines: &[u8]) -> io::Result<()> {
        if self.is_stderr {
            return stdio::stderr().write_all(lines);
        }
        let mut stdout = stdio::stdout();
        stdout.write_all(lines).and_then(|()| stdout.flush())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn wait<'a>(&self, state: MutexGuard<'a, State>, time: Duration) -> MutexGuard<'a, State> {
        self.changed.wait_timeout_while(state, time, |state| state.is_busy).0
    }

    fn run(&self) {
        loop {
            let state = self.changed.wait_while(self.lock(), |state| state.queued.is_empty());
            let mut state = state;
            let lines = std::mem::take(&mut state.queued);
            let dropped = std::mem::take(&mut state.dropped);
            drop(state);
            let error = self.write_now(&lines).err();
            if dropped > 0 {
                let name = if self.is_stderr { "stderr" } else { "stdout" };
                tracing::warn!("dropped {dropped} lines, because the reader of {name} was too slow");
            }
            let mut state = self.lock();
            state.is_busy = !state.queued.is_empty();
            state.error = error;
            self.changed.notify_all();
        }
    }
}
