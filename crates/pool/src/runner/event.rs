//! Formats the result of a job as JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::job::Finished;
use crate::capture::{Capture, Spilled};

/// The `job` event. For a long output, it holds the path of a temporary file, which the caller must keep.
pub struct JobEvent<'a> {
    pub job: &'a Finished,
    /// If true, the event also lists each input value separately.
    pub has_multiple_values: bool,
}

const STDOUT: [&str; 5] = ["stdout", "stdout_base64", "stdout_truncated", "stdout_bytes", "stdout_file"];
const STDERR: [&str; 5] = ["stderr", "stderr_base64", "stderr_truncated", "stderr_bytes", "stderr_file"];

impl Serialize for JobEvent<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let job = self.job;
        let ending = &self.job.ending;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("event", "job")?;
        optional(&mut map, "run", job.run.as_ref())?;
        map.serialize_entry("job", &job.number)?;
        map.serialize_entry("worker", &job.worker)?;
        optional(&mut map, "host", job.host.as_deref())?;
        text_or_base64(&mut map, ["input", "input_base64"], &job.input(), false)?;
        if self.has_multiple_values {
            match job.values.iter().map(|value| str::from_utf8(value)).collect::<Result<Vec<_>, _>>() {
                Ok(texts) => map.serialize_entry("inputs", &texts)?,
                Err(_) => map.serialize_entry("inputs_base64", &Vec::from_iter(job.values.iter().map(base64)))?,
            }
        }
        map.serialize_entry("status", &ending.status)?;
        map.serialize_entry("exit", &ending.exit)?;
        optional(&mut map, "signal", ending.signal)?;
        map.serialize_entry("attempts", &job.attempts)?;
        map.serialize_entry("ms", &(job.took.as_millis() as u64))?;
        let (stdout, stderr) = ending.output.as_ref().map(|(stdout, stderr)| (stdout, stderr)).unzip();
        for ([text, encoded, truncated, bytes, path], capture) in [(STDOUT, stdout), (STDERR, stderr)] {
            let file = capture.and_then(Capture::file);
            text_or_base64(&mut map, [text, encoded], capture.map_or(&[], Capture::head), file.is_some())?;
            optional(&mut map, truncated, file.map(|_| true))?;
            optional(&mut map, bytes, file.and(capture).map(Capture::bytes))?;
            if let Some(Spilled::Named(file)) = file {
                map.serialize_entry(path, &file.path().to_string_lossy())?;
            }
        }
        optional(&mut map, "left_behind", ending.left_behind.then_some(true))?;
        optional(&mut map, "error", ending.error.as_ref().map(ToString::to_string))?;
        map.end()
    }
}

fn optional<M: SerializeMap>(map: &mut M, key: &str, value: Option<impl Serialize>) -> Result<(), M::Error> {
    value.map_or(Ok(()), |value| map.serialize_entry(key, &value))
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64.encode(bytes)
}

/// Encodes `bytes` as text if they are UTF-8, otherwise as Base64. If `is_truncated`, an incomplete last character is dropped.
fn text_or_base64<M: SerializeMap>(
    map: &mut M,
    keys: [&str; 2],
    bytes: &[u8],
    is_truncated: bool,
) -> Result<(), M::Error> {
    match str::from_utf8(bytes) {
        Ok(text) => map.serialize_entry(keys[0], text),
        Err(error) if is_truncated && error.error_len().is_none() => {
            text_or_base64(map, keys, &bytes[..error.valid_up_to()], false)
        }
        Err(_) => map.serialize_entry(keys[1], &base64(bytes)),
    }
}
