//! The limits of a backup, and the result of applying them.

use crate::engine::Keep;

#[derive(Clone, Copy)]
pub struct Retention {
    pub keep: Keep,
    pub periods: Periods,
}

/// The values of `--keep-weekly`, `--keep-monthly` and `--keep-yearly`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Periods {
    pub weeks: u32,
    pub months: u32,
    pub years: u32,
}

#[derive(Default)]
pub struct Cleaned {
    /// The number of removed files of the store, and their size.
    pub contents: u64,
    pub bytes: u64,
    /// The size of the old versions that remain. After a run, sizes are 0 unless a limit has needed them.
    pub left: u64,
    pub warnings: Vec<String>,
}
