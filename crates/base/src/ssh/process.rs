//! Runs an ssh process with pipes for stdin, stdout and stderr.

use std::io;
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::files;
use crate::line_reader::{Line, LineReader};

/// Shell script that starts ssh with SIGHUP, SIGINT, SIGQUIT, SIGTERM and SIGTSTP ignored.
///
/// ssh shares the tool's process group so that it can prompt for a password. It must survive signals to that group, because the tool still
/// needs the connection for its orderly stop.
const START: &str = r#"trap '' HUP INT QUIT TERM TSTP; exec ssh "$@""#;
/// Maximum wait for ssh to exit after its input or output was closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of bytes that are kept from the end of stderr, where ssh reports its error.
const STDERR_TAIL_BYTES: usize = 1024;
const MAX_STDERR_LINE: usize = 64 << 10;
/// Maximum wait for the end of stderr, which a background ssh process (`ControlPersist`) can keep open.
const STDERR_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum length of a line in bytes. Enough for the longest command line that Linux allows (6 MiB), encoded as Base64.
pub const MAX_LINE: usize = 16 << 20;

/// Receives each line of stderr.
pub type OnStderr = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Debug)]
pub struct Ssh {
    pub input: pipe::Sender,
    pub output: Output,
    process: Process,
}

/// The stdout of ssh.
#[derive(Debug)]
pub struct Output(pub BufReader<pipe::Receiver>);

/// The reason why no line could be read from ssh.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the connection was closed")]
    Closed,
    #[error("no answer for {0} s")]
    Timeout(u64),
    #[error("it sent unexpected data")]
    Invalid,
}

#[derive(Debug)]
pub struct Exit {
    /// The exit code of the remote command, or 255 for an error of ssh.
    pub code: Option<i32>,
    /// The last two lines of stderr, joined into one line.
    pub message: Option<String>,
    /// True if a server closed the connection without giving a reason.
    pub is_dropped: bool,
    /// True if ssh has rejected the server, or the server the user.
    pub is_refused: bool,
}

/// The child process.
#[derive(Debug)]
struct Process {
    child: Child,
    is_killed_on_drop: bool,
    stderr: Arc<Mutex<Vec<u8>>>,
    stderr_reader: JoinHandle<()>,
}

impl Ssh {
    /// Starts ssh, which is killed when the value is dropped.
    pub(super) fn start(arguments: &[&str], on_stderr: Option<OnStderr>) -> io::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", START, "ssh"]).args(arguments);
        let mut ssh = Self::local(command, on_stderr)?;
        ssh.process.is_killed_on_drop = true;
        Ok(ssh)
    }

    /// Starts an agent on this machine, without ssh. Like a remote agent, it is never killed, but must exit at the end of its input.
    pub fn local(mut command: Command, on_stderr: Option<OnStderr>) -> io::Result<Self> {
        let (input, output, errors) = files::opening(|| {
            let (stdin, input) = io::pipe()?;
            let (output, stdout) = io::pipe()?;
            let (errors, stderr) = io::pipe()?;
            command.stdin(stdin).stdout(stdout).stderr(stderr);
            let receiver = |end: io::PipeReader| pipe::Receiver::from_owned_fd(files::keep(end.into()));
            io::Result::Ok((
                pipe::Sender::from_owned_fd(files::keep(input.into()))?,
                receiver(output)?,
                receiver(errors)?,
            ))
        })?;
        let child = files::starting(|| command.spawn())?;
        let stderr = Arc::default();
        let stderr_reader = tokio::spawn(collect_stderr_tail(errors, Arc::clone(&stderr), on_stderr));
        let output = Output(BufReader::with_capacity(64 << 10, output));
        Ok(Self { input, output, process: Process { child, is_killed_on_drop: false, stderr, stderr_reader } })
    }

    pub(super) fn id(&self) -> u32 {
        self.process.child.id()
    }

    /// Closes stdin, and waits briefly for ssh to exit.
    pub async fn close(self) -> Exit {
        let Self { input, output: _output, process } = self;
        drop(input);
        process.exit(EXIT_TIMEOUT).await
    }

    /// Closes stdin, and waits for the remote command to exit. Discards its output, and times out after `seconds` without any.
    pub async fn finish(self, seconds: u64) -> Exit {
        let Self { input, mut output, mut process } = self;
        drop(input);
        let limit = loop {
            match output.line(seconds).await {
                Ok(_) | Err(ReadError::Invalid) => {}
                Err(ReadError::Closed) => break Duration::from_secs(seconds).max(EXIT_TIMEOUT),
                Err(ReadError::Timeout(_)) => break EXIT_TIMEOUT,
            }
        };
        process.wait_for_stderr().await;
        process.exit(limit).await
    }
}

impl Output {
    /// Reads a line. Times out after `max_missed` seconds without data. A suspension of this process (Ctrl-Z) counts as one second,
    /// however long it lasts.
    pub async fn line(&mut self, max_missed: u64) -> Result<Vec<u8>, ReadError> {
        let mut line = Vec::new();
        let mut missed = 0;
        while !line.ends_with(b"\n") {
            let data = match timeout(Duration::from_secs(1), self.0.fill_buf()).await {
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
    async fn wait_for_stderr(&mut self) {
        if !self.stderr_reader.is_finished() {
            let _ = timeout(STDERR_TIMEOUT, &mut self.stderr_reader).await;
        }
    }

    async fn exit(mut self, limit: Duration) -> Exit {
        let began = Instant::now();
        let code = loop {
            match self.child.try_wait() {
                Ok(None) if began.elapsed() < limit => sleep(Duration::from_millis(2)).await,
                status => break status.ok().flatten().and_then(|status| status.code()),
            }
        };
        if code != Some(0) {
            self.wait_for_stderr().await;
        }
        let stderr = String::from_utf8_lossy(&self.stderr.lock()).into_owned();
        let mut lines: Vec<_> = stderr
            .lines()
            .map(|line| line.trim().trim_end_matches('.'))
            .filter(|line| !line.is_empty() && !line.starts_with("Warning: Permanently added"))
            .collect();
        // ssh has one exit code for all its errors, so only the text can tell. A refused login must not be repeated, because servers
        // ban such clients.
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| stderr.contains(phrase));
        let is_refused = mentions(&["Permission denied", "verification failed", "authentication failures"]);
        let is_dropped = mentions(&["_exchange_identification", "Connection closed by", "Connection reset by"])
            && !is_refused
            && !mentions(&["forwarding failed", "ssh: ", "Received disconnect"]);
        // The refusal of a jump host is followed by lines about the closed connection.
        lines.truncate(
            lines.iter().rposition(|line| line.contains("Permission denied (")).map_or(usize::MAX, |at| at + 1),
        );
        Exit {
            code,
            is_dropped,
            is_refused,
            message: Some(lines[lines.len().saturating_sub(2)..].join("; ")).filter(|message| !message.is_empty()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.stderr_reader.abort();
        if self.is_killed_on_drop {
            let _ = self.child.kill().and_then(|()| self.child.wait()); // fails if ssh has already exited
        }
    }
}

async fn collect_stderr_tail(stderr: pipe::Receiver, end: Arc<Mutex<Vec<u8>>>, on_line: Option<OnStderr>) {
    let mut lines = LineReader::new(BufReader::new(stderr), MAX_STDERR_LINE);
    while let Ok(Some(Line::Whole(line) | Line::Unterminated(line) | Line::TooLong(line))) = lines.next_line().await {
        tracing::debug!("ssh: {}", line.trim_ascii().escape_ascii());
        if let Some(on_line) = &on_line {
            on_line(String::from_utf8_lossy(&line).trim_end());
        }
        let mut end = end.lock();
        end.extend(line.into_iter().chain(*b"\n"));
        let excess = end.len().saturating_sub(STDERR_TAIL_BYTES);
        end.drain(..excess);
    }
}
