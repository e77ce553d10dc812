//! Read-only access to the event log, in which a synchronised directory records its changes.

use std::path::Path;

use super::home::Home;
use crate::command::Failure;
use crate::folder::Disk;
use crate::merge::History;
use crate::sync::{self, LogError};

/// Reads the event log of `dir`, even while another process appends to it. Verifies every signature if `is_strict` is true.
pub(super) fn read_log(dir: &Path, is_strict: bool) -> Result<History, Failure> {
    let home = Home::open(dir)?;
    let bad = |what: &dyn std::fmt::Display| Failure::local(format!("{}: {what}", dir.display()));
    let disk = Disk::open(dir).map_err(|error| bad(&error))?;
    sync::read_log(&disk, is_strict).map_err(|error| bad(&log_error_message(&home, &error)))
}

/// Returns the error message for an unreadable event log. If the log is damaged, the message includes advice.
pub(super) fn log_error_message(home: &Home, error: &LogError) -> String {
    match error {
        LogError::Disk(error) => error.to_string(),
        LogError::Damaged { .. } => format!(
            "{error}. Your files are unchanged; to repair the log of folder '{}', see docs/sync-peer.md#repair-a-damaged-log",
            home.folder
        ),
    }
}
