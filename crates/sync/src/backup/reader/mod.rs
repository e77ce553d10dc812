//! Reads the runs of a backup. It needs no lock and writes nothing, so a run may be under way.
//!
//! `search` reads one content, and tries its likely places first. `index` knows all other places.
//! `erased` and `renames` interpret the runs, and `check` reads everything.

pub(crate) mod check;
mod erased;
mod index;
mod renames;
mod search;
#[cfg(test)]
mod tests;

use std::io;

use erased::{Erased, Erasures};
use index::Locator;
pub(crate) use renames::former_path;
use search::Search;

use super::catalog::{Ending, Head, Packs, Records, Report, Root, Trees};
use crate::folder::{BackupDisk, shortage};
use crate::merge::{ContentId, RelPath, WallTime};

pub(crate) struct Reader<D> {
    pub(crate) disk: D,
    pub(crate) head: Head,
    pub(crate) records: Records,
    packs: Packs,
    erasures: Erasures,
    locator: Locator,
}

impl<D: BackupDisk> Reader<D> {
    pub(crate) fn open(disk: D) -> io::Result<Self> {
        // A pack is written before the head or the record that needs it.
        let records = Records::read(&disk)?;
        let head = match Head::read(&disk) {
            Ok(Some(head)) => head,
            Ok(None) => head_of_last_run(&records).ok_or_else(|| io::Error::other("its catalog has no head"))?,
            Err(error) if shortage(&error).is_some() => return Err(error),
            Err(error) => head_of_last_run(&records).ok_or(error)?,
        };
        let packs = Packs::open(&disk)?;
        let locator = Locator::new(head.clone());
        let erasures = Erasures::of(&records);
        Ok(Self { disk, head, records, packs, erasures, locator })
    }

    pub(crate) const fn trees(&self) -> Trees<'_, D> {
        Trees { disk: &self.disk, packs: &self.packs }
    }

    pub(crate) const fn erased(&self, run: u64) -> Erased<'_> {
        self.erasures.of_run(run)
    }

    /// Returns the start of a run that is under way or was interrupted, unless it has a record.
    pub(crate) fn unrecorded_run(&self) -> Option<&Report> {
        // A kill can come between the record of a run and the next head.
        let last = self.records.runs().next_back().filter(|(_, last)| last.ending != Ending::Found);
        let is_recorded = |start: &Report| {
            last.is_some_and(|(_, last)| last.report.time == start.time && last.root == self.newest_root())
        };
        self.head.running.as_ref().filter(|start| !is_recorded(start))
    }

    /// Returns the tree that the plain copy has once its batch is finished. All its contents have arrived.
    pub(crate) fn newest_root(&self) -> Root {
        self.head.next.as_ref().map_or(self.head.root, |next| next.root)
    }

    /// Passes a content to `take` in verified pieces of at most 4 MiB. `path` is where its run has it. Returns false if a piece is
    /// missing or damaged. The caller must then discard the earlier ones.
    ///
    /// An error of the disk is returned only if no other place has the piece.
    pub(crate) fn read(
        &self,
        path: &RelPath,
        content: ContentId,
        size: u64,
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<bool> {
        self.search(Some(path), content, size).read(take)
    }

    /// Like [`Self::read`], for a content whose path may be unknown. That can cost one scan of the head for all such contents.
    pub(crate) fn read_from_anywhere(
        &self,
        path: Option<&RelPath>,
        content: ContentId,
        size: u64,
        take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<bool> {
        self.search(path, content, size).read(take)
    }

    /// Returns true if the content can be read. This reads all of it.
    pub(crate) fn is_intact(&self, path: Option<&RelPath>, content: ContentId, size: u64) -> io::Result<bool> {
        self.read_from_anywhere(path, content, size, &mut |_| Ok(()))
    }

    /// Returns true if all parts of the content exist, even if they are damaged.
    pub(crate) fn is_present(&self, content: ContentId, size: u64) -> io::Result<bool> {
        self.search(None, content, size).finds_all()
    }

    fn search<'a>(&'a self, path: Option<&'a RelPath>, content: ContentId, size: u64) -> Search<'a, D> {
        Search::new(self.trees(), self.head.root, &self.locator, path, content, size)
    }
}

/// Stands in for a head of which both copies are lost. Each content is verified, so a wrong guess only hides some.
fn head_of_last_run(records: &Records) -> Option<Head> {
    let (_, last) = records.runs().next_back()?;
    Some(Head::new(last.root, WallTime(0)))
}
