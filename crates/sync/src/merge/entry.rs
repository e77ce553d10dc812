//! The kinds of entries that are synchronised: files, directories and symbolic links.

use super::id::{ContentId, WallTime};
use super::path::RelPath;

/// A file, directory or symbolic link, with the metadata that is synchronised.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Entry {
    File {
        content: ContentId,
        size: u64,
        /// Permission bits, 0 to 0o777. The setuid and setgid bits are never synchronised.
        mode: u32,
        /// Time of the last modification of the content.
        mtime: WallTime,
    },
    Directory {
        /// Permission bits, 0 to 0o777.
        mode: u32,
    },
    /// A symbolic link. It is synchronised as a link and never followed.
    Symlink { target: Box<[u8]> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub entry: Entry,
    /// The path of the original file, if this entry is a conflict copy.
    pub copy_of: Option<RelPath>,
}

impl Entry {
    pub const fn is_directory(&self) -> bool {
        matches!(self, Self::Directory { .. })
    }

    /// Returns the content id if the entry is a regular file.
    pub(crate) const fn content(&self) -> Option<ContentId> {
        if let Self::File { content, .. } = self { Some(*content) } else { None }
    }

    /// Returns true if the two entries are equal apart from their permissions and modification times.
    pub fn is_alike(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::File { content: a, .. }, Self::File { content: b, .. }) => a == b,
            (Self::Directory { .. }, Self::Directory { .. }) => true,
            (Self::Symlink { target: a }, Self::Symlink { target: b }) => a == b,
            (Self::File { .. } | Self::Directory { .. } | Self::Symlink { .. }, _) => false,
        }
    }
}
