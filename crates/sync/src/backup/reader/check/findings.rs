//! The results and the progress of a check.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::backup::catalog::Entry;
use crate::merge::{RelPath, WallTime};

#[derive(Default)]
pub(crate) struct Findings {
    /// Sorted by path.
    pub(crate) differences: Vec<(RelPath, Difference)>,
    /// Sorted by path.
    pub(crate) versions: Vec<LostVersion>,
    /// The start of each kept run that has an unreadable listing.
    pub(crate) runs: Vec<(WallTime, io::Error)>,
    /// The files of the store that are damaged, except for those of `versions`.
    pub(crate) items: Vec<RelPath>,
    /// The files of the catalog that are damaged or missing.
    pub(crate) copies: Vec<RelPath>,
}

/// How a path of the plain copy differs from the head.
#[derive(Debug)]
pub(crate) enum Difference {
    Missing,
    OtherType,
    OtherTarget,
    OtherSize,
    OtherContent,
    /// It has another content, but its size and time.
    Damaged,
    /// The head lacks it.
    Foreign,
    Unreadable(io::Error),
}

pub(crate) struct LostVersion {
    pub(crate) path: RelPath,
    /// The start of the last run that has it.
    pub(crate) time: WallTime,
    pub(crate) loss: Loss,
    pub(super) run: u64,
    pub(super) entry: Entry,
}

#[derive(Debug)]
pub(crate) enum Loss {
    Missing,
    Damaged,
    Unreadable(io::Error),
}

/// The part of the plain copy that has been checked.
#[derive(Default)]
pub(crate) struct Done {
    pub(crate) files: AtomicU64,
    pub(crate) bytes: AtomicU64,
}

impl Done {
    pub(super) fn add(&self, files: u64, bytes: u64) {
        self.files.fetch_add(files, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
