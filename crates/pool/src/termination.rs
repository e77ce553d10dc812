//! Terminates all processes of a job or a guarded command: SIGTERM first, then SIGKILL after a grace period.
//!
//! Processes that have left the command's process group are terminated too ([`family`]). Such a process is recognised by an inherited
//! environment variable, or as a descendant of a process that adopts orphans. Two processes may terminate the same command concurrently.
//!
//! macOS adopts no orphans, and hides the environment of some programs. The portable implementation therefore also follows the links from
//! parent to child, and remembers the processes that it has found. Without a list of processes, only the group is terminated.

use std::collections::HashSet;
use std::time::Duration;

use netbelt_base::backoff::Backoff;
use netbelt_os::is_portable;
use netbelt_wire::defaults::GROUP_PAUSE;
use rustix::process::{
    Pid, Signal, getpid, kill_process, kill_process_group, test_kill_process, test_kill_process_group,
};
use tokio::time::Instant;

use crate::family::{self, Process};

/// Maximum polling interval while waiting for a terminated command to exit. It is short, because the next leader waits for that exit.
const MAX_LEADER_PAUSE: Duration = Duration::from_millis(40);
/// A process that survives SIGKILL for this long is logged.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// Identifies the processes of a command.
#[derive(Debug, Default)]
pub struct Family {
    /// A marker in an environment variable, which all processes of the command inherit.
    pub mark: String,
    /// Process group of the command, once known. The kernel does not reuse this ID until the command is reaped.
    pub group: Option<Pid>,
    /// True if the command has no group of its own, so that `group` is only its process ID.
    pub shares_group: bool,
    /// Every descendant of one of these processes counts as a process of the command.
    pub roots: Vec<Pid>,
    /// The guard process, which must not be terminated with the command.
    pub excluded: Option<Pid>,
    /// The processes that the latest scan has found.
    pub seen: Vec<Process>,
    /// The processes outside the group that have had their SIGTERM.
    pub signalled: HashSet<Pid>,
    pub is_killed: bool,
    /// Takes the place of SIGTERM.
    pub stop_signal: Option<Signal>,
}

impl Family {
    /// Sets the process ID of the command, which is also its group unless `shares_group` is true.
    pub fn set_command(&mut self, command: Pid) {
        self.group = Some(command);
        self.signalled.extend(self.shares_group.then_some(command)); // `ask_to_exit` signals it
    }

    /// Sends SIGTERM immediately and SIGKILL at `kill_at`. Returns when all processes have exited.
    pub async fn terminate(&mut self, kill_at: Instant) {
        let mut backoff = Backoff::new(GROUP_PAUSE..=MAX_LEADER_PAUSE);
        let mut is_logged = false;
        let mut empty_scans = 0;
        let log_at = kill_at.max(Instant::now()) + KILL_TIMEOUT;
        self.ask_to_exit();
        // Return only after two scans in a row find no process, because a scan can miss a process that is just starting.
        while empty_scans < 2 {
            if !self.is_killed && Instant::now() >= kill_at {
                backoff.reset();
                self.kill();
            }
            // A group that outlasts SIGKILL consists of zombies, which may never be reaped.
            let is_alive = self
                .sweep(Instant::now())
                .unwrap_or_else(|| self.has_group() && !(self.is_killed && Instant::now() >= log_at));
            empty_scans = if is_alive { 0 } else { empty_scans + 1 };
            if is_alive && !is_logged && Instant::now() >= log_at {
                is_logged = true;
                tracing::error!(
                    "a process of the command still runs after SIGKILL, perhaps because it belongs to another user: waiting"
                );
            }
            if is_alive {
                let next = Instant::now() + backoff.next_pause();
                tokio::time::sleep_until(if self.is_killed { next } else { next.min(kill_at) }).await;
            }
        }
    }

    /// Sends SIGTERM to the group. The other processes get it from `sweep`.
    pub fn ask_to_exit(&mut self) {
        if is_portable() {
            // The signal makes orphans, whose origin is then unknown.
            self.seen = family::recent_processes().map_or_default(|all| self.members(&all));
        }
        self.signal_group(self.stop_signal.unwrap_or(Signal::TERM));
        self.signal_group(Signal::CONT); // a stopped process cannot handle SIGTERM
    }

    /// Kills the group. A scan is slow on a busy computer, so also kills the processes that the previous scan found.
    pub fn kill(&mut self) {
        self.is_killed = true;
        self.signal_group(Signal::KILL);
        for process in &self.seen {
            process.signal(Signal::KILL);
        }
    }

    /// Signals the processes of a scan that is not older than `since`: after `kill` with SIGKILL, and otherwise with SIGTERM unless they
    /// have had it. Returns whether there are any, or `None` if the system has no list of processes.
    pub fn sweep(&mut self, since: Instant) -> Option<bool> {
        self.seen = self.members(&family::processes(since)?);
        for process in &self.seen {
            if self.is_killed {
                process.signal(Signal::KILL);
            } else if !self.is_in_group(process) && self.signalled.insert(process.pid()) {
                process.signal(self.stop_signal.unwrap_or(Signal::TERM));
                process.signal(Signal::CONT);
            }
        }
        Some(!self.seen.is_empty())
    }

    /// Returns a live process that `is_wanted`, and signals none. Without a list of processes, the group stands for its members.
    pub fn find(&self, is_wanted: impl Fn(&Process) -> bool) -> Option<Pid> {
        // A scan can miss a process that is just starting.
        (0..2).find_map(|_| match family::processes(Instant::now()) {
            Some(all) => self.members(&all).into_iter().find(&is_wanted).map(|process| process.pid()),
            None if self.has_group() => self.group,
            None => None,
        })
    }

    fn members(&self, processes: &[Process]) -> Vec<Process> {
        let mut found: HashSet<_> = self.roots.iter().flat_map(|root| family::descendants(processes, *root)).collect();
        let is_kin = |process: &&Process| self.is_in_group(process) || process.has(&self.mark);
        found.extend(processes.iter().filter(is_kin).map(Process::pid));
        if is_portable() {
            let is_known = |process: &&Process| self.seen.iter().any(|seen| seen.is_same(process));
            found.extend(processes.iter().filter(is_known).map(Process::pid).chain(self.group));
            // A process can leave a job by removing its mark, but cannot leave a guarded command.
            let heirs = processes.iter().filter(|process| process.is_opaque() || !self.roots.is_empty());
            found.extend(family::descendants_of_any(heirs, found.iter().copied().collect()));
        }
        found.retain(|pid| Some(*pid) != self.excluded && *pid != getpid());
        processes.iter().filter(|process| found.contains(&process.pid())).cloned().collect()
    }

    fn is_in_group(&self, process: &Process) -> bool {
        self.group.is_some_and(|group| process.is_in(group))
    }

    /// Returns true if the group has a process that can be signalled. Linux counts zombies, whereas macOS returns EPERM for them.
    pub fn has_group(&self) -> bool {
        let test = if self.shares_group { test_kill_process } else { test_kill_process_group };
        self.group.is_some_and(|group| test(group).is_ok())
    }

    fn signal_group(&self, signal: Signal) {
        let send = if self.shares_group { kill_process } else { kill_process_group };
        if let Some(group) = self.group
            && let Err(error) = send(group, signal)
        {
            tracing::debug!("cannot send {signal:?} to process group {}: {error}", group.as_raw_pid());
        }
    }
}
