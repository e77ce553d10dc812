//! The free space on the file system of a log.

use std::path::Path;

/// A large disk with this much free space is not nearly full, unless a snapshot needs more.
const AMPLE_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    /// Excludes the blocks that only root can use.
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
}

impl Space {
    /// Returns `None` if the file system reports no size. Can block on a network disk.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self { free_bytes: bytes(disk.f_bavail), total_bytes: bytes(disk.f_blocks) })
    }

    fn enough(self, snapshot_bytes: u64) -> u64 {
        AMPLE_BYTES.min(self.total_bytes / 10).max(snapshot_bytes)
    }

    /// Returns the free bytes beyond the warning's threshold and two snapshots. A released reserve is thus not spare.
    pub(crate) fn spare_bytes(self, snapshot_bytes: u64) -> u64 {
        self.free_bytes.saturating_sub(self.enough(2 * snapshot_bytes))
    }

    /// `snapshot_bytes` is the space that the next snapshot needs.
    pub(crate) fn warning(self, snapshot_bytes: u64) -> Option<String> {
        let enough = self.enough(snapshot_bytes);
        let mib = enough.div_ceil(1 << 20);
        (self.free_bytes < enough)
            .then(|| format!("the disk is nearly full, with less than {mib} MiB left: free some space"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threshold_depends_on_the_sizes_of_disk_and_snapshot() {
        for (total, snapshot, enough) in [(1000, 16, 100), (1_000_000, 16, 1024), (1_000_000, 3000, 3000)] {
            let warning =
                |free: u64| Space { free_bytes: free << 20, total_bytes: total << 20 }.warning(snapshot << 20);
            assert_eq!(warning(enough), None);
            assert!(warning(enough - 1).unwrap().contains(&format!(" {enough} MiB")));
        }
    }

    #[test]
    fn spare_bytes_exclude_the_threshold_and_two_snapshots() {
        let space = Space { free_bytes: 300, total_bytes: 1000 };
        assert_eq!([10, 100, 200].map(|snapshot| space.spare_bytes(snapshot)), [200, 100, 0]);
    }
}
