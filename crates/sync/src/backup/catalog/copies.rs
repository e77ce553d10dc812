//! The two directories of the catalog, and the lines with checksums in their small files.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::folder::{FileSystem, is_absent};
use crate::merge::RelPath;

/// In `.sync`. Readers try them in this order.
pub(crate) const DIRECTORIES: [&str; 2] = ["catalog", "catalog-copy"];

pub(super) fn paths(name: &str) -> [RelPath; 2] {
    DIRECTORIES.map(|directory| RelPath::private(&format!("{directory}/{name}")))
}

/// Creates the missing ones durably.
pub(crate) fn make_directories(disk: &impl FileSystem) -> io::Result<()> {
    for directory in DIRECTORIES.map(RelPath::private) {
        match disk.make_directory(&directory, 0o700) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            made => made.and_then(|()| disk.sync_directory(&directory.parent().unwrap_or_default()))?,
        }
    }
    Ok(())
}

pub(crate) fn read_whole(disk: &impl FileSystem, path: &RelPath) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; usize::try_from(disk.stat_file(&file)?.size).map_err(io::Error::other)?];
    let len = disk.read_at(&file, &mut bytes, 0)?;
    bytes.truncate(len);
    Ok(bytes)
}

/// Replaces a file atomically and durably.
pub(crate) fn replace(disk: &impl FileSystem, path: &RelPath, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_suffix(b".tmp");
    match disk.remove_file(&temporary) {
        Err(error) if is_absent(&error) => {}
        removed => removed?,
    }
    let file = disk.create(&temporary)?;
    if let Err(error) = disk.write_at(&file, bytes, 0).and_then(|()| disk.sync(&file)) {
        let _ = disk.remove_file(&temporary); // on a full disk, it holds the space that a further attempt needs
        return Err(error);
    }
    disk.rename_over(&temporary, path)?;
    disk.sync_directory(&path.parent().unwrap_or_default())
}

#[derive(Serialize, Deserialize)]
struct Sealed<'a> {
    /// The CRC-32C of the text of `value`.
    checksum: u32,
    #[serde(borrow)]
    value: &'a RawValue,
}

/// Returns a line of JSON with `value` and its checksum.
pub(super) fn seal(value: &impl Serialize) -> Vec<u8> {
    let value = serde_json::value::to_raw_value(value).expect("the value is JSON");
    let sealed = Sealed { checksum: crc32c::crc32c(value.get().as_bytes()), value: &value };
    let mut line = serde_json::to_vec(&sealed).expect("the value is JSON");
    line.push(b'\n');
    line
}

/// Returns `None` if the line is damaged or cut.
pub(super) fn unseal<T: DeserializeOwned>(line: &[u8]) -> Option<T> {
    let Sealed { checksum, value } = serde_json::from_slice(line).ok()?;
    if crc32c::crc32c(value.get().as_bytes()) != checksum {
        return None;
    }
    serde_json::from_str(value.get()).ok()
}
