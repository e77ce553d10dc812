//! The files that only save work. They are not flushed, so their readers must expect any damage.

use std::io;

use crate::backup::catalog::read_whole;
use crate::folder::{FileSystem, store};
use crate::merge::RelPath;

/// Returns `None` if the file is missing or damaged.
pub(super) fn read(disk: &impl FileSystem, name: &str) -> Option<Vec<u8>> {
    let mut bytes = read_whole(disk, &RelPath::private(name)).ok()?;
    let checksum = bytes.split_off(bytes.len().checked_sub(blake3::OUT_LEN)?);
    (blake3::hash(&bytes) == *checksum).then_some(bytes)
}

/// After a failure, the file is missing, damaged or unchanged.
pub(super) fn write(disk: &impl FileSystem, name: &str, mut bytes: Vec<u8>) {
    let checksum = blake3::hash(&bytes);
    bytes.extend_from_slice(checksum.as_bytes());
    let path = RelPath::private(name);
    let write = || -> io::Result<()> {
        store::remove(disk, &path)?;
        disk.write_at(&disk.create(&path)?, &bytes, 0)
    };
    if write().is_err() {
        let _ = disk.remove_file(&path); // on a full disk, the space is needed
    }
}
