//! What the engine remembers from one scan to the next, apart from the index.

use netbelt_wire::mutant;

use super::delayed_files::DelayedFiles;
use super::guard::Guard;
use super::modes::Modes;
use super::old_files::OldFiles;
use crate::engine::clock::Clock;
use crate::folder::FileSystem;
use crate::merge::RelPath;

pub(in crate::engine) struct ScanState {
    delayed_files: DelayedFiles,
    old_files: OldFiles,
    guard: Guard,
    modes: Modes,
    /// Grows whenever a file leaves its path, because it is deleted or replaced. It may have moved.
    departures: usize,
    scans_once: bool,
}

impl ScanState {
    pub(in crate::engine) fn new(start: Clock) -> Self {
        Self {
            delayed_files: DelayedFiles::new(start.now),
            old_files: OldFiles::new(start.wall),
            guard: Guard::default(),
            modes: Modes::default(),
            departures: 0,
            scans_once: false,
        }
    }

    pub(in crate::engine) const fn delayed_files(&self) -> &DelayedFiles {
        &self.delayed_files
    }

    pub(in crate::engine) const fn delayed_files_mut(&mut self) -> &mut DelayedFiles {
        &mut self.delayed_files
    }

    pub(in crate::engine) const fn old_files(&self) -> &OldFiles {
        &self.old_files
    }

    pub(in crate::engine) const fn old_files_mut(&mut self) -> &mut OldFiles {
        &mut self.old_files
    }

    pub(in crate::engine) const fn guard(&self) -> &Guard {
        &self.guard
    }

    pub(in crate::engine) const fn guard_mut(&mut self) -> &mut Guard {
        &mut self.guard
    }

    /// Returns true if the file system on `device` stores permissions. `directory` returns any directory there.
    pub(in crate::engine) fn keeps_modes(
        &mut self,
        disk: &impl FileSystem,
        device: u64,
        directory: impl FnOnce() -> RelPath,
    ) -> bool {
        self.modes.are_kept(disk, device, directory)
    }

    pub(in crate::engine) const fn on_departures(&mut self, files: usize) {
        self.departures += files;
    }

    /// Returns a number that changes whenever a file may have moved.
    pub(in crate::engine) const fn departures(&self) -> usize {
        self.departures
    }

    /// See [`Engine::scan_once`](crate::engine::Engine::scan_once).
    pub(in crate::engine) fn scan_once(&mut self) {
        self.scans_once = !mutant!("sync_once_keeps_scanning");
    }

    pub(in crate::engine) const fn scans_once(&self) -> bool {
        self.scans_once
    }
}
