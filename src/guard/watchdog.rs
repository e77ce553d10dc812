//! The guard, a child process of the elector. It runs the command, and stops it if the elector hangs or dies.
//!
//! The elector repeatedly sends the end time of its lease. If the lease expires or the elector closes the socket, the guard terminates the
//! command and all its descendants. The guard adopts orphans, so that no descendant escapes. If the guard itself is killed, the kernel
//! sends SIGTERM to the command, and the elector adopts and terminates the remaining processes. Only Linux has the adoption and this signal.
//!
//! The guard has its own process group, so that Ctrl-C and Ctrl-Z in a terminal do not reach it. If the command is to share the
//! elector's group, the guard leaves that group after it has forked, and before the command runs.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Child, Command};
use std::time::Duration;

use netbelt_base::helpers::or_never;
use netbelt_base::signals::listen_unless_ignored;
use netbelt_os::process as os;
use netbelt_pool::family;
use netbelt_pool::process::{NOT_EXECUTABLE, locations};
use netbelt_pool::termination::Family;
use netbelt_wire::defaults::GROUP_PAUSE;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, getppid, setpgid, wait};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep_until};

use super::protocol::{self, CommandExit, GUARD_TIMEOUT, GuardMessage, LeaseEnd, Lines, Moment, receive};

/// Name of the hidden subcommand that runs the guard.
pub(crate) const GUARD: &str = "guard";
/// Name of a hidden subcommand that replaces itself with the user's command (`exec`). The guard process starts this subcommand.
pub(crate) const LAUNCH: &str = "launch";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Io(&'static str, #[source] io::Error),
    #[error(transparent)]
    Exec(#[from] ExecError),
    #[error("the guard has received the error of the command")]
    Reported,
    #[error("the guard has exited")]
    Orphaned,
}

/// Returns a command that runs subcommand `name` of this executable.
pub(super) fn this_program(tool: &str, name: &str) -> io::Result<Command> {
    let mut command = Command::new(netbelt_os::machine::own_executable()?);
    command.arg0(tool).arg(name);
    Ok(command)
}

/// Main function of the guard process. Returns when the user's command has exited and the parent node has disconnected.
pub(crate) async fn run(
    tool: &str,
    command: &[OsString],
    mark: &str,
    kill_after: Duration,
    shares_group: bool,
) -> Result<(), Error> {
    os::adopt_orphans().map_err(|error| Error::Io("the guard cannot adopt orphaned processes", error))?;
    let no_handler = |error| Error::Io("the guard cannot handle signals", error);
    // Ignore stop signals, which a service manager may send to all processes. The parent process gets them too, and controls the shutdown.
    for kind in [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2] {
        drop(listen_unless_ignored(kind).map_err(no_handler)?); // the handler stays installed
    }
    let children = signal(SignalKind::child()).map_err(no_handler)?;
    let Some(stdin) = protocol::receive_stdin() else { return Ok(()) };
    let socket = io::stdin().as_fd().try_clone_to_owned().and_then(|stdin| protocol::split(stdin.into()));
    let (lines, write) = socket.map_err(|error| Error::Io("the guard cannot connect to its node", error))?;
    let family = Family { mark: mark.to_owned(), roots: vec![getpid()], shares_group, ..Family::default() };
    let mut guard = Guard { lines, elector: Some(write), kill_after, lease_end: Moment::now(), family };
    // Wait until the parent sends a leader lease that is still valid. The first one may have expired while this process was starting.
    while guard.lease_end <= Moment::now() {
        match tokio::time::timeout(GUARD_TIMEOUT, receive(&mut guard.lines, LeaseEnd::parse)).await {
            Ok(Some(LeaseEnd(until))) => guard.lease_end = until,
            Ok(None) => return Ok(()), // the command has not been started
            Err(_) => {
                guard.send(GuardMessage::LeaseExpired).await;
                return Ok(());
            }
        }
    }
    guard.send(GuardMessage::LeaseAck(guard.lease_end)).await;
    match start(tool, command, mark, shares_group) {
        Ok(_) if guard.lease_end <= Moment::now() => guard.send(GuardMessage::LeaseExpired).await,
        Ok((child, launcher)) => {
            // This fails only if the launcher has died, which `watch` reports.
            let _ = protocol::send_stdin(&launcher, stdin);
            guard.watch(&child, launcher, children).await;
        }
        Err(error) => guard.send(GuardMessage::SpawnFailed(error.raw_os_error().unwrap_or_default())).await,
    }
    Ok(())
}

/// Starts `TOOL launch`, which executes the command once it has received its stdin. Returns the child and a socket, which delivers an
/// error number if `exec` fails, and closes if `exec` succeeds.
fn start(tool: &str, words: &[OsString], mark: &str, shares_group: bool) -> io::Result<(Child, UnixStream)> {
    let (launcher, its_end) = net::UnixStream::pair()?;
    launcher.set_nonblocking(true)?;
    let launcher = UnixStream::from_std(launcher)?;
    let mut command = this_program(tool, LAUNCH)?;
    command.arg("--parent").arg(getpid().as_raw_pid().to_string()).arg("--").args(words);
    command.env(family::MARKS, family::marks_with(mark));
    if !shares_group {
        command.process_group(0);
    }
    let child = command.stdin(OwnedFd::from(its_end)).spawn()?;
    setpgid(None, None)?;
    Ok((child, launcher))
}

struct Guard {
    lines: Lines,
    /// Socket to the elector, or `None` after it has disconnected.
    elector: Option<OwnedWriteHalf>,
    kill_after: Duration,
    lease_end: Moment,
    family: Family,
}

impl Guard {
    /// Sends a message to the parent node. The write has a short timeout, because the parent may be dead or suspended.
    async fn send(&mut self, message: GuardMessage) {
        let Some(elector) = &mut self.elector else { return };
        let line = message.line();
        let sent = tokio::time::timeout(GROUP_PAUSE, elector.write_all(line.as_bytes())).await;
        if !matches!(sent, Ok(Ok(()))) {
            tracing::debug!("the node did not accept this line from the guard: {}", line.trim_end());
        }
    }

    /// Supervises the user's command until it has exited and the parent node has disconnected. Terminates the command when the leader's
    /// lease expires or the parent disconnects.
    async fn watch(&mut self, child: &Child, launcher: UnixStream, mut children: tokio::signal::unix::Signal) {
        let command = Pid::from_child(child);
        self.family.set_command(command);
        let mut launched = pin!(exec_error(launcher));
        let mut is_launched = false;
        let mut has_exited = false;
        let mut is_over = false;
        let mut reaped = None;
        loop {
            reaped = reap_without_list(command).or(reaped);
            if is_launched
                && !has_exited
                && let Some(exit) = if os::has_list() { os::reap_all_but(command) } else { reaped }
            {
                has_exited = true;
                self.send(GuardMessage::Exited(exit)).await;
            }
            let deadline = if is_over { None } else { self.lease_end.instant() };
            let kill_at = tokio::select! {
                biased;
                failure = &mut launched, if !is_launched => {
                    is_launched = true;
                    has_exited = failure.is_some(); // if `exec` failed, the command never ran, so do not report an exit
                    self.send(failure.map_or(GuardMessage::Started(command.as_raw_pid()), GuardMessage::ExecFailed)).await;
                    continue;
                }
                () = or_never(deadline.map(sleep_until)) => {
                    // A paused elector must learn whether the command has finished in time, with all its children.
                    if has_exited && os::has_list() && self.family.find(|_| true).is_none() {
                        is_over = true;
                        continue;
                    }
                    self.send(GuardMessage::LeaseExpired).await;
                    self.lease_end + self.kill_after
                }
                until = receive(&mut self.lines, LeaseEnd::parse) => match until {
                    Some(LeaseEnd(until)) => {
                        if self.lease_end > Moment::now() {
                            self.lease_end = until; // an expired lease is never renewed
                        }
                        self.send(GuardMessage::LeaseAck(until)).await;
                        continue;
                    }
                    None if is_over => return,
                    None => {
                        self.elector = None;
                        Moment::min(Moment::now(), self.lease_end) + self.kill_after
                    }
                },
                _ = children.recv() => continue,
            };
            let reaping = async {
                while children.recv().await.is_some() {
                    reaped = reap_without_list(command).or(reaped);
                }
            };
            tokio::select! {
                () = self.family.terminate(kill_at.instant().unwrap_or_else(Instant::now)) => {}
                () = reaping => unreachable!("a stream of signals has no end"),
            }
            if !os::has_list() {
                self.send(GuardMessage::Reaped).await;
            }
            is_over = true;
            if self.elector.is_none() {
                return;
            }
        }
    }
}

/// Returns the OS error number if the child process failed to `exec` the command.
async fn exec_error(mut launcher: UnixStream) -> Option<i32> {
    let mut error = [0; size_of::<i32>()];
    launcher.read_exact(&mut error).await.ok().map(|_| i32::from_ne_bytes(error))
}

/// Reaps all exited children if the system has no list of processes, because a group of zombies then appears to be alive. Returns the
/// command's exit status if it was among them.
fn reap_without_list(command: Pid) -> Option<CommandExit> {
    let mut exit = None;
    while !os::has_list()
        && let Ok(Some((child, status))) = wait(WaitOptions::NOHANG)
    {
        if child == command {
            exit = status.exit_status().map(CommandExit::Code).or(status.terminating_signal().map(CommandExit::Signal));
        }
    }
    exit
}

/// Replaces this process with the user's command, and arranges that it gets SIGTERM if the guard dies. Returns only on failure.
pub(crate) fn launch(guard: i32, command: &[OsString]) -> Error {
    let (program, arguments) = command.split_first().expect("there is a command");
    if let Err(error) = os::end_with_parent() {
        return Error::Io("cannot set the signal that ends the command with its guard", error);
    }
    if getppid().map(Pid::as_raw_pid) != Some(guard) {
        return Error::Orphaned;
    }
    let Some(stdin) = protocol::receive_stdin() else { return Error::Orphaned };
    // Stdin is a socket for reporting an `exec` error to the parent. Duplicate it, because the command's stdin replaces it. A successful
    // `exec` closes the duplicate.
    let copied = io::stdin().as_fd().try_clone_to_owned();
    let error = Command::new(program).args(arguments).stdin(stdin).exec();
    let number = error.raw_os_error().unwrap_or(Errno::IO.raw_os_error());
    let reported = copied.and_then(|guard| File::from(guard).write_all(&number.to_ne_bytes()));
    if reported.is_ok() { Error::Reported } else { ExecError(program.clone(), error).into() }
}

/// Checks that `program` exists and is executable.
pub(crate) fn check_program(program: &OsStr) -> Result<(), ExecError> {
    let found = |path: &PathBuf| {
        let is_file = std::fs::metadata(path)?.is_file();
        access(path, Access::EXEC_OK)?;
        if is_file { Ok(()) } else { Err(io::Error::from(io::ErrorKind::PermissionDenied)) }
    };
    let is_path = program.as_encoded_bytes().contains(&b'/');
    let result = locations(program).iter().map(found).find(|result| is_path || result.is_ok());
    result.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into())).map_err(|error| ExecError(program.to_owned(), error))
}

/// A program that cannot be run, and the error of `exec`.
#[derive(Debug, thiserror::Error)]
#[error("cannot run {}: {}", .0.display(), self.describe().1)]
pub(crate) struct ExecError(pub OsString, pub io::Error);

impl ExecError {
    /// Returns the shell's exit code and the reason.
    pub(crate) fn describe(&self) -> (u8, String) {
        const NO_INTERPRETER: &str =
            "the file exists, but the interpreter in its #! line does not (or, for a binary, its loader)";
        match self.1.kind() {
            // The kernel also returns `NotFound` for a script whose interpreter is missing.
            io::ErrorKind::NotFound if Path::new(&self.0).exists() => (126, NO_INTERPRETER.to_owned()),
            io::ErrorKind::NotFound => (127, "command not found".to_owned()),
            io::ErrorKind::PermissionDenied => (126, NOT_EXECUTABLE.to_owned()),
            _ => (126, self.1.to_string()),
        }
    }
}
