//! Notifications from the engine to the user.

use std::time::Duration;

use crate::merge::{ContentId, DeviceId, RelPath};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The event log ended with an incomplete batch of events, which was removed. No peer had received these events.
    Cut { bytes: u64 },
    /// A local change was published to the peers.
    Sent {
        path: RelPath,
        /// New size of the file, or `None` if the path was deleted.
        bytes: Option<u64>,
    },
    /// A change from a peer was installed on the disk.
    Received {
        path: RelPath,
        /// New size of the file, or `None` if the path was deleted.
        bytes: Option<u64>,
        /// Time from receiving the change to writing it to the disk.
        after: Duration,
    },
    /// Two peers changed a file concurrently, and both versions were kept.
    Conflict {
        path: RelPath,
        /// Path of the conflict copy, which holds the losing version.
        copy: RelPath,
    },
    /// A program is writing the file, so the scan will retry later.
    Busy { path: RelPath },
    /// A path cannot be synchronised at present.
    Skipped {
        path: RelPath,
        /// The reason, and what the user can do.
        why: String,
    },
    /// A mass deletion is waiting for the user's confirmation.
    Doubtful {
        /// Number of files that would be deleted.
        files: usize,
        /// Total number of files.
        of: usize,
    },
    /// Files of a backup have become ignored, so later runs lack them.
    Leaving {
        files: usize,
        /// True if they stay until the user confirms their deletion.
        is_held: bool,
    },
    /// `peer` ignores the changes that are made on this device, because it has given this device read-only access.
    ReadOnly { peer: DeviceId },
    /// A peer violated the protocol and is disconnected.
    Offence { peer: DeviceId, what: String },
    /// Changes from a read-only device were rejected.
    Refused { device: DeviceId },
    /// An ignore file contains an invalid rule.
    BadRule {
        /// The invalid line and the reason.
        why: String,
    },
    /// The synchronised directory was restored from a backup or copied, so it got a new id. The engine detects this when peers have events
    /// under the directory's old id that are missing here.
    Reborn { incarnation: u64 },
    /// The full scan after a power failure is complete. If the engine stops before it emits this notice, the next start repeats the scan.
    Recovered,
    /// The user saved a file just as sync-peer was killed, and the file's name was lost. The engine has recovered it under the name `path`.
    Rescued { path: RelPath },
    /// An old version was restored.
    Restored { path: RelPath },
    /// An old version could not be restored.
    NotRestored { path: RelPath, why: String },
    /// A download of an old version into the version store has ended.
    Brought {
        content: ContentId,
        /// True if the content is available locally, false if it could not be fetched.
        is_here: bool,
    },
    /// A clean-up of old versions has finished.
    Cleaned {
        contents: usize,
        /// Total size of the removed versions.
        bytes: u64,
        /// Total size in bytes of the remaining old versions.
        left: u64,
        /// True for a dry run, which only counts and removes nothing.
        is_dry: bool,
    },
    /// File contents were erased from the version store because a user ran `forget`.
    Forgotten { contents: usize },
    /// A device's chain of events split into two branches, because its directory was copied or restored. Both branches are valid.
    Forked { device: DeviceId },
    /// The engine has no work left.
    Idle {
        /// Number of regular files.
        files: usize,
        /// Number of all paths, including directories and symlinks.
        paths: usize,
    },
}
