//! The elector's handle to a running command and its guard process.

use std::ffi::OsString;
use std::future;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use rustix::process::{Pid, PidfdFlags, Signal, getpid, pidfd_open, pidfd_send_signal};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncBufReadExt, BufReader, Interest};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::Instant;

use super::ending::Family;
use super::guard::{GUARD, this_program};
use super::report::Ended;
use super::words::{Moment, Said, Until};
use crate::defaults::{GUARD_PATIENCE, GUARD_START, MAX_GUARD_LINE};

/// The command to run, and how to supervise it.
#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) command: Vec<OsString>,
    pub(super) id: u64,
    /// Time between SIGTERM and SIGKILL.
    pub(super) kill_after: Duration,
    /// Time within which the guard must acknowledge a lease.
    pub(super) patience: Duration,
    /// True if the command's stdout is redirected to stderr, because stdout is reserved for events.
    pub(super) prints_on_stderr: bool,
    /// True if the elector adopts orphans and had no children before. All its children except the guard then belong to the command.
    pub(super) adopts: bool,
}

pub(super) struct Running {
    order: Order,
    guard: Child,
    /// Becomes readable when the guard exits.
    gone: AsyncFd<OwnedFd>,
    lines: BufReader<OwnedReadHalf>,
    line: Vec<u8>,
    write: OwnedWriteHalf,
    family: Family,
    /// The latest lease end that was sent to the guard.
    until: Moment,
    /// The oldest lease end that the guard has not acknowledged, and the time when it was sent.
    unheard: Option<(Moment, Instant)>,
    ended: Option<Ended>,
}

/// A change in the state of the command or its guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum News {
    /// The command has started with this process ID.
    Started(i32),
    /// The command has exited by itself.
    Exited(Ended),
    /// The guard is terminating the command, because the lease was not renewed in time.
    GuardEnds,
    /// The command could not be executed. Contains the OS error number.
    Failed(i32),
    /// The guard has died, does not respond, or cannot start a process.
    GuardFails,
}

impl Running {
    /// Starts the guard. The guard starts the command if the lease, which ends at `until`, is still valid.
    ///
    /// # Errors
    /// Fails if the guard process cannot be started.
    pub(super) fn start(order: &Order, term: u64, mark: String, until: Moment) -> io::Result<Self> {
        let (mut ours, theirs) = net::UnixStream::pair()?;
        ours.write_all(Until(until).line().as_bytes())?;
        ours.set_nonblocking(true)?;
        let (read, write) = UnixStream::from_std(ours)?.into_split();
        let mut command = this_program(GUARD);
        let kill_after = humantime::format_duration(order.kill_after).to_string();
        command.arg("--kill-after").arg(kill_after).arg("--mark").arg(&mark).arg("--").args(&order.command);
        let (term_text, id) = (term.to_string(), order.id.to_string());
        command.env("NETBELT_TERM", term_text).env("NETBELT_ID", &id).env("NETBELT_LEADER", &id);
        command.process_group(0).stdin(Stdio::from(OwnedFd::from(theirs)));
        if order.prints_on_stderr {
            command.stdout(Stdio::from(io::stderr().as_fd().try_clone_to_owned()?));
        }
        let mut guard = command.spawn()?;
        drop(command); // closes this process's copy of the guard's socket
        let pid = Pid::from_child(&guard);
        let watched = pidfd_open(pid, PidfdFlags::empty()).map_err(io::Error::from).and_then(|pidfd| {
            #[expect(deprecated, reason = "sound for a descriptor that is owned; its successor is unsafe for all")]
            AsyncFd::with_interest(pidfd, Interest::READABLE)
        });
        let gone = watched.inspect_err(|_| {
            let _ = guard.kill().and_then(|()| guard.wait()); // the guard has not started the command yet
        })?;
        let roots = if order.adopts { vec![pid, getpid()] } else { vec![pid] };
        let family = Family { mark, group: None, roots, but: Some(pid) };
        let (lines, line) = (BufReader::new(read), Vec::new());
        let order = order.clone();
        let unheard = Some((until, Instant::now()));
        Ok(Self { order, guard, gone, lines, line, write, family, until, unheard, ended: None })
    }

    /// Sends the new lease end to the guard, if it has changed.
    pub(super) fn leads_until(&mut self, until: Moment) {
        if until != self.until {
            self.tell_now(until);
        }
    }

    fn tell_now(&mut self, until: Moment) {
        self.until = until;
        self.unheard.get_or_insert((until, Instant::now()));
        // A failed write is not retried, because the next renewal replaces it. The acknowledgement timeout detects a guard that never
        // reads.
        let line = Until(until).line();
        match self.write.try_write(line.as_bytes()) {
            Ok(all) if all == line.len() => {}
            other => tracing::debug!("the guard did not accept the new end of the lease: {other:?}"),
        }
    }

    /// Waits for the next event of the command. Cancel safe.
    pub(super) async fn next(&mut self) -> News {
        loop {
            // Allow more time while the guard starts. This is safe, because no command is running yet that could outlive the lease.
            let patience =
                self.order.patience.max(if self.family.group.is_none() { GUARD_START } else { Duration::ZERO });
            let silent_at = self.unheard.map(|(_, told)| told + patience);
            let said = tokio::select! {
                biased;
                said = next_line(&mut self.lines, &mut self.line) => said,
                _ = self.gone.readable() => None,
                () = at(silent_at) => {
                    tracing::warn!("the guard of the command does not respond: ending the command");
                    return News::GuardFails;
                }
            };
            match said {
                Some(Said::Started(pid)) => {
                    self.family.group = Pid::from_raw(pid);
                    return News::Started(pid);
                }
                Some(Said::Heard(moment)) => self.has_heard(moment),
                Some(Said::Exited(ended)) => {
                    self.ended = Some(ended);
                    return News::Exited(ended);
                }
                Some(Said::Ending) => return News::GuardEnds,
                Some(Said::Failed(error)) => return News::Failed(error),
                Some(Said::Broken(error)) => {
                    let error = io::Error::from_raw_os_error(error);
                    tracing::error!("the guard cannot start the command: {error}");
                    return News::GuardFails;
                }
                None => {
                    tracing::warn!("the guard of the command has exited: ending the command");
                    return News::GuardFails;
                }
            }
        }
    }

    fn has_heard(&mut self, moment: Moment) {
        // The guard acknowledges leases in the order in which they were sent.
        self.unheard = match self.unheard {
            Some((first, _)) if first == moment && self.until != moment => Some((self.until, Instant::now())),
            Some((first, told)) if first != moment && self.until != moment => Some((first, told)),
            Some(_) | None => None,
        };
    }

    /// Terminates the command, its descendants and then the guard. Returns the command's exit status, if the guard reported it.
    pub(super) async fn end(mut self) -> Option<Ended> {
        let kill_at = Moment::min(self.until, Moment::now()) + self.order.kill_after;
        let kill_at = kill_at.instant().unwrap_or_else(Instant::now);
        self.family.end(kill_at).await;
        let patience = Instant::now() + GUARD_PATIENCE;
        // Wait for the guard to report the exit status. The guard exits when the socket is closed afterwards.
        while self.ended.is_none() {
            let said = tokio::time::timeout_at(patience, next_line(&mut self.lines, &mut self.line)).await;
            match said {
                Ok(Some(Said::Exited(ended))) => self.ended = Some(ended),
                Ok(Some(Said::Started(_) | Said::Heard(_) | Said::Ending | Said::Failed(_) | Said::Broken(_))) => {}
                Ok(None) | Err(_) => break,
            }
        }
        drop((self.write, self.lines));
        if tokio::time::timeout_at(patience, self.gone.readable()).await.is_err() {
            let _ = pidfd_send_signal(self.gone.get_ref(), Signal::KILL); // fails if the guard has just exited
            drop(self.gone.readable().await);
        }
        let _ = self.guard.wait(); // does not block, because the guard has exited
        reap_orphans();
        self.ended
    }
}

/// Reads the guard's next message. Returns `None` after a disconnect or an invalid line.
async fn next_line(lines: &mut BufReader<OwnedReadHalf>, line: &mut Vec<u8>) -> Option<Said> {
    while !line.ends_with(b"\n") {
        match lines.read_until(b'\n', line).await {
            Ok(1..) if line.len() as u64 <= MAX_GUARD_LINE => {}
            Ok(_) | Err(_) => return None,
        }
    }
    let line = std::mem::take(line);
    std::str::from_utf8(&line).ok()?.trim_end().parse().ok()
}

/// Reaps adopted orphans that have exited. Reaping any child is safe here, because the guard has already been reaped.
fn reap_orphans() {
    while let Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {}
}

async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => future::pending().await,
    }
}
