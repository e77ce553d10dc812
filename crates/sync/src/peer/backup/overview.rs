//! What commands need to know about the files of a source or of a backup of trees, neither of which has a log.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::link::Link;
use super::runs::Ledger;
use crate::backup::reader::Reader;
use crate::folder::{Disk, FileSystem, IgnoreRules, Kind};
use crate::merge::RelPath;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::status::Amount;

/// FAT rounds times to two seconds.
const MTIME_TOLERANCE_NANOS: u64 = 2_000_000_000;

#[derive(Default)]
pub struct Overview {
    pub all: Amount,
    /// The files that differ from the last run.
    pub changed: Amount,
    /// The size of the listings and records, with their copies.
    pub catalog_bytes: u64,
}

impl Overview {
    /// Counts the files that the rules of `link` admit. The inner error is a file with rules that cannot be read.
    pub fn of_source(link: &Home) -> Result<io::Result<Self>, Error> {
        let last = Ledger::read(link)?.last;
        let backups = backups_inside(&link.root);
        let mut overview = Self::default();
        let walked = IgnoreRules::walk(&link.disk()?, None, |path, found| {
            if let Ok(stat) = found
                && stat.kind == Kind::File
                && !backups.iter().any(|backup| path.is_below(backup))
            {
                overview.all.add_file(stat.size);
                if last.as_ref().is_none_or(|run| stat.ctime >= run.time) {
                    overview.changed.add_file(stat.size);
                }
            }
        });
        // Deleted files show only in the total.
        overview.changed.files += last.map_or(0, |run| run.files as u64).saturating_sub(overview.all.files);
        Ok(walked.map(|_| overview))
    }

    /// Counts the files of the head, and compares their sizes and times with the plain copy.
    pub fn of_backup(backup: &Home) -> Result<Self, Error> {
        let reader = Reader::open(backup.disk()?).map_err(backup.read_error())?;
        let mut overview = Self::default();
        let top = reader.trees().top(reader.head.root).map_err(backup.read_error())?;
        let walked = reader.trees().walk(&RelPath::root(), &top, &mut |path, entry| {
            let Some(size) = entry.size() else { return Ok(()) };
            overview.all.add_file(size);
            let is_intact = reader.disk.stat(path).is_ok_and(|stat| {
                (stat.kind, stat.size) == (Kind::File, size)
                    && stat.mtime.0.abs_diff(entry.mtime.0) <= MTIME_TOLERANCE_NANOS
            });
            if !is_intact {
                overview.changed.add_file(size);
            }
            Ok(())
        });
        walked.map_err(backup.read_error())?;
        overview.catalog_bytes =
            ["catalog", "catalog-copy"].iter().map(|name| bytes_in(&reader.disk, &RelPath::private(name))).sum();
        Ok(overview)
    }
}

/// Returns the backups of `source` that lie in it.
pub(super) fn backups_inside(source: &Path) -> Vec<RelPath> {
    let Ok(top) = source.canonicalize() else { return Vec::new() };
    let inside = |link: &Link| {
        let place = Path::new(&link.record.route.with);
        let place = if place.is_absolute() { place.canonicalize().ok()? } else { return None };
        RelPath::from_slice(place.strip_prefix(&top).ok()?.as_os_str().as_bytes()).ok()
    };
    Link::of(source).iter().filter_map(inside).collect()
}

fn bytes_in(disk: &Disk, directory: &RelPath) -> u64 {
    let mut bytes = 0;
    for (name, stat) in disk.list_each(directory).unwrap_or_default().readable {
        if stat.kind == Kind::Directory {
            bytes += bytes_in(disk, &directory.with_suffix(&[b"/", &name[..]].concat()));
        } else {
            bytes += stat.size;
        }
    }
    bytes
}

/// Returns true if a kept run of a backup of trees has `path`.
pub(super) fn is_in_a_run(backup: &Home, path: &RelPath) -> Result<bool, Error> {
    let reader = Reader::open(backup.disk()?).map_err(backup.read_error())?;
    for (_, run) in reader.records.kept().rev() {
        if reader.trees().find(run.root, path).map_err(backup.read_error())?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
