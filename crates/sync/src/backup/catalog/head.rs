//! The file `head`, which names the tree of the plain copy.

use std::io;

use serde::{Deserialize, Serialize};

use super::copies;
use super::encoding::invalid;
use super::mount_points::MountPoints;
use super::records::Report;
use super::tree::Root;
use crate::folder::{FileSystem, is_absent, shortage};
use crate::merge::{RelPath, WallTime};

const FILE: &str = "head";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    /// Grows with each write, so that the newer copy wins.
    pub(crate) serial: u64,
    pub(crate) root: Root,
    /// Set during a batch. Each path of the plain copy then has the entry of `root` or of this tree.
    pub(crate) next: Option<Next>,
    /// By the clock of the disk. A file of the plain copy with a later ctime may have been edited.
    pub(crate) checked: WallTime,
    /// The start of a run that has no record yet.
    pub(crate) running: Option<Report>,
    /// Those of the source at the end of the last run.
    #[serde(default, skip_serializing_if = "MountPoints::is_empty")]
    pub(crate) mount_points: MountPoints,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Next {
    pub(crate) root: Root,
    /// The old and the new path of each directory that the batch renames, in hexadecimal.
    pub(crate) moves: Vec<[String; 2]>,
}

impl Head {
    pub(crate) fn new(root: Root, checked: WallTime) -> Self {
        Self { serial: 0, root, next: None, checked, running: None, mount_points: MountPoints::default() }
    }

    /// Returns `None` if both copies are missing.
    pub(crate) fn read(disk: &impl FileSystem) -> io::Result<Option<Self>> {
        let mut newest: Option<Self> = None;
        let mut failure = None;
        for path in copies::paths(FILE) {
            match Self::read_copy(disk, &path) {
                Ok(head) if newest.as_ref().is_none_or(|other| other.serial < head.serial) => newest = Some(head),
                Ok(_) => {}
                Err(error) if is_absent(&error) => {}
                Err(error) if shortage(&error).is_some() => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            Some(error) if newest.is_none() => Err(error),
            Some(_) | None => Ok(newest),
        }
    }

    fn read_copy(disk: &impl FileSystem, path: &RelPath) -> io::Result<Self> {
        copies::unseal(&copies::read_whole(disk, path)?).ok_or_else(|| invalid("head"))
    }

    /// Returns the copies that are missing or damaged.
    pub(crate) fn faults(disk: &impl FileSystem) -> io::Result<Vec<RelPath>> {
        let mut faults = Vec::new();
        for path in copies::paths(FILE) {
            match Self::read_copy(disk, &path) {
                Ok(_) => {}
                Err(error) if shortage(&error).is_some() => return Err(error),
                Err(_) => faults.push(path),
            }
        }
        Ok(faults)
    }

    /// Replaces both copies durably, with the next serial number.
    pub(crate) fn write(&mut self, disk: &impl FileSystem) -> io::Result<()> {
        self.serial += 1;
        let line = copies::seal(self);
        copies::paths(FILE).iter().try_for_each(|path| copies::replace(disk, path, &line))
    }
}
