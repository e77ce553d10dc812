//! Describes the state of the engine to its caller.

use super::connection::barrier::Obstacle;
use super::shared::Shared;
use super::todo::Queues;
use super::transfer::fetch;
use super::{Engine, waiting};
use crate::folder::{FileSystem, Kind};
use crate::merge::{Entry, History, RelPath};

const LACKING: &str = "no connected peer can send this version, usually because the file keeps changing there";
const ESCAPED: &str =
    "it was moved or deleted while it was read or sent. If it was moved, the next run or scan sends it";

impl<F: FileSystem> Engine<F> {
    /// Describes the pending work, for debugging.
    pub fn state(&self) -> String {
        let Shared { todo, troubles, rules, .. } = &self.shared;
        let Queues { checks, listings, unpublished, wanted, moves } = todo.queues();
        let unpublished: Vec<_> = unpublished.keys().collect();
        format!(
            "looks {checks:?}, listings {listings:?}, found {unpublished:?}, {wanted:?}, gone {:?}, {:?}, \
             {troubles:?}, pause {}, fetches {}, moves {}",
            self.scanner.missing,
            self.shared.scan.guard(),
            rules.has_pause(),
            self.fetches.state(),
            moves.directories.len()
        )
    }

    pub const fn history(&self) -> &History {
        self.shared.journal.history()
    }

    /// Returns the paths that cannot be synchronised at present, each with the reason.
    pub fn troubles(&self) -> impl Iterator<Item = (&RelPath, &str)> {
        let unavailable = self
            .fetches
            .unavailable
            .iter()
            .filter(|path| !self.shared.troubles.has(path) && !self.calls.given_up.contains_key(*path));
        let given_up = self.calls.given_up.iter().filter(|(path, _)| !self.shared.troubles.has(path));
        let given_up = given_up.map(|(path, (obstacle, _))| match obstacle {
            Obstacle::Busy => (path, waiting::BUSY),
            Obstacle::Lacking => (path, LACKING),
        });
        let errors = self
            .shared
            .troubles
            .iter()
            .filter(|(path, _)| self.shared.rules.unreadable().all(|(file, _)| file != *path));
        errors
            .chain(self.shared.rules.unreadable())
            .chain(unavailable.map(|path| (path, fetch::UNAVAILABLE)))
            .chain(given_up)
            .chain(self.escaped().map(|path| (path, ESCAPED)))
    }

    /// Returns true if one of [`Self::troubles`] is a socket, FIFO or device that is in no file's way.
    pub(crate) fn is_harmless(&self, path: &RelPath) -> bool {
        self.shared.troubles.is_no_difference(path)
            && !self.shared.todo.is_wanted(path)
            && self.shared.rules.unreadable().all(|(file, _)| file != path)
            && !path.is_private()
            && !self.shared.disk.stat(path).is_ok_and(|stat| stat.kind == Kind::Directory)
    }

    /// Returns the paths whose state a power failure could undo.
    #[cfg(feature = "sim")]
    pub(crate) fn unflushed(&self) -> impl Iterator<Item = &RelPath> {
        self.shared.index.unflushed().map(|(path, _)| path)
    }

    /// Returns the paths that cannot be updated yet, usually because no connected peer has their content.
    pub fn waiting(&self) -> impl Iterator<Item = &RelPath> {
        self.shared.todo.wanted().waiting().iter()
    }

    /// Returns the number of files that are not installed yet, and the number of bytes still to fetch.
    pub fn left(&self) -> (usize, u64) {
        // Sizes come from peers and are not trusted, so the sum saturates.
        let add = |(files, bytes): (usize, u64), (_, left, _)| (files + 1, bytes.saturating_add(left));
        self.coming().fold((0, 0), add)
    }

    /// Returns the number of files on the disk.
    pub fn files(&self) -> usize {
        self.shared.index.files()
    }

    /// Returns the path, the remaining bytes and the total size of each file that is not installed yet.
    pub fn coming(&self) -> impl Iterator<Item = (&RelPath, u64, u64)> {
        self.shared.todo.wanted().iter().filter_map(|path| match self.shared.journal.tree().at(path)?.entry {
            Entry::File { content, size, .. } => {
                Some((path, self.fetches.remaining_bytes(content).unwrap_or(size), size))
            }
            Entry::Directory { .. } | Entry::Symlink { .. } => None,
        })
    }

    /// Returns the number of files whose deletion waits for the user's confirmation, or `None` if there are none.
    pub fn doubtful_deletes(&self) -> Option<usize> {
        let is_held = |path: &&RelPath| self.shared.index.get(path).is_some_and(|known| known.is_held);
        Some(self.shared.scan.guard().held().iter().filter(is_held).count()).filter(|files| *files > 0)
    }
}
