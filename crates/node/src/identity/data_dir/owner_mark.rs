//! Recognises a raft-node's directory over which another one was copied.
//!
//! Such a copy replaces the files with equal names and keeps the others, so the result can have the log of either directory. Therefore a
//! file in the log has a name that no other directory uses: `INCARNATION-NUMBER-BOOT.owner` with the latest start, or
//! `INCARNATION.owner` after a restore. A copy leaves this mark behind, and `netbelt.json` or `starts.json` then contradicts it. A copy
//! from the same start replaces the mark, whose length then names a copied segment before the log's first one.
//!
//! A missing or older mark contradicts nothing. So marks need no flush, and releases that do not write them can use the directory.

use std::path::Path;
use std::{fs, io};

use super::identity::Identity;
use super::replacement::LOG;
use crate::disk::{WITNESS, first_segment, has_segment, witnesses};
use crate::identity::boot_history::{Boot, BootHistory};
use crate::identity::files::STARTS;
use crate::identity::random_id::RandomId;
use crate::net::private;

/// Marks the log in `dir` with the latest stored start, and removes the older marks. A full disk must not prevent a start.
pub(super) fn write(dir: &Path, incarnation: RandomId) {
    let boot = history(dir).map(|history| history.latest());
    let boot = boot.map_or_default(|Boot { number, id }| format!("-{number}-{id}"));
    let log = dir.join(LOG);
    let new = log.join(format!("{incarnation}{boot}.{WITNESS}"));
    let replace = || -> io::Result<()> {
        private::file().open(&new)?.set_len(first_segment(&log).unwrap_or(0))?;
        witnesses(&log).into_iter().filter(|old| *old != new).try_for_each(fs::remove_file)
    };
    if let Err(error) = replace() {
        tracing::info!("cannot write {}: {error}", new.display());
    }
}

/// Returns true if `dir` has files of two directories. The node reports unreadable files later, when it opens them.
pub(super) fn is_overlaid(dir: &Path) -> bool {
    // A node may be starting. It writes these files in the opposite order.
    let log = dir.join(LOG);
    let first = first_segment(&log).unwrap_or(0);
    let marks = witnesses(&log);
    let marks: Vec<_> = marks.iter().filter_map(|mark| Some((parse(mark)?, mark.metadata().ok()?.len()))).collect();
    let history = history(dir);
    let Ok(Some(identity)) = Identity::read(dir) else { return false };
    let is_unknown = |boot: Boot, history: &BootHistory| {
        boot.number > history.latest().number || !(history.contains(boot) || history.is_before_oldest(boot.number))
    };
    let contradicts = |((incarnation, boot), len): ((RandomId, Option<Boot>), u64)| {
        incarnation != identity.incarnation
            || boot.zip(history.as_ref()).is_some_and(|(boot, history)| {
                is_unknown(boot, history) || (boot == history.latest() && len < first && has_segment(&log, len))
            })
    };
    // The first condition also covers a directory without marks.
    (identity.unstarted && history.is_some()) || marks.into_iter().any(contradicts)
}

fn history(dir: &Path) -> Option<BootHistory> {
    dir.join(STARTS).is_file().then(|| BootHistory::read(dir))?
}

fn parse(mark: &Path) -> Option<(RandomId, Option<Boot>)> {
    let name = mark.file_stem()?.to_str()?;
    let Some((incarnation, boot)) = name.split_once('-') else { return Some((name.parse().ok()?, None)) };
    Some((incarnation.parse().ok()?, Some(boot.replace('-', " ").parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::data_dir::tests::open;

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
        for boot in 1..=2 {
            start(dir, boot);
        }
        assert_eq!(witnesses(&dir.join(LOG)), [dir.join("log/0000000000000007-2-0000000000000002.owner")]);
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
        fs::write(dir.join("log/00000000000000000002-0000000064.first"), "").unwrap();
        assert!(!is_overlaid(dir), "an older release has compacted, and a full disk kept it from storing its start");
        fs::write(dir.join("log/00000000000000000001.log"), "").unwrap();
        assert!(is_overlaid(dir), "the mark and its segment are from before the compaction");
        BootHistory::begin(dir, RandomId(3)).unwrap();
        assert!(!is_overlaid(dir), "a crash or an older release leaves an older mark");
    }
}
