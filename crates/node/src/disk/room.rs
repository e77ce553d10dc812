//! Decides whether the disks of a cluster can take a restore. All members store the same entries, so they would halt together.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use netbelt_protocols::kv::room::ceiling;
use serde::{Deserialize, Serialize};

use super::Options;

/// The body of `GET /restore`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DiskRoom {
    /// Equal for nodes that share a file system. `None` if that is unknown.
    disk: Option<String>,
    free_bytes: u64,
    reserve_bytes: u64,
    snapshot_bytes: u64,
    /// The limit of the data on disk, if the smallest volume sets one.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_stored_bytes: Option<u64>,
}

impl DiskRoom {
    /// Returns `None` for a file system that reports no size.
    pub(crate) fn measure(
        dir: &Path,
        reserve_bytes: u64,
        snapshot_bytes: u64,
        max_stored_bytes: Option<u64>,
    ) -> io::Result<Option<Self>> {
        let space = rustix::fs::statvfs(dir)?;
        let device = dir.metadata()?.dev();
        let disk = netbelt_os::machine::boot_id().map(|boot| format!("{:08x}-{device:x}", crc32c::crc32c(&boot)));
        let free_bytes = space.f_bavail.saturating_mul(space.f_frsize);
        Ok((space.f_blocks > 0).then_some(Self { disk, free_bytes, reserve_bytes, snapshot_bytes, max_stored_bytes }))
    }

    /// The log gets the restored `bytes`. A snapshot then has them again, beside the old keys.
    fn needed(&self, bytes: u64) -> u64 {
        let segments =
            |bytes: u64| bytes.div_ceil(Options::DEFAULT_SEGMENT_BYTES).saturating_mul(Options::DEFAULT_SEGMENT_BYTES);
        segments(bytes.saturating_add(self.snapshot_bytes))
            .saturating_add(segments(bytes))
            .saturating_sub(self.reserve_bytes)
    }
}

/// Returns a message if a disk of the named nodes is too small for a restore that takes this many `bytes` on disk.
pub(crate) fn shortage(nodes: &[(String, DiskRoom)], bytes: u64) -> Option<String> {
    let limit = nodes.iter().filter_map(|(_, room)| room.max_stored_bytes).min();
    if let Some(limit) = limit.filter(|limit| bytes > ceiling(*limit)) {
        return Some(format!(
            "the data takes {bytes} bytes on disk, and may take {limit}, a tenth of the smallest volume, so nothing was changed. Enlarge \
             the volumes, or restart the nodes with a limit of their own such as --max-data"
        ));
    }
    nodes.iter().find_map(|(id, room)| {
        let sharing =
            || nodes.iter().filter(|(other, its)| other == id || (room.disk.is_some() && its.disk == room.disk));
        let needed = sharing().map(|(_, room)| room.needed(bytes)).fold(0, u64::saturating_add);
        let names = sharing().map(|(id, _)| id.as_str()).collect::<Vec<_>>().join(", ");
        let free = room.free_bytes;
        (needed > free).then(|| {
            format!(
                "the disk of {names} needs {needed} free bytes and has {free}, so nothing was changed. Free some space"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_on_one_disk_share_its_free_space() {
        let node = |id: &str, disk: Option<&str>| {
            let disk = disk.map(str::to_owned);
            (
                id.to_owned(),
                DiskRoom { disk, free_bytes: 3 << 30, reserve_bytes: 0, snapshot_bytes: 0, max_stored_bytes: None },
            )
        };
        let check = |one, other| shortage(&[node("n1", one), node("n2", other)], 1 << 30);
        assert_eq!([check(Some("a"), Some("b")), check(None, None)], [None, None]);
        assert!(check(Some("a"), Some("a")).unwrap().contains("of n1, n2 needs"));
    }
}
