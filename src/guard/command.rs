//! An elector's handle to the user's command and to the guard process that supervises the command.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::time::Duration;

use netbelt_base::helpers::or_never;
use netbelt_os::process as os;
use netbelt_pool::exit::ExitWatch;
use netbelt_pool::family;
use netbelt_pool::family::Process;
use netbelt_pool::termination::Family;
use netbelt_wire::defaults::GROUP_PAUSE;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};
use tokio::net::unix::OwnedWriteHalf;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::check::Check;
use super::protocol::{self, CommandExit, GUARD_TIMEOUT, GuardMessage, LeaseEnd, Lines, Moment, receive};
use super::watchdog::{GUARD, this_program};

/// How long the guard process may take to start. The value is generous, because the computer may be heavily loaded.
const GUARD_START: Duration = Duration::from_secs(5);

/// The command to run, and how to supervise it.
#[derive(Clone, Debug)]
pub(crate) struct CommandSpec {
    /// The name of this program in the list of processes.
    pub(crate) tool: &'static str,
    pub(crate) command: Vec<OsString>,
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Time between SIGTERM and SIGKILL.
    pub(crate) kill_after: Duration,
    /// Time within which the guard must acknowledge a lease.
    pub(crate) ack_timeout: Duration,
    /// True if the command's stdout is redirected to stderr, because stdout is reserved for events.
    pub(crate) prints_on_stderr: bool,
    /// True if the command reads the stdin of this process, and false for `/dev/null`.
    pub(crate) reads_stdin: bool,
    /// True if the command stays in the process group of this process, so that it can use the terminal.
    pub(crate) shares_group: bool,
    /// True if the command starts again after it has exited.
    pub(crate) restarts: bool,
}

impl CommandSpec {
    /// Logs which processes of the command this system cannot end.
    pub(crate) fn warn_of_survivors(&self) {
        let survivor = match (os::has_list(), self.shares_group) {
            _ if !netbelt_os::is_portable() => return,
            (true, false) => "a daemon that the command starts",
            (true, true) => "a daemon or background process that the command starts",
            (false, false) => "a process that leaves the command's process group",
            (false, true) => "any child process of the command",
        };
        let or_command = if netbelt_os::has_linux_calls() {
            ""
        } else {
            ". So can the command, if this process and its guard are both killed"
        };
        tracing::warn!("on this system, {survivor} can outlive the lease{or_command}");
    }
}

/// Makes this process adopt orphaned descendants, unless it already has children, as after `exec` from a shell. Returns true if every
/// child other than the guard is from now on a process of the command.
pub(crate) fn adopt_orphans() -> bool {
    if netbelt_os::is_portable() {
        return false;
    }
    let has_live_children =
        || family::processes(Instant::now()).is_none_or(|all| !family::descendants(&all, getpid()).is_empty());
    os::has_list() && !(os::has_children() && has_live_children()) && os::adopt_orphans().unwrap_or(false)
}

pub(crate) struct GuardedCommand {
    spec: CommandSpec,
    guard: Child,
    guard_exit: ExitWatch,
    lines: Lines,
    write: OwnedWriteHalf,
    family: Family,
    /// End time of the latest lease that was sent to the guard process.
    lease_end: Moment,
    /// The oldest lease that the guard process has not acknowledged: when the lease ends, and when it was sent.
    unacknowledged: Option<(Moment, Instant)>,
    exit: Option<CommandExit>,
}

/// The reason why a command does not run any longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The command has exited by itself.
    Exited(CommandExit),
    /// The guard is terminating the command, because the lease was not renewed in time.
    LeaseExpired,
    /// The command could not be executed. Contains the OS error number.
    ExecFailed(i32),
    /// The guard has died, does not respond, or cannot start a process.
    GuardFailed,
}

impl GuardedCommand {
    /// Starts the guard. The guard starts the command unless `until` has already passed.
    pub(crate) fn start(spec: CommandSpec, until: Moment, adopts: bool) -> io::Result<Self> {
        let mark = format!("{}-{:016x}", spec.tool, getrandom::u64().map_err(io::Error::other)?);
        let (mut ours, theirs) = net::UnixStream::pair()?;
        if spec.reads_stdin {
            protocol::send_stdin(&ours, io::stdin().as_fd())?;
        } else {
            protocol::send_stdin(&ours, File::open("/dev/null")?)?;
        }
        ours.write_all(LeaseEnd(until).line().as_bytes())?;
        let (lines, write) = protocol::split(ours)?;
        let mut command = this_program(spec.tool, GUARD)?;
        let kill_after = humantime::format_duration(spec.kill_after).to_string();
        if spec.shares_group {
            command.arg("--shares-group");
        } else {
            command.process_group(0);
        }
        command.arg("--kill-after").arg(kill_after).arg("--mark").arg(&mark).arg("--").args(&spec.command);
        command.envs(spec.variables.clone()).stdin(Stdio::from(OwnedFd::from(theirs)));
        if spec.prints_on_stderr {
            command.stdout(Stdio::from(io::stderr().as_fd().try_clone_to_owned()?));
        }
        let mut guard = command.spawn()?;
        drop(command); // closes this process's copy of the guard's socket
        let pid = Pid::from_child(&guard);
        let guard_exit = ExitWatch::new(pid).inspect_err(|_| {
            let _ = guard.kill().and_then(|()| guard.wait()); // the guard has not started the command yet
        })?;
        let roots = if adopts { vec![pid, getpid()] } else { vec![pid] };
        let family = Family { mark, roots, excluded: Some(pid), shares_group: spec.shares_group, ..Family::default() };
        let unacknowledged = Some((until, Instant::now()));
        Ok(Self { spec, guard, guard_exit, lines, write, family, lease_end: until, unacknowledged, exit: None })
    }

    /// Sends the lease's new end time to the guard process, if that time has changed.
    pub(crate) fn renew_lease(&mut self, until: Moment) {
        if until == self.lease_end {
            return;
        }
        self.lease_end = until;
        self.unacknowledged.get_or_insert((until, Instant::now()));
        // A failed write is not retried, because the next renewal sends a newer lease. If the guard never reads its socket, the missing
        // acknowledgement causes a timeout.
        let line = LeaseEnd(until).line();
        match self.write.try_write(line.as_bytes()) {
            Ok(all) if all == line.len() => {}
            other => tracing::debug!("the guard did not accept the new end of the lease: {other:?}"),
        }
    }

    /// Returns the process ID when the command starts, and afterwards its end. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<i32, End> {
        loop {
            // Allow more time while the guard starts. This is safe, because no command is running yet that could outlive the lease.
            let ack_timeout =
                self.spec.ack_timeout.max(if self.family.group.is_none() { GUARD_START } else { Duration::ZERO });
            let ack_deadline = self.unacknowledged.map(|(_, sent_at)| sent_at + ack_timeout);
            let message = tokio::select! {
                biased;
                message = receive(&mut self.lines, GuardMessage::parse) => message,
                () = self.guard_exit.exited() => None,
                () = or_never(ack_deadline.map(sleep_until)) => {
                    tracing::warn!("the guard of the command does not respond: ending the command");
                    return Err(End::GuardFailed);
                }
            };
            match message {
                Some(GuardMessage::Started(pid)) => {
                    if let Some(pid) = Pid::from_raw(pid) {
                        self.family.set_command(pid);
                    }
                    return Ok(pid);
                }
                Some(GuardMessage::LeaseAck(moment)) => self.on_lease_ack(moment),
                Some(GuardMessage::Exited(exit)) => {
                    self.exit = Some(exit);
                    return Err(End::Exited(exit));
                }
                Some(GuardMessage::LeaseExpired | GuardMessage::Reaped) => return Err(End::LeaseExpired),
                Some(GuardMessage::ExecFailed(error)) => return Err(End::ExecFailed(error)),
                Some(GuardMessage::SpawnFailed(error)) => {
                    let error = io::Error::from_raw_os_error(error);
                    tracing::error!("the guard cannot start the command: {error}");
                    return Err(End::GuardFailed);
                }
                None => {
                    tracing::warn!("the guard of the command has exited: ending the command");
                    return Err(End::GuardFailed);
                }
            }
        }
    }

    /// Sends `signal` to the command, if it has started. With `to_group`, also to its process group, unless it shares ours.
    pub(super) fn signal(&self, signal: Signal, to_group: bool) {
        let send = if to_group && !self.spec.shares_group { kill_process_group } else { kill_process };
        if let Some(Err(error)) = self.family.group.map(|command| send(command, signal)) {
            tracing::warn!("cannot pass signal {} to the command: {error}", signal.as_raw());
        }
    }

    /// Starts a check of the command. It has the command's variables, and the guard ends it with the command.
    pub(crate) fn check(&self, script: &OsStr) -> io::Result<Check> {
        // This process adopts the daemons of earlier checks, such as the watcher of BusyBox's `timeout`.
        os::reap_all_but(Pid::from_child(&self.guard));
        let mark = (family::MARKS, family::marks_with(&self.family.mark));
        Check::start(script, self.spec.variables.iter().map(|(name, value)| (*name, value.into())).chain([mark]))
    }

    /// Sends `signal` to all processes of the command. No SIGKILL follows while the lease is renewed.
    pub(crate) fn ask_to_exit(&mut self, signal: Signal) {
        self.family.stop_signal = Some(signal);
        self.family.ask_to_exit();
        self.family.sweep(Instant::now());
    }

    /// Returns true if a process of the command still runs. Call this after `ask_to_exit`.
    pub(crate) fn has_processes(&mut self) -> bool {
        // A scan can miss a process that is just starting.
        (0..2).any(|_| self.family.sweep(Instant::now()).unwrap_or_else(|| self.family.has_group()))
    }

    /// Returns a process of the command that still runs.
    pub(super) fn any_process(&self) -> Option<Pid> {
        self.family.find(|_| true)
    }

    /// Returns a process of the command that has not detached, as a daemon does with `setsid`.
    pub(super) fn attached_process(&self) -> Option<Pid> {
        let own = Process::read(getpid());
        self.family.find(|process| own.as_ref().is_none_or(|own| own.shares_session(process)))
    }

    /// Ends only the guard, so that the children of a command that has exited keep running.
    pub(super) async fn leave_children(mut self) {
        // The guard would terminate them once its socket closes.
        let _ = self.guard.kill(); // fails if it has exited
        self.guard_exit.exited().await;
        let _ = self.guard.wait(); // does not block
    }

    fn on_lease_ack(&mut self, moment: Moment) {
        // The guard acknowledges leases in the order in which they were sent.
        self.unacknowledged = match self.unacknowledged {
            Some((first, _)) if first == moment && self.lease_end != moment => Some((self.lease_end, Instant::now())),
            Some((first, sent_at)) if first != moment && self.lease_end != moment => Some((first, sent_at)),
            Some(_) | None => None,
        };
    }

    /// Records what the guard's next message reports on the command. Returns the message, if one arrives by `deadline`.
    async fn read_report(&mut self, deadline: Instant) -> Option<GuardMessage> {
        let message = timeout_at(deadline, receive(&mut self.lines, GuardMessage::parse)).await.ok().flatten();
        match message {
            Some(GuardMessage::Started(pid)) => {
                if let Some(pid) = Pid::from_raw(pid) {
                    self.family.set_command(pid);
                }
            }
            Some(GuardMessage::Exited(exit)) => self.exit = Some(exit),
            Some(GuardMessage::Reaped) => self.family.group = None,
            _ => {}
        }
        message
    }

    /// Terminates the command, its descendants and then the guard. Returns the command's exit status, if the guard reported it.
    pub(crate) async fn terminate(mut self) -> Option<CommandExit> {
        let kill_at = Moment::min(self.lease_end, Moment::now()) + self.spec.kill_after;
        let kill_at = kill_at.instant().unwrap_or_else(Instant::now);
        if self.family.stop_signal.take().is_some_and(|signal| signal != Signal::TERM) {
            self.family.signalled.clear();
        }
        // If this process was paused, the guard may have reaped the command long ago.
        while !os::has_list() && self.read_report(Instant::now() + GROUP_PAUSE).await.is_some() {}
        self.family.terminate(kill_at).await;
        let mut deadline = Instant::now() + GUARD_TIMEOUT;
        // Wait for the guard to report the command's exit status. Then close the socket, which makes the guard exit.
        while self.exit.is_none()
            && let Some(report) = self.read_report(deadline).await
        {
            if matches!(report, GuardMessage::Started(_)) {
                self.family.is_killed = false; // the signals came before the command
                self.family.terminate(kill_at).await;
                deadline = Instant::now() + GUARD_TIMEOUT;
            }
        }
        let adopts = self.family.roots.contains(&getpid());
        if self.exit.is_some() && adopts {
            let _ = self.guard.kill(); // it would only repeat the scans, and this process reaps its children
        }
        drop((self.write, self.lines));
        if timeout_at(deadline, self.guard_exit.exited()).await.is_err() {
            let _ = self.guard.kill(); // fails if the guard has just exited
            self.guard_exit.exited().await;
            self.family.group = None; // its ID is no longer reserved
            self.family.terminate(kill_at).await; // a slow guard may have started the command meanwhile
        }
        let _ = self.guard.wait(); // does not block, because the guard has exited
        // Reap the adopted orphans. This must follow the wait for the guard, because it reaps every child that has exited.
        let reap = || {
            while let Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) = waitpid(None, Some(WaitPidFlag::WNOHANG))
            {
            }
        };
        reap();
        // Scans can miss a daemon that keeps forking, but it has become a child of this process.
        if adopts && os::has_children() {
            self.family.group = None;
            self.family.terminate(kill_at).await;
            reap();
        }
        self.exit
    }
}
