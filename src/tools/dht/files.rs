//! File writes that either complete or leave the file unchanged.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, PermissionsExt};
use std::path::Path;

use tempfile::NamedTempFile;

use crate::command::Failure;
use crate::dht::record;
use crate::kademlia::Item;

/// Replaces a file atomically. If `path` is a device or a pipe, writes to it directly.
pub(in crate::tools) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return File::options().write(true).open(path)?.write_all(bytes);
    }
    let path = &path.canonicalize().unwrap_or_else(|_| path.to_owned()); // replace the target of a symlink, not the link
    let mode = path.metadata().map_or(0o666, |metadata| metadata.permissions().mode());
    let mut file = tempfile::Builder::new().permissions(Permissions::from_mode(mode)).tempfile_in(dir_of(path))?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates a temporary file in the same directory as `path`. Only the current user can read it.
pub(in crate::tools) fn new_beside(path: &Path) -> io::Result<NamedTempFile> {
    NamedTempFile::new_in(dir_of(path))
}

/// Creates the parent directory of `path` with mode 0700, if it is missing.
pub(super) fn create_private_parent(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir_of(path))
}

/// Appends items to the file given with `--save`.
pub(in crate::tools) fn save(path: &Path, items: &[Item]) -> Result<(), Failure> {
    append(path, items).map_err(|error| Failure::local(format!("cannot write --save {}: {error}", path.display())))
}

/// Appends items to a file, one per line. A failed write is rolled back.
pub(in crate::tools) fn append(path: &Path, items: &[Item]) -> io::Result<()> {
    let mut lines: String = items.iter().map(|item| record::line(item) + "\n").collect();
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    let before = file.metadata()?;
    // An editor may have removed the final newline.
    let mut last = [b'\n'];
    if before.is_file() && before.len() > 0 && !items.is_empty() {
        let _ = File::open(path).and_then(|file| file.read_exact_at(&mut last, before.len() - 1)); // the file may be write-only
    }
    if last != [b'\n'] {
        lines.insert(0, '\n');
    }
    let written = file.write_all(lines.as_bytes());
    if written.is_err() && before.is_file() {
        file.set_len(before.len())?;
    }
    written
}
