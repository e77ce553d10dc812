//! Formats the output and status messages of jobs as text.

use std::io::{self, Read, Seek, Write};
use std::time::Duration;

use crate::pool::capture::{Capture, Spilled};
use crate::pool::quote;

use super::ending::Status;
use super::job::Finished;

#[derive(Clone, Copy, Debug)]
pub(super) struct TextFormat {
    /// Prefixes each line with the job's input and a tab.
    pub(super) tag: bool,
    /// Adds a newline to an unterminated last line.
    pub(super) finish_lines: bool,
}

impl TextFormat {
    /// Writes a chunk of a job's output.
    pub(super) fn write(self, job: &[u8], text: &[u8], to: &mut impl Write) -> io::Result<()> {
        LineWriter { form: self, job, at_start: true, to }.write(text)
    }

    /// Writes the whole captured stream.
    pub(super) fn copy(self, job: &[u8], capture: &Capture, to: &mut impl Write) -> io::Result<()> {
        let mut lines = LineWriter { form: self, job, at_start: true, to };
        match capture.file().map(Spilled::as_file) {
            None => lines.write(capture.head())?,
            Some(mut file) => {
                file.rewind()?;
                let mut chunk = vec![0; 64 << 10];
                while let length @ 1.. = file.read(&mut chunk)? {
                    lines.write(&chunk[..length])?;
                }
            }
        }
        lines.end()
    }
}

/// Writes a job's stdout or stderr. Can prefix each line with a tag for the job, and can add a missing final newline.
struct LineWriter<'a, W> {
    form: TextFormat,
    job: &'a [u8],
    at_start: bool,
    to: &'a mut W,
}

impl<W: Write> LineWriter<'_, W> {
    fn write(&mut self, text: &[u8]) -> io::Result<()> {
        if text.is_empty() {
            return Ok(());
        }
        if !self.form.tag {
            self.at_start = text.ends_with(b"\n");
            return self.to.write_all(text);
        }
        let mut tagged = Vec::with_capacity(text.len() * 2);
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            if self.at_start {
                tagged.extend_from_slice(self.job);
                tagged.push(b'\t');
            }
            tagged.extend_from_slice(line);
            self.at_start = line.ends_with(b"\n");
        }
        self.to.write_all(&tagged)
    }

    fn end(self) -> io::Result<()> {
        if self.at_start || !self.form.finish_lines { Ok(()) } else { self.to.write_all(b"\n") }
    }
}

/// Returns the messages to print about a finished job. They report that the job did not succeed, or that it left processes running.
pub(super) fn describe(job: &Finished, timeout: Option<Duration>, won: bool) -> Vec<String> {
    let mut all = Vec::new();
    let attempts = match job.attempts {
        0 | 1 => String::new(),
        many => format!(" ({many} attempts)"),
    };
    let what = match (job.ending.status, &job.ending.error, job.ending.signal) {
        (Status::Ok, ..) => None,
        (Status::Cancelled, None, _) if won => None, // with `--first`, jobs are cancelled as soon as one succeeds
        (_, Some(error), _) => Some(error.to_string()),
        (Status::Timeout, ..) => {
            Some(format!("timed out after {}", humantime::format_duration(timeout.unwrap_or_default())))
        }
        (Status::Lost, ..) => Some("lost with its connection; it may have run".to_owned()),
        (Status::Cancelled, ..) => Some("cancelled".to_owned()),
        (Status::Failed, _, Some(signal)) => Some(format!("ended by signal {signal}")),
        (Status::Failed, ..) => Some(format!("exit code {}", job.ending.exit.unwrap_or_default())),
    };
    all.extend(what.map(|what| what + &attempts));
    if job.ending.left_behind {
        all.push("it left processes behind, and their output is lost from now on (redirect it to a file)".to_owned());
    }
    all
}

/// Quotes a job's input for a message, and truncates it to 60 characters.
pub(super) fn shorten(input: &[u8]) -> String {
    let quoted = quote::quote(&input[..input.len().min(100)]);
    match quoted.char_indices().nth(60) {
        Some((end, _)) => format!("{}..", &quoted[..end]),
        None => quoted.into_owned(),
    }
}
