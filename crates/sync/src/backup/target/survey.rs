//! Compares the plain copy with the head, and changes nothing.

use std::io;
use std::sync::OnceLock;

use netbelt_os::folder::Status;
use rustix::fs::FileType;

use super::books::Books;
use super::layout::{has_time, is_lost_and_found, is_mount, kind_of, mode_of, mount_error};
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Body, Entry, empty_listing, pair_up};
use crate::backup::tasks;
use crate::folder::{BackupDisk, hash, is_absent};
use crate::merge::{PRIVATE, RelPath};

/// How the plain copy differs from the head at one path. Each entry is that of the head.
pub(super) enum Finding {
    /// The head has nothing there, or nothing that belongs into the plain copy.
    Foreign,
    /// The source must send it again.
    Lost(Entry),
    /// The entry is enough to correct the mode, the time or the symbolic link.
    Repairable(Entry),
    /// Its state is unknown, so it stays in the head.
    Unreadable { error: io::Error, has_files: bool },
}

pub(super) type Findings = Vec<(RelPath, Finding)>;

struct Surveyor<'a> {
    books: &'a Books,
    device: u64,
    /// Unset until a mode differs, because the disk finds that out by a trial.
    keeps_modes: OnceLock<bool>,
}

/// Returns the findings in the order of their paths. Nothing is reported below a foreign, lost or unreadable path.
pub(super) fn survey<D: BackupDisk>(disk: &D, books: &Books) -> io::Result<Findings> {
    let surveyor = Surveyor { books, device: disk.status(&RelPath::root())?.device, keeps_modes: OnceLock::new() };
    let top = books.trees(disk).top(books.head.root)?;
    let mut workers: Vec<Findings> = std::iter::repeat_with(Vec::new).take(disk.threads()).collect();
    tasks::run(disk, &mut workers, vec![(RelPath::root(), top)], |disk, findings, (path, entry), below| {
        match surveyor.directory(disk, &path, &entry, findings, below) {
            Err(error) if path.is_root() => return Err(error),
            Err(error) if is_lost_and_found(&path) && error.kind() == io::ErrorKind::PermissionDenied => {}
            Err(error) => findings.push((path, failed(error, entry))),
            Ok(()) => {}
        }
        Ok(())
    })?;
    let mut findings: Findings = workers.into_iter().flatten().collect();
    findings.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(findings)
}

/// A path that was closed or whose listing is damaged counts as lost. The run then moves its files to the store, and gets them again.
fn failed(error: io::Error, entry: Entry) -> Finding {
    if is_absent(&error) || matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData) {
        Finding::Lost(entry)
    } else {
        Finding::Unreadable { error, has_files: entry.files() > 0 }
    }
}

impl Surveyor<'_> {
    fn directory<D: BackupDisk>(
        &self,
        disk: &D,
        path: &RelPath,
        entry: &Entry,
        findings: &mut Findings,
        below: &mut Vec<(RelPath, Entry)>,
    ) -> io::Result<()> {
        let listed = self.books.trees(disk).listing(entry.listing().unwrap_or_else(empty_listing))?;
        let found = disk.read_directory(path)?;
        if !path.is_root() && self.has_wrong_mode(disk, found.status.mode & 0o777, entry) {
            findings.push((path.clone(), Finding::Repairable(entry.clone())));
        }
        for pair in pair_up(listed, found.entries, |entry, (name, _)| entry.name.cmp(name)) {
            let (entry, status) = match pair {
                (Some(entry), found) => (entry, found.map(|(_, status)| status)),
                (None, Some((name, _))) => {
                    // No path leads to a nested `.sync`, so that stays.
                    if !name.eq_ignore_ascii_case(PRIVATE)
                        && let Ok(path) = path.join(&name)
                    {
                        findings.push((path, Finding::Foreign));
                    }
                    continue;
                }
                (None, None) => continue,
            };
            // Most files end here, without the cost of a path.
            if matches!(&status, Some(Ok(status)) if self.is_untouched(disk, status, &entry)) {
                continue;
            }
            let path = path.join(&entry.name).map_err(|_| invalid("path"))?;
            match status {
                Some(Ok(status)) if is_mount(&status, self.device) => {
                    findings.push((path, Finding::Unreadable { error: mount_error(), has_files: entry.files() > 0 }));
                }
                Some(Ok(status)) if status.kind == FileType::Directory && entry.listing().is_some() => {
                    below.push((path, entry));
                }
                Some(Err(error)) => findings.push((path, Finding::Unreadable { error, has_files: entry.files() > 0 })),
                Some(Ok(_)) | None => {
                    let finding = self.examine(disk, &path, status.and_then(Result::ok), entry);
                    findings.extend(finding.map(|finding| (path, finding)));
                }
            }
        }
        Ok(())
    }

    fn has_wrong_mode(&self, disk: &impl BackupDisk, mode: u32, entry: &Entry) -> bool {
        mode != mode_of(entry) && *self.keeps_modes.get_or_init(|| disk.keeps_modes(&RelPath::root()))
    }

    fn is_untouched(&self, disk: &impl BackupDisk, status: &Status, entry: &Entry) -> bool {
        status.kind == FileType::RegularFile
            && Some(status.size) == entry.size()
            && status.ctime <= self.books.head.checked.0
            && !status.is_mount_point
            && self.has_attributes(disk, status, entry)
    }

    fn has_attributes(&self, disk: &impl BackupDisk, status: &Status, entry: &Entry) -> bool {
        has_time(status, entry) && !self.has_wrong_mode(disk, status.mode, entry)
    }

    /// Returns `None` if the path is as it should be.
    fn examine(&self, disk: &impl BackupDisk, path: &RelPath, status: Option<Status>, entry: Entry) -> Option<Finding> {
        let alike = status.filter(|status| Some(status.kind) == kind_of(&entry));
        match (&entry.body, alike) {
            (Body::Special(_), _) => status.and(Some(Finding::Foreign)),
            (Body::Symlink { target }, _) => {
                let is_right = alike.is_some() && disk.read_link(path).is_ok_and(|found| found == *target);
                (!is_right).then_some(Finding::Repairable(entry))
            }
            (&Body::File { size, content }, Some(status)) if status.size == size => match hash(disk, path, size) {
                Ok(manifest) if manifest.content() != content => Some(Finding::Lost(entry)),
                Ok(_) => (!self.has_attributes(disk, &status, &entry)).then_some(Finding::Repairable(entry)),
                Err(error) => Some(failed(error, entry)),
            },
            (Body::File { .. } | Body::Directory { .. }, _) => Some(Finding::Lost(entry)),
        }
    }
}
