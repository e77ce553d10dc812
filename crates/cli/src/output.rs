//! Prints results to stdout, as text or as JSON lines. Every line is flushed.

use std::io::{self, ErrorKind, StdoutLock, Write};
use std::process::ExitCode;

use netbelt_base::{escape, stdio};
use serde::Serialize;

use super::{Failure, Kind, journal, outlet};

/// Number of bytes that `Output::results` collects before it writes them.
pub(super) const BATCH_BYTES: usize = 64 << 10;

/// Prints results to stdout: as text, or as JSON lines with `--json`.
#[derive(Clone, Debug)]
pub struct Output {
    json: bool,
    stream: Stream,
    /// True if results are dropped once stdout is closed.
    is_past_close: bool,
}

/// Destination of the result lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    /// Text results go to stderr, so that stdout stays free for a child process.
    Stderr,
    /// The results are discarded.
    Nowhere,
}

impl Output {
    #[doc(hidden)]
    pub const fn new(json: bool) -> Self {
        Self { json, stream: Stream::Stdout, is_past_close: false }
    }

    /// Returns an `Output` that drops results once stdout is closed, so that the work ends and decides the exit code. Raw bytes still
    /// fail, because they are the work.
    #[must_use]
    #[doc(hidden)]
    pub const fn past_close(&self) -> Self {
        Self { is_past_close: true, ..*self }
    }

    /// Returns an `Output` that keeps stdout free for a child process. Text goes to stderr, or is discarded if `quiet` is true. JSON lines
    /// still go to stdout.
    #[must_use]
    #[doc(hidden)]
    pub const fn beside(&self, quiet: bool) -> Self {
        let stream = match (self.json, quiet) {
            (true, _) => Stream::Stdout,
            (false, true) => Stream::Nowhere,
            (false, false) => Stream::Stderr,
        };
        Self { stream, ..*self }
    }

    #[doc(hidden)]
    pub const fn stream(&self) -> Stream {
        self.stream
    }

    #[doc(hidden)]
    pub const fn is_json(&self) -> bool {
        self.json
    }

    /// Prints one result and a newline, as JSON or as text, and flushes it.
    ///
    /// # Errors
    /// Fails if stdout cannot be written. For a closed pipe, the failure ends the tool quietly.
    ///
    /// # Panics
    /// Panics if `json` cannot be serialised, such as a map whose keys are tuples.
    pub fn result(&self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.json {
            self.line(&serde_json::to_string(json).expect("results have string keys"))
        } else {
            self.line(&text())
        }
    }

    /// Prints a collection of results, with many lines per write.
    #[doc(hidden)]
    pub fn results<R>(
        &self,
        results: impl IntoIterator<Item = R>,
        json: impl Fn(&R) -> serde_json::Value,
        text: impl Fn(&R) -> String,
    ) -> Result<(), Failure> {
        let mut lines = String::new();
        for result in results {
            lines += &if self.json { json(&result).to_string() } else { text(&result) };
            lines.push('\n');
            if lines.len() >= BATCH_BYTES {
                self.text(&lines)?;
                lines.clear();
            }
        }
        self.text(&lines)
    }

    /// Prints `line` unchanged, followed by a newline.
    #[doc(hidden)]
    pub fn line(&self, line: &str) -> Result<(), Failure> {
        match self.stream {
            Stream::Stdout => self.text(&format!("{line}\n")),
            Stream::Stderr => {
                let _ = outlet::STDERR.write(format!("{line}\n").as_bytes()); // a failure of stderr cannot be reported
                Ok(())
            }
            Stream::Nowhere => Ok(()),
        }
    }

    fn text(&self, text: &str) -> Result<(), Failure> {
        match outlet::STDOUT.write(text.as_bytes()).map_err(stdout_failure) {
            Err(Failure { kind: Kind::ClosedPipe, .. }) if self.is_past_close => Ok(()),
            written => written,
        }
    }

    /// Writes `bytes` to stdout unchanged.
    #[doc(hidden)]
    pub fn bytes(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.write_with(|stdout| stdout.write_all(bytes))
    }

    /// Locks stdout, calls `write` with it, and flushes it.
    #[doc(hidden)]
    pub fn write_with(
        &self,
        write: impl FnOnce(&mut stdio::Blocking<StdoutLock<'_>>) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let mut stdout = stdio::stdout();
        let written = write(&mut stdout).and_then(|()| stdout.flush());
        written.map_err(stdout_failure)
    }

    /// Prints the failure to stderr, and in JSON mode also to stdout. Returns the exit code.
    pub(super) fn failure(&self, tool: &str, failure: &Failure) -> ExitCode {
        let kind = failure.kind;
        let message = &failure.to_string();
        if kind != Kind::ClosedPipe && !message.is_empty() {
            let line = format!("{tool}: {}", escape::harmless(message));
            // A failure to write to stderr cannot be reported.
            let _ = outlet::STDERR.write(format!("{}\n", journal::mark(tracing::Level::ERROR, &line)).as_bytes());
            self.error(failure);
        }
        ExitCode::from(kind.code())
    }

    /// Prints an `error` event in JSON mode, and nothing in text mode.
    pub(super) fn error(&self, failure: &Failure) {
        if self.json {
            let _ = self.line(&failure.json().to_string()); // a write error must not hide the original failure
        }
    }
}

fn stdout_failure(error: io::Error) -> Failure {
    match error.kind() {
        ErrorKind::BrokenPipe => Failure::new(Kind::ClosedPipe, ""),
        _ => Failure::of(Kind::Local, error).context("cannot write to stdout"),
    }
}
