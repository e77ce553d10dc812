//! Finds a raft-node's files below its `--data-dir`, and refuses to choose between two sets of data.
//!
//! The files are in the directory itself, or in its folder `member`, which etcd's runbooks delete, move and copy.

use std::fs::{self, DirEntry};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::identity::lock;
use super::owner_mark;
use super::replacement::{LOG, STAGING};
use crate::identity::files::{
    DataDirError, IDENTITY, LIMITS, PEERS, SNAP, STARTS, create_durably, io_error, is_harmless,
};
use crate::identity::known_peers;
use crate::net::private;

const MEMBER: &str = "member";
/// A file that exists from before a restore writes the log until after the identity file.
pub(super) const UNFINISHED: &str = "unfinished-restore";

#[derive(Debug, Error)]
pub enum LayoutError {
    #[error(transparent)]
    Access(#[from] DataDirError),
    #[error("{} has etcd's data, which raft-node cannot read and has not changed", .0.display())]
    Etcd(PathBuf),
    #[error("{} has both raft-node's data and etcd's", dir.display())]
    BesideEtcd { dir: PathBuf, of_etcd: Vec<PathBuf> },
    /// `outer` names the files that are not in `member`.
    #[error("{} has two sets of data, one in {} and one beside it", dir.display(), member.display())]
    TwoSets { dir: PathBuf, member: PathBuf, outer: Vec<&'static str> },
    #[error("{} has data too deep, in {}", member.display(), inner.display())]
    Nested { member: PathBuf, inner: PathBuf },
    #[error("{} mixes the files of two data directories, as after a copy over existing data", .0.display())]
    Overlaid(PathBuf),
}

/// Returns the directory that has, or will get, the files of the raft-node with the `--data-dir` `dir`. Changes nothing.
///
/// # Errors
/// If `dir` has etcd's data, or more than one set of data.
pub fn locate(dir: &Path, is_etcd: bool) -> Result<PathBuf, LayoutError> {
    let member = dir.join(MEMBER);
    let outer = data_files(dir);
    let home = if has_files(&member)? {
        check_member(dir, &member, outer)?;
        member
    } else if (is_etcd || member.is_dir()) && outer.is_empty() && is_vacant(dir)? {
        // The first start or a restore of raft-node may just have begun.
        if let Err(error @ DataDirError::InUse(_)) = lock(dir, true) {
            return Err(error.into());
        }
        member
    } else {
        // Unlike in `member`, the operator may use these names for other things.
        if dir.join("snap/db").exists() {
            check_for_etcd(dir, dir, !outer.is_empty())?;
        }
        dir.to_owned()
    };
    if !data_files(&home).is_empty() {
        // `mv restored DIR` has this result if the destination exists.
        for other in members_below(dir).filter(|other| other.join(IDENTITY).exists()) {
            tracing::warn!("using {}, and ignoring the data in {}", home.display(), other.display());
        }
    }
    if owner_mark::is_overlaid(&home) { Err(LayoutError::Overlaid(home)) } else { Ok(home) }
}

/// Creates a directory that [`locate`] has returned. The `--data-dir` above `member` is private too.
pub(super) fn create(home: &Path) -> Result<(), DataDirError> {
    let dir = home.parent().filter(|dir| home.ends_with(MEMBER) && !dir.as_os_str().is_empty() && !dir.exists());
    dir.into_iter().chain([home]).try_for_each(create_durably)
}

/// Keeps etcd from starting on `home`, where it would serve an empty store: etcd needs a folder in the place of this file.
///
/// Call this only once `home` has its identity, because 0.6.0 refuses other files in a directory without one. It also refuses a `member`
/// beside the data, so other layouts get no such file.
pub(super) fn block_etcd(home: &Path) {
    const NOTICE: &str = "This directory has the data of netbelt, which etcd cannot read. This file keeps etcd from serving an empty store.\n\n\
        To move back to etcd:\n\
        1. Start netbelt etcd again, and run: etcdctl snapshot save snapshot.db\n\
        2. Stop it, and move this directory away.\n\
        3. Restore snapshot.db with etcd's own etcdutl.\n";
    let file = home.join(SNAP);
    if home.ends_with(MEMBER) && !file.metadata().is_ok_and(|found| found.is_file() && found.len() > 0) {
        let _ = fs::remove_dir(&file); // only an empty folder goes
        if let Err(error) = private::file().open(&file).and_then(|mut new| new.write_all(NOTICE.as_bytes())) {
            tracing::info!("cannot write {}, so etcd could start on this directory: {error}", file.display());
        }
    }
}

fn check_member(dir: &Path, member: &Path, outer: Vec<&'static str>) -> Result<(), LayoutError> {
    let has_own = !data_files(member).is_empty();
    if !outer.is_empty() {
        let dir = dir.to_owned();
        let member = member.to_owned();
        return Err(if has_own || files_of_etcd(&member)?.is_empty() {
            LayoutError::TwoSets { dir, member, outer }
        } else {
            LayoutError::BesideEtcd { dir, of_etcd: vec![member] }
        });
    }
    check_for_etcd(dir, member, has_own)?;
    // `mv restored/member DIR/member` and `mv restored DIR/member` have these results if the destination exists.
    let mut inner = [member.join(MEMBER)].into_iter().chain(members_below(member));
    let inner = inner.find(|inner| has_files(inner).unwrap_or(false));
    inner.map_or(Ok(()), |inner| Err(LayoutError::Nested { member: member.to_owned(), inner }))
}

/// Returns the path `member` in each entry of `dir`.
fn members_below(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path().join(MEMBER))
}

fn check_for_etcd(dir: &Path, home: &Path, has_own: bool) -> Result<(), LayoutError> {
    match files_of_etcd(home)? {
        of_etcd if of_etcd.is_empty() => Ok(()),
        of_etcd if has_own => Err(LayoutError::BesideEtcd { dir: dir.to_owned(), of_etcd }),
        _ => Err(LayoutError::Etcd(dir.to_owned())),
    }
}

fn files_of_etcd(home: &Path) -> Result<Vec<PathBuf>, DataDirError> {
    let mut found = Vec::new();
    for folder in ["snap", "wal"].map(|name| home.join(name)) {
        if has_files(&folder)? {
            found.push(folder);
        }
    }
    Ok(found)
}

/// Returns the names in `dir` that belong to a node's data. An operator's own `log` does not.
fn data_files(dir: &Path) -> Vec<&'static str> {
    let is_there = |name: &&str| if *name == LOG { has_segment(dir) } else { dir.join(name).exists() };
    let mut names: Vec<_> = [IDENTITY, LOG, PEERS, STARTS, STAGING, UNFINISHED].into_iter().filter(is_there).collect();
    names.extend(Some(LIMITS).filter(|name| !names.is_empty() && is_there(name)));
    names
}

fn has_segment(dir: &Path) -> bool {
    let is_segment = |entry: DirEntry| {
        let name = entry.file_name();
        name.as_encoded_bytes().get(..20).is_some_and(|number| number.iter().all(u8::is_ascii_digit))
    };
    fs::read_dir(dir.join(LOG)).is_ok_and(|entries| entries.flatten().any(is_segment))
}

/// Fails if the log in `home` was deleted or not copied. The node would keep its identity, but forget its votes and its data.
pub(super) fn check_log(home: &Path, is_restored: bool) -> Result<(), DataDirError> {
    let log = home.join(LOG);
    let is_readable = fs::read_dir(&log).err().is_none_or(|error| error.kind() == ErrorKind::NotFound);
    if is_readable && !has_segment(home) && (is_restored || !known_peers::is_unstarted(home)) {
        return Err(DataDirError::Damaged { path: log, why: "its files were deleted, or not copied".to_owned() });
    }
    Ok(())
}

fn has_files(dir: &Path) -> Result<bool, DataDirError> {
    Ok(!has_only(dir, |_| false)?)
}

/// Returns true if `dir` has no folder that could be data, except for those that the operator has set aside, like `member.bak`.
fn is_vacant(dir: &Path) -> Result<bool, DataDirError> {
    has_only(dir, |entry| {
        let name = entry.file_name();
        if entry.path().is_dir() { name.as_encoded_bytes().starts_with(MEMBER.as_bytes()) } else { name != MEMBER }
    })
}

/// Returns true if each entry of `dir` is harmless or allowed. A missing directory has no entries.
fn has_only(dir: &Path, is_allowed: impl Fn(&DirEntry) -> bool) -> Result<bool, DataDirError> {
    let all = fs::read_dir(dir).and_then(|mut entries| {
        entries.try_fold(true, |all, entry| entry.map(|entry| all && (is_allowed(&entry) || is_harmless(&entry, true))))
    });
    match all {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(true),
        all => all.map_err(io_error("list", dir)),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Creates `files`, of which those that end with a slash are folders, and returns the results for raft-node and for etcd.
    fn results(files: &str) -> [String; 2] {
        let dir = tempfile::tempdir().unwrap();
        for file in files.split_whitespace() {
            let (folder, name) = file.rsplit_once('/').unwrap_or(("", file));
            fs::create_dir_all(dir.path().join(folder)).unwrap();
            if !name.is_empty() {
                fs::write(dir.path().join(file), "").unwrap();
            }
        }
        [false, true].map(|is_etcd| match locate(dir.path(), is_etcd) {
            Ok(home) if home == dir.path() => "flat".to_owned(),
            Ok(_) => MEMBER.to_owned(),
            Err(error) => format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
        })
    }

    #[test]
    fn only_etcd_puts_a_new_directory_below_member() {
        for files in
            ["", "lost+found/x .keep empty/", "LOCK netbelt.json.tmp", "member.bak/netbelt.json", "config member.tgz"]
        {
            assert_eq!(results(files), ["flat", MEMBER], "{files}");
        }
    }

    #[test]
    fn both_programs_agree_on_a_used_directory() {
        for (files, result) in [
            ("netbelt.json", "flat"),
            ("netbelt.json member/wal/ member/lost+found/x snap/today.backup", "flat"),
            ("unfinished-restore member/", "flat"),
            ("new-cluster.tmp/netbelt.json", "flat"),
            ("notes/thesis member/", "flat"),
            ("restored/member/netbelt.json", "flat"),
            ("member", "flat"),
            ("member/lost+found/x", MEMBER),
            ("member/LOCK", MEMBER),
            ("member/netbelt.json member/snap", MEMBER),
            ("member/netbelt.json member/snap/ member.bak/netbelt.json LOCK limits log/etcd.log backup.db", MEMBER),
            ("member/wal/0.wal", "Etcd"),
            ("snap/db wal/0.wal", "Etcd"),
            ("netbelt.json member/snap/db", "BesideEtcd"),
            ("netbelt.json snap/db", "BesideEtcd"),
            ("member/netbelt.json member/wal/0.wal", "BesideEtcd"),
            ("netbelt.json member/netbelt.json", "TwoSets"),
            ("netbelt.json member/unfinished-restore", "TwoSets"),
            ("new-cluster.tmp/netbelt.json member/netbelt.json", "TwoSets"),
            ("log/00000000000000000001.log member/netbelt.json", "TwoSets"),
            ("peers.json member/netbelt.json", "TwoSets"),
            ("member/netbelt.json member/member/netbelt.json", "Nested"),
            ("member/member/netbelt.json", "Nested"),
            ("member/netbelt.json member/restored/member/netbelt.json", "Nested"),
        ] {
            assert_eq!(results(files), [result; 2], "{files}");
        }
    }

    #[test]
    fn member_is_not_chosen_while_a_process_locks_its_parent() {
        let dir = tempfile::tempdir().unwrap();
        let _lock = lock(dir.path(), false).unwrap();
        assert_matches!(locate(dir.path(), true), Err(LayoutError::Access(DataDirError::InUse(_))));
    }
}
