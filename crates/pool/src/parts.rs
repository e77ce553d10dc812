//! Extracts the parts of a path that GNU parallel's placeholders select, such as `{.}` and `{/}`.

use memchr::memrchr;

/// The part of a path that a placeholder selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// `{}`: the whole path.
    Whole,
    /// `{.}`: the path without its extension.
    Stem,
    /// `{/}`: the file name.
    Name,
    /// `{//}`: the parent directory.
    Directory,
    /// `{/.}`: the file name without its extension.
    NameStem,
}

impl Part {
    /// Parses the text between the braces of a placeholder.
    pub const fn named(signs: &[u8]) -> Option<Self> {
        Some(match signs {
            b"" => Self::Whole,
            b"." => Self::Stem,
            b"/" => Self::Name,
            b"//" => Self::Directory,
            b"/." => Self::NameStem,
            _ => return None,
        })
    }

    /// Returns this part of `path`.
    pub fn of(self, path: &[u8]) -> &[u8] {
        match self {
            Self::Whole => path,
            Self::Stem => stem(path),
            Self::Name => name(path),
            Self::Directory => directory(path),
            Self::NameStem => stem(name(path)),
        }
    }
}

fn name(path: &[u8]) -> &[u8] {
    &path[memrchr(b'/', path).map_or(0, |slash| slash + 1)..]
}

/// Removes the extension, which starts at the last dot of the file name. A leading dot counts too, as in `.bashrc`.
fn stem(path: &[u8]) -> &[u8] {
    memrchr(b'.', name(path)).map_or(path, |dot| &path[..path.len() - name(path).len() + dot])
}

/// Returns the parent directory, like dirname(1). For a name without a slash, the result is `.`.
fn directory(path: &[u8]) -> &[u8] {
    let path = without_slashes_at_end(path);
    memrchr(b'/', path).map_or(b".", |slash| without_slashes_at_end(&path[..=slash]))
}

/// Removes trailing slashes, but keeps the root directory `/`.
fn without_slashes_at_end(path: &[u8]) -> &[u8] {
    let end = path.iter().rposition(|byte| *byte != b'/').map_or(path.len().min(1), |last| last + 1);
    &path[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_placeholders_expand_as_in_gnu_parallel() {
        // The expected values are the output of `parallel echo '{.} {/} {//} {/.}'`.
        for (path, parts) in [
            ("a/b.c/d.tar.gz", ["a/b.c/d.tar", "d.tar.gz", "a/b.c", "d.tar"]),
            ("a.b/c", ["a.b/c", "c", "a.b", "c"]),
            ("x", ["x", "x", ".", "x"]),
            (".bashrc", ["", ".bashrc", ".", ""]),
            ("/x/", ["/x/", "", "/", ""]),
            ("/a", ["/a", "a", "/", "a"]),
            ("a//b", ["a//b", "b", "a", "b"]),
            ("/", ["/", "", "/", ""]),
            ("", ["", "", ".", ""]),
        ] {
            let found = [".", "/", "//", "/."].map(|signs| Part::named(signs.as_bytes()).unwrap().of(path.as_bytes()));
            assert_eq!(found.map(|part| std::str::from_utf8(part).unwrap()), parts, "{path}");
        }
    }
}
