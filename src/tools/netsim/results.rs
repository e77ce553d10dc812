//! Writes results and traces to stdout or to a file.

use std::fs::File;
use std::io::{self, BufWriter, Write};

use serde_json::Value;

use crate::command::{Failure, Output};
use crate::sim::jsonl;
use crate::sim::trace::Moment;

/// The value of `--trace` that selects stdout.
const STDOUT: &str = "-";

/// Prints results to stdout. Results are suppressed if the trace goes to stdout.
pub(super) struct Results<'a> {
    output: &'a Output,
    quiet: bool,
    trace: Option<&'a str>,
}

impl<'a> Results<'a> {
    /// `trace` is the path given with `--trace`.
    pub(super) const fn new(output: &'a Output, quiet: bool, trace: Option<&'a str>) -> Self {
        Self { output, quiet, trace }
    }

    pub(super) fn is_json(&self) -> bool {
        self.output.is_json()
    }

    pub(super) fn result(&self, json: &Value, text: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.trace == Some(STDOUT) { Ok(()) } else { self.output.result(json, text) }
    }

    pub(super) fn line(&self, line: &str) -> Result<(), Failure> {
        if self.trace == Some(STDOUT) { Ok(()) } else { self.output.line(line) }
    }

    /// Reports a problem that a script has revealed. With `--json`, prints `json` to stdout. Otherwise prints `text` to stderr.
    pub(super) fn finding(&self, json: &Value, text: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.is_json() { self.line(&json.to_string()) } else { self.output.beside(self.quiet).line(&text()) }
    }

    pub(super) const fn has_trace(&self) -> bool {
        self.trace.is_some()
    }

    /// Writes the simulation events in `moments` to the trace file if `--trace` is set.
    pub(super) fn trace(&self, nodes: usize, steps: bool, moments: &[Moment]) -> Result<(), Failure> {
        self.write_trace(|mut out| jsonl::write(&mut out, nodes, steps, moments))
    }

    /// Writes `lines` as a trace if `--trace` is set.
    pub(super) fn trace_lines(&self, lines: &[String]) -> Result<(), Failure> {
        self.write_trace(|out| lines.iter().try_for_each(|line| writeln!(out, "{line}")))
    }

    fn write_trace(&self, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<(), Failure> {
        let Some(path) = self.trace else { return Ok(()) };
        let write = |out: &mut dyn Write| {
            let mut out = BufWriter::new(out);
            write(&mut out)?;
            out.flush()
        };
        if path == STDOUT {
            return self.output.write_with(|stdout| write(stdout));
        }
        let written = File::create(path).and_then(|mut file| write(&mut file));
        written.map_err(|error| Failure::local(format!("cannot write the trace to {path}: {error}")))
    }
}
