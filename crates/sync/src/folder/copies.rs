//! Paths in `.sync/copies`, the directory that holds copies of the user's current files.

use std::collections::BTreeSet;
use std::io;

use super::file_system::{FileSystem, is_absent};
use crate::merge::{ContentId, RelPath};

pub const COPIES: &str = "copies";

/// Returns the path in `.sync/copies` for this content.
pub fn copy_of(content: ContentId) -> RelPath {
    RelPath::private(&format!("{COPIES}/{content}"))
}

/// Returns the content ids of all files in `.sync/copies`.
pub fn copied<F: FileSystem>(disk: &F) -> io::Result<BTreeSet<ContentId>> {
    let names = match disk.list(&RelPath::private(COPIES)) {
        Err(error) if is_absent(&error) => Vec::new(),
        names => names?,
    };
    let content = |name: &[u8]| std::str::from_utf8(name).ok()?.parse().ok();
    Ok(names.iter().filter_map(|(name, _)| content(name)).collect())
}
