//! Terminates all processes of a command: SIGTERM first, then SIGKILL after a grace period.
//!
//! Processes that have left the command's process group are terminated too ([`family`]). Such a process is recognised by an inherited
//! environment variable, or as a descendant of the `bully-elect` node or of its guard process. The node and the guard adopt orphans, so an
//! orphan remains a descendant. Both may terminate the same command concurrently.

use std::collections::HashSet;
use std::time::Duration;

use rustix::process::{Pid, Signal, getpid, kill_process_group, test_kill_process_group};
use tokio::time::Instant;

use crate::defaults::GROUP_PAUSE;
use crate::pool::family::{self, Process};

/// Maximum polling interval while waiting for a terminated command to exit. It is short, because the next leader waits for that exit.
const MAX_LEADER_PAUSE: Duration = Duration::from_millis(40);
/// How long the guard may take to exit after its command has exited.
pub(super) const GUARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Identifies the processes of a command.
#[derive(Clone, Debug)]
pub(super) struct Family {
    /// A marker in an environment variable, which all processes of the command inherit.
    pub(super) mark: String,
    /// Process group of the command, once known. The kernel does not reuse this ID until the command is reaped.
    pub(super) group: Option<Pid>,
    /// Every descendant of one of these processes counts as a process of the command.
    pub(super) roots: Vec<Pid>,
    /// The guard process, which must not be terminated with the command.
    pub(super) excluded: Option<Pid>,
}

/// Returns true if this process already has children. For example, if a shell starts it with `exec`, it inherits the shell's children.
pub(super) fn has_children() -> bool {
    family::processes(Instant::now()).is_none_or(|all| !family::descendants(&all, getpid()).is_empty())
}

impl Family {
    /// Sends SIGTERM immediately and SIGKILL at `kill_at`. Returns when all processes have exited.
    pub(super) async fn terminate(&self, kill_at: Instant) {
        let mut signalled = HashSet::new();
        let mut seen = Vec::new();
        let (mut is_killed, mut is_logged) = (false, false);
        let mut pause = GROUP_PAUSE;
        let mut empty_scans = 0;
        self.signal_group(Signal::TERM);
        self.signal_group(Signal::CONT); // a stopped process cannot handle SIGTERM
        loop {
            if !is_killed && Instant::now() >= kill_at {
                is_killed = true;
                pause = GROUP_PAUSE;
                self.signal_group(Signal::KILL);
                // Scanning `/proc` is slow on a busy computer, so first kill the processes that the previous scan found.
                self.signal_processes(&seen, true, &mut signalled);
            }
            if !is_logged && Instant::now() >= kill_at + GUARD_TIMEOUT {
                is_logged = true;
                tracing::error!(
                    "a process of the command still runs after SIGKILL, perhaps because it belongs to another user: waiting"
                );
            }
            // Return only after two scans of `/proc` in a row find no process, because a scan can miss a process that is just starting.
            let processes = self.scan();
            let is_empty = processes.as_ref().map_or_else(|| !self.has_group(), Vec::is_empty);
            seen = processes.unwrap_or_default();
            self.signal_processes(&seen, is_killed, &mut signalled);
            empty_scans = if is_empty { empty_scans + 1 } else { 0 };
            if empty_scans == 2 {
                return;
            }
            if empty_scans == 0 {
                let next = Instant::now() + pause;
                tokio::time::sleep_until(if is_killed { next } else { next.min(kill_at) }).await;
                pause = Duration::min(2 * pause, MAX_LEADER_PAUSE);
            }
        }
    }

    /// Returns the command's live processes, or `None` if `/proc` is not available.
    fn scan(&self) -> Option<Vec<Process>> {
        let processes = family::processes(Instant::now())?;
        let descendants: HashSet<_> =
            self.roots.iter().flat_map(|root| family::descendants(&processes, *root)).collect();
        let is_ours = |process: &&Process| {
            let is_kin = self.is_in_group(process) || process.has(&self.mark) || descendants.contains(&process.pid());
            is_kin && Some(process.pid()) != self.excluded && process.pid() != getpid()
        };
        Some(processes.iter().filter(is_ours).cloned().collect())
    }

    /// Signals the processes in `seen`. If `is_killed` is true, sends SIGKILL to all of them. Otherwise sends SIGTERM, at most once per
    /// process. SIGTERM skips the members of the command's process group, because the whole group has already received it.
    fn signal_processes(&self, seen: &[Process], is_killed: bool, signalled: &mut HashSet<Pid>) {
        for process in seen {
            if is_killed {
                process.signal(Signal::KILL);
            } else if !self.is_in_group(process) && signalled.insert(process.pid()) {
                process.signal(Signal::TERM);
                process.signal(Signal::CONT);
            }
        }
    }

    fn is_in_group(&self, process: &Process) -> bool {
        self.group.is_some_and(|group| process.is_in(group))
    }

    fn has_group(&self) -> bool {
        self.group.is_some_and(|group| test_kill_process_group(group).is_ok())
    }

    fn signal_group(&self, signal: Signal) {
        if let Some(group) = self.group
            && let Err(error) = kill_process_group(group, signal)
        {
            tracing::debug!("cannot send {signal:?} to process group {}: {error}", group.as_raw_pid());
        }
    }
}
