//! Stores the rules of options: in `.syncignore` for all peers and later runs, and pinned in `.sync`, where git cannot remove them.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;

use netbelt_os::disk::flush;

use super::error::{Error, cannot};
use super::home;
use crate::folder::{Disk, IgnoreRules};
use crate::merge::RelPath;

pub(super) fn shared_file() -> RelPath {
    IgnoreRules::file_of(&RelPath::root()).expect("the name is valid")
}

/// Returns true if `.sync/ignore` has all `lines` in force.
pub(super) fn are_local(root: &Path, lines: &[String]) -> bool {
    addition(root, &RelPath::private(IgnoreRules::LOCAL_FILE), lines).is_ok_and(|missing| missing.is_empty())
}

pub(super) fn pinned(root: &Path) -> Result<Vec<String>, Error> {
    Disk::open(root).and_then(|disk| IgnoreRules::pinned(&disk)).map_err(cannot("read", root))
}

/// Replaces the pinned rules. They outlast the command, because `gc` and `restore` also publish changes.
pub(super) fn pin(root: &Path, lines: &[String]) -> Result<(), Error> {
    if pinned(root)? == lines {
        return Ok(());
    }
    home::write(&root.join(".sync").join(IgnoreRules::PINNED_FILE), lines.join("\n").as_bytes())
}

/// Appends those `lines` that are not in force yet. A mirror needs `is_local`, because it would revert its `.syncignore`.
pub fn add_rules(root: &Path, lines: &[String], is_local: bool) -> Result<(), Error> {
    let file = if is_local { RelPath::private(IgnoreRules::LOCAL_FILE) } else { shared_file() };
    let (addition, path) = (addition(root, &file, lines)?, root.join(file.to_string()));
    if addition.is_empty() {
        return Ok(());
    }
    let appended = OpenOptions::new().append(true).create(true).open(&path).and_then(|mut file| {
        file.write_all(&addition)?;
        flush(file)?;
        flush(File::open(path.parent().unwrap_or(root))?)
    });
    appended.map_err(cannot("add rules to", &path))?;
    tracing::info!("added to {}: {}", path.display(), String::from_utf8_lossy(&addition).trim().replace('\n', ", "));
    Ok(())
}

/// Fails if a line is a path from the working directory, as a shell completes it. As a rule, it would ignore nothing.
pub fn check_lines(root: &Path, lines: &[String]) -> Result<(), Error> {
    for line in lines.iter().filter(|line| line.trim_end_matches('/').contains('/')) {
        if let (Ok(path), Ok(top)) = (Path::new(line).canonicalize(), root.canonicalize())
            && let Ok(inside) = path.strip_prefix(top)
            && !root.join(line.trim_start_matches('/')).exists()
        {
            let why = format!("the rule '{line}' is not relative to {}: write /{}", root.display(), inside.display());
            return Err(Error::Rejected(why));
        }
    }
    Ok(())
}

/// Returns the text that [`add_rules`] would append.
pub(super) fn addition(root: &Path, file: &RelPath, lines: &[String]) -> Result<Vec<u8>, Error> {
    if lines.is_empty() {
        return Ok(Vec::new());
    }
    let disk = Disk::open(root).map_err(cannot("open", root))?;
    IgnoreRules::addition(&disk, file, lines).map_err(cannot("add rules to", &root.join(file.to_string())))
}
