//! Crash-safe reading and writing of the JSON files in a data directory, and the related errors.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use netbelt_base::atomic_file::AtomicFile;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::net::private;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// File that records the tool and the node to which the data directory belongs. The other files are unusable without it.
pub(crate) const IDENTITY: &str = "netbelt.json";
/// A directory with only these entries counts as empty.
const HARMLESS: [&str; 4] = ["lost+found", ".gitkeep", ".gitignore", ".DS_Store"];
/// A file where etcd needs a folder.
pub(super) const SNAP: &str = "snap";
/// File with the node's boot history.
pub(super) const STARTS: &str = "starts.json";
/// File with the names of the peers, keyed by address.
pub(super) const NAMES: &str = "names.json";
/// File in which `replica-node` stores the cluster id.
pub(super) const CLUSTER: &str = "cluster.json";
/// File in which `replica-node` stores a change of its nodes or its rule, until it has the newest log.
pub(crate) const CHANGE: &str = "change.json";
pub(super) const PEERS: &str = "peers.json";
/// File in which each line has the name of a peer and its limit of the data.
pub(crate) const LIMITS: &str = "limits";

#[derive(Debug, Error)]
pub enum DataDirError {
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The operation that failed, as a verb.
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("another process uses {}", .0.display())]
    InUse(PathBuf),
    /// The directory contains files that netbelt did not create.
    #[error("{} contains other files, but no data of netbelt", .0.display())]
    Foreign(PathBuf),
    /// The directory has no identity file.
    #[error("{} is not a data directory of netbelt, because {IDENTITY} is missing", .0.display())]
    Nothing(PathBuf),
    /// A crash interrupted the replacement of the directory's content.
    #[error("a crash interrupted --force-new-cluster in {}. Run it again, or start the node, to complete it", .0.display())]
    Interrupted(PathBuf),
    /// The directory belongs to another node or tool.
    #[error("{} belongs to {tool} {id}, not to {wanted_tool} {wanted_id}", path.display())]
    Other {
        path: PathBuf,
        /// The tool that owns the directory.
        tool: String,
        /// The node that owns the directory.
        id: String,
        /// The tool that tried to open the directory.
        wanted_tool: String,
        /// The node that tried to open the directory.
        wanted_id: String,
    },
    /// The directory is a copy. If the copy and the original both ran, the same member could vote twice.
    #[error("{} is a copy of the data directory of {id}, and both nodes would vote", path.display())]
    Copied {
        path: PathBuf,
        /// The node that owns the original directory.
        id: String,
    },
    #[error(
        "{} was written by a newer version of netbelt: it has format {format}, and netbelt {VERSION} reads formats up to {known}. \
         Start that version, or a later one",
        path.display()
    )]
    Newer {
        /// The directory or the file.
        path: PathBuf,
        /// The format version found on the disk.
        format: u32,
        /// The newest format version that this netbelt reads.
        known: u32,
    },
    /// A file in the directory has invalid content.
    #[error("{} is damaged: {why}. Replace this node; see docs/recovery.md, 'A lost data directory'", path.display())]
    Damaged { path: PathBuf, why: String },
}

impl DataDirError {
    /// Returns true if the disk is full or the quota is exceeded.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
    }
}

/// Returns true if a directory counts as empty in spite of `entry`. Volumes for etcd also come with `.keep` and empty folders.
pub(super) fn is_harmless(entry: &fs::DirEntry, is_etcd: bool) -> bool {
    let is_empty_folder = || {
        let is_empty = |mut inside: fs::ReadDir| inside.all(|inner| inner.is_ok_and(|inner| is_harmless(&inner, true)));
        entry.file_type().is_ok_and(|kind| kind.is_dir()) && fs::read_dir(entry.path()).is_ok_and(is_empty)
    };
    let name = entry.file_name();
    let stops_etcd = name == SNAP && entry.path().is_file();
    HARMLESS.iter().any(|harmless| name == *harmless)
        || stops_etcd
        || (is_etcd && (name == ".keep" || is_empty_folder()))
}

/// Reads a JSON file, or returns `None` if it is missing. Fails if the file's format is newer than `known`.
pub(crate) fn read_json<T: DeserializeOwned>(file: &Path, known: u32) -> Result<Option<T>, DataDirError> {
    /// The only field that all format versions are guaranteed to have.
    #[derive(Deserialize)]
    struct Format {
        format: u32,
    }
    let text = match fs::read_to_string(file) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error("read", file)(error)),
    };
    let damaged = |why: serde_json::Error| DataDirError::Damaged { path: file.to_owned(), why: why.to_string() };
    let Format { format } = serde_json::from_str(&text).map_err(damaged)?;
    if format > known {
        return Err(DataDirError::Newer { path: file.to_owned(), format, known });
    }
    serde_json::from_str(&text).map(Some).map_err(damaged)
}

/// Creates a private directory and its missing parents, and makes the new entries durable.
pub(super) fn create_durably(path: &Path) -> Result<(), DataDirError> {
    create_with(path, private::create_dir)
}

fn create_with(path: &Path, create: fn(&Path) -> io::Result<()>) -> Result<(), DataDirError> {
    let above = path.parent().map(|above| if above.as_os_str().is_empty() { Path::new(".") } else { above });
    match (create(path), above) {
        (Ok(()), Some(above)) => sync(above),
        (Err(error), _) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        (Err(error), Some(above)) if error.kind() == ErrorKind::NotFound => {
            if above.is_dir() {
                return Err(io_error("create", path)(error)); // the parent exists, so a retry would fail too
            }
            create_with(above, |above| fs::create_dir(above))?;
            create_with(path, create)
        }
        (Err(error), _) => Err(io_error("create", path)(error)),
        (Ok(()), None) => Ok(()),
    }
}

pub(super) fn sync(dir: &Path) -> Result<(), DataDirError> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(io_error("make durable", dir))
}

/// Writes a file atomically and durably. The callback `content` gets the metadata of the new file, and returns the bytes to write.
pub(crate) fn write_durably(
    dir: &Path,
    name: &str,
    content: impl FnOnce(&Metadata) -> Vec<u8>,
) -> Result<(), DataDirError> {
    let file = dir.join(name);
    let write = || {
        let mut out = AtomicFile::in_own_directory(&file, private::FILE_MODE)?;
        out.write_all(&content(&out.file().metadata()?))?;
        out.write_all(b"\n")?;
        out.commit().map(drop)
    };
    write().map_err(io_error("write", &file))
}

pub(super) fn io_error(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    move |source| DataDirError::Io { doing, path: path.to_owned(), source }
}
