//! The deletions that a source has found, but that may have happened during its run. Such a path may only have moved.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::folder::FileSystem;
use crate::merge::{RelPath, WallTime};

/// Beyond this size of the paths, all deletions count, so that the end of a run fits into one message.
const MAX_BYTES: usize = 1 << 20;
/// A ctime that is further in the future shows a wrong clock, and not a change during the run.
const MAX_SKEW: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(in crate::sync) struct Vanished {
    /// The start of the run. `None` unless the engine is the source of one run.
    pub(super) since: Option<WallTime>,
    /// Each path stands for those below it too.
    pub(super) paths: BTreeSet<RelPath>,
    bytes: usize,
}

impl Vanished {
    /// Only the ctime of its directory dates a deletion, so an earlier one in a busy directory counts too.
    pub(super) fn note(&mut self, disk: &impl FileSystem, now: WallTime, deleted: &BTreeSet<RelPath>) {
        let Some(since) = self.since.filter(|_| self.bytes <= MAX_BYTES) else { return };
        let during = since..WallTime(now.0.saturating_add(MAX_SKEW.as_nanos() as i64));
        for top in deleted.iter().filter(|path| path.parent().is_none_or(|parent| !deleted.contains(&parent))) {
            let changed = top.ancestors().find_map(|at| disk.find(&at).ok().flatten()).map(|stat| stat.ctime);
            if changed.is_none_or(|ctime| during.contains(&ctime)) && self.paths.insert(top.clone()) {
                self.bytes += top.as_bytes().len();
            }
        }
        if self.bytes > MAX_BYTES {
            self.paths = BTreeSet::from([RelPath::root()]);
        }
    }
}
