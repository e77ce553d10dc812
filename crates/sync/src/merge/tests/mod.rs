//! Tests of the log format, the conflict rules and the planner, and tests that peers converge for every order of events.

mod log;
mod orders;
mod past_tree;
mod peer;
mod peers;
mod rules;
mod steps;

use super::*;
use crate::sim::net::path;

/// Returns true if the tests should run more cases, as with `NETBELT_LONG=1 cargo test --release`.
fn is_long() -> bool {
    std::env::var_os("NETBELT_LONG").is_some()
}

/// Returns a file entry with the modification time `time`. Its content id is the byte `content`, repeated.
fn file(content: u8, time: i64) -> Entry {
    Entry::File { content: ContentId([content; 32]), size: content.into(), mode: 0o644, mtime: WallTime(time) }
}

const DIRECTORY: Entry = Entry::Directory { mode: 0o755 };

/// Returns an author whose device id is the byte `device`, repeated.
fn author(device: u8) -> Author {
    Author { device: DeviceId([device; 32]), incarnation: 1 }
}

/// Returns a snapshot of `tree` for comparisons. It lists the entry, events and explanation for each path in `tree` or in `paths`.
fn view(tree: &Tree, paths: &[RelPath]) -> Vec<(RelPath, Option<Node>, Vec<EventId>, Why)> {
    let paths = paths.iter().chain(tree.iter().map(|(path, _)| path)).cloned();
    let paths: std::collections::BTreeSet<_> = paths.collect();
    paths.into_iter().map(|path| (path.clone(), tree.at(&path).cloned(), tree.heads(&path), tree.why(&path))).collect()
}
