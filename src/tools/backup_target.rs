//! Writes a backup to a file, a pipe or stdout.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use netbelt_base::atomic_file::AtomicFile;
use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_client::backup_file::{is_other_file, may_have_keys};

/// The open destination of a backup.
pub(super) struct BackupTarget<'a> {
    path: PathBuf,
    destination: Destination<'a>,
}

enum Destination<'a> {
    Stdout(&'a Output),
    File(AtomicFile),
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
            Destination::Other(File::options().write(true).open(path).or_local(|| failed(path))?)
        } else if is_other_file(path) {
            return Err(Failure::local(format!(
                "{} exists and is not a backup of netbelt. Name another file with --out",
                path.display()
            )));
        } else {
            Destination::File(AtomicFile::create(path, 0o600).or_local(|| failed(path))?)
        };
        Ok(Self { path: path.to_owned(), destination })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let written = match &mut self.destination {
            Destination::Stdout(output) => return output.bytes(bytes),
            Destination::File(file) => file.write_all(bytes),
            Destination::Other(file) => file.write_all(bytes),
        };
        written.or_local(|| failed(&self.path))
    }

    /// Returns true if dropping the target discards its bytes.
    pub(super) const fn is_atomic(&self) -> bool {
        matches!(self.destination, Destination::File(_))
    }

    /// Finishes a backup with the given number of `keys`. Unless `force` is true, an empty backup may not replace a non-empty one.
    pub(super) fn finish(self, keys: u64, force: bool) -> Result<(), Failure> {
        let Destination::File(file) = self.destination else { return Ok(()) };
        if keys == 0 && !force && may_have_keys(&self.path) {
            let why = format!("kept {}, because it may contain keys and the new backup has none", self.path.display());
            return Err(Failure::new(Kind::No, why).remedy(". Replace it with --force"));
        }
        file.commit().map(drop).or_local(|| failed(&self.path))
    }
}

pub(super) fn is_stdout(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn failed(path: &Path) -> String {
    format!("cannot write the backup to {}", path.display())
}
