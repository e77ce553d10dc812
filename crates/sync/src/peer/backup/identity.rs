//! The directory that a backup was last made from, in the backup's `.sync/source.json`.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

use crate::peer::home::{Home, read_json, write_json};

const FILE: &str = "source.json";

/// Identifies a directory across host names, mounts and reboots, so it has no device number. A clone of its disk has the same value.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::peer) struct Identity {
    inode: u64,
    /// The birth time in nanoseconds, or else the id of the file system. Inode numbers alone repeat on each disk.
    origin: u64,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    /// The id of the source. An earlier release can change the source, and leaves this file as it is.
    source: String,
    directory: Identity,
}

impl Identity {
    pub(in crate::peer) fn of(dir: &Path) -> Option<Self> {
        let found = dir.metadata().ok()?;
        let born = found.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let origin = match born.filter(|born| !born.is_zero()) {
            Some(born) => born.as_nanos() as u64,
            None => rustix::fs::statvfs(dir).ok()?.f_fsid,
        };
        Some(Self { inode: found.ino(), origin })
    }

    /// Returns that of the backup's present source. A damaged file counts as missing, because a restore must not depend on it.
    pub(in crate::peer) fn stored(backup: &Home) -> Option<Self> {
        let Stored { source, directory } = read_json(&backup.file(FILE)).ok()??;
        (backup.source().ok()?? == source).then_some(directory)
    }

    /// A failure is only logged, because the run may be the one that frees a full disk.
    pub(in crate::peer) fn store(self, backup: &Home, source: &str) {
        if Self::stored(backup) != Some(self)
            && let Err(error) = write_json(&backup.file(FILE), &Stored { source: source.to_owned(), directory: self })
        {
            tracing::warn!("{error}");
        }
    }
}
