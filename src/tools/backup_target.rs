//! Writes a backup to a file, a pipe or stdout.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use crate::command::{Failure, Kind, Output};
use crate::kv::backup::{self, MAGIC, Part};
use crate::kv::snapshot;

/// The open destination of a backup.
pub(super) struct BackupTarget<'a> {
    path: PathBuf,
    destination: Destination<'a>,
}

enum Destination<'a> {
    Stdout(&'a Output),
    /// A temporary file that is synced and renamed at the end, so that the target path never holds a partial backup.
    File(NamedTempFile),
    /// A device or a pipe.
    Other(File),
}

impl<'a> BackupTarget<'a> {
    /// Opens a file, or stdout for `-`.
    pub(super) fn open(path: &Path, output: &'a Output) -> Result<Self, Failure> {
        let destination = if is_stdout(path) {
            if io::stdout().is_terminal() {
                return Err(Failure::usage(
                    "cannot write a backup to a terminal. Name a file with --out, or use a pipe",
                ));
            }
            Destination::Stdout(output)
        } else if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            Destination::Other(File::options().write(true).open(path).map_err(|error| failed(path, &error))?)
        } else {
            check_replaceable(path)?;
            Destination::File(NamedTempFile::new_in(dir_of(path)).map_err(|error| failed(path, &error))?)
        };
        Ok(Self { path: path.to_owned(), destination })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let written = match &mut self.destination {
            Destination::Stdout(output) => return output.bytes(bytes),
            Destination::File(file) => file.write_all(bytes),
            Destination::Other(file) => file.write_all(bytes),
        };
        written.map_err(|error| failed(&self.path, &error))
    }

    /// Finishes a backup with the given number of `keys`. Unless `force` is true, an empty backup may not replace a non-empty one.
    pub(super) fn finish(self, keys: u64, force: bool) -> Result<(), Failure> {
        let Destination::File(file) = self.destination else { return Ok(()) };
        if keys == 0 && !force && may_have_keys(&self.path) {
            return Err(Failure::new(
                Kind::No,
                format!(
                    "kept {}, because it may contain keys and the new backup has none. Replace it with --force",
                    self.path.display()
                ),
            ));
        }
        let durable = || {
            file.as_file().sync_all()?;
            file.persist(&self.path)?;
            File::open(dir_of(&self.path))?.sync_all()
        };
        durable().map_err(|error| failed(&self.path, &error))
    }
}

/// Returns true if the file is a backup with at least one key, or a damaged backup that may still contain keys.
fn may_have_keys(path: &Path) -> bool {
    let Ok(mut file) = File::open(path) else { return false };
    let (mut reader, mut content) = (backup::Reader::default(), snapshot::Reader::default());
    let (mut buffer, mut is_empty, mut found) = (vec![0; 64 << 10], true, false);
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return !is_empty && reader.finish().is_err(), // a truncated backup may have had keys
            Ok(read) => {
                is_empty = false;
                reader.push(&buffer[..read]);
            }
            Err(_) => return true,
        }
        loop {
            match reader.next_part() {
                Ok(Some(Part::Chunk(chunk))) => {
                    if content.read(chunk, |_, _| found = true).is_err() || found {
                        return true;
                    }
                }
                Ok(Some(Part::Header(_) | Part::End)) => {}
                Ok(None) => break,
                Err(_) => return true,
            }
        }
    }
}

/// Fails if `path` is a non-empty file that is not a backup, so that unrelated files are never overwritten.
fn check_replaceable(path: &Path) -> Result<(), Failure> {
    let mut begins = [0; MAGIC.len()];
    let Ok(mut file) = File::open(path) else { return Ok(()) };
    match file.read(&mut begins) {
        Ok(read) if read > 0 && begins != MAGIC => Err(Failure::local(format!(
            "{} exists and is not a backup of netbelt. Name another file with --out",
            path.display()
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(super) fn is_stdout(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::local(format!("cannot write the backup to {}: {error}", path.display()))
}
