//! Reads all that a backup stores, for `verify`. It needs no lock, and reports nothing that a run under way explains.
//!
//! `plain` compares the plain copy with the head, `store` hashes the items of the store, and `versions` reads those of the kept runs.

mod findings;
mod plain;
mod store;
mod versions;

use std::io;

pub(crate) use findings::{Difference, Done, Findings, Loss};

use super::Reader;
use crate::backup::catalog::{Entry, Head, Packs, Root};
use crate::folder::BackupDisk;
use crate::merge::{ContentId, RelPath};

pub(crate) fn check<D: BackupDisk>(reader: &Reader<D>, done: &Done) -> io::Result<Findings> {
    let mut findings = Findings { differences: plain::compare(reader, done)?, ..Findings::default() };
    let items = store::hash_items(&reader.disk)?;
    versions::read_all(reader, &items.intact, &mut findings)?;

    // A run or `gc` may have worked meanwhile.
    let now = Reader::open(reader.disk.for_thread())?;
    let roots = [reader.head.root, reader.newest_root(), now.head.root, now.newest_root()];
    if roots.iter().any(|root| *root != roots[0]) {
        findings.differences.retain(|(path, _)| !has_changed(&now, roots, path));
    }
    findings.versions.retain(|lost| {
        let erased = now.erased(lost.run);
        now.records.is_kept(lost.run)
            && !erased.is_dropped(&lost.entry)
            && !erased.is_forgotten(&lost.path, &lost.entry)
    });
    // An interrupted run can leave a partial item, which no version needs.
    if now.head.serial == reader.head.serial && now.head.running.is_none() {
        let is_named = |content: ContentId| findings.versions.iter().any(|lost| lost.entry.content() == Some(content));
        let unnamed = items.damaged.into_iter().filter(|item| !is_named(item.content));
        findings.items = unnamed.filter(|item| item.is_still_damaged(&now.disk)).map(|item| item.path).collect();
    }
    findings.copies = damaged_copies(&now)?;
    findings.differences.sort_by(|a, b| a.0.cmp(&b.0));
    findings.versions.sort_by(|a, b| (&a.path, a.time).cmp(&(&b.path, b.time)));
    findings.items.sort();
    Ok(findings)
}

/// Returns true if the trees do not agree on what the plain copy has at `path`.
fn has_changed<D: BackupDisk>(reader: &Reader<D>, roots: [Root; 4], path: &RelPath) -> bool {
    let entries = roots.map(|root| reader.trees().find(root, path));
    let is_directory = |entry: &Option<Entry>| entry.as_ref().is_some_and(|entry| entry.listing().is_some());
    // A tree is unreadable if its run has expired meanwhile.
    entries.windows(2).any(|pair| match pair {
        [Ok(a), Ok(b)] => a != b && !(is_directory(a) && is_directory(b)),
        _ => roots[0] != roots[3],
    })
}

fn damaged_copies<D: BackupDisk>(reader: &Reader<D>) -> io::Result<Vec<RelPath>> {
    let mut copies = Head::faults(&reader.disk)?;
    copies.extend(reader.records.faults());
    copies.extend(Packs::faults(&reader.disk)?);
    Ok(copies)
}
