//! Opens and locks a data directory, and checks which node owns it. The directory contains:
//!
//! ```text
//! DIR/netbelt.json   {"format":2,"protocol":2,"netbelt":"0.1.0","tool":"raft-node","id":"n1","incarnation":"5f..",
//!                     "file":{"inode":12,"born":99},"members":{"n1":"127.0.0.1:7001","n2":"127.0.0.1:7002"}}
//! DIR/starts.json    the boot history, see `boot_history`
//! DIR/peers.json     the known peers, see `known_peers`
//! DIR/names.json     the names of peers that are given only by address, see `peer_names`
//! DIR/cluster.json   the cluster id of a replica node, see `cluster`
//! DIR/LOCK           locked by the process that uses the directory
//! DIR/log/           the log, see `disk` and `owner_mark`
//! DIR/snap           in `member`, a file that keeps etcd from starting, see `layout`
//! DIR/before-9f../   the content from before `raft-node --force-new-cluster`, see `remains`
//! ```
//!
//! For a raft-node, DIR is its `--data-dir` or the folder `member` in it, see `layout`.
//!
//! The JSON field `file` holds the inode and creation time of netbelt.json. If the actual values differ, the directory is a copy.
//!
//! # Versions
//!
//! `format` is the version of the whole directory. Increase it whenever the possible content of any file changes. A program that finds an
//! older format updates `format` durably before it writes anything else. An older program can therefore detect from netbelt.json alone that
//! it is too old. The fields `netbelt` and `protocol` hold the program version and peer protocol version that last wrote the directory.
//! Format 1 has neither field. Only raft-node has formats 3 to 5, from the switches of its store on.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use netbelt_base::file_lock::LockedFile;

use super::files::{self, IDENTITY, io_error, is_harmless};
use super::known_peers::{self, lone_copy};
use super::random_id::RandomId;
use crate::net::private;

mod fresh;
mod identity;
mod layout;
mod owner_mark;
mod remains;
mod replacement;

pub use files::{DataDirError, VERSION};
pub use fresh::Fresh;
pub use identity::{FORMAT, Named, Origin};
use identity::{FileId, Identity, LOCK, lock};
pub(crate) use identity::{STORE_FORMAT, USERS_FORMAT};
pub use layout::{LayoutError, locate};
pub use remains::Remains;

/// A data directory that this process has locked exclusively.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    is_new: bool,
    _lock: LockedFile,
}

/// Describes the node that opens a data directory, and the initial values for a new directory.
#[derive(Clone, Debug)]
pub struct Claim<'a> {
    pub tool: &'a str,
    /// Version of the node's peer protocol.
    pub protocol: u32,
    pub id: &'a str,
    /// A fresh random id for the data directory. It is ignored if the directory already has an id.
    pub incarnation: RandomId,
    /// The initial members of a new cluster and their addresses. Empty for a node that joins an existing cluster.
    pub members: &'a BTreeMap<String, String>,
    /// True if the operator confirms that the directory was moved and no other copy exists.
    pub moved: bool,
}

impl DataDir {
    /// Opens `path` for the node in `claim`. Initialises the directory if it is missing or empty. With `is_etcd`, a copy opens if no peer
    /// can rely on the original.
    ///
    /// # Errors
    /// If the directory has another owner, is in use or is a copy, or if an I/O operation fails.
    pub(crate) fn open(path: &Path, claim: &Claim<'_>, is_etcd: bool) -> Result<Self, DataDirError> {
        layout::create(path)?;
        let identity_file = path.join(IDENTITY);
        if replacement::is_interrupted(path)? {
            replacement::finish_or_discard(path, &lock(path, false)?)?;
        }
        if !identity_file.try_exists().map_err(io_error("examine", &identity_file))? {
            // Without an identity file, the directory must be empty except for the leftovers of an interrupted first start.
            for entry in fs::read_dir(path).map_err(io_error("list", path))? {
                let entry = entry.map_err(io_error("list", path))?;
                let is_ours = [LOCK, "netbelt.json.tmp", IDENTITY].iter().any(|ours| entry.file_name() == *ours);
                if !is_ours && !is_harmless(&entry, is_etcd) {
                    return Err(DataDirError::Foreign(path.to_owned()));
                }
            }
        }
        let lock = lock(path, false)?;
        let mut found = Identity::read(path)?;
        let is_renamed = found.as_mut().is_some_and(|found| found.name_restore(claim.id));
        if let Some(found) = &found {
            found.check(path, claim.tool, claim.id)?;
        }
        if let Err(error) = private::close_dir(path) {
            tracing::info!("other users can list {}, because its mode cannot be set to 700: {error}", path.display());
        }
        let is_new = found.is_none();
        let mut identity = found.unwrap_or_else(|| Identity {
            format: FORMAT,
            protocol: claim.protocol,
            netbelt: VERSION.to_owned(),
            tool: claim.tool.to_owned(),
            id: claim.id.to_owned(),
            incarnation: claim.incarnation,
            file: FileId { inode: 0, born: None },
            members: claim.members.clone(),
            founding: claim.members.len() > 1,
            backup: None,
            unstarted: false,
        });
        let file = || fs::metadata(&identity_file).map(|file| FileId::of(&file));
        let is_copy = !is_new && !identity.file.may_be_same_file(file().map_err(io_error("examine", &identity_file))?);
        let is_marked = match lone_copy::is_marked(path) {
            Err(DataDirError::Damaged { .. }) => false, // the node reports that when it reads its peers
            is_marked => is_marked?,
        };
        if (is_copy || is_marked) && !claim.moved {
            let began_alone = identity.members.len() == 1 || identity.backup.is_some();
            if !is_etcd || !began_alone || !lone_copy::try_mark(path)? {
                return Err(DataDirError::Copied { path: path.to_owned(), id: identity.id });
            }
            tracing::warn!(
                "{} is a copy. An old copy repeats revisions, so restart the clients if the original had later writes",
                path.display()
            );
        } else if is_marked {
            lone_copy::unmark(path)?;
        }
        if std::mem::take(&mut identity.unstarted) || is_new || is_copy || is_renamed {
            identity.write(path)?;
        }
        if identity.is_of_another_version(claim.protocol) {
            let before = identity.format;
            identity.stamp(claim.protocol);
            match identity.write(path) {
                Ok(()) if before < FORMAT => tracing::info!("converted {} to format {FORMAT}", path.display()),
                Ok(()) => {}
                Err(error) if error.is_full() => tracing::warn!("{error}; {} keeps format {before}", path.display()),
                Err(error) => return Err(error),
            }
        }
        if identity.tool == "raft-node" {
            layout::block_etcd(path);
        }
        Ok(Self { path: path.to_owned(), identity, is_new, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the random id of this data directory. A node gets a new id if its directory is wiped.
    pub const fn incarnation(&self) -> RandomId {
        self.identity.incarnation
    }

    /// Returns the initial members of the cluster and their addresses. Empty if this node joined later.
    pub const fn first_members(&self) -> &BTreeMap<String, String> {
        &self.identity.members
    }

    /// Returns true if this node is an initial member of a new cluster. At its first start, such a node must wait until its peers confirm
    /// that they are new too.
    pub const fn is_founding(&self) -> bool {
        self.identity.founding
    }

    pub(crate) const fn backup(&self) -> Option<Origin> {
        self.identity.backup
    }

    /// Replaces the initial members of the cluster. Call this only before the node has voted or stored any log entry.
    pub fn begin_with(&mut self, members: &BTreeMap<String, String>) -> Result<(), DataDirError> {
        self.identity.members.clone_from(members);
        self.identity.founding = members.len() > 1;
        self.identity.write(&self.path)
    }

    /// Returns true if this process initialised the directory.
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    pub fn log(&self) -> PathBuf {
        self.path.join(replacement::LOG)
    }

    pub(crate) fn check_log(&self) -> Result<(), DataDirError> {
        layout::check_log(&self.path, self.identity.backup.is_some())
    }

    /// Ties the log of a raft-node to this start, which must be stored already.
    pub(crate) fn mark_log(&self) {
        if self.identity.tool == "raft-node" {
            owner_mark::write(&self.path, self.identity.incarnation);
        }
    }
}

/// Raises the format of the directory `path`, which this process has locked.
pub(crate) fn raise_format(path: &Path, format: u32) -> Result<(), DataDirError> {
    let older = Identity::read(path)?.filter(|identity| identity.format < format);
    older.map_or(Ok(()), |identity| Identity { format, ..identity }.write(path))
}

/// Returns true if `path` is a restore that takes its members from the next start.
pub fn awaits_members(path: &Path) -> bool {
    let backup = Identity::read(path).ok().flatten().and_then(|identity| identity.backup);
    backup.is_some_and(|backup| backup.named != Named::Members) && known_peers::is_unstarted(path)
}

/// Returns the name of the node that owns the data directory `path`. Works even while that node is running.
///
/// # Errors
/// If `path` is not a data directory, belongs to another tool or has a newer format.
pub fn owner(path: &Path, tool: &str) -> Result<String, DataDirError> {
    let identity = Identity::read(path)?.ok_or_else(|| DataDirError::Nothing(path.to_owned()))?;
    identity.check(path, tool, &identity.id)?;
    Ok(identity.id)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn claim(members: &BTreeMap<String, String>) -> Claim<'_> {
        Claim { tool: "raft-node", protocol: 2, id: "n1", incarnation: RandomId(7), members, moved: false }
    }

    fn open_as(path: &Path, id: &str, moved: bool) -> Result<DataDir, DataDirError> {
        let members = BTreeMap::from([("n1".to_owned(), "a:1".to_owned()), ("n2".to_owned(), "b:2".to_owned())]);
        DataDir::open(path, &Claim { id, moved, ..claim(&members) }, false)
    }

    pub(super) fn open(path: &Path) -> Result<DataDir, DataDirError> {
        open_as(path, "n1", false)
    }

    #[test]
    fn data_directory_cannot_be_opened_twice() {
        let dir = tempfile::tempdir().unwrap();
        let first = open(dir.path()).unwrap();
        assert_matches!(open(dir.path()), Err(DataDirError::InUse(_)));
        drop(first);
        assert_matches!(open_as(dir.path(), "n2", false), Err(DataDirError::Other { id, .. }) if id == "n1");
        assert!(open(dir.path()).is_ok());
    }

    #[test]
    fn directory_keeps_its_id_and_members_when_reopened() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        let first = open(&path).unwrap();
        assert!(first.is_new() && first.incarnation() == RandomId(7));
        drop(first);
        let second =
            DataDir::open(&path, &Claim { incarnation: RandomId(8), ..claim(&BTreeMap::new()) }, false).unwrap();
        assert!(!second.is_new() && second.incarnation() == RandomId(7));
        assert_eq!(second.first_members().keys().collect::<Vec<_>>(), ["n1", "n2"]);
    }

    #[test]
    fn initial_members_can_be_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = open(dir.path()).unwrap();
        assert!(first.is_founding());
        first.begin_with(&BTreeMap::from([("n1".to_owned(), String::new())])).unwrap();
        drop(first);
        let again = open(dir.path()).unwrap();
        assert!(!again.is_founding() && again.incarnation() == RandomId(7));
        assert_eq!(again.first_members().len(), 1);
        drop(again);
        let file = dir.path().join(IDENTITY);
        let older =
            fs::read_to_string(&file).unwrap().replace(r#""members":{"n1":"""#, r#""members":{"n1":"","n2":"""#);
        fs::write(&file, older).unwrap(); // overwrites in place, so the inode stays the same
        let older = open(dir.path()).unwrap();
        assert!(older.first_members().len() == 2 && !older.is_founding());
    }

    #[test]
    fn directory_is_rejected_if_it_has_unrelated_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("thesis.tex"), "x").unwrap();
        assert_matches!(open(dir.path()), Err(DataDirError::Foreign(_)));
        assert!(!dir.path().join("LOCK").exists());
    }

    #[test]
    fn newer_or_damaged_identity_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(IDENTITY), r#"{"format":6,"whatever":"it holds"}"#).unwrap();
        assert_matches!(open(dir.path()), Err(DataDirError::Newer { format: 6, .. }));
        for damaged in ["{", "", r#"{"format":1}"#] {
            fs::write(dir.path().join(IDENTITY), damaged).unwrap();
            assert_matches!(open(dir.path()), Err(DataDirError::Damaged { .. }), "{damaged}");
        }
    }

    #[test]
    fn directory_opens_after_interrupted_first_start() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("LOCK"), "").unwrap();
        fs::write(dir.path().join("netbelt.json.tmp"), "{").unwrap();
        assert!(open(dir.path()).is_ok());
    }

    #[test]
    fn copy_of_data_directory_is_rejected_by_default() {
        let dir = tempfile::tempdir().unwrap();
        let original = dir.path().join("original");
        let copy = dir.path().join("copy");
        drop(open(&original).unwrap());
        fs::create_dir(&copy).unwrap();
        fs::copy(original.join(IDENTITY), copy.join(IDENTITY)).unwrap();
        let message = open(&copy).unwrap_err().to_string();
        assert!(message.contains(copy.to_str().unwrap()), "{message}");
        drop(open_as(&copy, "n1", true).expect("it was moved"));
        drop(open(&copy).expect("once is enough"));
        drop(open(&original).expect("the original is what it was"));

        let renamed = dir.path().join("renamed");
        fs::rename(&original, &renamed).unwrap();
        drop(open(&renamed).expect("a new name makes no copy"));
    }
}
