//! What an earlier release has removed from a backup.

use crate::folder::FileSystem;
use crate::merge::{RelPath, WallTime};

/// The date of this empty file is that of the newest item that was removed. A date can be written to a full disk.
const EXPIRED: &str = "expired";

/// Returns the time after which no stored item has been removed, if that is known.
pub(crate) fn expired_until(disk: &impl FileSystem) -> Option<WallTime> {
    disk.stat(&RelPath::private(EXPIRED)).ok().map(|stat| stat.mtime)
}
