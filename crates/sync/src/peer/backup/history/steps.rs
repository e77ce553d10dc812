//! The changes from each kept run of a backup to the next.

use std::io;

use crate::backup::catalog::{Ending, Root};
use crate::backup::reader::Reader;
use crate::folder::Disk;
use crate::merge::{EventId, RelPath, WallTime};
use crate::peer::backup::timeline::Timeline;
use crate::peer::changes::{Item, Items};

/// A run, with the kept one before it.
pub(super) struct Step {
    pub(super) id: EventId,
    pub(super) time: WallTime,
    pub(super) before: Root,
    pub(super) after: Root,
}

/// Returns the steps, the oldest first. The last one can lead to the files of a run that has no record yet.
pub(super) fn all(timeline: &Timeline) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut before = Root::empty();
    for run in timeline.states.iter().filter(|run| run.is_kept) {
        // The old log has the changes up to the conversion.
        if !(timeline.has_old_log && run.ending == Ending::Found) {
            steps.push(Step { id: run.id(), time: run.report.time, before, after: run.root });
        }
        before = run.root;
    }
    steps
}

/// The paths at which two trees differ, with what each of them has there.
#[derive(Default)]
pub(super) struct Compared {
    pub(super) before: Items,
    pub(super) after: Items,
}

/// How much of the trees is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    PathOnly,
    AllBelow,
}

/// Compares two trees at `top`, and opens only the listings that differ. The root itself is left out.
pub(super) fn compare(
    reader: &Reader<Disk>,
    before: Root,
    after: Root,
    top: &RelPath,
    depth: Depth,
) -> io::Result<Compared> {
    let mut compared = Compared::default();
    if before == after {
        return Ok(compared);
    }
    let trees = reader.trees();
    let old = trees.find(before, top)?;
    let new = trees.find(after, top)?;
    trees.diff(top, old.as_ref(), new.as_ref(), &mut |path, old, new| {
        let [old, new] = [old, new].map(|entry| entry.map(Item::of));
        if old != new && !path.is_root() {
            compared.before.extend(old.map(|item| (path.clone(), item)));
            compared.after.extend(new.map(|item| (path.clone(), item)));
        }
        Ok(depth == Depth::AllBelow)
    })?;
    Ok(compared)
}
