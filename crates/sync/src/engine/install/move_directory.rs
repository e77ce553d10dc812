//! Follows a peer's rename of a directory with one rename, if the directory has exactly the indexed files and all of them move unchanged.
//! In any other case the plan moves the files one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use crate::engine::index::{IndexEntry, Stamp};
use crate::engine::notice::Notice;
use crate::engine::rules::Editor;
use crate::engine::shared::Shared;
use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::RelPath;

/// Returns true while the events of a rename are still arriving.
pub(in crate::engine) fn is_waiting<F: FileSystem>(shared: &mut Shared<F>) -> bool {
    shared.todo.waits_for_moves(shared.clock.now, shared.index.len(), |from| shared.journal.tree().at(from).is_some())
}

/// Returns false if there was nothing to try. `hashing` has the files that are being read.
pub(super) fn move_all<F: FileSystem>(shared: &mut Shared<F>, hashing: &[&RelPath]) -> io::Result<bool> {
    let moves = shared.todo.take_moves();
    let has_work = !moves.directories.is_empty();
    let waited = moves.since.map_or(Duration::ZERO, |since| shared.clock.now.since(since));
    for (from, to) in moves.directories {
        if is_undisturbed(shared, &from, &to)
            && !hashing.iter().any(|path| path.is_below(&from))
            && let Some(paths) = new_paths(shared, &from, &to)
        {
            shared.journal.flush(&shared.disk)?;
            // The plan meets the cause of a failure again, and reports it.
            if rename(shared, &from, &to).is_some() {
                reindex(shared, paths, waited);
            }
            shared.save_index();
            shared.todo.scan(shared.clock.now, to); // a report of a change may still name the old path
        }
    }
    Ok(has_work)
}

/// Updates the index if a crash has come between the rename of a directory and the next save.
pub(in crate::engine) fn finish_interrupted<F: FileSystem>(shared: &mut Shared<F>) {
    let is_there = |path: &RelPath| shared.disk.find(path).ok().flatten().filter(|stat| stat.kind == Kind::Directory);
    let unfinished = shared.index.unfinished();
    let moved = unfinished.iter().filter(|to| shared.index.get(to).is_none()).find_map(|to| {
        let from = shared.index.with_inode(is_there(to)?.inode).find(|from| unfinished.contains(from))?;
        // Only the rename of a whole directory leaves its files unmarked. Otherwise the inode was reused.
        unfinished
            .iter()
            .all(|other| !other.is_below(from) && !other.is_below(to))
            .then(|| new_paths(shared, from, to))?
    });
    if let Some(paths) = moved {
        reindex(shared, paths, Duration::ZERO);
    }
}

fn is_undisturbed<F: FileSystem>(shared: &Shared<F>, from: &RelPath, to: &RelPath) -> bool {
    let is_related =
        |path: &RelPath| [from, to].into_iter().any(|top| path == top || path.is_below(top) || top.is_below(path));
    let is_directory = |path: &RelPath| shared.index.get(path).is_some_and(|known| known.on_disk.entry.is_directory());
    let troubles = shared.troubles.iter().map(|(path, _)| path);
    let mut pending = shared
        .todo
        .checks()
        .keys()
        .chain(shared.scan.guard().held())
        .chain(troubles)
        .chain(shared.rules.in_force().sources());
    !shared.recovery.is_active()
        && !shared.rules.has_pause()
        && shared.rules.in_force().are_alike_below(from, to) // a program in the directory can still create an ignored file
        && !pending.any(is_related)
        && is_directory(from)
        && shared.index.get(to).is_none()
        && to.parent().is_some_and(|parent| parent.is_root() || is_directory(&parent))
}

/// Returns the old and the new path of `from` and of each entry below it, if the tree has them all unchanged at their new paths.
fn new_paths<F: FileSystem>(shared: &Shared<F>, from: &RelPath, to: &RelPath) -> Option<Vec<(RelPath, RelPath)>> {
    let tree = shared.journal.tree();
    if tree.at(from).is_some() {
        return None;
    }
    let mut targets = [(to, tree.at(to)?)].into_iter().chain(tree.below(to));
    let pair = |(old, known): (&RelPath, &IndexEntry)| {
        let rest = &old.as_bytes()[from.as_bytes().len()..];
        let (new, node) = targets.find(|(new, _)| new.as_bytes()[to.as_bytes().len()..] == *rest)?;
        let is_same = node.entry == known.on_disk.entry && node.copy_of.is_none() && !known.is_held;
        (is_same && !shared.rules.is_ignored(new, node.entry.is_directory())).then(|| (old.clone(), new.clone()))
    };
    [(from, shared.index.get(from)?)].into_iter().chain(shared.index.range(from)).map(pair).collect()
}

/// Returns `top` and the directories below it with their metadata, if they have exactly the indexed entries. An ignored file must stay
/// behind, because its rule may not cover the new path.
fn unchanged_directories<F: FileSystem>(shared: &Shared<F>, top: &RelPath) -> Option<BTreeMap<RelPath, Stat>> {
    let mut directories = BTreeMap::new();
    let mut open = vec![(top.clone(), shared.disk.find(top).ok()??)];
    for (path, known) in [(top, shared.index.get(top)?)].into_iter().chain(shared.index.range(top)) {
        let (found, stat) = open.pop().filter(|(found, stat)| found == path && stat.device == shared.index.device())?;
        let before = known.stamp?;
        let now = Stamp::of(&stat);
        if before.is_directory && now.is_directory && (before.inode, before.mode) == (now.inode, now.mode) {
            for (name, stat) in shared.disk.list(path).ok()?.into_iter().rev() {
                open.push((path.join(&name).ok()?, stat));
            }
            directories.insert(found, stat);
        } else if before != now {
            return None;
        }
    }
    open.is_empty().then_some(directories)
}

/// Returns `None` if the directory is still at `from`.
fn rename<F: FileSystem>(shared: &mut Shared<F>, from: &RelPath, to: &RelPath) -> Option<()> {
    let directories = unchanged_directories(shared, from)?;
    shared.disk.find(&to.parent()?).ok()??;
    shared
        .index
        .begin_install(&shared.disk, shared.indexed_events(), &BTreeSet::from([from.clone(), to.clone()]))
        .ok()?;
    shared.disk.rename_new(from, to).ok()?;
    // The user may have added or removed a file just before the rename, and the disk may have altered the name.
    let is_unchanged = |(old, before): (&RelPath, &Stat)| {
        let now = old.renamed(from, to).and_then(|new| shared.disk.find(&new).ok()?);
        now.is_some_and(|now| (now.inode, now.mtime) == (before.inode, before.mtime))
    };
    (directories.iter().all(is_unchanged) || shared.disk.rename_new(to, from).is_err()).then_some(())
}

fn reindex<F: FileSystem>(shared: &mut Shared<F>, paths: Vec<(RelPath, RelPath)>, after: Duration) {
    for (old, new) in paths {
        let known = shared.index.get(&old).expect("the path is from the index");
        let bytes = match known.stamp {
            Some(stamp) if known.content().is_some() => stamp.size,
            _ => 0,
        };
        if known.content().is_none() {
            shared.notices.push_back(Notice::Received { path: old.clone(), bytes: None, after });
        }
        shared.scan.guard_mut().on_return(&new);
        shared.pass_on_dormant(&new);
        shared.index.record_move(&old, new.clone(), shared.journal.tree().heads(&new));
        shared.rules.touch(&new, Editor::Peer);
        shared.todo.wake(&new);
        shared.notices.push_back(Notice::Received { path: new, bytes: Some(bytes), after });
    }
}
