//! Lists what the start of a run would remove from the plain copy, for a dry run.

use std::io;

use rustix::fs::FileType;

use super::layout::is_mount;
use super::rules::Rules;
use super::survey::{Finding, Findings};
use crate::folder::BackupDisk;
use crate::merge::RelPath;

const MAX_PATHS: usize = 100_000;

struct Strays<'a, D> {
    disk: &'a D,
    device: u64,
    rules: Rules,
    paths: Vec<RelPath>,
}

/// Returns the foreign and the edited paths in their order, without those that would stay.
pub(super) fn strays<D: BackupDisk>(disk: &D, findings: &Findings, pinned: &[String]) -> io::Result<Vec<RelPath>> {
    let device = disk.status(&RelPath::root())?.device;
    let mut strays = Strays { disk, device, rules: Rules::new(pinned), paths: Vec::new() };
    for (path, finding) in findings {
        match finding {
            Finding::Foreign => _ = strays.add(path, true),
            Finding::Lost(_) => _ = strays.add(path, false),
            Finding::Repairable(_) | Finding::Unreadable { .. } => {}
        }
    }
    strays.paths.truncate(MAX_PATHS);
    strays.paths.sort();
    Ok(strays.paths)
}

impl<D: BackupDisk> Strays<'_, D> {
    /// Returns true if `path` would go, with all below it. No rule protects a path that the head has.
    fn add(&mut self, path: &RelPath, is_foreign: bool) -> bool {
        let Ok(status) = self.disk.status(path) else { return false };
        let is_directory = status.kind == FileType::Directory;
        let is_ordinary = is_directory || matches!(status.kind, FileType::RegularFile | FileType::Symlink);
        let stays = is_foreign && (!is_ordinary || self.rules.ignores(self.disk, path, is_directory) != Some(false));
        if stays || is_mount(&status, self.device) || self.paths.len() >= MAX_PATHS {
            return false;
        }
        let mut goes = true;
        if is_directory {
            for name in self.disk.names(path).unwrap_or_default() {
                goes &= path.join(&name).is_ok_and(|child| self.add(&child, true));
            }
        }
        if goes {
            self.paths.push(path.clone());
        }
        goes
    }
}
