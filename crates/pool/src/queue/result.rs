//! Builds the `job` event that a worker stores as the result of a job.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use serde_json::{Value, json};

use super::records::{MAX_LINE_BYTES, QueuedJob};
use crate::capture;
use crate::runner::ending::Status;
use crate::runner::event::JobEvent;
use crate::runner::job::Finished;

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
    netbelt_os::machine::host_name()
}

/// Returns the event of a job that has run. If it is longer than `max_bytes`, the output stays in files on this host.
pub(super) fn of_finished(
    finished: &mut Finished,
    host: &str,
    has_columns: bool,
    max_bytes: usize,
) -> Result<Value, capture::Error> {
    let event = |finished: &Finished| {
        let mut event = json!(JobEvent { job: finished, has_multiple_values: has_columns });
        event["host"] = json!(host);
        event
    };
    let fits = |event: &Value| event.to_string().len() + HEADER_BYTES <= max_bytes;
    let whole = event(finished);
    let mut has_file = false;
    let is_too_long = !fits(&whole);
    for capture in finished.ending.output.iter_mut().flat_map(|(stdout, stderr)| [stdout, stderr]) {
        if capture.file().is_some() || (is_too_long && capture.bytes() > EXCERPT_BYTES as u64) {
            has_file = true;
            capture.keep_in_file()?;
        }
    }
    if !has_file && !is_too_long {
        return Ok(whole);
    }
    let mut event = event(finished);
    for stream in ["stdout", "stderr"] {
        shorten(&mut event, stream);
    }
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

/// Opens the file in which a worker has left the whole `stream` of `result`. Returns `None` if it is not available here.
///
/// Each user of the queue can write a result. The file must therefore have the name of an output file, the stated length, and a start that
/// is equal to a full `excerpt`.
pub fn open_long_output(result: &Value, stream: &str, excerpt: &[u8]) -> Option<File> {
    let path = Path::new(result[format!("{stream}_file")].as_str()?);
    let suffix = path.file_name()?.to_str()?.strip_prefix("worker-pool-")?;
    let is_ours = path.is_absolute() && suffix.bytes().all(|byte| byte.is_ascii_alphanumeric());
    // An excerpt in base64 has three bytes for four characters.
    if !is_ours || result["host"] != this_host() || excerpt.len() < EXCERPT_BYTES / 4 * 3 {
        return None;
    }
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
    file.metadata().ok().filter(|found| found.is_file() && result[format!("{stream}_bytes")] == found.len())?;
    let mut start = vec![0; excerpt.len()];
    file.read_exact_at(&mut start, 0).ok()?;
    (start == excerpt).then_some(file)
}
