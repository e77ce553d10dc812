//! The directories whose entries a backup leaves out for `--exclude-caches` and `--one-file-system`.

use super::matching::{Foreign, Rank, RuleFile, Skips};
use crate::folder::{FileSystem, Kind, MOUNT_POINT_BIT};
use crate::merge::RelPath;

const TAG: &str = "CACHEDIR.TAG";
/// The start of a tag, by <https://bford.info/cachedir/>.
const SIGNATURE: &[u8] = b"Signature: 8a477f597d28d172789f06886806bc55";

/// An option that leaves out the entries of some directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skip {
    Caches,
    Mounts,
}

impl Skip {
    /// Returns the form in which the option is stored among the pinned rules. Earlier releases read it as a comment.
    pub(crate) const fn line(self) -> &'static str {
        match self {
            Self::Caches => "#exclude-caches",
            Self::Mounts => "#one-file-system",
        }
    }

    pub(crate) fn of_line(line: &str) -> Option<Self> {
        [Self::Caches, Self::Mounts].into_iter().find(|skip| skip.line() == line)
    }

    pub(crate) fn is_among(self, pinned: &[String]) -> bool {
        pinned.iter().any(|line| line == self.line())
    }

    pub(crate) const fn option(self) -> &'static str {
        match self {
            Self::Caches => "--exclude-caches",
            Self::Mounts => "--one-file-system",
        }
    }
}

impl Skips {
    pub(super) fn of(pinned: &[String]) -> Self {
        Self { caches: Skip::Caches.is_among(pinned), mounts: Skip::Mounts.is_among(pinned) }
    }

    /// Returns the rules that empty `directory`. A mount point and a tag stay, because a restored system needs them.
    pub(super) fn rules(self, disk: &impl FileSystem, directory: &RelPath) -> Option<Foreign> {
        let parent = directory.parent()?;
        if directory.is_private() {
            return None;
        }
        let (origin, text) = if self.mounts && is_mount_point(disk, directory, &parent) {
            (directory.with_suffix(b" (--one-file-system)"), "*".to_owned())
        } else if self.caches {
            (directory.join(TAG.as_bytes()).ok().filter(|tag| is_tag(disk, tag))?, format!("*\n!/{TAG}"))
        } else {
            return None;
        };
        Some(Foreign { file: RuleFile::new(origin, text.into()), rank: Rank::Skipped, prefix: Vec::new() })
    }
}

fn is_mount_point(disk: &impl FileSystem, directory: &RelPath, parent: &RelPath) -> bool {
    disk.stat(directory).is_ok_and(|own| {
        own.kind == Kind::Directory
            && disk.stat(parent).is_ok_and(|above| own.device != above.device & !MOUNT_POINT_BIT)
    })
}

/// A tag that cannot be read counts as none, so the scan reports it.
fn is_tag(disk: &impl FileSystem, path: &RelPath) -> bool {
    let mut start = [0; SIGNATURE.len()];
    matches!(disk.find(path), Ok(Some(stat)) if stat.kind == Kind::File)
        && disk.open(path).and_then(|file| disk.read_at(&file, &mut start, 0)).is_ok()
        && start == SIGNATURE
}
