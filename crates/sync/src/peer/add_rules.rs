//! Adds ignore rules to the `.syncignore` of the root, through which they reach all peers.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;

use super::error::{Error, cannot};
use super::home::is_locked;
use crate::folder::{Disk, IgnoreRules};

pub(super) const FILE: &str = ".syncignore";

/// Appends those `lines` that are not in force yet. Call this before the engine starts.
pub fn add_rules(root: &Path, lines: &[String]) -> Result<(), Error> {
    let (addition, path) = (addition(root, lines)?, root.join(FILE));
    if addition.is_empty() {
        return Ok(());
    }
    if is_locked(root) {
        return Err(Error::Locked(root.to_owned()));
    }
    let appended = OpenOptions::new().append(true).create(true).open(&path).and_then(|mut file| {
        file.write_all(&addition)?;
        file.sync_all()?;
        File::open(root)?.sync_all()
    });
    appended.map_err(cannot("add rules to", &path))?;
    tracing::info!("added to {}: {}", path.display(), String::from_utf8_lossy(&addition).trim().replace('\n', ", "));
    Ok(())
}

/// Returns the text that [`add_rules`] would append.
pub(super) fn addition(root: &Path, lines: &[String]) -> Result<Vec<u8>, Error> {
    if lines.is_empty() {
        return Ok(Vec::new());
    }
    let disk = Disk::open(root).map_err(cannot("open", root))?;
    IgnoreRules::addition(&disk, lines).map_err(cannot("add rules to", &root.join(FILE)))
}
