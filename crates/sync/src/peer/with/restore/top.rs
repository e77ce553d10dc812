//! The target directory itself, which has no version.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use netbelt_os::folder::is_root;

use super::terms::Selection;
use crate::folder::attributes::{Omitted, Wanted};
use crate::folder::{Disk, FileSystem};
use crate::merge::RelPath;
use crate::peer::with::side;

/// What a restore does with its target directory.
#[derive(Clone, Copy)]
pub(super) enum Top {
    /// It gets the mode and all attributes of the source.
    Create,
    /// It gets the owner of the source, and loses the rights that the source lacked.
    Narrow,
}

impl Top {
    /// Returns `None` if the directory stays as it is. A new owner could replace the files that it already has.
    pub(super) fn of(root: &Path, selections: &[Selection]) -> Option<Self> {
        if !root.exists() {
            Some(Self::Create)
        } else if selections.iter().any(|selection| selection.path.is_root()) && side::is_empty(root) {
            Some(Self::Narrow)
        } else {
            None
        }
    }

    /// A disk without modes, or the directory of another user, must not stop the restore.
    pub(super) fn restore(self, disk: &Disk, mode: u32, wanted: Option<&Wanted>) -> BTreeSet<Omitted> {
        let root = RelPath::root();
        // Another user could not fill it.
        let mode = if is_root() { mode } else { mode | 0o500 };
        let applied = match (self, wanted) {
            (Self::Create, Some(wanted)) => disk.apply_to_directory(&root, mode, wanted),
            (Self::Create, None) => disk.set_mode(&root, mode).map(|()| BTreeSet::new()),
            (Self::Narrow, _) => narrow(disk, mode, wanted),
        };
        applied.unwrap_or_else(|_| wanted.map(|_| Omitted::Owner).into_iter().collect())
    }
}

fn narrow(disk: &Disk, mode: u32, wanted: Option<&Wanted>) -> io::Result<BTreeSet<Omitted>> {
    let root = RelPath::root();
    let omitted = match wanted {
        Some(wanted) => disk.narrow_directory(&root, mode, wanted)?,
        None => disk.set_mode(&root, disk.stat(&root)?.mode & mode).map(|()| BTreeSet::new())?,
    };
    let (stat, found) = disk.attributes_of_root()?;
    let source = wanted.and_then(|wanted| wanted.attributes.as_deref());
    if source.is_some_and(|source| !source.acls().is_empty() && source.acls() != found.acls()) {
        tracing::info!("the target directory existed, so it does not get the source's ACL and its mode {mode:o}");
    } else if stat.mode & 0o777 != mode {
        tracing::info!("the target directory existed, so it is not opened to the source's mode {mode:o}");
    }
    Ok(omitted)
}
