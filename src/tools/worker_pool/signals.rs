//! Handles terminal signals on behalf of the jobs. Each job has its own process group, so it does not receive these signals directly.

use std::time::Duration;
use std::{fs, future};

use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::command::Failure;
use crate::pool::family::Process;
use crate::pool::files;
use crate::pool::groups::Groups;

/// Listens for SIGHUP and SIGQUIT (`Ctrl-\`). On either signal, the pool terminates all jobs immediately.
pub(super) struct UrgentSignals {
    hangup: Option<tokio::signal::unix::Signal>,
    quit: tokio::signal::unix::Signal,
}

impl UrgentSignals {
    /// Installs the handlers. SIGHUP stays ignored if it was ignored at start-up, as under `nohup`.
    pub(super) fn new() -> Result<Self, Failure> {
        let handler = |kind| signal(kind).map_err(|error| Failure::local(format!("cannot handle signals: {error}")));
        let hangup = if is_ignored(Signal::HUP) { None } else { Some(handler(SignalKind::hangup())?) };
        Ok(Self { hangup, quit: handler(SignalKind::quit())? })
    }

    /// Waits for SIGHUP or SIGQUIT, and returns the signal number.
    pub(super) async fn next(&mut self) -> u8 {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => drop(hangup.recv().await),
                None => future::pending().await,
            }
        };
        tokio::select! {
            () = hangup => 1,
            _ = self.quit.recv() => 3,
        }
    }
}

/// Returns true if this process ignores `signal`. Call this before installing a handler, to get the inherited setting.
fn is_ignored(signal: Signal) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal.as_raw() - 1)) != 0)
}

/// Handles Ctrl-Z, `fg` and `bg`, so that the jobs pause and resume together with the pool.
pub(super) struct PauseSignals {
    /// Listeners for SIGTSTP and SIGCONT. `None` if SIGTSTP was ignored at start-up.
    signals: Option<(tokio::signal::unix::Signal, tokio::signal::unix::Signal)>,
}

impl PauseSignals {
    /// Installs the handlers, unless SIGTSTP is ignored.
    pub(super) fn new() -> Result<Self, Failure> {
        let handler = |kind: Signal| {
            let handled = signal(SignalKind::from_raw(kind.as_raw()));
            handled.map_err(|error| Failure::local(format!("cannot handle signals: {error}")))
        };
        let is_enabled = !is_ignored(Signal::TSTP);
        Ok(Self { signals: if is_enabled { Some((handler(Signal::TSTP)?, handler(Signal::CONT)?)) } else { None } })
    }

    pub(super) async fn wait_for_request(&mut self) {
        match &mut self.signals {
            Some((stop, _)) => drop(stop.recv().await),
            None => future::pending().await,
        }
    }

    /// Pauses the jobs and suspends this process. Resumes the jobs after SIGCONT.
    pub(super) async fn suspend(&mut self, jobs: &Groups) {
        let Some((stop, resume)) = &mut self.signals else { return };
        // Read the ids of the process group and the session from `/proc`. The system calls for these ids return 0 if this process runs in a
        // container and its group or session is outside. rustix cannot handle an id of 0.
        if files::opening(|| Process::read(getpid())).is_none_or(|us| us.is_orphaned()) {
            return; // ignore Ctrl-Z as the kernel would, because no shell could resume an orphaned process group
        }
        let since = Instant::now();
        // Wait for jobs that are still starting, so that they are paused too. Stop waiting after one second, in case a disk hangs.
        while !jobs.pause() && since.elapsed() < Duration::from_secs(1) {
            sleep(Duration::from_millis(2)).await;
        }
        tokio::task::yield_now().await; // let the connection tasks send the pause request to the remote hosts
        discard_pending(resume).await;
        if kill_process(getpid(), Signal::STOP).is_ok() {
            resume.recv().await;
        }
        discard_pending(stop).await; // in case Ctrl-Z was pressed twice
        jobs.go_on(since.elapsed());
    }
}

async fn discard_pending(signal: &mut tokio::signal::unix::Signal) {
    tokio::select! {
        biased;
        _ = signal.recv() => {}
        () = future::ready(()) => {}
    }
}
