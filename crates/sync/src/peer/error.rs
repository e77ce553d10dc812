//! The errors of a peer. A path without a name is the synchronised directory.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::engine::LogError;
use crate::merge::{DeviceId, RelPath};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {doing} {path}: {source}")]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    #[error("cannot {0}: {1}")]
    System(&'static str, #[source] io::Error),
    #[error("{0} does not exist")]
    Missing(PathBuf),
    /// `outer` is the nearest synchronised directory that contains `root`.
    #[error("{root} is not prepared for synchronisation")]
    Unprepared { root: PathBuf, outer: Option<PathBuf> },
    #[error("{0} is already prepared")]
    Prepared(PathBuf),
    #[error("{0}/.sync belongs to another program: move it away, or choose another directory")]
    Foreign(PathBuf),
    #[error("{path} has format {format}, and this sync-peer supports only format {supported}: use a newer version")]
    Format { path: PathBuf, format: u32, supported: u32 },
    #[error("{path} is damaged")]
    DamagedKey { path: PathBuf, root: PathBuf },
    #[error("{path}, line {line}: not a valid peer")]
    BadPeer { path: PathBuf, line: usize },
    #[error("another sync-peer process uses {0}: stop it first")]
    Locked(PathBuf),
    #[error(
        "{0} is a backup, which only its source can update. Restore from it, or copy it with rsync -aH between runs"
    )]
    Backup(PathBuf),
    #[error("another sync-peer process uses {0}: stop it first. A backup cannot have its own sync-peer run")]
    RunsInBackup(PathBuf),
    #[error(
        "{root} has another peer, and a backup can have none. Run sync-peer untrust {root} {peer} there, and copy the backup with rsync -aH between runs"
    )]
    SharedBackup { root: PathBuf, peer: DeviceId },
    #[error("{root}: {source}")]
    Log { root: PathBuf, folder: String, source: LogError },
    #[error("{0}: the synchronisation failed: see the log above")]
    Crashed(PathBuf),
    #[error("a sync-peer process uses {0}, but cannot be reached: {1}")]
    Unreachable(PathBuf, #[source] Obstacle),
    /// There is no cause if the time limit has expired.
    #[error("the process for {0} does not answer")]
    NoAnswer(PathBuf, #[source] Option<io::Error>),
    /// A request or a point in time is invalid. The text is that of the control socket, and includes its remedy.
    #[error("{0}")]
    Rejected(String),
    /// The text names a stored user or group whose name or id means another one here.
    #[error("{0}")]
    OtherIds(String),
    #[error("the log has no path '{0}': pass a path relative to the directory")]
    UnknownPath(RelPath),
    #[error("{out} is inside {root}, so its files would be sent to the peers: choose a directory outside")]
    Inside { out: PathBuf, root: PathBuf },
    #[error("{out} is not empty: choose a new or empty directory")]
    NotEmpty { out: PathBuf },
    #[error(
        "two running directories have this id, because one is a copy of the other, so only one of them is connected"
    )]
    PeerIsDuplicated,
    #[error("{0} has the same id as {1}, because one of them is a copy, and only one of them can be synchronised")]
    IsDuplicated(SocketAddr, PathBuf),
}

/// The reason why the process that holds the lock of a directory cannot be reached.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("it has no control socket that this command can use. Wait until it ends, or restart it")]
    NoSocket,
    #[error("it belongs to user {0}. Run this command as that user")]
    OtherUser(u32),
}

pub(super) fn cannot(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { doing, path: path.to_owned(), source }
}

pub(super) fn no_randomness(error: getrandom::Error) -> Error {
    Error::System("get random numbers from the system", io::Error::other(error))
}
