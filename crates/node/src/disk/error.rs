//! Errors of the durable log.

use std::io;
use std::path::{Path, PathBuf};

use netbelt_wire::defaults::DISK_STALL_TIMEOUT;

use super::options::Options;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The disk is full or the quota is exceeded. Writes that were already acknowledged are not lost.
    #[error(
        "no space left to {doing} {}: {source}. Acknowledged writes are safe: free some space or enlarge the volume, and \
         restart this node",
        path.display()
    )]
    NoSpace {
        /// The step that failed, as a verb.
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// An I/O error other than lack of space. The process should exit.
    #[error("cannot {doing} {}: {source}. {}", path.display(), remedy(source))]
    Io {
        /// The step that failed, as a verb.
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The disk has stalled: a write did not finish in time.
    #[error(
        "the disk did not finish a write within {DISK_STALL_TIMEOUT:?}, so the node stops without waiting for it. Acknowledged writes are \
         safe"
    )]
    StandsStill,
    /// Bytes that had been made durable are damaged or missing.
    #[error(
        "{} is damaged at offset {offset}: {why}. Nothing was changed; restore the file from a copy, or replace this node (see \
         docs/recovery.md, 'A lost data directory')",
        file.display()
    )]
    Corrupt {
        file: PathBuf,
        /// Offset of the damage, in bytes from the start of the file.
        offset: u64,
        why: &'static str,
    },
    /// The log ends before the segment that its marker names.
    #[error(
        "{} is missing, as after an interrupted copy. If no other copy or member has the data, delete {} to accept the loss",
        file.display(),
        marker.display()
    )]
    MissingEnd { file: PathBuf, marker: PathBuf },
    /// The segment was written by a newer version of this program.
    #[error(
        "{} was written by a newer version of netbelt: it has format {version}, and this netbelt reads formats up to {supported}. \
         Start that version, or a later one",
        file.display()
    )]
    NewerFormat {
        file: PathBuf,
        /// Format version in the segment's header.
        version: u8,
        /// The newest version that this program reads.
        supported: u8,
    },
    /// The directory contains a kind of log file that only a newer version writes.
    #[error(
        "{} was written by a newer version of netbelt, because this netbelt has no such file in a log. Start that version, or a \
         later one",
        file.display()
    )]
    NewerFile { file: PathBuf },
    /// A `.log` or `.first` file has an invalid name. The file cannot be ignored, because it may be a log file that was renamed.
    #[error(
        "{} is not named like a file of the log: restore its name, or move it away if it is not part of the log",
        file.display()
    )]
    UnknownFile { file: PathBuf },
    /// The batch does not fit into a segment. Nothing was written.
    #[error(
        "a batch of {bytes} bytes does not fit into a segment, which takes {max}: split it, or use larger segments"
    )]
    BatchTooLarge { bytes: usize, max: usize },
    /// [`Options::segment_bytes`] is out of range.
    #[error(
        "segments of {given} bytes are not possible: choose a multiple of 8 from {} to {}",
        Options::MIN_SEGMENT_BYTES,
        Options::MAX_SEGMENT_BYTES
    )]
    SegmentBytes { given: u64 },
    /// An earlier append failed, so the log accepts no more records.
    #[error("the log in {} takes no more records since a write failed: restart this node", dir.display())]
    Failed { dir: PathBuf },
}

/// The cause of an [`Error::Io`] after which the only copy of the node's data is in its memory.
#[derive(Debug, thiserror::Error)]
#[error("it was deleted, moved or replaced while the node ran")]
struct Lost;

fn is_loss(source: &io::Error) -> bool {
    matches!(source.get_ref(), Some(cause) if cause.is::<Lost>())
}

fn remedy(source: &io::Error) -> &'static str {
    if is_loss(source) {
        "Before a restart, see docs/recovery.md, 'A lost data directory'"
    } else {
        "Check the disk and the permissions, then restart this node"
    }
}

impl Error {
    pub(super) fn lost(path: &Path) -> Error {
        Error::Io { doing: "use", path: path.to_owned(), source: io::Error::new(io::ErrorKind::NotFound, Lost) }
    }

    /// Returns true if a file of the log was deleted, moved or replaced.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Error::Io { source, .. } if is_loss(source))
    }

    /// Returns the error for a log file with an unexpected name. A valid name with an extra suffix, such as `00000000000000000007.log2` or
    /// `00000000000000000007-0000004096-2.first`, is reported as a file from a newer netbelt version.
    pub(super) fn unknown(file: PathBuf) -> Error {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let (stem, _) = name.rsplit_once('.').unwrap_or((&name, ""));
        let mut parts = stem.split('-');
        let is_number = |part: &str, digits| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_digit());
        let is_word = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let is_longer = parts.next().is_some_and(|segment| is_number(segment, 20))
            && parts.clone().next().is_none_or(|offset| is_number(offset, 10))
            && parts.all(is_word);
        if is_longer { Error::NewerFile { file } } else { Error::UnknownFile { file } }
    }

    /// Returns a `map_err` closure that adds the operation and path to an I/O error, and detects a full disk.
    pub(super) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        move |source| {
            let path = path.to_path_buf();
            match source.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::NoSpace { doing, path, source },
                _ => Error::Io { doing, path, source },
            }
        }
    }
}
