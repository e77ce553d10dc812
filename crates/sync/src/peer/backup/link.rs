//! The state of the link to one backup, in the user's state directory.
//!
//! It is a `.sync` like any other, so a backup of the home directory leaves it out. It is only a cache: if it is lost, the next run reads
//! all files of the source.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};

use super::conversion::pending_forgets;
use super::runs;
use crate::backup::source::cache;
use crate::folder::{Disk, FileSystem, is_absent};
use crate::merge::{DeviceId, RelPath};
use crate::peer::error::{Error, cannot};
pub use crate::peer::home::Route;
use crate::peer::home::{self, Home, read_json, write_json};
use crate::peer::paths::{Name, path_of};

const FILE: &str = "link.json";
/// The paths of `forget` that the backup has not erased yet, as lines of hexadecimal digits.
const FORGOTTEN: &str = "forgotten";
/// This empty file exists once a run has read all directories of the source, so that the cache knows its mount points.
const SCANNED: &str = "scanned";

/// Tells a directory from others.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::peer) struct Source {
    path: OsString,
    /// `None` if the directory is missing. A snapshot can have the same inode on another device.
    pub(in crate::peer) inode: Option<u64>,
    device: Option<u64>,
}

impl Source {
    pub(in crate::peer) fn at(dir: &Path) -> Self {
        // Links stay, because one name often leads to the latest snapshot.
        let is_indirect = dir.components().any(|name| name == Component::ParentDir);
        let path = if is_indirect { dir.canonicalize() } else { std::path::absolute(dir) };
        let path: PathBuf = path.as_deref().unwrap_or(dir).components().collect();
        let stat = Disk::open(dir).and_then(|disk| disk.stat(&RelPath::root())).ok();
        Self { path: path.into(), inode: stat.map(|stat| stat.inode), device: stat.map(|stat| stat.device) }
    }

    pub(in crate::peer) fn path(&self) -> &Path {
        self.path.as_ref()
    }

    /// Returns true for the same path, and for the same directory under another name.
    pub(in crate::peer) fn is(&self, other: &Self) -> bool {
        self.path == other.path || (self.inode.is_some() && (self.inode, self.device) == (other.inode, other.device))
    }
}

/// The content of `link.json`, as of the last connection.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub(in crate::peer) source: Source,
    pub route: Route,
    /// The device of the backup, which tells a deleted one from an unmounted one.
    pub(in crate::peer) device: Option<u64>,
}

#[derive(Clone)]
pub struct Link {
    pub home: Home,
    pub record: Record,
}

impl Link {
    /// Returns the links of this user that have met their backup, the last used one first.
    pub(in crate::peer) fn all() -> Vec<Self> {
        let entries = directory().and_then(fs::read_dir).into_iter().flatten().flatten();
        let mut links: Vec<_> = entries.filter_map(|entry| Self::open(&entry.path())).collect();
        links.retain(|link| link.backup().is_some());
        links.sort_by_cached_key(|link| link.home.file(runs::FILE).metadata().and_then(|it| it.modified()).ok());
        links.reverse();
        links
    }

    /// Like `all`, for the source `dir`.
    pub fn of(dir: &Path) -> Vec<Self> {
        let source = Source::at(dir);
        let links = Self::all().into_iter().filter(|link| link.record.source.is(&source));
        links.map(|link| Self { home: Home { root: dir.to_owned(), ..link.home }, ..link }).collect()
    }

    pub(super) fn open(base: &Path) -> Option<Self> {
        let home = Home::open(base).ok()?;
        let record: Record = read_json(&home.file(FILE)).ok()??;
        Some(Self { home: Home { root: record.source.path().to_owned(), ..home }, record })
    }

    /// Creates an empty state with the key of `twin`. `name` must differ between links, and be the same at each attempt.
    pub(in crate::peer) fn create(name: &str, folder: String, twin: Option<&Home>) -> Result<Home, Error> {
        let parent = directory().map_err(|error| Error::System("find a place for the state of the backup", error))?;
        let base = parent.join(&blake3::hash(name.as_bytes()).to_hex()[..16]);
        if home::is_locked(&base) {
            return Err(Error::Locked(base));
        }
        remove_all(&base)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&base).map_err(cannot("create", &base))?;
        Home::init_with(&base, Some(folder), false, twin)
    }

    /// Makes `state` that of the source `dir`.
    pub(in crate::peer) fn bind(state: Home, dir: &Path, record: Record) -> Result<Self, Error> {
        if read_json(&state.file(FILE))?.as_ref() != Some(&record) {
            write_json(&state.file(FILE), &record)?;
        }
        Ok(Self { home: Home { root: dir.to_owned(), ..state }, record })
    }

    pub fn backup(&self) -> Option<DeviceId> {
        self.home.peers().ok()?.into_keys().next()
    }

    /// Returns each `MACHINE:PATH` at which the backup has been.
    pub(in crate::peer) fn places(&self) -> Vec<String> {
        self.home.peers().unwrap_or_default().into_values().flat_map(|peer| peer.places).collect()
    }

    pub(in crate::peer) fn has_scanned(&self, source: &Source) -> bool {
        let has = |name: &str| self.home.file(name).exists();
        // The first run after a conversion seeds its cache from the index.
        self.record.source.inode == source.inode && has(SCANNED) && (has(cache::FILE) || has("index"))
    }

    /// Makes the next run erase `path` from the backup.
    pub fn forget(&self, path: &RelPath) -> Result<(), Error> {
        let mut paths = stored_forgets(&self.home)?;
        paths.push(path.clone());
        store_forgets(&self.home, &paths)
    }

    /// Returns the paths that the next run must erase. A link of 0.8.0 has them in its log.
    pub(in crate::peer) fn forgotten(&self) -> Result<Vec<RelPath>, Error> {
        Ok([stored_forgets(&self.home)?, pending_forgets(&self.home)].concat())
    }

    /// Notes that the backup has recorded a run. Of the paths that it was `asked` to forget, it has `erased` some.
    pub(in crate::peer) fn end_run(
        &self,
        asked: &[RelPath],
        erased: &[RelPath],
        has_read_all_directories: bool,
    ) -> Result<(), Error> {
        if !asked.is_empty() {
            let mut paths = BTreeSet::from_iter(stored_forgets(&self.home)?);
            paths.extend(asked.iter().cloned());
            paths.retain(|path| !erased.contains(path));
            store_forgets(&self.home, &Vec::from_iter(paths))?;
        }
        if self.home.file("events.jsonl").exists() {
            self.remove_log()?;
        }
        if has_read_all_directories && !self.home.file(SCANNED).exists() {
            home::write(&self.home.file(SCANNED), b"")?;
        }
        Ok(())
    }

    /// Removes the log and the index of 0.8.0, which can be large.
    fn remove_log(&self) -> Result<(), Error> {
        let own = self.home.file("");
        for entry in fs::read_dir(&own).map_err(cannot("read", &own))? {
            let name = entry.map_err(cannot("read", &own))?.file_name();
            let prefixes = ["events", "index", "checkpoint", "readings", "attributes", "at-rest"];
            if prefixes.iter().any(|prefix| name.as_bytes().starts_with(prefix.as_bytes())) {
                fs::remove_file(own.join(&name)).map_err(cannot("remove", &own.join(name)))?;
            }
        }
        Ok(())
    }

    /// Removes the state. Its runs go to `heir`, and so do the paths to forget.
    pub(in crate::peer) fn replace_by(&self, heir: &Home) -> Result<(), Error> {
        if heir.base == self.home.base {
            return Ok(());
        }
        let _ = fs::rename(self.home.file(runs::FILE), heir.file(runs::FILE)); // the backup has the original
        store_forgets(heir, &self.forgotten()?)?;
        self.remove()
    }

    /// Removes a state that no run has made a link. Returns false if it is one.
    pub(in crate::peer) fn discard_if_unused(state: &Home) -> bool {
        let is_unused = state.peers().is_ok_and(|peers| peers.is_empty());
        if is_unused {
            let _ = remove_all(&state.base); // the next attempt replaces it
        }
        is_unused
    }

    pub fn remove(&self) -> Result<(), Error> {
        remove_all(&self.home.base)
    }
}

fn stored_forgets(link: &Home) -> Result<Vec<RelPath>, Error> {
    let file = link.file(FORGOTTEN);
    match fs::read_to_string(&file) {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        text => text
            .and_then(|text| text.lines().map(|line| path_of(line).map_err(io::Error::other)).collect())
            .map_err(cannot("read", &file)),
    }
}

fn store_forgets(link: &Home, paths: &[RelPath]) -> Result<(), Error> {
    let lines: String = paths.iter().map(|path| String::from(Name(path.clone())) + "\n").collect();
    home::write(&link.file(FORGOTTEN), lines.as_bytes())
}

fn remove_all(base: &Path) -> Result<(), Error> {
    let _ = fs::remove_file(base.join(".sync").join(FILE)); // without it, the rest is no link
    fs::remove_dir_all(base)
        .or_else(|error| if is_absent(&error) { Ok(()) } else { Err(cannot("remove", base)(error)) })
}

/// Returns the directory of all links. A user without a home gets a temporary one, and so does root in the home of another user.
fn directory() -> io::Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let is_usable = |dir: &PathBuf| {
        let existing = dir.ancestors().find_map(|at| Some((at, at.metadata().ok()?.uid())));
        existing
            .is_some_and(|(at, owner)| at.is_dir() && access(at, Access::WRITE_OK).is_ok() && (user != 0 || owner == 0))
    };
    let state = named.or_else(|| Some(std::env::home_dir().filter(|dir| dir.is_absolute())?.join(".local/state")));
    if let Some(dir) = state.map(|state| state.join("netbelt/sync-peer")).filter(is_usable) {
        return Ok(dir);
    }
    let dir = std::env::temp_dir().join(format!("netbelt-sync-peer-{user}"));
    let _ = DirBuilder::new().mode(0o700).create(&dir); // it usually exists
    match dir.symlink_metadata() {
        Ok(found) if found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0 => Ok(dir),
        Ok(_) | Err(_) => {
            Err(io::Error::other(format!("neither the home nor {} is usable. Set XDG_STATE_HOME", dir.display())))
        }
    }
}
