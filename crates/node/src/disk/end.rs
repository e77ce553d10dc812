//! The marker that names the last segment, so that a copy without that segment is detected.
//!
//! The empty file `0-7.last` means that segment 7 has existed. Its name sorts before the segments, so rsync copies it first. It is renamed
//! only after that segment is durable. A missing or older marker proves nothing, so it needs no flush.

use std::fs;
use std::path::{Path, PathBuf};

use crate::net::private;

pub(super) fn path(dir: &Path, segment: u64) -> PathBuf {
    dir.join(format!("0-{segment}.last"))
}

/// Returns the segments that the markers in `dir` name.
pub(super) fn list(dir: &Path) -> Vec<u64> {
    let names = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter_map(|name| name.to_str()?.strip_prefix("0-")?.strip_suffix(".last")?.parse().ok()).collect()
}

/// Marks `segment` in a log that has just been opened. A full disk must not prevent a start.
pub(super) fn set(dir: &Path, segment: u64) {
    if private::file().open(path(dir, segment)).is_ok() {
        for old in list(dir).into_iter().filter(|old| *old != segment) {
            let _ = fs::remove_file(path(dir, old));
        }
    }
}

/// Moves the marker to the new `segment`. A rename adds no file to a directory that has replaced this one.
pub(super) fn advance(dir: &Path, segment: u64) {
    drop(fs::rename(path(dir, segment - 1), path(dir, segment)));
}
