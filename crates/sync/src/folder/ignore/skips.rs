//! The directories whose entries a backup leaves out for `--exclude-caches` and `--one-file-system`.

use super::matching::{Foreign, IgnoreRules, Rank, RuleFile, Skips};
use crate::folder::{FileSystem, Kind, MOUNT_POINT_BIT};
use crate::merge::RelPath;

const TAG: &str = "CACHEDIR.TAG";
/// The start of a tag, by <https://bford.info/cachedir/>.
const SIGNATURE: &[u8] = b"Signature: 8a477f597d28d172789f06886806bc55";

impl Skips {
    pub(super) fn of(pinned: &[String]) -> Self {
        let has = |line: &str| pinned.iter().any(|other| other == line);
        Self { caches: has(IgnoreRules::SKIP_CACHES), mounts: has(IgnoreRules::SKIP_MOUNTS) }
    }

    /// Returns the rules that empty `directory`. A mount point and a tag stay, because a restored system needs them.
    pub(super) fn rules(self, disk: &impl FileSystem, directory: &RelPath) -> Option<Foreign> {
        let parent = directory.parent().filter(|_| !directory.is_private())?;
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
