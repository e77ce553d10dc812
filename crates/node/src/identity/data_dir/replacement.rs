//! Replaces the content of a data directory atomically, even across a crash.
//!
//! The old content moves to the subdirectory `before-9f..`, which is itself a valid data directory. The data directory as a whole cannot be
//! renamed instead, because it may be a mount point.
//!
//! The new content is first written to the subdirectory `new-cluster.tmp`, with the identity file netbelt.json last. Three steps follow:
//! move the old netbelt.json out, move all other files, and move the new netbelt.json in. After a crash between these steps,
//! `new-cluster.tmp` has a netbelt.json but the data directory has none. The next process that opens the directory then completes the
//! steps.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use netbelt_base::file_lock::LockedFile;

use crate::identity::files::{DataDirError, IDENTITY, LIMITS, PEERS, STARTS, io_error, sync};

/// Subdirectory in which the replacement content of a data directory is prepared.
pub(super) const STAGING: &str = "new-cluster.tmp";
/// File in the staging directory. It holds the name of the subdirectory to which the old content of the data directory is moved.
pub(super) const BEFORE: &str = "before";
pub(super) const LOG: &str = "log";

/// Returns true if the directory's content is half replaced: the old identity file is gone, and the new one is not in place yet.
pub(super) fn is_interrupted(path: &Path) -> Result<bool, DataDirError> {
    let is_there = |file: PathBuf| file.try_exists().map_err(io_error("examine", &file));
    Ok(!is_there(path.join(IDENTITY))? && is_there(path.join(STAGING).join(IDENTITY))?)
}

/// Resolves a pending replacement of the data directory's content. If the old netbelt.json has already been moved out, the replacement is
/// completed. If not, the staging directory with the new content is deleted. The caller must hold the data directory's lock.
pub(super) fn finish_or_discard(path: &Path, _lock: &LockedFile) -> Result<(), DataDirError> {
    let ready = path.join(STAGING);
    if is_interrupted(path)? {
        let name = ready.join(BEFORE);
        let before = fs::read_to_string(&name).map_err(io_error("read", &name))?;
        let old = path.join(before.trim_end());
        let new_log = ready.join(LOG);
        if new_log.try_exists().map_err(io_error("examine", &new_log))? {
            move_into(&old, path, LOG)?;
            move_into(path, &ready, LOG)?;
        }
        for name in [LIMITS, PEERS, STARTS] {
            move_into(&old, path, name)?;
        }
        sync(&old)?;
        sync(path)?;
        move_into(path, &ready, IDENTITY)?;
        sync(path)?;
    }
    match fs::remove_dir_all(&ready) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error("remove", &ready)(error)),
        _ => Ok(()),
    }
}

/// Moves the file `name` from directory `from` to directory `to`. A missing file is not an error.
pub(super) fn move_into(to: &Path, from: &Path, name: &str) -> Result<(), DataDirError> {
    match fs::rename(from.join(name), to.join(name)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error("move", &from.join(name))(error)),
        _ => Ok(()),
    }
}
