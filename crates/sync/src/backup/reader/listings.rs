//! Reads listings while another process may add or merge packs.

use std::io;
use std::sync::{Arc, Mutex};

use crate::backup::catalog::{Packs, Trees};
use crate::backup::tasks::lock;
use crate::folder::BackupDisk;

/// The packs as they were last opened.
pub(super) struct Listings(Mutex<Arc<Packs>>);

impl Listings {
    pub(super) const fn new(packs: Arc<Packs>) -> Self {
        Self(Mutex::new(packs))
    }

    /// Runs `work`. If it fails, opens the packs again, and runs it once more.
    pub(super) fn read<D: BackupDisk, T>(
        &self,
        disk: &D,
        mut work: impl FnMut(&Trees<'_, D>) -> io::Result<T>,
    ) -> io::Result<T> {
        let packs = Arc::clone(&lock(&self.0));
        if let Ok(done) = work(&Trees { disk, packs: &packs }) {
            return Ok(done);
        }
        let packs = Arc::new(Packs::open(disk)?);
        *lock(&self.0) = Arc::clone(&packs);
        work(&Trees { disk, packs: &packs })
    }
}
