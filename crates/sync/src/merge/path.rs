//! Validated paths, relative to the root of the synchronised directory and stored as bytes.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

/// The name of the directory for sync-peer's own data. User paths must not contain this name at any depth, because a subdirectory may
/// itself be a synchronised directory.
pub const PRIVATE: &[u8] = b".sync";

/// The maximum length of a file name that file systems accept, in bytes.
pub const MAX_NAME: usize = 255;

/// The maximum length of a path, in bytes. For comparison, a single system call accepts a path of only 4096 bytes.
pub const MAX_PATH: usize = 32 * 1024;

/// The maximum depth of nested directories. Each level costs time and memory on every peer that receives the path.
const MAX_DEPTH: usize = 256;

/// A relative path that cannot leave the root. It consists of names separated by slashes, and no name is empty, `.` or `..`. The root is
/// the empty path.
///
/// In the sort order, a directory is directly followed by all its descendants.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct RelPath(Option<Arc<[u8]>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BadPath {
    /// Examples: `/a`, `a//b`, `a/`.
    #[error("it starts or ends with a slash, or has two slashes in a row")]
    EmptyName,
    #[error("it contains . or .. as a name")]
    Dots,
    #[error("it contains a zero byte")]
    ZeroByte,
    #[error("it contains a name of more than {MAX_NAME} bytes")]
    LongName,
    #[error("it has more than {MAX_PATH} bytes")]
    Long,
    #[error("it is more than {MAX_DEPTH} directories deep")]
    Deep,
    #[error("it contains the name .sync, which is never synchronised")]
    Private,
}

impl RelPath {
    /// Validates the path of a user file.
    ///
    /// # Errors
    /// Fails if the path leaves the root, contains `.sync`, is too long or too deep, or has a component that is not a valid file name.
    pub fn new(path: impl Into<Bytes>) -> Result<Self, BadPath> {
        Self::from_slice(&path.into())
    }

    pub(crate) fn from_slice(path: &[u8]) -> Result<Self, BadPath> {
        if path.len() > MAX_PATH {
            return Err(BadPath::Long);
        }
        if path.iter().filter(|byte| **byte == b'/').count() > MAX_DEPTH {
            return Err(BadPath::Deep);
        }
        for name in path.split(|byte| *byte == b'/') {
            match name {
                b"" => return Err(BadPath::EmptyName),
                b"." | b".." => return Err(BadPath::Dots),
                // On a case-insensitive file system, .SYNC is the same directory as .sync.
                name if name.eq_ignore_ascii_case(PRIVATE) => return Err(BadPath::Private),
                name if name.len() > MAX_NAME => return Err(BadPath::LongName),
                name if name.contains(&0) => return Err(BadPath::ZeroByte),
                _ => {}
            }
        }
        Ok(Self(Some(path.into())))
    }

    pub const fn root() -> Self {
        Self(None)
    }

    /// Returns a path below `.sync`: `private("tmp/1")` is `.sync/tmp/1`.
    pub fn private(rest: &str) -> Self {
        Self(Some([PRIVATE, b"/", rest.as_bytes()].concat().into()))
    }

    /// Extends a path below `.sync` by `suffix`, which is empty, or a slash and valid names.
    pub(crate) fn with_suffix(&self, suffix: &[u8]) -> Self {
        Self(Some([self.as_bytes(), suffix].concat().into()))
    }

    /// Returns an empty slice for the root.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }

    pub fn is_root(&self) -> bool {
        self.0.is_none()
    }

    /// Returns true if the path is `.sync` or is below `.sync`.
    pub fn is_private(&self) -> bool {
        self.as_bytes().split(|byte| *byte == b'/').next() == Some(PRIVATE)
    }

    /// Returns the last component of the path, which is empty for the root.
    pub fn name(&self) -> &[u8] {
        self.as_bytes().rsplit(|byte| *byte == b'/').next().unwrap_or_default()
    }

    pub fn parent(&self) -> Option<Self> {
        let bytes = self.0.as_deref()?;
        Some(Self(bytes.iter().rposition(|byte| *byte == b'/').map(|end| bytes[..end].into())))
    }

    /// Returns true if `directory` is the parent of this path.
    pub(crate) fn is_in(&self, directory: &Self) -> bool {
        let own = self.as_bytes();
        !self.is_root() && own[..(own.len() - self.name().len()).saturating_sub(1)] == *directory.as_bytes()
    }

    /// Returns the path of the entry `name` in this directory.
    pub fn join(&self, name: &[u8]) -> Result<Self, BadPath> {
        if self.is_root() {
            Self::from_slice(name)
        } else {
            Self::from_slice(&[self.as_bytes(), &b"/"[..], name].concat())
        }
    }

    /// Returns true if this path is a descendant of `directory`, at any depth. Returns false if the two paths are equal.
    pub fn is_below(&self, directory: &Self) -> bool {
        match self.as_bytes().strip_prefix(directory.as_bytes()) {
            Some(rest) if directory.is_root() => !rest.is_empty(),
            Some(rest) => rest.first() == Some(&b'/'),
            None => false,
        }
    }

    /// Returns where this path is after a rename of `from`, which is the path itself or one of its directories.
    pub(crate) fn renamed(&self, from: &Self, to: &Self) -> Option<Self> {
        Self::from_slice(&[to.as_bytes(), self.as_bytes().strip_prefix(from.as_bytes())?].concat()).ok()
    }

    /// Returns all parent directories, from the nearest one to the root.
    pub fn ancestors(&self) -> impl Iterator<Item = Self> {
        std::iter::successors(self.parent(), Self::parent)
    }
}

/// A slash sorts before every other byte, so that `a/b` comes before `a-b`.
impl Ord for RelPath {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let a = self.as_bytes();
        let b = other.as_bytes();
        let len = a.len().min(b.len());
        let at = common_prefix(a, b);
        let rank = |byte| if byte == b'/' { 0 } else { byte }; // no path has a zero byte
        if at == len { a.len().cmp(&b.len()) } else { rank(a[at]).cmp(&rank(b[at])) }
    }
}

/// Returns the number of equal bytes at the start. Most of the time of the engine's maps is spent here, so it compares whole words.
#[inline]
fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let len = a.len().min(b.len());
    let Some(last) = len.checked_sub(8) else { return a.iter().zip(b).take_while(|(a, b)| a == b).count() };
    let word = |bytes: &[u8], at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"));
    let mut at = 0;
    while at + 128 <= last && a[at..at + 128] == b[at..at + 128] {
        at += 128;
    }
    while at < last && word(a, at) == word(b, at) {
        at += 8;
    }
    let at = at.min(last);
    at + (word(a, at) ^ word(b, at)).trailing_zeros() as usize / 8
}

impl PartialOrd for RelPath {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Escapes control characters and invalid UTF-8, so that a file name cannot move the cursor of a terminal.
impl fmt::Display for RelPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_root() {
            return f.write_str(".");
        }
        for chunk in self.as_bytes().utf8_chunks() {
            for char in chunk.valid().chars() {
                if char.is_control() { write!(f, "{}", char.escape_default())? } else { write!(f, "{char}")? }
            }
            for byte in chunk.invalid() {
                write!(f, "\\x{byte:02x}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for RelPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> RelPath {
        RelPath::new(text.as_bytes().to_vec()).unwrap()
    }

    #[test]
    fn invalid_paths_are_rejected() {
        for (text, why) in [
            ("", BadPath::EmptyName),
            ("/etc/passwd", BadPath::EmptyName),
            ("a//b", BadPath::EmptyName),
            ("a/", BadPath::EmptyName),
            ("../a", BadPath::Dots),
            ("a/./b", BadPath::Dots),
            ("a/..", BadPath::Dots),
            ("a\0", BadPath::ZeroByte),
            (".sync/key", BadPath::Private),
            ("a/.sync", BadPath::Private),
        ] {
            assert_eq!(RelPath::new(text.as_bytes().to_vec()), Err(why), "{text:?}");
        }
        assert_eq!(RelPath::new(vec![b'a'; 256]), Err(BadPath::LongName));
        assert_eq!(RelPath::new([&[b'a'; 200][..]; 200].join(&b'/')), Err(BadPath::Long));
        assert_eq!(path("a/..b/...").as_bytes(), b"a/..b/...");
    }

    #[test]
    fn directory_is_followed_by_its_descendants_in_sort_order() {
        let mut paths = ["a-b", "a/b", "a", "a/b/c", "b", "a/b-c", "a b"].map(path);
        paths.sort_unstable();
        assert_eq!(paths.map(|path| path.to_string()), ["a", "a/b", "a/b/c", "a/b-c", "a b", "a-b", "b"]);
    }

    #[test]
    fn common_prefix_ends_at_the_first_difference() {
        for (len, at) in (0..300).flat_map(|len| (0..=len).map(move |at| (len, at))) {
            let mut longer = vec![b'a'; len + 1];
            longer[at] = b'b';
            assert_eq!(common_prefix(&vec![b'a'; len], &longer), at, "{len}");
        }
    }

    #[test]
    fn path_splits_into_name_and_parent_directories() {
        let deep = path("a/b/c");
        assert_eq!((deep.name(), deep.parent()), (&b"c"[..], Some(path("a/b"))));
        assert_eq!(deep.ancestors().collect::<Vec<_>>(), [path("a/b"), path("a"), RelPath::root()]);
        assert_eq!(RelPath::root().parent(), None);
        assert!(deep.is_below(&path("a")) && deep.is_below(&RelPath::root()));
        assert!(
            !deep.is_below(&deep) && !path("ab").is_below(&path("a")) && !RelPath::root().is_below(&RelPath::root())
        );
        assert_eq!(RelPath::root().join(b"a").and_then(|a| a.join(b"b")), Ok(path("a/b")));
    }

    #[test]
    fn unprintable_bytes_are_escaped_when_path_is_displayed() {
        let path = RelPath::new(&b"a\x1b[2J\n\xff\xc3\xa4"[..]).unwrap();
        assert_eq!(path.to_string(), "a\\u{1b}[2J\\n\\xffä");
    }
}
