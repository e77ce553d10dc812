//! A path to `.sync/control` that fits into a socket address, which has 108 bytes on Linux and 104 on macOS.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf, absolute};

use netbelt_os::folder::{set_mode, short_path};
use netbelt_os::socket::MAX_UNIX_PATH;
use rustix::io::Errno;
use tempfile::TempDir;

/// Unlike `TMPDIR`, this path is short, and the same for all processes.
pub(super) const SHORT_DIRECTORY: &str = "/tmp";

/// The path is valid until this value is dropped.
pub(super) struct SocketPath {
    path: PathBuf,
    /// The open `.sync`.
    handle: OwnedFd,
    /// A private directory with a link to `.sync`.
    _detour: Option<TempDir>,
}

impl SocketPath {
    pub(super) fn of(root: &Path) -> io::Result<Self> {
        let own = root.join(".sync");
        let handle = OwnedFd::from(File::open(&own)?);
        let path = short_path(&handle).as_ref().unwrap_or(&own).join("control");
        if path.as_os_str().len() <= MAX_UNIX_PATH {
            return Ok(Self { path, handle, _detour: None });
        }
        let detour = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(SHORT_DIRECTORY)?;
        let link = detour.path().join("sync");
        symlink(absolute(own)?, &link)?;
        Ok(Self { path: link.join("control"), handle, _detour: Some(detour) })
    }

    /// Sets the mode 0600, and follows no link.
    pub(super) fn make_private(&self) -> io::Result<()> {
        match set_mode(&self.handle, b"control", 0o600) {
            // Without `/proc`, `set_mode` may have to open the file, and this error shows a socket.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NXIO) => {
                fs::set_permissions(self, Permissions::from_mode(0o600))
            }
            done => done,
        }
    }
}

impl AsRef<Path> for SocketPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}
