//! Builds the `job` event that a worker stores as the result of a job.

use serde_json::{Value, json};

use super::records::{MAX_LINE_BYTES, QueuedJob};
use crate::pool::capture;
use crate::tools::worker_pool::ending::Status;
use crate::tools::worker_pool::event::JobEvent;
use crate::tools::worker_pool::job::Finished;

/// Bytes of a message that are reserved for its headers.
const HEADER_BYTES: usize = 1024;
/// Bytes of output that a result contains if the whole output is too long for a message.
pub(super) const EXCERPT_BYTES: usize = 4096;

/// What a worker stores about a job.
pub(super) struct Outcome {
    pub(super) result: Value,
    /// The description of the last attempt, unless it succeeded.
    pub(super) failure: Option<String>,
}

pub(super) fn this_host() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// Returns the event of a job that has run. If it is longer than `max_bytes`, the output stays in files on this host.
pub(super) fn of_finished(
    finished: &mut Finished,
    host: &str,
    has_columns: bool,
    max_bytes: usize,
) -> Result<Value, capture::Error> {
    let event = |finished: &Finished| {
        let mut event = json!(JobEvent::new(finished, finished.ending.output.as_ref(), has_columns));
        event["host"] = json!(host);
        event
    };
    let fits = |event: &Value| event.to_string().len() + HEADER_BYTES <= max_bytes;
    let (whole, mut has_file) = (event(finished), false);
    let is_too_long = !fits(&whole);
    for capture in finished.ending.output.iter_mut().flat_map(|(stdout, stderr)| [stdout, stderr]) {
        if capture.file().is_some() || is_too_long && capture.bytes() > EXCERPT_BYTES as u64 {
            has_file = true;
            capture.keep_in_file()?;
        }
    }
    if !has_file && !is_too_long {
        return Ok(whole);
    }
    let mut event = event(finished);
    ["stdout", "stderr"].into_iter().for_each(|stream| shorten(&mut event, stream));
    if !fits(&event)
        && let Some(fields) = event.as_object_mut()
    {
        fields.retain(|field, _| !field.starts_with("input")); // the server has a lower limit than usual
    }
    Ok(event)
}

/// Returns the event of a job that this worker does not run.
pub(super) fn of_refused(job: &QueuedJob, status: Status, attempts: u64, failure: &str) -> Value {
    let input = String::from_utf8_lossy(&job.line[..job.line.len().min(MAX_LINE_BYTES)]);
    json!({
        "event": "job", "run": job.run, "job": job.number, "worker": 0, "input": input, "status": status, "exit": null,
        "attempts": attempts, "ms": 0, "stdout": "", "stderr": "", "error": failure,
    })
}

/// Cuts the text of `stream` to an excerpt, if the whole stream is in a file.
fn shorten(event: &mut Value, stream: &str) {
    if event.get(format!("{stream}_file")).is_none() {
        return;
    }
    for field in [stream.to_owned(), format!("{stream}_base64")] {
        if let Some(Value::String(text)) = event.get_mut(field) {
            text.truncate(text.floor_char_boundary(EXCERPT_BYTES)); // a multiple of four keeps base64 valid
        }
    }
}
