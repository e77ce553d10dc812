//! Pauses and resumes the process groups of all running commands.
//!
//! Ctrl-Z reaches only the foreground process group, and each command has its own group, so the pool must forward the signal. Paused time
//! does not count towards the timeouts of the commands.

use std::collections::HashSet;
use std::io;
use std::process::Child;
use std::sync::MutexGuard;
use std::time::Duration;

use netbelt_os::lock::{Mutex, RwLock};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::watch;

#[derive(Debug, Default)]
pub struct Groups {
    /// Spawning a command takes the read lock, and pausing all commands takes the write lock. A pause therefore cannot miss a new command.
    starting: RwLock<()>,
    running: Mutex<HashSet<Pid>>,
    pause: watch::Sender<Pause>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Pause {
    /// True while the commands are paused.
    pub now: bool,
    /// Total duration of all completed pauses.
    pub total: Duration,
}

impl Groups {
    /// Spawns a command with `start`, and registers its process group.
    pub fn start(&self, start: impl FnOnce() -> io::Result<Child>) -> io::Result<Child> {
        let _together = self.starting.read();
        let child = start()?;
        self.running().insert(Pid::from_child(&child));
        Ok(child)
    }

    /// Unregisters a group. Call this before reaping the group's leader: once the leader is reaped, the kernel can reuse the group ID.
    pub fn forget(&self, group: Pid) {
        self.running().remove(&group);
    }

    pub fn count(&self) -> usize {
        self.running().len()
    }

    /// Returns a receiver that is notified when a pause starts or ends.
    pub fn pauses(&self) -> watch::Receiver<Pause> {
        self.pause.subscribe()
    }

    /// Returns the total duration of all completed pauses.
    pub fn paused(&self) -> Duration {
        self.pause.borrow().total
    }

    /// Pauses all commands with SIGTSTP. If a command is being spawned, pauses nothing and returns false. The caller must then retry.
    pub fn pause(&self) -> bool {
        let Some(_alone) = self.starting.try_write() else { return false };
        self.pause.send_modify(|pause| pause.now = true);
        self.signal(Signal::TSTP);
        true
    }

    /// Resumes all commands. `after` is the duration of the pause.
    pub fn go_on(&self, after: Duration) {
        self.signal(Signal::CONT);
        self.pause.send_modify(|pause| *pause = Pause { now: false, total: pause.total + after });
    }

    fn signal(&self, signal: Signal) {
        for group in &*self.running() {
            if let Err(error) = kill_process_group(*group, signal) {
                tracing::debug!("cannot send {signal:?} to group {}: {error}", group.as_raw_pid());
            }
        }
    }

    fn running(&self) -> MutexGuard<'_, HashSet<Pid>> {
        self.running.lock()
    }
}
