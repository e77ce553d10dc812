//! Read-only access to the log of a directory.

use std::path::Path;

use super::home::Home;
use crate::cli::Failure;
use crate::folder::Disk;
use crate::merge::History;
use crate::sync::{self, LogError};

/// Reads the events in the log of `dir`. With `is_strict`, verifies every signature. A running `sync-peer` may append to the log meanwhile.
pub(super) fn read_log(dir: &Path, is_strict: bool) -> Result<History, Failure> {
    let home = Home::open(dir)?;
    let bad = |what: &dyn std::fmt::Display| Failure::local(format!("{}: {what}", dir.display()));
    let disk = Disk::open(dir).map_err(|error| bad(&error))?;
    sync::read_log(&disk, is_strict).map_err(|error| bad(&log_error_message(&home, &error)))
}

/// Returns the message for a log that cannot be read, with advice if the log is damaged.
pub(super) fn log_error_message(home: &Home, error: &LogError) -> String {
    match error {
        LogError::Disk(error) => error.to_string(),
        LogError::Damaged { .. } => format!(
            "{error}. Your files are unchanged; to repair the log of folder '{}', see docs/sync-peer.md#repair-a-damaged-log",
            home.folder
        ),
    }
}
