//! Recognises a raft-node's directory over which another one was copied.
//!
//! Such a copy replaces the files with equal names and keeps the others, so the result can have the log of either directory. Therefore an
//! empty file in the log has a name that no other directory uses: `INCARNATION-NUMBER-BOOT.owner` with the latest start, or
//! `INCARNATION.owner` after a restore. A copy leaves this mark behind, and `netbelt.json` or `starts.json` then contradicts it.
//!
//! A missing or older mark contradicts nothing. So marks need no flush, and releases that do not write them can use the directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::identity::Identity;
use super::replacement::LOG;
use crate::net::identity::boot_history::{Boot, BootHistory};
use crate::net::identity::files::STARTS;
use crate::net::identity::random_id::RandomId;
use crate::net::private;

const EXTENSION: &str = "owner";

/// Marks the log in `dir` with the latest stored start, and removes the older marks. A full disk must not prevent a start.
pub(super) fn write(dir: &Path, incarnation: RandomId) {
    let boot = history(dir).map(|history| history.latest());
    let boot = boot.map(|Boot { number, id }| format!("-{number}-{id}")).unwrap_or_default();
    let new = dir.join(LOG).join(format!("{incarnation}{boot}.{EXTENSION}"));
    let replace = || -> io::Result<()> {
        private::file().open(&new)?;
        list(dir).into_iter().filter(|old| *old != new).try_for_each(fs::remove_file)
    };
    if let Err(error) = replace() {
        tracing::info!("cannot write {}: {error}", new.display());
    }
}

/// Returns true if `dir` has files of two directories. The node reports unreadable files later, when it opens them.
pub(super) fn is_overlaid(dir: &Path) -> bool {
    // A node may be starting. It writes these files in the opposite order.
    let (marks, history) = (list(dir), history(dir));
    let Ok(Some(identity)) = Identity::read(dir) else { return false };
    let is_unknown = |boot: Boot, history: &BootHistory| {
        boot.number > history.latest().number || !(history.contains(boot) || history.is_before_oldest(boot.number))
    };
    let contradicts = |(incarnation, boot): (RandomId, Option<Boot>)| {
        incarnation != identity.incarnation
            || boot.zip(history.as_ref()).is_some_and(|(boot, history)| is_unknown(boot, history))
    };
    // The first condition also covers a directory without marks.
    identity.unstarted && history.is_some() || marks.iter().filter_map(|mark| parse(mark)).any(contradicts)
}

fn history(dir: &Path) -> Option<BootHistory> {
    dir.join(STARTS).is_file().then(|| BootHistory::read(dir))?
}

fn list(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir.join(LOG)).into_iter().flatten().flatten().map(|entry| entry.path());
    files.filter(|file| file.extension().is_some_and(|extension| extension == EXTENSION)).collect()
}

fn parse(mark: &Path) -> Option<(RandomId, Option<Boot>)> {
    let name = mark.file_stem()?.to_str()?;
    let Some((incarnation, boot)) = name.split_once('-') else { return Some((name.parse().ok()?, None)) };
    Some((incarnation.parse().ok()?, Some(boot.replace('-', " ").parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::super::tests::open;
    use super::*;

    fn start(dir: &Path, boot: u64) {
        let opened = open(dir).unwrap();
        BootHistory::begin(dir, RandomId(boot)).unwrap();
        fs::create_dir_all(opened.log()).unwrap();
        opened.mark_log();
    }

    #[test]
    fn mark_contradicts_only_another_directory_or_an_unknown_start() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        (1..=2).for_each(|boot| start(dir, boot));
        assert_eq!(list(dir), [dir.join("log/0000000000000007-2-0000000000000002.owner")]);
        for (name, is_foreign) in [
            ("0000000000000007", false),
            ("0000000000000007-1-0000000000000001", false),
            ("notes", false),
            ("0000000000000008", true),
            ("0000000000000008-2-0000000000000002", true),
            ("0000000000000007-2-0000000000000009", true),
            ("0000000000000007-18446744073709551615-0000000000000003", true),
        ] {
            let mark = dir.join(format!("log/{name}.owner"));
            fs::write(&mark, "").unwrap();
            assert_eq!(is_overlaid(dir), is_foreign, "{name}");
            fs::remove_file(mark).unwrap();
        }
        BootHistory::begin(dir, RandomId(3)).unwrap();
        assert!(!is_overlaid(dir), "a crash or an older release leaves an older mark");
    }
}
