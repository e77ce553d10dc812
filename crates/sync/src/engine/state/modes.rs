//! Remembers which file systems store permissions.

use std::collections::BTreeMap;

use crate::folder::FileSystem;
use crate::merge::RelPath;

#[derive(Default)]
pub(in crate::engine) struct Modes(BTreeMap<u64, bool>);

impl Modes {
    /// `directory` returns any directory on `device`.
    pub(in crate::engine) fn are_kept<F: FileSystem>(
        &mut self,
        disk: &F,
        device: u64,
        directory: impl FnOnce() -> RelPath,
    ) -> bool {
        *self.0.entry(device).or_insert_with(|| disk.keeps_modes(&directory()))
    }
}
