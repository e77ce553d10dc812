//! An arriving file is written in `.sync/tmp`, before its directory is certain, and a rename inherits nothing.

use std::fs::File;
use std::io;

use netbelt_os::folder as os;
use rustix::fs::OFlags;

use super::Disk;
use crate::folder::{FileSystem, Kind};
use crate::merge::RelPath;

impl Disk {
    pub(super) fn inherit_from_directory(&self, directory: &RelPath, new: &RelPath) -> io::Result<()> {
        let open = |path| self.open_at(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY).map(File::from);
        let parent = open(directory)?;
        let entry = open(new)?;
        let is_from_setgid = self.stat(&new.parent().unwrap_or_default())?.mode & 0o2000 != 0;
        match os::inherit(&parent, &entry, is_from_setgid, self.owner_of(new, false)) {
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied && self.stat_file(&entry)?.kind == Kind::File =>
            {
                self.replace_with_copy(new, &entry, &self.write_into(directory, || os::create_unnamed(&parent))?)
            }
            inherited => inherited,
        }
    }

    /// Fills the unnamed file `copy` from `file`, and puts it at that file's `path`.
    fn replace_with_copy(&self, path: &RelPath, file: &File, copy: &File) -> io::Result<()> {
        let stat = self.stat_file(file)?;
        self.set_len(copy, stat.size)?;
        let mut at = 0;
        while let Some(data) = self.next_data(file, at)? {
            at = data.end;
            self.copy(file, data.clone(), copy, data.start)?;
        }
        self.set_attributes(copy, stat.mode, stat.mtime)?;
        self.sync(copy)?;
        let named = path.with_suffix(b".new");
        let (parent, name) = self.open_parent(&named)?;
        os::link_unnamed(copy, &parent, name)?;
        self.rename_over(&named, path)
    }
}
