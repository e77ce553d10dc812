//! The properties of macOS's file systems, by their names in `statfs(2)`.

use std::io;
use std::os::fd::AsFd;

use nix::sys::statfs::fstatfs;
use rustix::io::Errno;

pub(super) const NO_ATTRIBUTE: Errno = Errno::NOATTR;

/// macOS 13 reports FAT and exFAT as `lifs`.
pub(super) fn lacks_modes(directory: impl AsFd, _mode: u32) -> io::Result<bool> {
    Ok(matches!(fstatfs(directory)?.filesystem_type_name(), "msdos" | "exfat" | "ntfs" | "lifs"))
}

/// A driver that ignored `RENAME_SWAP` would overwrite the user's file, so only APFS gets that flag.
pub(super) fn may_exchange(directory: impl AsFd) -> bool {
    is_apfs(directory)
}

pub(super) fn may_reuse_inodes(directory: impl AsFd) -> bool {
    !is_apfs(directory)
}

fn is_apfs(directory: impl AsFd) -> bool {
    fstatfs(directory).is_ok_and(|stat| stat.filesystem_type_name() == "apfs")
}
