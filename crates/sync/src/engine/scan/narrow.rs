//! A search of `once` that only follows the files which the engine already knows.
//!
//! A full search publishes what was written meanwhile. Beside a writer that outruns the link, each would prolong the run more than the
//! previous one. So searches are narrow once the later files outweigh the earlier ones. An old file gets a narrow one also if no budget is left.

use std::collections::BTreeSet;

use crate::engine::shared::Shared;
use crate::folder::{FileSystem, Kind, Stat, is_in_repository};
use crate::merge::RelPath;

pub(in crate::engine) struct Narrow {
    /// The inodes of the known files that the index may lack.
    pending: BTreeSet<u64>,
    /// These count as deleted only if a peer waits for them, because a later file may have taken over their content.
    pub(super) missing: Vec<RelPath>,
}

impl Narrow {
    pub(super) fn new(shared: &Shared<impl FileSystem>, inodes: impl Iterator<Item = u64>) -> Self {
        let checked = shared.todo.checks().values().filter_map(|check| Some(check.seen?.0));
        let found = shared.todo.unpublished().values().filter_map(|found| Some(found.stamp?.inode));
        Self { pending: checked.chain(found).chain(inodes).collect(), missing: Vec::new() }
    }

    /// Returns true if `path` was written during the run, and no known file has moved there. `old_parent` is set if its directory was renamed.
    pub(super) fn skips(
        &self,
        shared: &Shared<impl FileSystem>,
        path: &RelPath,
        stat: &Stat,
        old_parent: Option<&RelPath>,
    ) -> bool {
        let old_path = old_parent.and_then(|parent| parent.join(path.name()).ok());
        stat.kind != Kind::Directory
            && !is_in_repository(path.as_bytes()) // `git gc` moves unsent objects into a new pack
            && old_path.is_none_or(|old| shared.index.get(&old).is_none())
            && stat.ctime >= shared.scan.old_files().began()
            && !self.pending.contains(&stat.inode)
            && shared.index.with_inode(stat.inode).all(|known| known == path)
    }
}
