//! The identity file `netbelt.json`, which names the owner of a data directory, and the directory's lock.

use std::collections::BTreeMap;
use std::fs::{File, Metadata, TryLockError};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use netbelt_base::file_lock::LockedFile;
use serde::{Deserialize, Serialize};

use crate::identity::files::{DataDirError, IDENTITY, VERSION, io_error, read_json, write_durably};
use crate::identity::random_id::RandomId;
use crate::net::private;

/// The format of a new data directory.
pub const FORMAT: u32 = 2;
/// The format to which the store of a raft-node switches by itself.
pub(crate) const STORE_FORMAT: u32 = 4;
/// The newest format, which begins with the first user or role.
pub(crate) const USERS_FORMAT: u32 = 5;

/// The file that a process locks while it uses the directory.
pub(super) const LOCK: &str = "LOCK";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) format: u32,
    #[serde(default)]
    pub(super) protocol: u32,
    #[serde(default)]
    pub(super) netbelt: String,
    pub(super) tool: String,
    pub(super) id: String,
    pub(super) incarnation: RandomId,
    pub(super) file: FileId,
    pub(super) members: BTreeMap<String, String>,
    /// True if this node is an initial member of its cluster. Such a node must contact its peers before it first takes part in the cluster.
    /// `peers.json` records whether that contact has happened. Always false in a directory that an older netbelt version created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) founding: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) backup: Option<Origin>,
    /// True from a restore until a node opens the directory. Releases without this field drop it when they record their version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) unstarted: bool,
}

/// The backup from which `raft-node restore` has created a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub fingerprint: RandomId,
    /// The bytes that its keys and leases take in memory.
    pub memory: u64,
    #[serde(default)]
    pub named: Named,
}

/// What the operator has named in a restore. The first start supplies the rest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Named {
    Nothing,
    #[default]
    Node,
    Members,
}

/// Identifies a file in the file system. A copy of the file has a different inode or a different creation time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileId {
    pub(super) inode: u64,
    /// Creation time in nanoseconds since 1970, if the file system reports it.
    pub(super) born: Option<u64>,
}

impl FileId {
    pub(super) fn of(file: &Metadata) -> Self {
        let born = file.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
        Self { inode: file.ino(), born: born.map(|since| since.as_nanos() as u64) }
    }

    pub(super) fn may_be_same_file(self, other: Self) -> bool {
        self.inode == other.inode && (self.born.is_none() || other.born.is_none() || self.born == other.born)
    }
}

impl Identity {
    /// Reads the identity file in the directory `path`. Returns `None` if the file is missing.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, DataDirError> {
        let known = match read_json::<Self>(&path.join(IDENTITY), USERS_FORMAT) {
            Ok(Some(identity)) if identity.tool != "raft-node" => FORMAT,
            Ok(_) | Err(_) => USERS_FORMAT,
        };
        read_json(&path.join(IDENTITY), known).map_err(|error| match error {
            DataDirError::Newer { format, known, .. } => DataDirError::Newer { path: path.to_owned(), format, known },
            error => error,
        })
    }

    pub(super) fn write(&mut self, path: &Path) -> Result<(), DataDirError> {
        write_durably(path, IDENTITY, |file| {
            self.file = FileId::of(file);
            serde_json::to_vec(self).expect("an identity is JSON")
        })
    }

    /// Returns true if the stored format, protocol or netbelt version differs from the current one.
    pub(super) fn is_of_another_version(&self, protocol: u32) -> bool {
        self.format < FORMAT || (self.protocol, self.netbelt.as_str()) != (protocol, VERSION)
    }

    /// Sets the format, protocol and netbelt version to the current values.
    pub(super) fn stamp(&mut self, protocol: u32) {
        self.format = self.format.max(FORMAT);
        self.protocol = protocol;
        self.netbelt = VERSION.to_owned();
    }

    /// Gives a restore without a name to the node `id`. Returns true if that has changed the identity.
    pub(super) fn name_restore(&mut self, id: &str) -> bool {
        let Some(backup) = self.backup.as_mut().filter(|backup| backup.named == Named::Nothing) else { return false };
        backup.named = Named::Node;
        id.clone_into(&mut self.id);
        self.members = BTreeMap::from([(id.to_owned(), String::new())]);
        true
    }

    /// Checks that the directory belongs to the program `tool` and to the node named `id`.
    pub(super) fn check(&self, path: &Path, tool: &str, id: &str) -> Result<(), DataDirError> {
        if (self.tool.as_str(), self.id.as_str()) == (tool, id) {
            return Ok(());
        }
        Err(DataDirError::Other {
            path: path.to_owned(),
            tool: self.tool.clone(),
            id: self.id.clone(),
            wanted_tool: tool.to_owned(),
            wanted_id: id.to_owned(),
        })
    }
}

/// Locks the directory. Readers take a `shared` lock, and writers take an exclusive lock.
pub(super) fn lock(path: &Path, shared: bool) -> Result<LockedFile, DataDirError> {
    let lock_file = path.join(LOCK);
    let lock = if shared { File::open(&lock_file) } else { private::file().open(&lock_file) };
    let lock = lock.map_err(io_error("open", &lock_file))?;
    match if shared { lock.try_lock_shared() } else { lock.try_lock() } {
        Ok(()) => Ok(LockedFile(lock)),
        Err(TryLockError::WouldBlock) => Err(DataDirError::InUse(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(io_error("lock", &lock_file)(error)),
    }
}
