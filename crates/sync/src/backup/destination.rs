//! What a source asks of its backup. A local backup implements this itself, and a remote one through a connection.
//!
//! A run calls `survey`, reads listings, and decides. Only `begin` and the later calls change the backup. An error ends the run, whereas
//! the trouble of a single path comes back from `commit`.

use std::collections::BTreeSet;
use std::io;

use super::catalog::{Entry, MountPoints, Report};
use crate::folder::Manifest;
use crate::merge::{ChunkId, DeviceId, ListingId, RelPath};

pub(crate) trait Destination: Sync {
    /// Returns the id of the backup. It is known at the latest when `begin` has returned.
    fn id(&self) -> Option<DeviceId> {
        None
    }

    /// Compares the plain copy with the head.
    fn survey(&self) -> io::Result<Survey>;

    /// Returns the top directory of the head.
    fn top(&self) -> io::Result<Entry>;

    /// Passes each listing to `take`, in the order of `ids`. `take` does not call the destination.
    fn listings(&self, ids: &[ListingId], take: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()>;

    /// Starts a run. Sets foreign changes aside, and removes the lost paths from the head.
    fn begin(&self, start: &Report) -> io::Result<()>;

    /// Renames directories of the head, in a batch of their own. No path of these contains another, and no new name is in the head.
    /// A directory that cannot be moved stays where it is.
    fn move_directories(&self, moves: &[Move]) -> io::Result<()>;

    /// Returns one lane for each thread that may send.
    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>>;

    /// Makes all that the closed lanes have sent part of the head. Returns the changes that have failed since the last call.
    fn commit(&self) -> io::Result<Vec<Refusal>>;

    /// Records the head as a run, and removes what has expired. Returns the warnings for the user.
    fn finish(&self, report: &Report) -> io::Result<Vec<String>>;
}

#[derive(Default)]
pub(crate) struct Survey {
    /// The paths of the head that the plain copy lacks, or has with another content. None is below another.
    pub(crate) lost: BTreeSet<RelPath>,
    /// The first 100,000 paths that `begin` removes from the plain copy, because they are foreign or edited. They are sorted.
    pub(crate) foreign: Vec<RelPath>,
    /// The paths of which an interrupted run has left the start of a large file.
    pub(crate) partial: BTreeSet<RelPath>,
    /// The text of the backup's own `.sync/ignore`, as it applies to a backup.
    pub(crate) rules: Vec<u8>,
    /// Those of the last run that has ended.
    pub(crate) mount_points: MountPoints,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) from: RelPath,
    pub(crate) to: RelPath,
}

/// A sequence of changes. Those of different lanes have no order, so a missing parent directory is created, without attributes. A change
/// replaces whatever has its path, even a whole directory. Between two commits, a path has at most one change.
pub(crate) trait Lane: Send {
    /// Stores an entry that is no regular file. A directory keeps its entries, so the listing in `entry` is ignored. The path can be
    /// the root.
    fn put(&mut self, path: &RelPath, entry: &Entry) -> io::Result<()>;

    /// Stores a regular file whose content the head had at `from` during this run. That is `path` itself if only attributes change.
    /// With equal mode and time, both names share their data.
    fn adopt(&mut self, path: &RelPath, entry: &Entry, from: &RelPath) -> io::Result<()>;

    /// Removes a path, with all below it.
    fn delete(&mut self, path: &RelPath) -> io::Result<()>;

    /// Returns the chunks that the next file of this lane can reuse: those of the head's file at `path`, and those that an unfinished
    /// upload to `path` has left. `size` is that of the next file.
    fn known_chunks(&mut self, path: &RelPath, size: u64) -> io::Result<Vec<ChunkId>>;

    /// Starts an upload. `write`, `zeros` and `reuse` append to it, and `end_file` or `abandon_file` ends it.
    fn begin_file(&mut self, path: &RelPath, size: u64) -> io::Result<()>;

    /// `bytes` has at most 4 MiB.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()>;

    fn zeros(&mut self, count: u64) -> io::Result<()>;

    fn reuse(&mut self, chunk: ChunkId) -> io::Result<()>;

    /// A remote backup does not get the `manifest`, because it hashes each upload itself.
    fn end_file(&mut self, entry: &Entry, manifest: &Manifest) -> io::Result<()>;

    fn abandon_file(&mut self) -> io::Result<()>;

    /// Passes on what is buffered. Call this before `commit`.
    fn close(self: Box<Self>) -> io::Result<()>;
}

/// A change that the backup has not made. The head keeps what it had at that path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) path: RelPath,
    pub(crate) why: String,
    /// True if the data to adopt or to reuse was missing or damaged, so that sending the whole file helps.
    pub(crate) needs_whole_file: bool,
}
