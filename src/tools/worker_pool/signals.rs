//! The signals of a terminal that the jobs do not get, because each job has its own process group.

use std::time::Duration;
use std::{fs, future};

use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::cli::Failure;
use crate::pool::family::Process;
use crate::pool::files;
use crate::pool::groups::Groups;

/// Signals that want an end at once: a lost terminal and Ctrl-\. The jobs do not get them, being in groups of their own.
pub(super) struct Urgent {
    hangup: Option<tokio::signal::unix::Signal>,
    quit: tokio::signal::unix::Signal,
}

impl Urgent {
    /// Hears them from now on; SIGHUP not when `nohup` or the like has asked that we outlive the terminal.
    pub(super) fn new() -> Result<Self, Failure> {
        let handler = |kind| signal(kind).map_err(|error| Failure::local(format!("cannot handle signals: {error}")));
        let hangup = if ignores(Signal::HUP) { None } else { Some(handler(SignalKind::hangup())?) };
        Ok(Self { hangup, quit: handler(SignalKind::quit())? })
    }

    /// The number of the next one.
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

/// Whether a signal was ignored before there was anybody in here to handle it.
fn ignores(signal: Signal) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal.as_raw() - 1)) != 0)
}

/// Ctrl-Z, and the shell's `fg` and `bg`. The jobs do not get them either, and stop and go on with us.
pub(super) struct Pause {
    /// Nothing, where it was ignored when we were started.
    signals: Option<(tokio::signal::unix::Signal, tokio::signal::unix::Signal)>,
}

impl Pause {
    /// Hears them from now on.
    pub(super) fn new() -> Result<Self, Failure> {
        let handler = |kind: Signal| {
            let handled = signal(SignalKind::from_raw(kind.as_raw()));
            handled.map_err(|error| Failure::local(format!("cannot handle signals: {error}")))
        };
        let heard = !ignores(Signal::TSTP);
        Ok(Self { signals: if heard { Some((handler(Signal::TSTP)?, handler(Signal::CONT)?)) } else { None } })
    }

    pub(super) async fn asked(&mut self) {
        match &mut self.signals {
            Some((stop, _)) => drop(stop.recv().await),
            None => future::pending().await,
        }
    }

    /// Stops the jobs, then this process, until it is continued, and lets them go on.
    pub(super) async fn take(&mut self, jobs: &Groups) {
        let Some((stop, go_on)) = &mut self.signals else { return };
        // Read from /proc: the system calls answer 0 for what is outside the container, which rustix takes for impossible.
        if files::opening(|| Process::read(getpid())).is_none_or(|us| us.is_orphaned()) {
            return; // nobody is there who could continue us: the system itself would not stop us either
        }
        let since = Instant::now();
        // Wait for jobs that are starting, so that they pause, too. The wait is limited, because a disk can hang.
        while !jobs.pause() && since.elapsed() < Duration::from_secs(1) {
            sleep(Duration::from_millis(2)).await;
        }
        tokio::task::yield_now().await; // the connections pass the pause on to the hosts
        forget(go_on).await;
        if kill_process(getpid(), Signal::STOP).is_ok() {
            go_on.recv().await;
        }
        forget(stop).await; // pressed twice
        jobs.go_on(since.elapsed());
    }
}

/// Drops what has been heard.
async fn forget(signal: &mut tokio::signal::unix::Signal) {
    tokio::select! {
        biased;
        _ = signal.recv() => {}
        () = future::ready(()) => {}
    }
}
