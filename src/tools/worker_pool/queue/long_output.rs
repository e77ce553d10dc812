//! Opens the file in which a worker on this host has left a long output.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use serde_json::Value;

use super::result::{EXCERPT_BYTES, this_host};

/// Returns the whole `stream` of `result`, or `None` if it is not available here.
///
/// Each user of the queue can write a result. The file must therefore have the name of an output file, the stated length, and a start that
/// is equal to a full `excerpt`.
pub(super) fn open(result: &Value, stream: &str, excerpt: &[u8]) -> Option<File> {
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
