//! Reads and shortens `.sync/reverted.jsonl`, the list of the foreign files that the backup has set aside.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Deserialize;

use crate::backup::catalog::{read_whole, replace};
use crate::folder::{FileSystem, is_absent};
use crate::merge::{ContentId, RelPath, WallTime};

const FILE: &str = "reverted.jsonl";

#[derive(Deserialize)]
struct Line {
    time: WallTime,
    path: String,
    content: ContentId,
}

/// The intact lines, each with its text.
pub(super) struct Reverted(Vec<(Line, Vec<u8>)>);

impl Reverted {
    pub(super) fn read(disk: &impl FileSystem) -> io::Result<Self> {
        let text = match read_whole(disk, &RelPath::private(FILE)) {
            Err(error) if is_absent(&error) => Vec::new(),
            text => text?,
        };
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        Ok(Self(lines.filter_map(|text| Some((serde_json::from_slice(text).ok()?, text.to_vec()))).collect()))
    }

    /// Returns the time of the last line of each content.
    pub(super) fn times(&self) -> BTreeMap<ContentId, WallTime> {
        self.0.iter().map(|(line, _)| (line.content, line.time)).collect()
    }

    /// Returns the contents that were at or below `path`.
    pub(super) fn contents_at(&self, path: &RelPath) -> impl Iterator<Item = ContentId> {
        let top = path.to_string();
        let is_selected = move |line: &Line| {
            path.is_root() || line.path.strip_prefix(&top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.0.iter().filter(move |(line, _)| is_selected(line)).map(|(line, _)| line.content)
    }

    /// Durably removes the lines of the `gone` contents, and all but the last line of each version.
    pub(super) fn prune(&self, disk: &impl FileSystem, gone: &BTreeSet<ContentId>) -> io::Result<()> {
        let mut seen = BTreeSet::new();
        let mut kept = Vec::new();
        for (line, text) in self.0.iter().rev() {
            if !gone.contains(&line.content) && seen.insert((&line.path, line.content)) {
                kept.push(&text[..]);
            }
        }
        if kept.len() == self.0.len() {
            return Ok(());
        }
        kept.reverse();
        replace(disk, &RelPath::private(FILE), &kept.concat())
    }
}
