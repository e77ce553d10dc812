//! The argument of `--with`, in the syntax of rsync.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// A directory on this machine or on another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The destination for ssh, with the user. `None` for this machine.
    pub(super) host: Option<String>,
    pub(super) path: PathBuf,
    given: OsString,
}

impl Target {
    /// Parses `PATH` or `[USER@]HOST:[PATH]`. Only a colon before the first slash ends a host.
    pub fn parse(given: OsString) -> Result<Self, &'static str> {
        let (host, path) = split(given.as_bytes());
        let host = host.map(parse_host).transpose()?;
        let is_remote = host.is_some();
        match path {
            [] if !is_remote => Err("it is empty"),
            [b':', ..] | [b'/', b'/', ..] if is_remote => Err("it must be HOST:PATH: put a port into ~/.ssh/config"),
            [_, ..] if is_remote && path.iter().all(u8::is_ascii_digit) => {
                Err("this looks like a port, which belongs to --peer: for a directory, write HOST:./NAME")
            }
            [b'~', next, ..] if *next != b'/' => Err("~USER is not supported: write the whole path, or ./~NAME"),
            _ => Ok(Self { host, path: OsStr::from_bytes(path).into(), given }),
        }
    }

    /// Returns true if a recorded `MACHINE:PATH` is probably this directory. Only a host knows the base of a relative path.
    pub(in crate::peer) fn may_be(&self, place: &str) -> bool {
        let Some((machine, path)) = place.split_once(":/") else { return false };
        let path = Path::new("/").join(path);
        match self.machine() {
            None => resolve(&self.path).is_ok_and(|own| own == path && own.join(".sync").exists()),
            Some(own) => {
                own == machine
                    && path.ends_with(self.path.strip_prefix("~").or(self.path.strip_prefix(".")).unwrap_or(&self.path))
            }
        }
    }

    /// Returns an argument that names this directory from any working directory.
    pub(super) fn absolute(&self) -> OsString {
        match resolve(&self.path) {
            Ok(path) if self.host.is_none() => path.into(),
            _ => self.given.clone(),
        }
    }

    /// Returns the destination for ssh and the path there, or `None` for a directory on this machine.
    pub fn remote(&self) -> Option<(&str, &Path)> {
        Some((self.host.as_deref()?, &self.path))
    }

    /// Returns the host without the user.
    pub fn machine(&self) -> Option<&str> {
        self.host.as_deref()?.rsplit('@').next()
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.given.display().fmt(f)
    }
}

fn split(text: &[u8]) -> (Option<&[u8]>, &[u8]) {
    let mut is_in_brackets = false;
    for (at, byte) in text.iter().enumerate() {
        match byte {
            b'/' => break,
            b'[' | b']' => is_in_brackets = *byte == b'[',
            b':' if !is_in_brackets => return (Some(&text[..at]), &text[at + 1..]),
            _ => {}
        }
    }
    (None, text)
}

fn parse_host(text: &[u8]) -> Result<String, &'static str> {
    let host = str::from_utf8(text).map_err(|_| "the host is not UTF-8")?.replace(['[', ']'], "");
    if host.is_empty() || host.ends_with('@') {
        return Err("the host is empty: for a local path with a colon, write ./PATH");
    }
    if host.starts_with('-') || host.contains(|letter: char| letter.is_whitespace() || letter.is_control()) {
        return Err("a host cannot begin with - or contain blanks: put options for ssh into ~/.ssh/config");
    }
    Ok(host)
}

/// Makes `path` absolute, and expands `~`. Links stay, because the target of a link may be unmounted.
pub(super) fn resolve(path: &Path) -> std::io::Result<PathBuf> {
    let path = match path.strip_prefix("~") {
        Ok(rest) => std::env::home_dir().ok_or_else(|| std::io::Error::other("HOME is not set"))?.join(rest),
        Err(_) => Path::new(".").join(path),
    };
    Ok(std::path::absolute(path)?.components().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_split_as_by_rsync() {
        for (text, host, path) in [
            ("web:notes", Some("web"), "notes"),
            ("ada@web:", Some("ada@web"), ""),
            ("[::1]:/a:b", Some("::1"), "/a:b"),
            ("ada@[fe80::1%eth0]:~/a", Some("ada@fe80::1%eth0"), "~/a"),
            ("web:-a b'$c", Some("web"), "-a b'$c"),
            ("./a:b", None, "./a:b"),
            ("2026", None, "2026"),
        ] {
            let target = Target::parse(text.into()).unwrap();
            assert_eq!((target.host.as_deref(), target.path.as_path()), (host, Path::new(path)));
        }
        for bad in
            ["", ":a", "ada@:a", "-oProxyCommand=x:a", "[-x]:a", "a b:c", "a::b", "ssh://a/b", "a:27000", "a:~b/c"]
        {
            assert!(Target::parse(bad.into()).is_err(), "{bad}");
        }
    }
}
