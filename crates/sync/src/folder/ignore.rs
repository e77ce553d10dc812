//! Ignore rules in the syntax of `.gitignore`. Ignored paths are not synchronised.
//!
//! The file `.syncignore` in the root applies to all peers, and is itself synchronised. The file `.sync/ignore` applies only to this peer,
//! and takes precedence.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use ignore::gitignore::{Gitignore, GitignoreBuilder};

use super::file_system::{FileSystem, Kind};
use crate::merge::RelPath;

/// The file with the rules for all peers.
const SHARED_FILE: &str = ".syncignore";

/// The maximum size of an ignore file, in bytes.
const MAX_FILE_BYTES: u64 = 256 * 1024;

#[derive(Clone, Debug)]
pub struct IgnoreRules(Gitignore);

impl IgnoreRules {
    /// The file in `.sync` with the rules for this peer only.
    pub(super) const LOCAL_FILE: &str = "ignore";

    /// Reads both ignore files, either of which may be missing. Returns the rules, and an error message for each invalid line.
    ///
    /// # Errors
    /// Fails if a file is unreadable or too large. The caller must then keep the old rules, so that ignored files are not sent to peers.
    pub fn read<F: FileSystem>(disk: &F) -> io::Result<(Self, Vec<String>)> {
        let (mut rules, mut wrong) = (GitignoreBuilder::new(""), Vec::new());
        for path in [RelPath::new(SHARED_FILE).expect("it is a name"), RelPath::private(Self::LOCAL_FILE)] {
            let Some(stat) = disk.find(&path)? else { continue };
            if stat.kind != Kind::File {
                wrong.push(format!("{path} is not a file, so it has no rules"));
                continue;
            }
            if stat.size > MAX_FILE_BYTES {
                let why = format!("{path} has {} bytes, but at most {MAX_FILE_BYTES} are allowed", stat.size);
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
            }
            let mut text = vec![0; stat.size as usize];
            let len = disk.read_at(&disk.open(&path)?, &mut text, 0)?;
            let text = text[..len].strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text[..len]);
            for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
                let line =
                    str::from_utf8(line.strip_suffix(b"\r").unwrap_or(line)).map_err(|_| "it is not UTF-8".to_owned());
                let added = line.and_then(|line| match rules.add_line(Some(path.to_string().into()), line) {
                    Ok(_) => Ok(()),
                    Err(error) => Err(error.to_string()),
                });
                wrong.extend(added.err().map(|error| format!("{path}, line {number}: {error}")));
            }
        }
        Ok((Self(rules.build().map_err(io::Error::other)?), wrong))
    }

    /// Returns true if `path` is `.syncignore`, which is synchronised like any other file.
    pub fn are_at(path: &RelPath) -> bool {
        path.as_bytes() == SHARED_FILE.as_bytes()
    }

    /// Returns true if the path or one of its parent directories is ignored.
    pub fn is_ignored(&self, path: &RelPath, is_directory: bool) -> bool {
        self.why(path, is_directory).is_some()
    }

    /// Returns the rule that ignores `path`, and the file that contains the rule. Returns `None` if the path is synchronised.
    pub fn why(&self, path: &RelPath, is_directory: bool) -> Option<(&str, &Path)> {
        if self.0.is_empty() || path.as_bytes() == SHARED_FILE.as_bytes() {
            return None;
        }
        // As in git, no rule can re-include a path inside an ignored directory, so the outermost match decides.
        let directories = path.ancestors().filter(|path| !path.is_root()).map(|path| (path, true));
        let rules = [(path.clone(), is_directory)].into_iter().chain(directories).filter_map(|(path, is_directory)| {
            let decided = self.0.matched(OsStr::from_bytes(path.as_bytes()), is_directory);
            decided.inner().filter(|_| decided.is_ignore()).copied()
        });
        let rule = rules.last()?;
        Some((rule.original(), rule.from().unwrap_or(Path::new(SHARED_FILE))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::disk::{Quirks, SimDisk};

    fn path(text: &str) -> RelPath {
        RelPath::new(text.as_bytes().to_vec()).unwrap()
    }

    fn disk_with(shared: &[u8], own: &[u8]) -> SimDisk {
        let disk = SimDisk::new(Quirks::default());
        disk.make_directory(&RelPath::private("ignore").parent().unwrap(), 0o700).unwrap();
        for (path, rules) in [(path(SHARED_FILE), shared), (RelPath::private("ignore"), own)] {
            disk.write_at(&disk.create(&path).unwrap(), rules, 0).unwrap();
        }
        disk
    }

    #[test]
    fn rules_have_gitignore_semantics() {
        let shared =
            b"# none\r\n*.o\r\n!keep.o\n/target/\ndocs/*.html\nbuild/**/tmp\n\\#odd\ncache\n!cache/wanted\n.*\n";
        let (rules, wrong) = IgnoreRules::read(&disk_with(shared, b"*.iso\n!important.o")).unwrap();
        assert_eq!(wrong, [""; 0]);
        for (name, is_directory, rule) in [
            ("a.o", false, Some("*.o")),
            ("deep/down/a.o", false, Some("*.o")),
            ("keep.o", false, None),
            ("important.o", false, None),
            ("target", true, Some("/target/")),
            ("target", false, None),
            ("target/debug/a.rs", false, Some("/target/")),
            ("a/target", true, None),
            ("docs/a.html", false, Some("docs/*.html")),
            ("docs/api/a.html", false, None),
            ("build/a/b/tmp", true, Some("build/**/tmp")),
            ("#odd", false, Some("\\#odd")),
            ("cache/wanted", false, Some("cache")),
            ("film.iso", false, Some("*.iso")),
            (".hidden", false, Some(".*")),
            (".syncignore", false, None),
        ] {
            let why = rules.why(&path(name), is_directory);
            assert_eq!(why.map(|(rule, _)| rule), rule, "{name}");
            assert_eq!(rules.is_ignored(&path(name), is_directory), rule.is_some());
        }
        assert_eq!(rules.why(&path("film.iso"), false), Some(("*.iso", Path::new(".sync/ignore"))));
    }

    #[test]
    fn invalid_line_does_not_disable_other_ignore_rules() {
        let (rules, wrong) = IgnoreRules::read(&disk_with(b"a\n[z-a]\n\xff\nc", b"")).unwrap();
        assert!(wrong[0].starts_with(".syncignore, line 2: ") && wrong[1].contains("line 3"), "{wrong:?}");
        assert!(["a", "c"].iter().all(|name| rules.is_ignored(&path(name), false)));
    }

    #[test]
    fn oversized_ignore_file_is_rejected() {
        let disk = disk_with(&vec![b'a'; MAX_FILE_BYTES as usize + 1], b"");
        assert!(IgnoreRules::read(&disk).unwrap_err().to_string().contains(SHARED_FILE));
        disk.set_error(path(SHARED_FILE), Some(rustix::io::Errno::IO));
        assert!(IgnoreRules::read(&disk).is_err());
        let none = SimDisk::new(Quirks::default());
        assert!(!IgnoreRules::read(&none).unwrap().0.is_ignored(&path("a"), false));
    }
}
