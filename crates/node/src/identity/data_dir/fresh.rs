//! Creates a data directory from a log that is written first. The identity file comes last, so no node opens a part of the log.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use netbelt_base::file_lock::LockedFile;

use super::identity::{FileId, Identity, LOCK, Origin, STORE_FORMAT, lock};
use super::layout::{self, LayoutError, UNFINISHED};
use super::owner_mark;
use super::replacement::LOG;
use crate::identity::files::{DataDirError, VERSION, io_error, is_harmless, sync};
use crate::identity::random_id::RandomId;
use crate::net::private;

/// A directory without data, which this process has locked.
#[derive(Debug)]
pub struct Fresh {
    path: PathBuf,
    _lock: LockedFile,
}

impl Fresh {
    /// Creates the directory if it is missing, and removes the log of an interrupted attempt. Returns `None` if it has any other file.
    pub fn take(dir: &Path, is_etcd: bool) -> Result<Option<Self>, DataDirError> {
        let path = &match layout::locate(dir, is_etcd) {
            Ok(path) => path,
            Err(LayoutError::Access(error)) => return Err(error),
            Err(_) => return Ok(None),
        };
        let is_etcd = is_etcd || path != dir;
        let is_free = || {
            let leftovers = if Self::is_unfinished(path) { &[UNFINISHED, LOG, "netbelt.json.tmp"][..] } else { &[] };
            let is_ours = |entry: fs::DirEntry| {
                [LOCK].iter().chain(leftovers).any(|ours| entry.file_name() == *ours) || is_harmless(&entry, is_etcd)
            };
            fs::read_dir(path)?.try_fold(true, |is_free, entry| entry.map(|entry| is_free && is_ours(entry)))
        };
        layout::create(path)?;
        if !is_free().map_err(io_error("list", path))? {
            return Ok(None);
        }
        let fresh = Self { path: path.to_owned(), _lock: lock(path, false)? };
        // A node may have used the directory between the listing and the lock.
        if !is_free().map_err(io_error("list", path))? {
            return Ok(None);
        }
        fs::write(path.join(UNFINISHED), "").map_err(io_error("write to", path))?;
        sync(path)?;
        match fs::remove_dir_all(fresh.log()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error("remove", &fresh.log())(error)),
            Ok(()) | Err(_) => Ok(Some(fresh)),
        }
    }

    /// Returns true if a restore into `path` has begun, and has not finished.
    pub fn is_unfinished(path: &Path) -> bool {
        path.join(UNFINISHED).exists()
    }

    pub fn log(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// Call this before the log is written, so that a copy of a part of it is recognised.
    pub fn mark_log(&self, incarnation: RandomId) {
        let _ = private::create_dir(&self.log()); // the log reports this failure
        owner_mark::write(&self.path, incarnation);
    }

    /// Makes the directory that of the raft-node `id`, which is one of the first `members`.
    pub fn finish(
        self,
        id: &str,
        members: BTreeMap<String, String>,
        incarnation: RandomId,
        protocol: u32,
        backup: Origin,
    ) -> Result<(), DataDirError> {
        sync(&self.path)?;
        let mut identity = Identity {
            format: STORE_FORMAT,
            protocol,
            netbelt: VERSION.to_owned(),
            tool: "raft-node".to_owned(),
            id: id.to_owned(),
            incarnation,
            file: FileId { inode: 0, born: None },
            founding: members.len() > 1,
            members,
            backup: Some(backup),
            unstarted: true,
        };
        identity.write(&self.path)?;
        fs::remove_file(self.path.join(UNFINISHED)).map_err(io_error("write to", &self.path))?;
        layout::block_etcd(&self.path);
        Ok(())
    }
}
