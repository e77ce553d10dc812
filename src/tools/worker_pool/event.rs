//! Formats the result of a job as JSON.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Serialize;

use crate::pool::capture::{Capture, Spilled};

use super::ending::Status;
use super::job::Finished;

/// The `job` event of `--json`.
#[derive(Serialize)]
pub(super) struct JobEvent {
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<String>,
    job: u64,
    worker: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    inputs: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    inputs_base64: Option<Vec<String>>,
    status: Status,
    exit: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signal: Option<i32>,
    attempts: u32,
    ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdout_base64: Option<String>,
    #[serde(skip_serializing_if = "is_false")]
    stdout_truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdout_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdout_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stderr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stderr_base64: Option<String>,
    #[serde(skip_serializing_if = "is_false")]
    stderr_truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    stderr_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stderr_file: Option<String>,
    #[serde(skip_serializing_if = "is_false")]
    left_behind: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl JobEvent {
    /// Creates the event for `job`. If `has_multiple_values` is true, the event also lists each input value separately. If the job's output
    /// is long, the event holds the path of a temporary file instead of the output. The caller must not delete that file.
    pub(super) fn new(job: &Finished, printed: Option<&(Capture, Capture)>, has_multiple_values: bool) -> Self {
        let (stdout, stderr) = printed.map_or((None, None), |(stdout, stderr)| (Some(stdout), Some(stderr)));
        let (stdout, stderr) = (Stream::new(stdout), Stream::new(stderr));
        let input = job.input();
        let (input, input_base64) = text_or_base64(&input, false);
        let input = input.map(Cow::into_owned);
        let (inputs, inputs_base64) = if has_multiple_values { all_text_or_base64(&job.values) } else { (None, None) };
        Self {
            event: "job",
            run: job.run.clone(),
            job: job.number,
            worker: job.worker,
            host: job.host.as_deref().map(str::to_owned),
            input,
            input_base64,
            inputs,
            inputs_base64,
            status: job.ending.status,
            exit: job.ending.exit,
            signal: job.ending.signal,
            attempts: job.attempts,
            ms: job.took.as_millis() as u64,
            stdout: stdout.text,
            stdout_base64: stdout.base64,
            stdout_truncated: stdout.truncated,
            stdout_bytes: stdout.bytes,
            stdout_file: stdout.file,
            stderr: stderr.text,
            stderr_base64: stderr.base64,
            stderr_truncated: stderr.truncated,
            stderr_bytes: stderr.bytes,
            stderr_file: stderr.file,
            left_behind: job.ending.left_behind,
            error: job.ending.error.as_ref().map(ToString::to_string),
        }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
const fn is_false(flag: &bool) -> bool {
    !*flag
}

/// The JSON fields for a job's stdout or stderr.
#[derive(Default)]
struct Stream {
    text: Option<String>,
    base64: Option<String>,
    truncated: bool,
    bytes: Option<u64>,
    file: Option<String>,
}

impl Stream {
    fn new(capture: Option<&Capture>) -> Self {
        let Some(capture) = capture else { return Self { text: Some(String::new()), ..Self::default() } };
        let truncated = capture.file().is_some();
        let (text, base64) = text_or_base64(capture.head(), truncated);
        let (text, bytes) = (text.map(Cow::into_owned), truncated.then_some(capture.bytes()));
        let file = match capture.file() {
            Some(Spilled::Named(file)) => Some(file.path().display().to_string()),
            Some(Spilled::Unnamed(_)) | None => None,
        };
        Self { text, base64, truncated, bytes, file }
    }
}

/// Encodes all values as text if they are all UTF-8, and otherwise all as Base64.
fn all_text_or_base64(values: &[Vec<u8>]) -> (Option<Vec<String>>, Option<Vec<String>>) {
    let text = values.iter().map(|value| std::str::from_utf8(value).map(str::to_owned));
    match text.collect() {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(values.iter().map(|value| BASE64.encode(value)).collect())),
    }
}

/// Encodes `bytes` as text if they are UTF-8, otherwise as Base64. If `is_truncated`, an incomplete last character is dropped.
fn text_or_base64(bytes: &[u8], is_truncated: bool) -> (Option<Cow<'_, str>>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.into()), None),
        Err(error) if is_truncated && error.error_len().is_none() => {
            (Some(String::from_utf8_lossy(&bytes[..error.valid_up_to()])), None)
        }
        Err(_) => (None, Some(BASE64.encode(bytes))),
    }
}
