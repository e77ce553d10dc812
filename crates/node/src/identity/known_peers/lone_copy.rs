//! Remembers across restarts that a copy of a single node may predate the growth of its cluster.

use std::path::Path;

use super::KnownPeers;
use super::peers_file::{LoneCopy, PeersFile};
use crate::identity::files::DataDirError;

/// Returns true if an earlier start has found `dir` to be a copy, and has not accepted it.
pub(crate) fn is_marked(dir: &Path) -> Result<bool, DataDirError> {
    Ok(PeersFile::read(dir)?.copy.is_some())
}

/// Marks `dir` as a copy. Returns false instead if a peer may rely on the original.
pub(crate) fn try_mark(dir: &Path) -> Result<bool, DataDirError> {
    let file = PeersFile::read(dir)?;
    if file.has_had_peer() || file.copy == Some(LoneCopy::Outgrown) {
        return Ok(false);
    }
    PeersFile { copy: Some(LoneCopy::Unproven), ..file }.write(dir).map(|()| true)
}

pub(crate) fn unmark(dir: &Path) -> Result<(), DataDirError> {
    PeersFile { copy: None, ..PeersFile::read(dir)? }.write(dir)
}

impl KnownPeers {
    pub(crate) fn is_lone_copy(&self) -> bool {
        self.file().copy.is_some()
    }

    /// Records that no member has called while this node listened.
    pub(crate) fn accept_copy(&self) {
        self.update_copy(|copy| copy.filter(|copy| *copy == LoneCopy::Outgrown));
    }

    /// Makes the next start require `--moved`.
    pub(crate) fn reject_copy(&self) {
        self.update_copy(|_| Some(LoneCopy::Outgrown));
    }

    fn update_copy(&self, update: impl FnOnce(Option<LoneCopy>) -> Option<LoneCopy>) {
        let mut file = self.file();
        let copy = update(file.copy);
        if copy != file.copy
            && let Err(why) = self.persist(&mut file, "whether it is an old copy", |file| file.copy = copy)
        {
            tracing::warn!("{why}");
        }
    }
}
