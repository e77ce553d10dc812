//! The guard is a child process of a `bully-elect` node. It runs the user's command, and stops the command if the node hangs or dies. The
//! node's own process is called the elector. These processes are involved:
//!
//! ```text
//! bully-elect ── socket ──▶ bully-elect guard ── starts ──▶ bully-elect launch, which becomes CMD: a process group of its own
//! ```
//!
//! The elector repeatedly sends the end time of its lease. If the lease expires or the elector closes the socket, the guard terminates the
//! command and all its descendants. The guard adopts orphans, so that no descendant escapes. If the guard itself is killed, the kernel
//! sends SIGTERM to the command, and the elector adopts and terminates the remaining processes.
//!
//! The guard has its own process group, so that Ctrl-C and Ctrl-Z in a terminal reach only the elector.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::pin::pin;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, getppid, set_child_subreaper, set_parent_process_death_signal};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::pipe::Receiver;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::args::NAME;
use super::guard_protocol::{GuardMessage, LeaseEnd, Moment};
use super::report::CommandExit;
use super::termination::Family;
use super::termination::GUARD_TIMEOUT;
use crate::command::{Failure, Kind, args};
use crate::defaults::GROUP_PAUSE;
use crate::pool::family;
use crate::tools::at;

/// Maximum length of a message from or to the guard process. A message is one line with only a word and a number.
pub(super) const MAX_GUARD_LINE: u64 = 256;
/// Name of the hidden subcommand that runs the guard.
pub(super) const GUARD: &str = "guard";
/// Name of a hidden subcommand that replaces itself with the user's command (`exec`). The guard process starts this subcommand.
pub(super) const LAUNCH: &str = "launch";

/// Run a command, and end it when its node stops being the leader.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct GuardOptions {
    /// Time between SIGTERM and SIGKILL
    #[arg(long, value_parser = args::duration_or_zero)]
    kill_after: Duration,
    /// Mark in the environment of every process that the command starts
    #[arg(long)]
    mark: String,
    /// The command
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Run a command that ends when the guard ends.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct LaunchOptions {
    /// Process ID of the guard
    #[arg(long)]
    parent: i32,
    /// The command
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Returns a command that runs subcommand `name` of this executable, even if its file has been replaced or deleted.
pub(super) fn this_program(name: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(NAME).arg(name);
    command
}

/// Main function of the guard process. Returns when the user's command has exited and the parent node has disconnected.
pub(super) async fn run(options: GuardOptions) -> Result<(), Failure> {
    let local = |what: &str, error: &dyn std::fmt::Display| Failure::local(format!("the guard cannot {what}: {error}"));
    set_child_subreaper(Some(getpid())).map_err(|error| local("adopt orphaned processes", &error))?;
    // Ignore stop signals, which a service manager may send to all processes. The parent process gets them too, and controls the shutdown.
    for kind in [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()] {
        drop(signal(kind).map_err(|error| local("handle signals", &error))?); // the handler stays installed
    }
    let children = signal(SignalKind::child()).map_err(|error| local("handle signals", &error))?;
    let (read, write) = elector_socket().map_err(|error| local("connect to its node", &error))?.into_split();
    let mut guard = Guard {
        lines: BufReader::new(read),
        line: Vec::new(),
        elector: Some(write),
        kill_after: options.kill_after,
        lease_end: Moment::now(),
        family: Family { mark: options.mark.clone(), group: None, roots: vec![getpid()], excluded: None },
    };
    // Wait until the parent sends a leader lease that is still valid. The first one may have expired while this process was starting.
    while guard.lease_end <= Moment::now() {
        match tokio::time::timeout(GUARD_TIMEOUT, guard.next()).await {
            Ok(Some(LeaseEnd(until))) => guard.lease_end = until,
            Ok(None) => return Ok(()), // the command has not been started
            Err(_) => {
                guard.send(GuardMessage::LeaseExpired).await;
                return Ok(());
            }
        }
    }
    guard.send(GuardMessage::LeaseAck(guard.lease_end)).await;
    let (child, launcher) = match start(&options) {
        Ok(started) => started,
        Err(error) => {
            guard.send(GuardMessage::SpawnFailed(error.raw_os_error().unwrap_or_default())).await;
            return Ok(());
        }
    };
    guard.watch(&child, launcher, children).await;
    Ok(())
}

/// Returns this process's stdin, which is a socket to the parent `bully-elect` process.
fn elector_socket() -> io::Result<UnixStream> {
    let stream = net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    stream.set_nonblocking(true)?;
    UnixStream::from_std(stream)
}

/// Starts `bully-elect launch`, which executes the command. Returns the child and a pipe. The pipe delivers an error number if `exec`
/// fails, and closes if `exec` succeeds.
fn start(options: &GuardOptions) -> io::Result<(Child, Receiver)> {
    let (launcher, its_end) = io::pipe()?;
    let launcher = Receiver::from_owned_fd(launcher.into())?;
    let mut command = this_program(LAUNCH);
    command.arg("--parent").arg(getpid().as_raw_pid().to_string()).arg("--").args(&options.command);
    command.env(family::MARKS, family::marks_with(&options.mark));
    Ok((command.process_group(0).stdin(its_end).spawn()?, launcher))
}

struct Guard {
    lines: BufReader<OwnedReadHalf>,
    /// Bytes of the next line that have arrived so far.
    line: Vec<u8>,
    /// Socket to the parent `bully-elect` process, or `None` after the parent has disconnected.
    elector: Option<OwnedWriteHalf>,
    kill_after: Duration,
    lease_end: Moment,
    family: Family,
}

impl Guard {
    /// Reads the next message from the parent node. Returns `None` after a disconnect or an invalid line. Cancel safe.
    async fn next(&mut self) -> Option<LeaseEnd> {
        let limit = MAX_GUARD_LINE as usize;
        while !self.line.ends_with(b"\n") {
            match self.lines.read_until(b'\n', &mut self.line).await {
                Ok(1..) if self.line.len() <= limit => {}
                Ok(_) | Err(_) => return None,
            }
        }
        let line = std::mem::take(&mut self.line);
        std::str::from_utf8(&line).ok()?.trim_end().parse().ok()
    }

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
    async fn watch(&mut self, child: &Child, launcher: Receiver, mut children: tokio::signal::unix::Signal) {
        let command = Pid::from_child(child);
        self.family.group = Some(command);
        let mut launched = pin!(exec_error(launcher));
        let (mut is_launched, mut has_exited, mut is_over) = (false, false, false);
        loop {
            if is_launched
                && !has_exited
                && let Some(exit) = reap_all_but(command)
            {
                has_exited = true;
                self.send(GuardMessage::Exited(exit)).await;
            }
            let deadline = self.lease_end.instant().filter(|_| !is_over);
            let kill_at = tokio::select! {
                biased;
                failure = &mut launched, if !is_launched => {
                    is_launched = true;
                    has_exited = failure.is_some(); // if `exec` failed, the command never ran, so do not report an exit
                    self.send(failure.map_or(GuardMessage::Started(command.as_raw_pid()), GuardMessage::ExecFailed)).await;
                    continue;
                }
                () = at(deadline) => {
                    self.send(GuardMessage::LeaseExpired).await;
                    self.lease_end + self.kill_after
                }
                until = self.next() => match until {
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
            self.family.terminate(kill_at.instant().unwrap_or_else(Instant::now)).await;
            is_over = true;
            if self.elector.is_none() {
                return;
            }
        }
    }
}

/// Returns the OS error number if the child process failed to `exec` the command.
async fn exec_error(mut launcher: Receiver) -> Option<i32> {
    let mut error = [0; size_of::<i32>()];
    launcher.read_exact(&mut error).await.ok().map(|_| i32::from_ne_bytes(error))
}

/// Reaps exited children except the command, and returns the command's exit status if it has exited. The command stays a zombie, so that
/// the kernel does not reuse the ID of its process group.
fn reap_all_but(command: Pid) -> Option<CommandExit> {
    let command = unistd::Pid::from_raw(command.as_raw_pid());
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    loop {
        match waitid(Id::All, flags) {
            Ok(WaitStatus::Exited(pid, code)) if pid == command => return Some(CommandExit::Code(code)),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == command => {
                return Some(CommandExit::Signal(signal as i32));
            }
            Ok(WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, ..)) => {
                if waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG).is_err() {
                    return None;
                }
            }
            Ok(_) | Err(_) => return None,
        }
    }
}

/// Replaces this process with the user's command, and arranges that it gets SIGTERM if the guard dies. Returns only on failure.
pub(super) fn launch(options: &LaunchOptions) -> Failure {
    let (program, arguments) = options.command.split_first().expect("there is a command");
    if let Err(error) = set_parent_process_death_signal(Some(Signal::TERM)) {
        return Failure::local(format!("cannot set the signal that ends the command with its guard: {error}"));
    }
    if getppid().map(Pid::as_raw_pid) != Some(options.parent) {
        return Failure::new(Kind::Interrupted { signal: 15 }, ""); // the guard has already exited
    }
    // Stdin is a pipe for reporting an `exec` error to the parent. Duplicate it, because the command's stdin is set to `/dev/null`. A
    // successful `exec` closes the duplicate.
    let copied = io::stdin().as_fd().try_clone_to_owned();
    let error = Command::new(program).args(arguments).stdin(Stdio::null()).exec();
    let number = error.raw_os_error().unwrap_or(Errno::IO.raw_os_error());
    let reported = copied.and_then(|guard| File::from(guard).write_all(&number.to_ne_bytes()));
    match reported {
        Ok(()) => Failure::new(Kind::Command { code: 126 }, ""), // the `bully-elect` node logs the error
        Err(_) => cannot_run(program, &error),
    }
}

/// Checks that `program` exists and is executable. Like `exec`, searches `PATH` unless the name contains a slash.
///
/// # Errors
/// Fails if the program cannot be run. The failure has the exit code that a shell would use.
pub(super) fn check_program(program: &OsStr) -> Result<(), Failure> {
    let found = |path: &Path| {
        let is_file = std::fs::metadata(path)?.is_file();
        access(path, Access::EXEC_OK)?;
        if is_file { Ok(()) } else { Err(io::Error::from(io::ErrorKind::PermissionDenied)) }
    };
    let result = if program.as_encoded_bytes().contains(&b'/') {
        found(Path::new(program))
    } else {
        let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
        let none = || Err(io::ErrorKind::NotFound.into());
        let mut all = std::env::split_paths(&path).map(|dir| found(&dir.join(program)));
        all.find(Result::is_ok).unwrap_or_else(none)
    };
    result.map_err(|error| cannot_run(program, &error))
}

fn cannot_run(program: &OsStr, error: &io::Error) -> Failure {
    let (code, why) = describe_exec_error(program, error);
    Failure::new(Kind::Command { code }, why)
}

/// Returns the shell's exit code and an error message for a program that cannot be run.
pub(super) fn describe_exec_error(program: &OsStr, error: &io::Error) -> (u8, String) {
    let (code, why) = match error.kind() {
        // The kernel also returns `NotFound` for a script whose interpreter is missing.
        io::ErrorKind::NotFound if Path::new(program).exists() => (
            126,
            "the file exists, but the interpreter in its #! line does not (or, for a binary, its loader)".to_owned(),
        ),
        io::ErrorKind::NotFound => (127, "command not found".to_owned()),
        io::ErrorKind::PermissionDenied => {
            (126, "it is not executable, or you have no access to its directory".to_owned())
        }
        _ => (126, error.to_string()),
    };
    (code, format!("cannot run {}: {why}", program.display()))
}
