//! Reads the index without an engine, and writes nothing.

use std::collections::BTreeMap;
use std::io;

use super::devices::Volume;
use super::record::{IndexEntry, Record, Stamp, read_frame, take_record};
use super::{MAGIC, file};
use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::{OnDisk, RelPath};

pub(crate) struct Indexed {
    known: IndexEntry,
    /// True if the path was ignored at the last run.
    pub(crate) is_dormant: bool,
}

impl Indexed {
    pub(crate) const fn on_disk(&self) -> &OnDisk {
        &self.known.on_disk
    }

    /// Returns true if the deletion of the file waits for a confirmation.
    pub(crate) const fn is_held(&self) -> bool {
        self.known.is_held
    }

    /// Returns the device as [`Stat::device`] has it.
    pub(crate) fn device(&self) -> Option<u64> {
        self.known.stamp.map(|stamp| stamp.device)
    }

    /// Returns the inode as [`Stat::inode`] has it, if this is a directory.
    pub(crate) fn inode_of_directory(&self) -> Option<u64> {
        self.known.stamp.filter(|stamp| stamp.is_directory).map(|stamp| stamp.inode)
    }

    /// Returns true if `stat` looks like a fresh copy of the indexed file. Without birth times, the copy can have the same inode.
    pub(crate) fn is_original_of(&self, stat: &Stat, has_birth_time: bool) -> bool {
        let Some(then) = self.known.stamp else { return false };
        let may_be_new = then.inode != stat.inode || (!has_birth_time && then.ctime != stat.ctime);
        stat.kind == Kind::File && then.size == stat.size && may_be_new
    }

    /// Returns true if a scan would not read the file.
    pub(crate) fn is_untouched(&self, stat: &Stat) -> bool {
        self.known.stamp == Some(Stamp::of(stat)) && !self.known.is_racy
    }

    /// Returns true if the mode and the date are those of the last scan. The disk may have rounded those of the entry.
    pub(crate) fn has_attributes(&self, stat: &Stat) -> bool {
        let now = Stamp::of(stat);
        self.known.stamp.is_some_and(|then| then.mode == now.mode && (now.is_directory || then.mtime == now.mtime))
    }
}

pub(crate) fn read_index(disk: &impl FileSystem) -> io::Result<BTreeMap<RelPath, Indexed>> {
    let mut paths = BTreeMap::new();
    if disk.find(&file())?.is_none() {
        return Ok(paths);
    }
    let file = disk.open(&file())?;
    let mut at = MAGIC.len() as u64;
    let size = disk.stat_file(&file)?.size;
    let mut volume = Volume::default();
    let mut log_inode = None;
    while let Some(mut frame) = read_frame(disk, &file, at, size)? {
        at += 8 + frame.len() as u64;
        while let Ok((path, record)) = take_record(&mut frame) {
            match record {
                Record::Present(known) => drop(paths.insert(path, Indexed { known, is_dormant: false })),
                Record::Dormant(known) => drop(paths.insert(path, Indexed { known, is_dormant: true })),
                Record::Removed => drop(paths.remove(&path)),
                Record::LogInode(inode) => log_inode = Some(inode),
                Record::LastingId(id) => volume.recorded_id = Some(id),
                Record::Device(device) => volume.recorded_device = device,
                _ => {}
            }
        }
    }
    volume.id = volume.recorded_id.and_then(|_| disk.lasting_id());
    if volume.confirmed_id(log_inode).is_some() {
        for path in volume.restamp(disk, paths.iter_mut().map(|(path, indexed)| (path, &mut indexed.known))) {
            paths.entry(path).and_modify(|indexed| indexed.known.is_racy = true);
        }
    }
    Ok(paths)
}
