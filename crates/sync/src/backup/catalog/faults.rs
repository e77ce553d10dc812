//! Finds the damaged and the missing copies of packs, for `verify`.

use std::collections::BTreeSet;
use std::io;

use super::head::Head;
use super::packs::{Check, Packs, flaws};
use super::records::Records;
use super::tree::Trees;
use crate::folder::FileSystem;
use crate::merge::RelPath;

impl Packs {
    /// Reads every page of both copies. Returns the copies that are damaged, or are missing although a kept run needs them.
    pub(crate) fn faults(disk: &impl FileSystem) -> io::Result<Vec<RelPath>> {
        let found = flaws(disk, Check::AllPages)?;
        // A pack also has a single copy while it is written or removed, and after a kill at that moment. Nothing needs such a pack.
        let needed = if found.iter().any(|flaw| flaw.is_missing) { needed_single_copies(disk).ok() } else { None };
        let is_needed = |pack| needed.as_ref().is_none_or(|needed| needed.contains(pack));
        let faults = found.iter().filter(|flaw| !flaw.is_missing || is_needed(&flaw.pack));
        Ok(faults.map(|flaw| flaw.path.clone()).collect())
    }
}

/// Returns the packs that lack a copy, and have a live page which no whole pack has.
fn needed_single_copies(disk: &impl FileSystem) -> io::Result<BTreeSet<String>> {
    let mut roots: Vec<_> = Records::read(disk)?.kept().map(|(_, run)| run.root).collect();
    if let Some(head) = Head::read(disk)? {
        roots.push(head.root);
        roots.extend(head.next.map(|next| next.root));
    }
    let packs = Packs::open(disk)?;
    let single: BTreeSet<String> = flaws(disk, Check::Index)?.into_iter().map(|flaw| flaw.pack).collect();
    let mut needed = BTreeSet::new();
    for page in (Trees { disk, packs: &packs }).reach(roots, |_, _| {})? {
        if packs.holders(page).all(|pack| single.contains(pack)) {
            needed.extend(packs.holders(page).cloned());
        }
    }
    Ok(needed)
}
