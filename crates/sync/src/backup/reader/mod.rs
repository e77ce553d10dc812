//! Reads the runs of a backup. It needs no lock and writes nothing, so a run may be under way.

use std::io;

use super::catalog::{Head, Packs, Records, Trees};
use crate::folder::BackupDisk;
use crate::merge::{ContentId, RelPath};

pub(crate) struct Reader<D> {
    pub(crate) disk: D,
    pub(crate) head: Head,
    pub(crate) records: Records,
    packs: Packs,
}

impl<D: BackupDisk> Reader<D> {
    pub(crate) fn open(disk: D) -> io::Result<Self> {
        // A pack is written before the head or the record that needs it.
        let records = Records::read(&disk)?;
        let head = Head::read(&disk)?.ok_or_else(|| io::Error::other("its catalog has no head"))?;
        let packs = Packs::open(&disk)?;
        Ok(Self { disk, head, records, packs })
    }

    pub(crate) const fn trees(&self) -> Trees<'_, D> {
        Trees { disk: &self.disk, packs: &self.packs }
    }

    /// Passes a content to `take` in verified pieces of at most 4 MiB. `path` is where its run has it. Returns false if a piece is
    /// missing or damaged. The caller must then discard the earlier ones.
    pub(crate) fn read(
        &self,
        _path: &RelPath,
        _content: ContentId,
        _size: u64,
        _take: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<bool> {
        todo!() // STUB
    }
}
