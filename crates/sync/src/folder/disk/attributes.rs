//! The attributes that peers do not exchange: a new version gets them from the old file, and a new directory from its parent.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{Gid, Uid, XattrFlags, fchown, fgetxattr, flistxattr, fsetxattr, ioctl_getflags};
use rustix::io::Errno;

/// The Linux size limit for the value of one extended attribute, and for the list of all attribute names of a file.
const MAX_XATTR_BYTES: usize = 64 * 1024;
/// Name prefixes of the extended attributes that a new version of a file inherits. Other attributes, such as capabilities, must not be
/// inherited.
const INHERITED_PREFIXES: [&[u8]; 3] = [b"user.", b"system.posix_acl_access\0", b"security.selinux\0"];

/// Copies the owner, the access control list and the extended attributes from `old` to `new`. Ignores errors such as missing permissions.
pub(super) fn copy(old: &File, new: &File) {
    if let (Ok(before), Ok(now)) = (old.metadata(), new.metadata()) {
        let group = (before.gid() != now.gid()).then(|| Gid::from_raw(before.gid()));
        if before.uid() != now.uid() && fchown(new, Some(Uid::from_raw(before.uid())), group).is_ok() {
            // The `fchown` above has set both the owner and the group.
        } else if group.is_some() {
            let _ = fchown(new, None, group);
        }
    }
    let mut names = vec![0; MAX_XATTR_BYTES];
    let Ok(len) = flistxattr(old, &mut names[..]) else { return };
    let mut value = Vec::new();
    for name in names[..len]
        .split_inclusive(|byte| *byte == 0)
        .filter(|name| INHERITED_PREFIXES.iter().any(|kept| name.starts_with(kept)))
    {
        value.resize(MAX_XATTR_BYTES, 0);
        let name = &name[..name.len() - 1];
        if let Ok(len) = fgetxattr(old, name, &mut value[..]) {
            let _ = fsetxattr(new, name, &value[..len], XattrFlags::empty());
        }
    }
}

/// The attributes that a directory passes on to new directories in it.
#[derive(PartialEq, Eq)]
pub(super) struct Heritage {
    device: u64,
    group: u32,
    is_setgid: bool,
    flags: u32,
    default_acl: Vec<u8>,
    label: Vec<u8>,
}

impl Heritage {
    /// Fails on network file systems, which have no flags.
    pub(super) fn of(directory: &File) -> io::Result<Self> {
        /// `FS_INDEX_FL`, `FS_EXTENT_FL` and `FS_INLINE_DATA_FL` describe only the layout.
        const LAYOUT: u32 = 0x1000 | 0x8_0000 | 0x1000_0000;
        let attribute = |name: &str| {
            let mut value = [0; 1024];
            match fgetxattr(directory, name, &mut value[..]) {
                Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(Vec::new()),
                len => len.map(|len| value[..len].to_vec()),
            }
        };
        let stat = directory.metadata()?;
        Ok(Self {
            device: stat.dev(),
            group: stat.gid(),
            is_setgid: stat.mode() & 0o2000 != 0,
            flags: ioctl_getflags(directory)?.bits() & !LAYOUT,
            default_acl: attribute("system.posix_acl_default")?,
            label: attribute("security.selinux")?,
        })
    }
}
