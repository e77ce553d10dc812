//! The source's side of a run.

use std::io;

use super::catalog::Report;
use super::destination::Destination;
use crate::folder::BackupDisk;
use crate::merge::{RelPath, WallTime};

/// The choices of one run.
#[derive(Default)]
pub(crate) struct Options<'a> {
    /// The pinned rules.
    pub(crate) rules: &'a [String],
    pub(crate) yes_delete: Option<usize>,
    pub(crate) lacks_guard: bool,
}

pub(crate) struct Outcome {
    pub(crate) report: Report,
    /// The paths that the run lacks, or has in an earlier state, each with the reason.
    pub(crate) skipped: Vec<(RelPath, String)>,
    pub(crate) warnings: Vec<String>,
    pub(crate) time: WallTime,
}

/// Makes one run without a question. The private paths of `disk` lead to the cache, and `.sync` exists there.
pub(crate) fn back_up<D: BackupDisk>(
    _disk: &D,
    _destination: &dyn Destination,
    _options: &Options<'_>,
) -> io::Result<Outcome> {
    todo!() // STUB
}
