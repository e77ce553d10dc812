//! Results on stdout: text for people, JSON lines for programs. Every line is flushed.

use std::io::{self, ErrorKind, StdoutLock, Write};
use std::process::ExitCode;

use serde::Serialize;

use super::stdio;
use super::{Failure, Kind, escape};

/// So many bytes of results are printed at a time, where there are many.
const TOGETHER: usize = 64 << 10;

/// Prints results.
#[derive(Clone, Debug)]
pub struct Output {
    json: bool,
    stream: Stream,
}

/// Where results go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// To whoever reads results.
    Stdout,
    /// To people, where stdout is somebody else's.
    Stderr,
    /// To nobody.
    Nowhere,
}

impl Output {
    /// JSON lines, or text.
    pub const fn new(json: bool) -> Self {
        Self { json, stream: Stream::Stdout }
    }

    /// The same for a tool that gives its stdout to a command: people read on stderr, unless they want to read nothing there, and
    /// programs, which asked for events, on stdout.
    #[must_use]
    pub const fn beside(&self, quiet: bool) -> Self {
        let stream = match (self.json, quiet) {
            (true, _) => Stream::Stdout,
            (false, true) => Stream::Nowhere,
            (false, false) => Stream::Stderr,
        };
        Self { json: self.json, stream }
    }

    /// Where its lines go.
    pub const fn stream(&self) -> Stream {
        self.stream
    }

    /// Whether it prints JSON lines.
    pub const fn is_json(&self) -> bool {
        self.json
    }

    /// Prints one result in the form that was asked for.
    ///
    /// # Errors
    /// When stdout is closed or cannot be written.
    pub fn result(&self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.json {
            self.line(&serde_json::to_string(json).expect("results have string keys"))
        } else {
            self.line(&text())
        }
    }

    /// Prints many results that are there already, many lines at a time.
    ///
    /// # Errors
    /// When stdout is closed or cannot be written.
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
            if lines.len() >= TOGETHER {
                self.bytes(lines.as_bytes())?;
                lines.clear();
            }
        }
        self.bytes(lines.as_bytes())
    }

    /// Prints a line as it is.
    ///
    /// # Errors
    /// When stdout is closed or cannot be written.
    pub fn line(&self, line: &str) -> Result<(), Failure> {
        match self.stream {
            Stream::Stdout => self.bytes(format!("{line}\n").as_bytes()),
            Stream::Stderr => {
                let _ = stdio::stderr().write_all(format!("{line}\n").as_bytes()); // there is nobody to tell
                Ok(())
            }
            Stream::Nowhere => Ok(()),
        }
    }

    /// Prints bytes as they are.
    ///
    /// # Errors
    /// When stdout is closed or cannot be written.
    pub fn bytes(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.write_with(|stdout| stdout.write_all(bytes))
    }

    /// Prints what `write` writes, in one piece, as it is.
    ///
    /// # Errors
    /// When stdout is closed or cannot be written.
    pub fn write_with(
        &self,
        write: impl FnOnce(&mut stdio::Blocking<StdoutLock<'_>>) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let mut stdout = stdio::stdout();
        let written = write(&mut stdout).and_then(|()| stdout.flush());
        written.map_err(|error| match error.kind() {
            ErrorKind::BrokenPipe => Failure::new(Kind::ClosedPipe, ""),
            _ => Failure::local(format!("cannot write to stdout: {error}")),
        })
    }

    /// The same with a stdout that does not wait.
    ///
    /// # Errors
    /// When stdout is closed or cannot be written, or is non-blocking and full.
    #[deprecated = "use `write_with`, which also waits for a non-blocking stdout"]
    pub fn raw(&self, write: impl FnOnce(&mut StdoutLock<'_>) -> io::Result<()>) -> Result<(), Failure> {
        self.write_with(|stdout| write(&mut stdout.0))
    }

    /// Says on stderr, and to programs on stdout, what `tool` failed in; gives the exit code.
    pub(super) fn failure(&self, tool: &str, Failure { kind, message }: &Failure) -> ExitCode {
        if *kind != Kind::ClosedPipe && !message.is_empty() {
            // With stderr closed there is nobody to tell.
            let _ = writeln!(stdio::stderr(), "{tool}: {}", escape::harmless(message));
            self.error(*kind, message);
        }
        ExitCode::from(kind.code())
    }

    /// Tells programs about a failure.
    pub(super) fn error(&self, kind: Kind, message: &str) {
        if self.json {
            let event = serde_json::json!({ "event": "error", "kind": kind.as_str(), "message": message });
            let _ = self.line(&event.to_string()); // the failure itself is what counts
        }
    }
}
