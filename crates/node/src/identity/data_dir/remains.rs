//! Offline access to a data directory, to read it or to replace its content.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use netbelt_base::file_lock::LockedFile;

use super::identity::{Identity, lock};
use super::layout;
use super::replacement::{BEFORE, LOG, STAGING, finish_or_discard, is_interrupted, move_into};
use crate::identity::files::{DataDirError, IDENTITY, io_error, sync, write_durably};
use crate::identity::random_id::RandomId;
use crate::net::private;

/// The data directory of a stopped node. No node can open the directory while this value exists.
#[derive(Debug)]
pub struct Remains {
    path: PathBuf,
    identity: Identity,
    /// `None` if the directory has no lock file.
    lock: Option<LockedFile>,
}

impl Remains {
    /// Opens a data directory read-only, even if it is a copy. The directory must belong to the program `tool`.
    ///
    /// # Errors
    /// If `path` is not a data directory of `tool`, is in use or has a newer format.
    pub fn look(path: &Path, tool: &str) -> Result<Self, DataDirError> {
        let lock = match lock(path, true) {
            Err(DataDirError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => None,
            lock => Some(lock?),
        };
        if is_interrupted(path)? {
            return Err(DataDirError::Interrupted(path.to_owned()));
        }
        let identity = Identity::read(path)?.ok_or_else(|| DataDirError::Nothing(path.to_owned()))?;
        identity.check(path, tool, &identity.id)?;
        Ok(Self { path: path.to_owned(), identity, lock })
    }

    /// Locks a data directory, even a copy, so that its content can be replaced. `tool` and `id` name the expected owner.
    ///
    /// # Errors
    /// If `path` is not that node's data directory, is in use or has a newer format.
    pub fn take(path: &Path, tool: &str, id: &str) -> Result<Self, DataDirError> {
        let is_there = path.join(IDENTITY).try_exists().map_err(io_error("examine", path))?;
        if !is_there && !is_interrupted(path)? {
            return Err(DataDirError::Nothing(path.to_owned()));
        }
        let lock = lock(path, false)?;
        finish_or_discard(path, &lock)?;
        let identity = Identity::read(path)?.ok_or_else(|| DataDirError::Nothing(path.to_owned()))?;
        identity.check(path, tool, id)?;
        Ok(Self { path: path.to_owned(), identity, lock: Some(lock) })
    }

    pub(crate) fn check_log(&self) -> Result<(), DataDirError> {
        layout::check_log(&self.path, self.identity.backup.is_some())
    }

    /// Returns the name of the node that owns the directory.
    pub fn id(&self) -> &str {
        &self.identity.id
    }

    /// Returns the initial members of the cluster and their addresses. Empty if this node joined later.
    pub const fn first_members(&self) -> &BTreeMap<String, String> {
        &self.identity.members
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub fn log(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// Returns the path at which to write a replacement log, and creates its parent. [`Remains::replace`] later installs this log.
    pub fn new_log(&self) -> Result<PathBuf, DataDirError> {
        let ready = self.path.join(STAGING);
        private::create_dir(&ready).map_err(io_error("create", &ready))?;
        Ok(ready.join(LOG))
    }

    /// Cancels a replacement: deletes the files that were written for it, and leaves the data directory's content unchanged.
    pub fn give_up(self) {
        let _ = fs::remove_dir_all(self.path.join(STAGING)); // on failure, the next `take` removes the files
    }

    /// Replaces the directory's content with a new log. The caller must have written this log at the path that `new_log` returned. The new
    /// log defines the cluster's members, and `incarnation` becomes the directory's id. The old content moves to a subdirectory whose name
    /// is the parameter `before`. Returns the path of that subdirectory.
    ///
    /// # Errors
    /// If an I/O operation fails. The directory is then either unchanged, or the next process to open it completes the replacement.
    pub fn replace(mut self, before: &str, incarnation: RandomId, protocol: u32) -> Result<PathBuf, DataDirError> {
        let lock = self.lock.take().expect("it was taken");
        let ready = self.path.join(STAGING);
        let old = self.path.join(before);
        write_durably(&ready, BEFORE, |_| before.as_bytes().to_vec())?;
        let mut identity = Identity {
            incarnation,
            members: BTreeMap::new(),
            founding: false,
            backup: None,
            unstarted: false,
            ..self.identity
        };
        identity.stamp(protocol);
        identity.write(&ready)?;
        sync(&self.path)?;
        let _ = fs::remove_dir(&old); // an interrupted attempt may have left an empty directory
        private::create_dir(&old).map_err(io_error("create", &old))?;
        move_into(&old, &self.path, IDENTITY)?;
        finish_or_discard(&self.path, &lock)?;
        Ok(old)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::identity::data_dir::tests::open;

    const NAMES: [&str; 4] = ["netbelt.json", "log", "peers.json", "starts.json"];

    /// Creates a data directory for n1 with a log, a peers file and a boot history.
    fn directory() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path()).unwrap());
        fs::create_dir(dir.path().join(LOG)).unwrap();
        for name in ["log/1", "peers.json", "starts.json"] {
            fs::write(dir.path().join(name), "old").unwrap();
        }
        dir
    }

    fn take(path: &Path) -> Remains {
        Remains::take(path, "raft-node", "n1").unwrap()
    }

    fn make_log(remains: &Remains) {
        let log = remains.new_log().unwrap();
        fs::create_dir(&log).unwrap();
        fs::write(log.join("1"), "new").unwrap();
    }

    #[track_caller]
    fn assert_replaced(dir: &Path) {
        let opened = open(dir).unwrap();
        assert!(!opened.is_new() && opened.incarnation() == RandomId(8) && opened.first_members().is_empty());
        assert_eq!(fs::read_to_string(dir.join("log/1")).unwrap(), "new");
        assert!(!dir.join("peers.json").exists() && !dir.join("starts.json").exists() && !dir.join(STAGING).exists());
        assert_eq!(fs::read_to_string(dir.join("before-1/log/1")).unwrap(), "old");
        let old = open(&dir.join("before-1")).expect("it is a directory like any other");
        assert_eq!((old.incarnation(), old.first_members().len()), (RandomId(7), 2));
    }

    #[test]
    fn replacing_data_directory_keeps_backup_of_old_data() {
        let dir = directory();
        let remains = take(dir.path());
        assert_matches!(open(dir.path()), Err(DataDirError::InUse(_)));
        assert_matches!(Remains::look(dir.path(), "raft-node"), Err(DataDirError::InUse(_)));
        assert_eq!((remains.id(), remains.first_members().len()), ("n1", 2));
        make_log(&remains);
        assert_eq!(remains.replace("before-1", RandomId(8), 2).unwrap(), dir.path().join("before-1"));
        assert_replaced(dir.path());
    }

    #[test]
    fn directory_replacement_is_atomic_across_crash() {
        // Simulate a crash after each of the file moves that a replacement performs.
        for steps in 0..=5 {
            let dir = directory();
            let remains = take(dir.path());
            make_log(&remains);
            let at = dir.path();
            let ready = dir.path().join(STAGING);
            let old = dir.path().join("before-1");
            write_durably(&ready, BEFORE, |_| b"before-1".to_vec()).unwrap();
            let mut identity =
                Identity { incarnation: RandomId(8), members: BTreeMap::new(), ..remains.identity.clone() };
            identity.write(&ready).unwrap();
            fs::create_dir(&old).unwrap();
            let mut moves = vec![(at, old.as_path(), NAMES[0]), (at, &old, NAMES[1]), (&ready, at, LOG)];
            moves.extend([(at, old.as_path(), NAMES[2]), (at, &old, NAMES[3])]);
            for (from, to, name) in &moves[..steps] {
                move_into(to, from, name).unwrap();
            }
            drop(remains);
            if steps > 0 {
                assert_matches!(Remains::look(at, "raft-node"), Err(DataDirError::Interrupted(_)), "{steps}");
                assert!(open(at).is_ok(), "{steps}");
                assert_replaced(at);
            } else {
                assert_eq!(open(at).unwrap().incarnation(), RandomId(7));
                assert_eq!(take(at).id(), "n1");
                assert!(!ready.exists(), "it is made anew");
            }
        }
    }

    #[test]
    fn two_readers_can_open_directory_at_once() {
        let dir = directory();
        let first = Remains::look(dir.path(), "raft-node").unwrap();
        let second = Remains::look(dir.path(), "raft-node").unwrap();
        assert_eq!(first.log(), second.log());
        assert_matches!(open(dir.path()), Err(DataDirError::InUse(_)));
        drop((first, second));
        open(dir.path()).unwrap();
        let nothing = tempfile::tempdir().unwrap();
        assert_matches!(Remains::look(nothing.path(), "raft-node"), Err(DataDirError::Nothing(_)));
        assert_matches!(Remains::take(nothing.path(), "raft-node", "n1"), Err(DataDirError::Nothing(_)));
        assert_eq!(fs::read_dir(nothing.path()).unwrap().count(), 0);
    }
}
