//! Stores the rules of options: in `.syncignore` for all peers and later runs, and in `.sync`, where git cannot remove them.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;

use netbelt_os::disk::flush;

use super::error::{Error, cannot};
use super::home::{self, Home};
use crate::folder::{Disk, IgnoreRules};
use crate::merge::RelPath;

pub(super) fn shared_file() -> RelPath {
    IgnoreRules::file_of(&RelPath::root()).expect("the name is valid")
}

/// Returns true if all `lines` are on standby, or in `.sync/ignore`, where 0.4.0 has put them.
pub(super) fn are_local(root: &Path, lines: &[String]) -> bool {
    let has_all = |file| addition(root, &RelPath::private(file), lines).is_ok_and(|missing| missing.is_empty());
    has_all(IgnoreRules::STANDBY_FILE) || has_all(IgnoreRules::LOCAL_FILE)
}

pub fn pinned(home: &Home) -> Result<Vec<String>, Error> {
    IgnoreRules::stored(&home.disk()?, IgnoreRules::PINNED_FILE).map_err(home.read_error())
}

/// Replaces the pinned rules. They outlast the command, because `gc` and `restore` also publish changes.
pub(super) fn pin(home: &Home, lines: &[String]) -> Result<(), Error> {
    if pinned(home)? == lines {
        return Ok(());
    }
    home::write(&home.file(IgnoreRules::PINNED_FILE), lines.join("\n").as_bytes())
}

pub(super) fn standby(home: &Home) -> Result<Vec<String>, Error> {
    IgnoreRules::stored(&home.disk()?, IgnoreRules::STANDBY_FILE).map_err(home.read_error())
}

/// Returns true if git can remove the `.syncignore` of `root`.
pub fn is_in_work_tree(root: &Path) -> bool {
    root.canonicalize().is_ok_and(|root| root.ancestors().any(|at| at.join(".git").exists()))
}

pub fn put_on_standby(home: &Home, lines: &[String]) -> Result<(), Error> {
    let mut all = standby(home)?;
    if lines.iter().all(|line| all.contains(line)) {
        return Ok(());
    }
    all.retain(|line| !lines.contains(line));
    home::write(&home.file(IgnoreRules::STANDBY_FILE), [&all, lines].concat().join("\n").as_bytes())
}

/// Drops the rules on standby that the user has deleted from `.syncignore`, so that they do not return when that file is missing.
pub(super) fn review_standby(home: &Home, pinned: &[String]) -> Result<(), Error> {
    let mut lines = standby(home)?;
    let file = home.root.join(shared_file().to_string());
    if lines.iter().all(|line| pinned.contains(line)) {
        return Ok(());
    }
    if !file.exists() {
        let file = file.display();
        let lines = lines.join(", ");
        tracing::warn!("{file} is missing, so the rules of earlier options apply: {lines}. An empty file ends them");
        return Ok(());
    }
    let is_deleted = |line: &mut String| {
        let missing = addition(&home.root, &shared_file(), std::slice::from_ref(line));
        !pinned.contains(line) && missing.is_ok_and(|missing| !missing.is_empty())
    };
    let deleted: Vec<_> = lines.extract_if(.., is_deleted).collect();
    if deleted.is_empty() {
        return Ok(());
    }
    tracing::warn!("these rules of earlier options end, because {} lacks them: {}", file.display(), deleted.join(", "));
    home::write(&home.file(IgnoreRules::STANDBY_FILE), lines.join("\n").as_bytes())
}

/// Appends those `lines` that are not in force yet. A mirror needs `is_local`, because it would revert its `.syncignore`.
pub fn add_rules(root: &Path, lines: &[String], is_local: bool) -> Result<(), Error> {
    let file = if is_local { RelPath::private(IgnoreRules::LOCAL_FILE) } else { shared_file() };
    if !is_local && !lines.is_empty() && !root.join(file.to_string()).exists() {
        // The rules on standby apply only while the file is missing, so a new file without them would end them.
        let disk = Disk::open(root).map_err(cannot("open", root))?;
        let standby =
            IgnoreRules::stored(&disk, IgnoreRules::STANDBY_FILE).map_err(cannot("read the rules of", root))?;
        append(root, &file, &standby)?;
    }
    append(root, &file, lines)
}

fn append(root: &Path, file: &RelPath, lines: &[String]) -> Result<(), Error> {
    let addition = addition(root, file, lines)?;
    let path = root.join(file.to_string());
    if addition.is_empty() {
        return Ok(());
    }
    let appended = netbelt_os::folder::open_or_create(&path, OpenOptions::new().append(true)).and_then(|mut file| {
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
    let rules = lines.iter().map(|line| line.trim_prefix(IgnoreRules::FORCE));
    for line in rules.filter(|line| line.trim_end_matches('/').contains('/')) {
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
