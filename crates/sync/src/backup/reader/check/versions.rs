//! Reads the versions that the kept runs have, and the head lacks at their paths.

use std::collections::BTreeSet;
use std::collections::btree_map::{self, BTreeMap};
use std::io;

use netbelt_os::lock::Mutex;

use super::findings::{Findings, Loss, LostVersion};
use crate::backup::catalog::{Body, Entry, Root};
use crate::backup::reader::Reader;
use crate::backup::tasks;
use crate::folder::BackupDisk;
use crate::merge::{ChunkId, ContentId, RelPath, WallTime};

/// A tree whose contents must be readable.
#[derive(Clone, Copy)]
struct State {
    /// `u64::MAX` for the trees of a batch.
    run: u64,
    time: WallTime,
    root: Root,
}

struct Version {
    state: State,
    path: RelPath,
    entry: Entry,
}

/// Skips the contents that are `intact` in the store.
pub(super) fn read_all<D: BackupDisk>(
    reader: &Reader<D>,
    intact: &BTreeSet<ContentId>,
    findings: &mut Findings,
) -> io::Result<()> {
    let mut states = Vec::new();
    if let Some(next) = &reader.head.next {
        // The plain copy has a part of each tree, so it vouches only for the files that they share.
        let time = reader.head.running.as_ref().map_or(reader.head.checked, |start| start.time);
        states.extend([next.root, reader.head.root].map(|root| State { run: u64::MAX, time, root }));
    }
    let kept = reader.records.kept().rev();
    states.extend(kept.map(|(run, record)| State { run, time: record.report.time, root: record.root }));

    let mut versions = BTreeMap::new();
    let mut newer = reader.head.root;
    for state in states {
        match add_versions(reader, state, newer, intact, &mut versions) {
            Ok(()) => newer = state.root,
            Err(error) => findings.runs.push((state.time, error)),
        }
    }

    let chunks = Mutex::default();
    let mut workers: Vec<_> = (0..reader.disk.threads()).map(|_| Vec::new()).collect();
    tasks::run(&reader.disk, &mut workers, versions.into_values().collect(), |_, lost, version: Version, _| {
        if let Some(loss) = read(reader, &version, &chunks) {
            let Version { state, path, entry } = version;
            lost.push(LostVersion { path, time: state.time, loss, run: state.run, entry });
        }
        Ok(())
    })?;
    findings.versions = workers.into_iter().flatten().collect();
    Ok(())
}

/// Adds the versions of `state` that the tree `newer` lacks at their paths.
fn add_versions<D: BackupDisk>(
    reader: &Reader<D>,
    state: State,
    newer: Root,
    intact: &BTreeSet<ContentId>,
    versions: &mut BTreeMap<ContentId, Version>,
) -> io::Result<()> {
    let erased = reader.erased(state.run);
    let mut visit = |path: &RelPath, old: Option<&Entry>, new: Option<&Entry>| {
        let Some(old) = old else { return Ok(false) };
        if let Body::File { size: 1.., content } = old.body
            && new.and_then(Entry::content) != Some(content)
            && !intact.contains(&content)
            && !erased.is_dropped(old)
            && !erased.is_forgotten(path, old)
            && let btree_map::Entry::Vacant(vacant) = versions.entry(content)
        {
            vacant.insert(Version { state, path: path.clone(), entry: old.clone() });
        }
        Ok(true)
    };
    let trees = reader.trees();
    trees.diff(&RelPath::root(), Some(&trees.top(state.root)?), Some(&trees.top(newer)?), &mut visit)
}

fn read<D: BackupDisk>(reader: &Reader<D>, version: &Version, chunks: &Mutex<BTreeSet<ChunkId>>) -> Option<Loss> {
    let Body::File { size, content } = version.entry.body else { return None };
    match reader.search(Some(&version.path), content, size).check(chunks) {
        Ok(true) => None,
        Ok(false) if reader.is_present(content, size).unwrap_or(true) => Some(Loss::Damaged),
        Ok(false) => Some(Loss::Missing),
        Err(error) => Some(Loss::Unreadable(error)),
    }
}
