//! Decides which runs a backup keeps, and removes what only the others need.

use std::io;

use super::catalog::{Head, Packs, Records};
use crate::folder::BackupDisk;
use crate::merge::RelPath;
use crate::sync::Keep;

#[derive(Clone, Copy)]
pub struct Retention {
    pub keep: Keep,
    pub periods: Periods,
}

/// The values of `--keep-weekly`, `--keep-monthly` and `--keep-yearly`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Periods {
    pub weeks: u32,
    pub months: u32,
    pub years: u32,
}

/// A locked backup between two batches.
pub(crate) struct Stock<'a, D> {
    pub(crate) disk: &'a D,
    pub(crate) packs: &'a mut Packs,
    pub(crate) records: &'a mut Records,
    pub(crate) head: &'a Head,
}

#[derive(Default)]
pub struct Cleaned {
    /// The number of removed files of the store, and their size.
    pub contents: u64,
    pub bytes: u64,
    /// The size of the old versions that remain.
    pub left: u64,
    pub warnings: Vec<String>,
}

impl<D: BackupDisk> Stock<'_, D> {
    /// Applies the limits after a run has been recorded. Also merges small packs, and repairs those with a damaged copy.
    pub(crate) fn clean_after_run(&mut self, _retention: Retention) -> io::Result<Cleaned> {
        Ok(Cleaned::default()) // STUB
    }

    /// Expires runs early, during a run, so that `bytes` more fit onto the disk. Nothing is removed if that would not help.
    pub(crate) fn make_room(&mut self, _retention: Retention, _bytes: u64) -> io::Result<Cleaned> {
        Ok(Cleaned::default()) // STUB
    }

    /// Erases from all runs the contents that they have at or below `path`, unless the head still has them.
    pub(crate) fn forget(&mut self, _path: &RelPath) -> io::Result<()> {
        Ok(()) // STUB
    }
}
