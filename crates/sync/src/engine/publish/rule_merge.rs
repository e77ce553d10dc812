//! Merges concurrent edits of a `.syncignore`. The rules of a conflict copy apply, too, but users delete such copies without reading them.

use std::collections::BTreeSet;
use std::io;

use crate::engine::shared::Shared;
use crate::engine::transfer::read_small;
use crate::folder::{FileSystem, Hasher, IgnoreRules, WHOLE};
use crate::merge::{Change, ContentId, Entry, RelPath, WallTime};

/// Returns the changes that add the lines of each losing version to the winner, and delete the conflict copies. Skips a conflict unless
/// this device made one of the edits. Call this only while the disk has all versions.
pub(in crate::engine) fn merge<F: FileSystem>(shared: &mut Shared<F>) -> Vec<Change> {
    let conflicts = shared.journal.tree().conflicts().map(|(_, of)| of);
    let paths: BTreeSet<_> = conflicts.filter(|of| IgnoreRules::are_at(of)).cloned().collect();
    paths.iter().filter_map(|path| merge_at(shared, path)).flatten().collect()
}

fn merge_at<F: FileSystem>(shared: &mut Shared<F>, path: &RelPath) -> Option<Vec<Change>> {
    let tree = shared.journal.tree();
    let heads = shared.journal.tree().heads(path);
    heads
        .iter()
        .filter_map(|id| shared.journal.history().get(id))
        .find(|event| shared.journal.is_from_this_device(event))?;
    let is_open = |copy: &RelPath| tree.heads(copy).iter().all(|loser| heads.contains(loser));
    let copies: Vec<_> =
        tree.conflicts().filter(|(copy, of)| *of == path && is_open(copy)).map(|(copy, _)| copy).collect();
    let text = |path: &RelPath| match tree.at(path)?.entry {
        Entry::File { content, .. } => read_small(shared, content).filter(|text| !text.contains(&0)),
        Entry::Directory { .. } | Entry::Symlink { .. } => None,
    };
    if copies.is_empty() {
        return None;
    }
    let Entry::File { mode, mtime, .. } = tree.at(path)?.entry else { return None };
    let merged = copies.iter().try_fold(text(path)?.to_vec(), |winner, copy| union(&winner, &text(copy)?))?;
    let change = |path: &RelPath, entry| Change::new(path.clone(), entry, tree.heads(path));
    let mut hasher = Hasher::new(merged.len() as u64);
    hasher.update(&merged);
    let content = hasher.finish()?.content();
    let entry = Entry::File { content, size: merged.len() as u64, mode, mtime };
    let changes = [change(path, Some(entry))].into_iter().chain(copies.iter().map(|copy| change(copy, None))).collect();
    store(shared, content, &merged, mtime).ok().map(|()| changes)
}

/// Appends the lines that `winner` lacks. Returns `None` if a negation follows the first difference, because the order of the lines then
/// decides what is ignored.
fn union(winner: &[u8], loser: &[u8]) -> Option<Vec<u8>> {
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let [ours, theirs] =
        [winner, loser].map(|text| text.split(is_end).filter(|line| !line.is_empty()).collect::<Vec<_>>());
    let common = ours.iter().zip(&theirs).take_while(|(a, b)| a == b).count();
    let ours = &ours[common..];
    let theirs = &theirs[common..];
    let mut merged = winner.to_vec();
    for line in theirs.iter().filter(|line| !ours.contains(line)) {
        let end = if merged.last().is_none_or(is_end) { "" } else { "\n" };
        merged.extend([end.as_bytes(), line, b"\n"].concat());
    }
    let has_negation = ours.iter().chain(theirs).any(|line| line.starts_with(b"!"));
    (!has_negation && merged.len() as u64 <= WHOLE).then_some(merged)
}

/// Puts the merged text among the old versions, from where the engine installs it and sends it to peers.
fn store<F: FileSystem>(shared: &mut Shared<F>, content: ContentId, text: &[u8], mtime: WallTime) -> io::Result<()> {
    if shared.is_local(content, text.len() as u64)? {
        return Ok(());
    }
    let temp = shared.scratch.new_temp();
    let file = shared.disk.create(&temp)?;
    let mut write = || {
        shared.disk.write_at(&file, text, 0)?;
        shared.disk.set_attributes(&file, 0o600, mtime)?;
        shared.disk.sync(&file)?;
        shared.versions.store_mut().keep(&shared.disk, &temp, content, None, (text.len() as u64, mtime)).map(drop)
    };
    write().inspect_err(|_| drop(shared.disk.remove_file(&temp)))
}
