//! Runs an ssh process with pipes for stdin, stdout and stderr.

use std::io;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::messages::{HEARTBEAT, MAX_LINE};
use crate::files;

/// Shell script that starts ssh with SIGHUP, SIGINT, SIGQUIT, SIGTERM and SIGTSTP ignored.
///
/// ssh shares the pool's process group so that it can prompt for a password. It must survive signals to that group, because the pool still
/// needs the results of the running jobs.
const START: &str = r#"trap '' HUP INT QUIT TERM TSTP; exec ssh "$@""#;
/// Maximum wait for ssh to exit after its input or output was closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of bytes that are kept from the end of stderr, where ssh reports its error.
const STDERR_TAIL_BYTES: usize = 1024;

#[derive(Debug)]
pub(super) struct Ssh {
    pub(super) input: pipe::Sender,
    pub(super) output: Output,
    process: Process,
}

/// The stdout of ssh.
#[derive(Debug)]
pub(super) struct Output(BufReader<pipe::Receiver>);

/// The reason why no line could be read from ssh.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("the connection was closed")]
    Closed,
    #[error("no answer for {0} s")]
    Timeout(u64),
    #[error("it sent data that is not from worker-pool")]
    Invalid,
}

#[derive(Debug)]
pub(super) struct Exit {
    /// The exit code of the remote command, or 255 for an error of ssh.
    pub(super) code: Option<i32>,
    /// The last two lines of stderr, joined into one line.
    pub(super) message: Option<String>,
    /// True if a server closed the connection without giving a reason.
    pub(super) is_dropped: bool,
}

/// The ssh child process, which is killed when this value is dropped.
#[derive(Debug)]
struct Process {
    child: Child,
    stderr: Arc<Mutex<Vec<u8>>>,
    stderr_reader: JoinHandle<()>,
}

impl Ssh {
    pub(super) fn start(arguments: &[&str]) -> io::Result<Self> {
        let mut command = Command::new("sh");
        let (input, output, errors) = files::opening(|| {
            let ((stdin, input), (output, stdout), (errors, stderr)) = (io::pipe()?, io::pipe()?, io::pipe()?);
            command.args(["-c", START, "ssh"]).args(arguments).stdin(stdin).stdout(stdout).stderr(stderr);
            let receiver = |end: io::PipeReader| pipe::Receiver::from_owned_fd(files::keep(end.into()));
            io::Result::Ok((
                pipe::Sender::from_owned_fd(files::keep(input.into()))?,
                receiver(output)?,
                receiver(errors)?,
            ))
        })?;
        let child = files::starting(|| command.spawn())?;
        let stderr = Arc::default();
        let stderr_reader = tokio::spawn(collect_stderr_tail(errors, Arc::clone(&stderr)));
        let output = Output(BufReader::with_capacity(64 << 10, output));
        Ok(Self { input, output, process: Process { child, stderr, stderr_reader } })
    }

    /// Closes stdin, and waits briefly for ssh to exit.
    pub(super) async fn close(self) -> Exit {
        let Self { input, output: _output, process } = self;
        drop(input);
        process.exit().await
    }

    /// Closes stdin, and waits for the remote command to exit. Times out after `max_missed` heartbeat intervals without output.
    pub(super) async fn finish(self, max_missed: u64) -> Exit {
        let Self { input, mut output, process } = self;
        drop(input);
        while output.line(max_missed).await.is_ok() {}
        process.exit().await
    }
}

impl Output {
    /// Reads a line. Times out after `max_missed` heartbeat intervals without data. A suspension of this process (Ctrl-Z) counts as one
    /// interval, however long it lasts.
    pub(super) async fn line(&mut self, max_missed: u64) -> Result<Vec<u8>, ReadError> {
        let (mut line, mut missed) = (Vec::new(), 0);
        while !line.ends_with(b"\n") {
            let data = match timeout(HEARTBEAT, self.0.fill_buf()).await {
                Ok(Ok([]) | Err(_)) => return Err(ReadError::Closed),
                Ok(Ok(_)) if line.len() > MAX_LINE => return Err(ReadError::Invalid),
                Ok(Ok(data)) => data,
                Err(_) if missed + 1 >= max_missed => return Err(ReadError::Timeout(max_missed)),
                Err(_) => {
                    missed += 1;
                    continue;
                }
            };
            let length = memchr::memchr(b'\n', data).map_or(data.len(), |newline| newline + 1);
            line.extend_from_slice(&data[..length]);
            self.0.consume(length);
            missed = 0;
        }
        Ok(line)
    }
}

impl Process {
    async fn exit(mut self) -> Exit {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        let code = loop {
            match self.child.try_wait() {
                Ok(None) if Instant::now() < deadline => sleep(Duration::from_millis(2)).await,
                status => break status.ok().flatten().and_then(|status| status.code()),
            }
        };
        if code != Some(0) {
            // Limit the wait, because a background ssh process (`ControlPersist`) can keep stderr open.
            let _ = timeout(Duration::from_millis(100), &mut self.stderr_reader).await;
        }
        let stderr = String::from_utf8_lossy(&self.stderr.lock().unwrap_or_else(PoisonError::into_inner)).into_owned();
        let lines: Vec<_> = stderr
            .lines()
            .map(|line| line.trim().trim_end_matches('.'))
            .filter(|line| !line.is_empty() && !line.starts_with("Warning: Permanently added"))
            .collect();
        // ssh has one exit code for all its errors, so only the text can tell. A refused login must not be repeated, because servers
        // ban such clients.
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| stderr.contains(phrase));
        let is_dropped = mentions(&["_exchange_identification", "Connection closed by", "Connection reset by"])
            && !mentions(&[
                "Permission denied",
                "verification failed",
                "forwarding failed",
                "ssh: ",
                "Received disconnect",
            ]);
        Exit {
            code,
            is_dropped,
            message: Some(lines[lines.len().saturating_sub(2)..].join("; ")).filter(|message| !message.is_empty()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.stderr_reader.abort();
        let _ = self.child.kill().and_then(|()| self.child.wait()); // fails if ssh has already exited
    }
}

async fn collect_stderr_tail(mut stderr: pipe::Receiver, end: Arc<Mutex<Vec<u8>>>) {
    let mut chunk = [0; STDERR_TAIL_BYTES];
    while let Ok(length @ 1..) = stderr.read(&mut chunk).await {
        tracing::debug!("ssh: {}", chunk[..length].trim_ascii().escape_ascii());
        let mut end = end.lock().unwrap_or_else(PoisonError::into_inner);
        end.extend_from_slice(&chunk[..length]);
        let excess = end.len().saturating_sub(STDERR_TAIL_BYTES);
        end.drain(..excess);
    }
}
