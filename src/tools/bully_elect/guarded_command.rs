//! A node's handle to the user's command and to the guard process that supervises the command.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use rustix::process::{Pid, getpid};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::Instant;

use super::guard::MAX_GUARD_LINE;
use super::guard::{GUARD, this_program};
use super::guard_protocol::{GuardMessage, LeaseEnd, Moment};
use super::report::CommandExit;
use super::termination::Family;
use super::termination::GUARD_TIMEOUT;
use crate::pool::exit::ExitWatch;
use crate::tools::at;

/// How long the guard process may take to start. The value is generous, because the computer may be heavily loaded.
const GUARD_START: Duration = Duration::from_secs(5);

/// The command to run, and how to supervise it.
#[derive(Clone, Debug)]
pub(super) struct CommandSpec {
    pub(super) command: Vec<OsString>,
    pub(super) id: u64,
    /// Time between SIGTERM and SIGKILL.
    pub(super) kill_after: Duration,
    /// Time within which the guard must acknowledge a lease.
    pub(super) ack_timeout: Duration,
    /// True if the command's stdout is redirected to stderr, because stdout is reserved for events.
    pub(super) prints_on_stderr: bool,
    /// True if this process adopts orphaned descendants, and had no child processes at startup. In that case, every child process other
    /// than the guard is a process of the user's command.
    pub(super) adopts_orphans: bool,
}

pub(super) struct GuardedCommand {
    spec: CommandSpec,
    guard: Child,
    guard_exit: ExitWatch,
    lines: BufReader<OwnedReadHalf>,
    line: Vec<u8>,
    write: OwnedWriteHalf,
    family: Family,
    /// End time of the latest lease that was sent to the guard process.
    lease_end: Moment,
    /// The oldest lease that the guard process has not acknowledged: when the lease ends, and when it was sent.
    unacknowledged: Option<(Moment, Instant)>,
    exit: Option<CommandExit>,
}

/// A change in the state of the command or its guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommandEvent {
    /// The command has started with this process ID.
    Started(i32),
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
    /// Starts the guard. The guard starts the command unless `lease_end` has already passed.
    pub(super) fn start(spec: &CommandSpec, term: u64, mark: String, lease_end: Moment) -> io::Result<Self> {
        let (mut ours, theirs) = net::UnixStream::pair()?;
        ours.write_all(LeaseEnd(lease_end).line().as_bytes())?;
        ours.set_nonblocking(true)?;
        let (read, write) = UnixStream::from_std(ours)?.into_split();
        let mut command = this_program(GUARD);
        let kill_after = humantime::format_duration(spec.kill_after).to_string();
        command.arg("--kill-after").arg(kill_after).arg("--mark").arg(&mark).arg("--").args(&spec.command);
        let (term_text, id) = (term.to_string(), spec.id.to_string());
        command.env("NETBELT_TERM", term_text).env("NETBELT_ID", &id).env("NETBELT_LEADER", &id);
        command.process_group(0).stdin(Stdio::from(OwnedFd::from(theirs)));
        if spec.prints_on_stderr {
            command.stdout(Stdio::from(io::stderr().as_fd().try_clone_to_owned()?));
        }
        let mut guard = command.spawn()?;
        drop(command); // closes this process's copy of the guard's socket
        let pid = Pid::from_child(&guard);
        let guard_exit = ExitWatch::new(pid).inspect_err(|_| {
            let _ = guard.kill().and_then(|()| guard.wait()); // the guard has not started the command yet
        })?;
        let roots = if spec.adopts_orphans { vec![pid, getpid()] } else { vec![pid] };
        let family = Family { mark, group: None, roots, excluded: Some(pid) };
        let (lines, line) = (BufReader::new(read), Vec::new());
        let spec = spec.clone();
        let unacknowledged = Some((lease_end, Instant::now()));
        Ok(Self { spec, guard, guard_exit, lines, line, write, family, lease_end, unacknowledged, exit: None })
    }

    /// Sends the lease's new end time to the guard process, if that time has changed.
    pub(super) fn renew_lease(&mut self, until: Moment) {
        if until != self.lease_end {
            self.send_lease(until);
        }
    }

    fn send_lease(&mut self, until: Moment) {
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

    /// Waits for the next event of the command. Cancel safe.
    pub(super) async fn next(&mut self) -> CommandEvent {
        loop {
            // Allow more time while the guard starts. This is safe, because no command is running yet that could outlive the lease.
            let ack_timeout =
                self.spec.ack_timeout.max(if self.family.group.is_none() { GUARD_START } else { Duration::ZERO });
            let ack_deadline = self.unacknowledged.map(|(_, sent_at)| sent_at + ack_timeout);
            let message = tokio::select! {
                biased;
                message = next_line(&mut self.lines, &mut self.line) => message,
                () = self.guard_exit.exited() => None,
                () = at(ack_deadline) => {
                    tracing::warn!("the guard of the command does not respond: ending the command");
                    return CommandEvent::GuardFailed;
                }
            };
            match message {
                Some(GuardMessage::Started(pid)) => {
                    self.family.group = Pid::from_raw(pid);
                    return CommandEvent::Started(pid);
                }
                Some(GuardMessage::LeaseAck(moment)) => self.on_lease_ack(moment),
                Some(GuardMessage::Exited(exit)) => {
                    self.exit = Some(exit);
                    return CommandEvent::Exited(exit);
                }
                Some(GuardMessage::LeaseExpired) => return CommandEvent::LeaseExpired,
                Some(GuardMessage::ExecFailed(error)) => return CommandEvent::ExecFailed(error),
                Some(GuardMessage::SpawnFailed(error)) => {
                    let error = io::Error::from_raw_os_error(error);
                    tracing::error!("the guard cannot start the command: {error}");
                    return CommandEvent::GuardFailed;
                }
                None => {
                    tracing::warn!("the guard of the command has exited: ending the command");
                    return CommandEvent::GuardFailed;
                }
            }
        }
    }

    fn on_lease_ack(&mut self, moment: Moment) {
        // The guard acknowledges leases in the order in which they were sent.
        self.unacknowledged = match self.unacknowledged {
            Some((first, _)) if first == moment && self.lease_end != moment => Some((self.lease_end, Instant::now())),
            Some((first, sent_at)) if first != moment && self.lease_end != moment => Some((first, sent_at)),
            Some(_) | None => None,
        };
    }

    /// Terminates the command, its descendants and then the guard. Returns the command's exit status, if the guard reported it.
    pub(super) async fn terminate(mut self) -> Option<CommandExit> {
        let kill_at = Moment::min(self.lease_end, Moment::now()) + self.spec.kill_after;
        let kill_at = kill_at.instant().unwrap_or_else(Instant::now);
        self.family.terminate(kill_at).await;
        let deadline = Instant::now() + GUARD_TIMEOUT;
        // Wait for the guard to report the command's exit status. Then close the socket, which makes the guard exit.
        while self.exit.is_none() {
            let message = tokio::time::timeout_at(deadline, next_line(&mut self.lines, &mut self.line)).await;
            match message {
                Ok(Some(GuardMessage::Exited(exit))) => self.exit = Some(exit),
                Ok(Some(
                    GuardMessage::Started(_)
                    | GuardMessage::LeaseAck(_)
                    | GuardMessage::LeaseExpired
                    | GuardMessage::ExecFailed(_)
                    | GuardMessage::SpawnFailed(_),
                )) => {}
                Ok(None) | Err(_) => break,
            }
        }
        drop((self.write, self.lines));
        if tokio::time::timeout_at(deadline, self.guard_exit.exited()).await.is_err() {
            let _ = self.guard.kill(); // fails if the guard has just exited
            self.guard_exit.exited().await;
        }
        let _ = self.guard.wait(); // does not block, because the guard has exited
        reap_orphans();
        self.exit
    }
}

/// Reads the guard's next message. Returns `None` after a disconnect or an invalid line.
async fn next_line(lines: &mut BufReader<OwnedReadHalf>, line: &mut Vec<u8>) -> Option<GuardMessage> {
    while !line.ends_with(b"\n") {
        match lines.read_until(b'\n', line).await {
            Ok(1..) if line.len() as u64 <= MAX_GUARD_LINE => {}
            Ok(_) | Err(_) => return None,
        }
    }
    let line = std::mem::take(line);
    std::str::from_utf8(&line).ok()?.trim_end().parse().ok()
}

/// Reaps the orphaned processes that this process has adopted, if they have exited. The caller must reap the guard process first, because
/// this function reaps every child that has exited.
fn reap_orphans() {
    while let Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {}
}
