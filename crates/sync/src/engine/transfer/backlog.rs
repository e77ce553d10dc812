//! Downloads a great many new small files in the order of their paths, and plans each only when its content has arrived. One plan for
//! all would request all contents at once, and would keep them in memory until its end.

use std::collections::BTreeSet;
use std::io;

use super::fetch::Fetches;
use crate::engine::shared::Shared;
use crate::engine::state::space::in_blocks;
use crate::folder::{FileSystem, WHOLE};
use crate::merge::{Entry, RelPath};

/// Number of open requests. Tests have few files.
const WINDOW: usize = if cfg!(test) { 4 } else { 3000 };

/// Paths that wait in the install queue for their turn. New directories come last, because most are created with their files.
#[derive(Default)]
pub(in crate::engine) struct Backlog {
    files: BTreeSet<RelPath>,
    directories: BTreeSet<RelPath>,
}

impl Backlog {
    /// Takes the downloads and the new directories out of `paths`, if the downloads exceed the window.
    pub(in crate::engine) fn defer<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        fetches: &Fetches<F>,
        paths: &mut BTreeSet<RelPath>,
    ) {
        let is_download = |path: &RelPath| download(shared, fetches, path).is_some();
        if paths.len() <= WINDOW || paths.iter().filter(|path| is_download(path)).nth(WINDOW).is_none() {
            return;
        }
        let files: Vec<_> = paths.extract_if(.., is_download).collect();
        let directories: Vec<_> =
            paths.extract_if(.., |path| new_entry(shared, path).is_some_and(Entry::is_directory)).collect();
        for path in files.iter().chain(&directories) {
            shared.todo.wait(path);
        }
        self.files.extend(files);
        self.directories.extend(directories);
    }

    /// Fills the window.
    pub(in crate::engine) fn request<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        fetches: &mut Fetches<F>,
    ) -> io::Result<()> {
        while fetches.has_room(shared, WINDOW)
            && let Some(path) = self.files.pop_first()
        {
            match download(shared, fetches, &path).cloned() {
                Some(entry) => fetches.start_fetch(shared, &path, &entry)?,
                None => shared.todo.wake(&path),
            }
        }
        if self.files.is_empty() || shared.peers.is_empty() {
            for path in &std::mem::take(&mut self.directories) {
                shared.todo.wake(path);
            }
        }
        Ok(())
    }
}

/// Takes the new small files and directories that would use up the headroom out of `paths`. A large file is checked by its download.
pub(in crate::engine) fn refuse_excess<F: FileSystem>(
    shared: &mut Shared<F>,
    paths: &mut BTreeSet<RelPath>,
    is_staged: impl Fn(&RelPath) -> bool,
) -> io::Result<()> {
    let headroom @ 1.. = shared.headroom() else { return Ok(()) };
    let mut room = shared.disk.space()?.saturating_sub(headroom);
    if room / WHOLE >= paths.len() as u64 {
        return Ok(());
    }
    let is_excess = |path: &RelPath| {
        let may_move =
            |content| shared.index.with_content(content).next().is_some_and(|from| shared.todo.is_wanted(from));
        let size = match new_entry(shared, path) {
            Some(&Entry::File { size: size @ 1..=WHOLE, content, .. }) if !may_move(content) && !is_staged(path) => {
                size
            }
            Some(Entry::Directory { .. }) => 0,
            Some(Entry::File { .. } | Entry::Symlink { .. }) | None => return false,
        };
        room.checked_sub(in_blocks(size)).map(|left| room = left).is_none()
    };
    for path in paths.extract_if(.., is_excess).collect::<Vec<_>>() {
        shared.todo.wait(&path);
        shared.record_content_error(path, &io::ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// Rules are never deferred, because other paths wait for them.
fn new_entry<'a, F: FileSystem>(shared: &'a Shared<F>, path: &RelPath) -> Option<&'a Entry> {
    let entry = &shared.journal.tree().at(path)?.entry;
    let rules = &shared.rules;
    let is_plain = !rules.is_ignored(path, entry.is_directory())
        && !rules.is_paused(path)
        && !rules.in_force().leads_to_rules(path);
    (is_plain && shared.index.get(path).is_none()).then_some(entry)
}

/// Returns the entry of a new small file whose content only a peer can supply.
fn download<'a, F: FileSystem>(shared: &'a Shared<F>, fetches: &Fetches<F>, path: &RelPath) -> Option<&'a Entry> {
    let entry = new_entry(shared, path)?;
    let Entry::File { content, size: size @ 1..=WHOLE, .. } = *entry else { return None };
    (!fetches.has(content) && matches!(shared.is_local(content, size), Ok(false))).then_some(entry)
}
