//! Gives what root creates to the owner of a directory, who could otherwise not use it.
//!
//! That user can replace any name in the directory with a link to another file, or with a file that is moved there. So only new entries
//! change their owner, and only through a descriptor. Failures are ignored, because some file systems have no owners.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::LazyLock;

use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Stat, Uid, fchown, fstat, open, openat, statat};
use rustix::path::Arg;
use rustix::process::{getegid, geteuid};

use super::entries::for_each_entry;

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

#[derive(Clone, Copy, Debug)]
pub struct Owner {
    pub user: Uid,
    pub(super) group: Gid,
}

/// Changes the owner of a symbolic link. On Linux, it fails if another user has put a file in the link's place.
pub fn set_link_owner(parent: impl AsFd, name: &[u8], user: Option<u32>, group: Option<u32>) -> io::Result<()> {
    let user = user.map(Uid::from_raw);
    let group = group.map(Gid::from_raw);
    #[cfg(target_os = "linux")]
    if crate::has_linux_calls() {
        let link = openat(parent, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        if FileType::from_raw_mode(fstat(&link)?.st_mode) != FileType::Symlink {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        return Ok(rustix::fs::chownat(link, c"", user, group, AtFlags::EMPTY_PATH)?);
    }
    Ok(rustix::fs::chownat(parent, name, user, group, AtFlags::SYMLINK_NOFOLLOW)?)
}

impl Owner {
    /// Returns the owner of the directory `name`, if this process is root and the owner is not.
    pub fn of(parent: impl AsFd, name: impl Arg) -> Option<Self> {
        let stat = is_root().then(|| statat(parent, name, AtFlags::SYMLINK_NOFOLLOW))?.ok()?;
        (FileType::from_raw_mode(stat.st_mode) == FileType::Directory && stat.st_uid != 0)
            .then(|| Self { user: Uid::from_raw(stat.st_uid), group: Gid::from_raw(stat.st_gid) })
    }

    /// Returns the open parent of `path` with its owner.
    fn around(path: &Path) -> Option<(OwnedFd, Self)> {
        if !is_root() {
            return None;
        }
        let parent = Path::new(".").join(path.parent()?);
        let parent = open(parent, DIRECTORY, Mode::empty()).ok()?;
        Self::of(&parent, c".").map(|owner| (parent, owner))
    }

    /// `file` must have been created with `O_EXCL`.
    pub fn take_file(self, file: impl AsFd) {
        let _ = fstat(&file).and_then(|stat| fchown(&file, Some(self.user), self.group_for(&stat)));
    }

    /// `mkdir` returns no descriptor, so this takes only an empty directory.
    pub fn take_directory(self, parent: impl AsFd, name: impl Arg) {
        if let Ok(directory) = openat(parent, name, DIRECTORY | OFlags::NOFOLLOW, Mode::empty())
            && for_each_entry(&directory, |_, _| Err(io::ErrorKind::DirectoryNotEmpty.into())).is_ok()
        {
            self.take_file(directory);
        }
    }

    /// Takes a socket or a symbolic link that has no other name. Only Linux can open these.
    #[allow(clippy::needless_pass_by_value, reason = "the body is empty on macOS")]
    pub fn take_special(self, parent: impl AsFd, name: impl Arg) {
        #[cfg(target_os = "linux")]
        if let Ok(entry) = openat(parent, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
            && let Ok(stat) = fstat(&entry)
            && matches!(FileType::from_raw_mode(stat.st_mode), FileType::Socket | FileType::Symlink)
            && (stat.st_uid, stat.st_nlink) == (0, 1)
        {
            let _ = rustix::fs::chownat(entry, c"", Some(self.user), self.group_for(&stat), AtFlags::EMPTY_PATH);
        }
    }

    /// A group that the entry has inherited from its directory stays.
    fn group_for(self, entry: &Stat) -> Option<Gid> {
        (entry.st_gid == getegid().as_raw()).then_some(self.group)
    }
}

pub fn is_root() -> bool {
    static IS_ROOT: LazyLock<bool> = LazyLock::new(|| geteuid().is_root());
    *IS_ROOT
}

/// Gives `file`, which was created at `path` with `O_EXCL`, to the owner of its directory.
pub fn give_new_file(path: &Path, file: &File) {
    // The path may have led to another directory when the file was created.
    if let Some(((parent, owner), name)) = Owner::around(path).zip(path.file_name())
        && let (Ok(named), Ok(new)) = (statat(parent, name, AtFlags::SYMLINK_NOFOLLOW), fstat(file))
        && (named.st_dev, named.st_ino, named.st_nlink) == (new.st_dev, new.st_ino, 1)
    {
        owner.take_file(file);
    }
}

/// Gives the new socket at `path` to the owner of its directory.
pub fn give_new_socket(path: &Path) {
    if let Some(((parent, owner), name)) = Owner::around(path).zip(path.file_name()) {
        owner.take_special(parent, name);
    }
}

/// Opens a file, or creates it for the owner of its directory. In the directory of another user, root follows no link.
pub fn open_or_create(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    if Owner::around(path).is_none() {
        return options.create(true).open(path);
    }
    match options.clone().create_new(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed()).open(path)
        }
        created => created.inspect(|file| give_new_file(path, file)),
    }
}
