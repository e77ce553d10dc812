//! The file `.sync/old-forgotten`. The log of a converted backup gets no more events, so this file has the contents that `forget` has
//! erased since, one in each line.

use std::collections::BTreeSet;
use std::io;

use crate::backup::catalog::{read_whole, replace};
use crate::folder::{FileSystem, is_absent};
use crate::merge::{ContentId, RelPath};

pub(crate) const FILE: &str = "old-forgotten";

pub(super) fn read(disk: &impl FileSystem) -> io::Result<BTreeSet<ContentId>> {
    let text = match read_whole(disk, &RelPath::private(FILE)) {
        Err(error) if is_absent(&error) => Vec::new(),
        text => text?,
    };
    Ok(String::from_utf8_lossy(&text).lines().filter_map(|line| line.parse().ok()).collect())
}

/// Adds `contents` durably.
pub(crate) fn add(disk: &impl FileSystem, contents: &BTreeSet<ContentId>) -> io::Result<()> {
    let lines: Vec<_> = read(disk)?.union(contents).map(|content| format!("{content}\n")).collect();
    replace(disk, &RelPath::private(FILE), lines.concat().as_bytes())
}
