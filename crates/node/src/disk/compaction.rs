//! Marker files that record where a compacted log starts.
//!
//! The empty file `00000000000000000007-0000004096.first` means that the log starts with the frame at offset 4096 of segment 7. All
//! information is in the name, so creating a marker is atomic. The marker is durable before any older segment is removed. Older segments
//! may then be removed in any order or reappear after a crash: they are never read, and the next start removes them. Without a marker the
//! log must start with segment 1, so that a lost first segment is detected.
//!
//! If an older copy is written over the log, the newer marker stays and hides that copy. A [`WITNESS`] reveals this, because it keeps its
//! name and is therefore overwritten.

use std::fs;
use std::path::{Path, PathBuf};

use super::error::Error;
use super::frame::LogOffset;
use super::segment::{self, HEADER_BYTES, has_extension, remove, sync_dir};
use crate::net::private;

const EXTENSION: &str = "first";
/// The length of a file with this extension is the number of the log's first segment, or a later one.
pub(crate) const WITNESS: &str = "owner";

/// Returns the number of the segment in which the log in `dir` starts.
pub(crate) fn first_segment(dir: &Path) -> Option<u64> {
    Some(find(dir).ok()?.map_or(1, |at| at.segment))
}

pub(crate) fn has_segment(dir: &Path, number: u64) -> bool {
    segment::path(dir, number).exists()
}

pub(crate) fn witnesses(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    files.filter(|file| has_extension(file, WITNESS)).collect()
}

/// Returns the position at which the compacted log in `dir` starts, or `None` if no marker file records a compaction.
pub(super) fn find(dir: &Path) -> Result<Option<LogOffset>, Error> {
    Ok(list(dir)?.pop().map(|(at, _)| at))
}

/// Durably records that the log in `dir` starts at `at`.
pub(super) fn set(dir: &Path, at: LogOffset) -> Result<(), Error> {
    for witness in witnesses(dir) {
        let grown = fs::File::options().write(true).open(&witness).and_then(|file| {
            file.set_len(at.segment)?;
            file.sync_all()
        });
        grown.or_else(|_| remove(&witness))?;
    }
    let path = path(dir, at);
    private::file().truncate(true).open(&path).map_err(Error::io("create", &path))?;
    sync_dir(dir)?;
    for (_, older) in list(dir)?.into_iter().filter(|(other, _)| *other < at) {
        let _ = remove(&older); // a leftover older marker is harmless
    }
    Ok(())
}

/// Returns the compaction marker files in `dir`, oldest first.
fn list(dir: &Path) -> Result<Vec<(LogOffset, PathBuf)>, Error> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(Error::io("list", dir))? {
        let file = entry.map_err(Error::io("list", dir))?.path();
        if has_extension(&file, EXTENSION) {
            let at = parse_marker(dir, &file).ok_or_else(|| Error::unknown(file.clone()))?;
            let metadata = fs::metadata(&file).map_err(Error::io("examine", &file))?;
            if metadata.len() > 0 {
                return Err(Error::NewerFile { file }); // this version writes only empty markers
            }
            found.push((at, file));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Parses the log's start position from the name of a marker file. Earlier netbelt versions wrote only the segment number. Such a name
/// means the first frame of that segment.
fn parse_marker(dir: &Path, file: &Path) -> Option<LogOffset> {
    let name = file.file_stem()?.to_str()?;
    let (at, named) = match name.split_once('-') {
        Some((segment, offset)) => {
            let at = LogOffset { segment: segment.parse().ok()?, offset: offset.parse().ok()? };
            (at, path(dir, at))
        }
        None => {
            let segment = name.parse().ok()?;
            (LogOffset { segment, offset: HEADER_BYTES as u64 }, dir.join(format!("{segment:020}.{EXTENSION}")))
        }
    };
    (named == file).then_some(at)
}

pub(super) fn path(dir: &Path, LogOffset { segment, offset }: LogOffset) -> PathBuf {
    dir.join(format!("{segment:020}-{offset:010}.{EXTENSION}"))
}
