//! The warnings about the limits of a backup.

use std::path::Path;

use netbelt_base::helpers::counted;
use serde::{Deserialize, Serialize};

use crate::folder::FileSystem;

/// Follows a number of bytes.
pub(crate) const REMOVED_FOR_SPACE: &str = "of old versions were removed before the end of --keep, because the disk is short of space: free some, or set --max-size";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Warning {
    RemovedForSize,
    /// The default size has removed versions.
    RemovedForSpace,
    RemovedForRoom,
    /// The spared versions alone exceed `--max-size`.
    BeyondSize,
    /// They exceed the default size.
    BeyondSpace,
    /// Their removal would make room for a file.
    InTheWay,
}

impl Warning {
    pub(super) fn text(self, disk: &impl FileSystem, bytes: u64) -> String {
        let rest = match self {
            Self::RemovedForSize => "of old versions were removed before the end of --keep: raise --max-size",
            Self::RemovedForSpace => REMOVED_FOR_SPACE,
            Self::RemovedForRoom => "of old versions were removed before the end of --keep, because the disk is full",
            Self::BeyondSize => {
                "of the previous run's versions exceed --max-size: raise it, or the next run removes them"
            }
            Self::BeyondSpace => {
                "of the previous run's versions leave the disk short of space: free some, or the next run removes them"
            }
            Self::InTheWay => &format!(
                "of the previous run's versions keep files from fitting onto the disk. To remove all old versions, run \
                 sync-peer gc '{}' --keep 0s there, or add --keep 0s to one run",
                disk.real_path().unwrap_or(Path::new(".")).display().to_string().replace('\'', r"'\''")
            ),
        };
        format!("in the backup, {} {rest}", counted(bytes, "byte"))
    }
}
