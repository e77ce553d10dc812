//! A directory that a command names. It can have a `.sync` of its own, links to backups, or both.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::link::Link;
use super::overview::{backups_inside, is_in_a_run};
use crate::folder::{FileSystem, IgnoreRules, Kind};
use crate::merge::{Entry, Moment, RelPath};
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;

pub struct Origin {
    pub own: Option<Home>,
    /// The running links come first, and then the last used one. Not empty without `own`.
    pub links: Vec<Link>,
}

impl Origin {
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let mut links = Link::of(dir);
        links.sort_by_cached_key(|link| !link.home.is_running());
        match Home::open(dir) {
            Err(Error::Unprepared { .. }) if !links.is_empty() => Ok(Self { own: None, links }),
            own => Ok(Self { own: Some(own?), links }),
        }
    }

    /// Returns the link whose backup has the history of the directory, unless the directory is also synchronised.
    pub fn leading_link(&self) -> Option<&Link> {
        let is_new = |own: &Home| !own.file("index").exists() && own.peers().is_ok_and(|peers| peers.is_empty());
        let is_in_use = |own: &Home| own.is_running() || (!is_new(own) && !own.has_only_backups().unwrap_or(false));
        if !self.own.as_ref().is_some_and(is_in_use) { self.links.first() } else { None }
    }

    /// Returns the state that describes the directory.
    pub fn home(&self) -> &Home {
        self.leading_link().map(|link| &link.home).or(self.own.as_ref()).expect("there is a link without `own`")
    }

    /// Returns the directory's own state if it is a backup.
    pub fn as_backup(&self) -> Result<Option<&Home>, Error> {
        let Some(own) = &self.own else { return Ok(None) };
        Ok(own.source()?.is_some().then_some(own))
    }

    /// Returns true if the directory has had `path`, as far as this machine knows.
    pub fn has_had(&self, path: &RelPath) -> Result<bool, Error> {
        let Some(link) = self.leading_link() else { return has_had(self.home(), path) };
        if link.home.disk().is_ok_and(|disk| disk.stat(path).is_ok()) {
            return Ok(true);
        }
        local_backup(link).map_or(Ok(false), |backup| has_had(&backup, path))
    }

    /// Returns all states, the directory's own first.
    pub fn homes(&self) -> impl Iterator<Item = &Home> {
        self.own.iter().chain(self.links.iter().map(|link| &link.home))
    }

    pub fn running(&self) -> &Home {
        self.homes().find(|home| home.is_running()).unwrap_or_else(|| self.home())
    }

    /// Returns the directory's own state. A source gets one, with the id that it has as a source.
    pub fn prepared(self) -> Result<Home, Error> {
        let twin = self.home().clone();
        self.own.map_or_else(|| Home::init_with(&twin.root, Some(twin.folder.clone()), false, Some(&twin)), Ok)
    }

    /// Deletes `top` and the paths below it for `forget`, because a run only reads its source. Ignored paths stay, even if a
    /// link includes them, and so do the source's own backups. Returns the deleted paths.
    pub fn delete(&self, top: &RelPath) -> Result<Vec<RelPath>, Error> {
        let home = self.home();
        let mut paths = Vec::new();
        let mut lines = Vec::new();
        for home in self.homes() {
            lines.extend(IgnoreRules::stored(&home.disk()?, IgnoreRules::PINNED_FILE).map_err(home.read_error())?);
        }
        lines.retain(|line| !line.starts_with(IgnoreRules::FORCE) && !line.starts_with('!'));
        let disk = home.disk()?;
        let walked = IgnoreRules::walk(&disk, Some(&lines), |path, found| {
            if path == top || path.is_below(top) {
                paths.extend(found.ok().map(|stat| (path.clone(), stat.kind)));
            }
        });
        walked.map_err(home.read_error())?;
        for backup in backups_inside(&home.root) {
            paths.retain(|(path, _)| *path != backup && !path.is_below(&backup));
        }
        for (path, kind) in paths.iter().rev() {
            let remove = || if *kind == Kind::Directory { disk.remove_directory(path) } else { disk.remove_file(path) };
            match disk.write_into(&path.parent().unwrap_or_default(), remove) {
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {} // it has ignored files
                removed => removed.map_err(cannot("remove", &home.root.join(path.to_string())))?,
            }
        }
        Ok(paths.into_iter().map(|(path, _)| path).collect())
    }
}

/// Returns the sources of all links of this user.
pub fn sources() -> BTreeSet<PathBuf> {
    Link::all().iter().filter_map(|link| link.home.root.canonicalize().ok()).collect()
}

/// Returns the links whose source contains `path` of `dir`, each with the name of that path there.
pub fn links_around(dir: &Path, path: &RelPath) -> Vec<(Link, RelPath)> {
    let whole = dir.canonicalize().unwrap_or_default().join(OsStr::from_bytes(path.as_bytes()));
    let mut links: Vec<_> = Link::of(dir).into_iter().map(|link| (link, path.clone())).collect();
    for link in Link::all() {
        let Ok(source) = link.home.root.canonicalize() else { continue };
        let inside =
            whole.strip_prefix(&source).ok().and_then(|rest| RelPath::from_slice(rest.as_os_str().as_bytes()).ok());
        if links.iter().all(|(known, _)| known.home.base != link.home.base)
            && let Some(inside) = inside
        {
            links.push((link, inside));
        }
    }
    links
}

/// Returns the backup of `link` if it is on this machine, and its disk is mounted.
pub fn local_backup(link: &Link) -> Option<Home> {
    let place = Path::new(&link.record.route.with);
    if !place.is_absolute() {
        return None;
    }
    Home::open(place).ok().filter(|backup| Some(backup.id()) == link.backup())
}

/// Returns true if the runs or the log of `home` have `path`, or a path below it.
pub fn has_had(home: &Home, path: &RelPath) -> Result<bool, Error> {
    if home.stores_trees()? && is_in_a_run(home, path)? {
        return Ok(true);
    }
    if !has_log(home) {
        return Ok(false);
    }
    let paths = home.read_log(false)?.paths();
    Ok(paths.range(path..).next().is_some_and(|at| at == path || at.is_below(path)))
}

/// A link has a log only until its first run with trees.
pub fn has_log(home: &Home) -> bool {
    home.file("events.jsonl").exists()
}

/// Returns the event up to which a restore undoes the last change of `path`, by the log of an old link. `None` if the backup has not got
/// that change.
pub fn before_last_logged_change(link: &Home, path: &RelPath) -> Result<Option<String>, Error> {
    let history = link.read_log(false)?;
    let tree = history.tree();
    let nodes = tree.at(path).map(|node| (path, node)).into_iter().chain(tree.below(path));
    if !are_on_disk(link, nodes.map(|(path, node)| (path, &node.entry))) {
        return Ok(None);
    }
    let Some(Moment::Before(change)) = history.before_last_change(path) else { return Ok(None) };
    Ok(history.events().map(|event| event.id).take_while(|id| *id != change).last().map(|id| id.to_string()))
}

/// Returns true if the source of `link` seems to have these versions.
pub fn are_on_disk<'a>(link: &Home, mut versions: impl Iterator<Item = (&'a RelPath, &'a Entry)>) -> bool {
    let Ok(disk) = link.disk() else { return false };
    versions.all(|(path, entry)| {
        disk.stat(path).is_ok_and(|stat| match entry {
            Entry::File { size, mtime, .. } => (stat.size, stat.mtime) == (*size, *mtime),
            Entry::Symlink { target } => disk.read_link(path).is_ok_and(|found| found[..] == target[..]),
            Entry::Directory { .. } => true,
        })
    })
}
