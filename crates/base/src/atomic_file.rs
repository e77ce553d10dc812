//! Writes a file so that readers, also after a crash, see either its old or its whole new content.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

/// The new content of a file. It is removed if it is dropped before a commit.
#[derive(Debug)]
pub struct AtomicFile {
    path: PathBuf,
    new: NamedTempFile,
}

impl AtomicFile {
    /// Starts a temporary file with a random name beside `path`. The umask applies to `mode`.
    pub fn create(path: &Path, mode: u32) -> io::Result<Self> {
        Self::named(path, mode, &mut Builder::new())
    }

    /// Like `create`, for a directory that no other process writes. The name is `NAME.tmp`, so crashes leave at most one such file.
    pub fn in_own_directory(path: &Path, mode: u32) -> io::Result<Self> {
        let temporary = path.with_added_extension("tmp");
        drop(fs::remove_file(&temporary));
        Self::named(path, mode, Builder::new().prefix(temporary.file_name().unwrap_or_default()).rand_bytes(0))
    }

    fn named(path: &Path, mode: u32, builder: &mut Builder<'_, '_>) -> io::Result<Self> {
        // `tempfile_in` would add the temporary name to each error.
        let open = |name: &Path| File::options().read(true).write(true).create_new(true).mode(mode).open(name);
        Ok(Self { path: path.to_owned(), new: builder.make_in(dir_of(path), open)? })
    }

    pub fn file(&self) -> &File {
        self.new.as_file()
    }

    /// Replaces the file durably.
    pub fn commit(self) -> io::Result<File> {
        self.file().sync_all()?;
        let file = self.new.persist(&self.path)?;
        sync_directory(&self.path).map(|()| file)
    }

    /// Like `commit`, but fails with `AlreadyExists` if the file exists.
    pub fn commit_new(self) -> io::Result<File> {
        self.file().sync_all()?;
        let file = self.new.persist_noclobber(&self.path)?;
        sync_directory(&self.path).map(|()| file)
    }

    /// Replaces a file that need not survive a power failure.
    pub fn commit_unsynced(self) -> io::Result<()> {
        Ok(self.new.persist(&self.path).map(drop)?)
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.new.as_file_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the directory that contains `path`.
pub fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn sync_directory(of: &Path) -> io::Result<()> {
    match File::open(dir_of(of)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()), // a directory can be writable but not readable
        dir => dir?.sync_all(),
    }
}
