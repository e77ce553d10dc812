//! One run of a shell command that tests whether a service works.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use netbelt_os::process::peek_exit;
use netbelt_pool::exit::ExitWatch;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, waitpgid};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

use super::protocol::CommandExit;

/// The number of bytes that are kept of the end of a check's stderr.
const KEPT_OUTPUT: usize = 200;
/// The usual capacity of a pipe.
const PIPE_BYTES: usize = 64 << 10;

/// A running check. Dropping it kills its process group.
pub(crate) struct Check {
    group: Group,
    exit: ExitWatch,
    stderr: pipe::Receiver,
}

/// The process group of a child that has not been reaped.
struct Group(Pid);

impl Drop for Group {
    fn drop(&mut self) {
        let group = self.0;
        let _ = kill_process_group(group, Signal::KILL); // macOS rejects a group of zombies
        // This process adopts the orphans of the check. One that waits for a dead disk may never exit, so a thread reaps them.
        let reap = move || while matches!(waitpgid(group, WaitOptions::empty()), Ok(_) | Err(Errno::INTR)) {};
        if let Err(error) = std::thread::Builder::new().spawn(reap) {
            tracing::debug!("the check stays a zombie until the command ends: {error}");
        }
    }
}

impl Check {
    pub(crate) fn start(script: &OsStr, variables: impl Iterator<Item = (&'static str, OsString)>) -> io::Result<Self> {
        let (stderr, its_end) = io::pipe()?;
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(script).envs(variables).process_group(0);
        let child = shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(its_end).spawn()?;
        let group = Group(Pid::from_child(&child));
        Ok(Self { exit: ExitWatch::new(group.0)?, stderr: pipe::Receiver::from_owned_fd(stderr.into())?, group })
    }

    /// Waits for the check to exit with 0 within `limit`. Otherwise returns the reason, with the last line of its stderr.
    pub(crate) async fn passes(mut self, limit: Duration) -> Result<(), String> {
        let mut output = Vec::new();
        let exited = tokio::time::timeout(limit, self.read_until_exit(&mut output)).await;
        let reason = match peek_exit(self.group.0) {
            Ok(Some(CommandExit::Code(0))) => return Ok(()),
            Ok(Some(CommandExit::Code(code))) => format!("exit code {code}"),
            Ok(Some(CommandExit::Signal(signal))) => format!("signal {signal}"),
            Err(error) if exited.is_ok() => format!("unknown exit code: {error}"),
            Ok(None) | Err(_) => return Err(format!("timed out after {}", humantime::format_duration(limit))),
        };
        let output = String::from_utf8_lossy(&output);
        let last_line = output.trim().rsplit(['\n', '\r']).next().unwrap_or_default().replace(char::is_control, " ");
        Err(if last_line.is_empty() { reason } else { format!("{reason}: {last_line}") })
    }

    async fn read_until_exit(&mut self, output: &mut Vec<u8>) {
        let mut buffer = vec![0; PIPE_BYTES];
        let mut keep = |bytes: &[u8]| {
            output.extend(bytes);
            output.drain(..output.len().saturating_sub(KEPT_OUTPUT));
        };
        loop {
            tokio::select! {
                biased;
                Ok(length @ 1..) = self.stderr.read(&mut buffer) => keep(&buffer[..length]),
                () = self.exit.exited() => break,
            }
        }
        // The runtime can report the exit before the output.
        let length = rustix::io::read(&self.stderr, &mut buffer[..]).unwrap_or_default();
        keep(&buffer[..length]);
    }
}
