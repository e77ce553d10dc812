//! The rules that a backup takes from its options, and from the synchronised directories in and around its source.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::matching::{Foreign, IgnoreRules, Level, Rank, RuleFile};
use super::text::{self, MAX_FILE_BYTES};
use crate::folder::is_absent;
use crate::merge::RelPath;

/// Returns the rules of `--include` among the `pinned` lines. The other lines follow as negations.
pub(super) fn forced(pinned: &[String]) -> Option<Foreign> {
    let mut lines: Vec<_> =
        pinned.iter().filter_map(|line| line.strip_prefix(IgnoreRules::FORCE)).map(str::to_owned).collect();
    lines.first()?;
    lines.extend(pinned.iter().filter(|line| !line.starts_with(['#', '!'])).map(|line| format!("!{line}")));
    let file = RuleFile::new(RelPath::private(IgnoreRules::PINNED_FILE), lines.join("\n").into());
    Some(Foreign { file, rank: Rank::Forced, prefix: Vec::new() })
}

/// Completes the `level` of `directory` in the source at `root`.
pub(super) fn add(root: &Path, directory: &RelPath, level: &mut Level) -> io::Result<()> {
    let place = Place { root, relative: OsStr::from_bytes(directory.as_bytes()).into(), prefix: Vec::new() };
    if directory.is_private() {
        let top = Place { relative: PathBuf::new(), ..place };
        if top.is_synchronised() {
            level.files = Vec::from_iter(top.rules(".sync/ignore", Rank::Local)?.map(|local| local.file));
        }
    } else if place.is_synchronised() {
        if !directory.is_root() {
            level.foreign.extend(place.rules(".sync/ignore", Rank::Local)?);
        }
        level.foreign.extend(place.standby()?);
    } else if directory.is_root() {
        add_outer(root, level)?;
    }
    Ok(())
}

/// Adds the rules from the top of the synchronised directory around `root` down to its parent.
fn add_outer(root: &Path, level: &mut Level) -> io::Result<()> {
    let mut places: Vec<Place<'_>> = Vec::new();
    for name in root.ancestors().filter_map(Path::file_name) {
        let (relative, prefix) = places.last().map_or_default(|it| (it.relative.clone(), it.prefix.clone()));
        places.push(Place { root, relative: relative.join(".."), prefix: [name.as_bytes(), b"/", &prefix].concat() });
    }
    let Some(top) = places.iter().position(Place::is_synchronised) else { return Ok(()) };
    let mut outer = Level::default();
    outer.foreign.extend(places[top].rules(".sync/ignore", Rank::Local)?);
    outer.foreign.extend(places[top].standby()?);
    for place in places[..=top].iter().rev() {
        let own = place.rules(".syncignore", Rank::Outer)?;
        let count = usize::from(own.is_some());
        outer.foreign.splice(..0, own);
        if outer.includes_git() {
            outer.foreign.splice(count..count, place.rules(".gitignore", Rank::Outer)?);
        }
    }
    level.foreign.append(&mut outer.foreign);
    Ok(())
}

/// A directory in or above the source.
struct Place<'a> {
    root: &'a Path,
    relative: PathBuf,
    prefix: Vec<u8>,
}

impl Place<'_> {
    fn path(&self, name: &str) -> PathBuf {
        self.root.join(&self.relative).join(name)
    }

    /// Returns false for the `.sync` of another user.
    fn is_synchronised(&self) -> bool {
        self.path(".sync/folder.json").exists()
    }

    fn rules(&self, name: &str, rank: Rank) -> io::Result<Option<Foreign>> {
        Ok(self.read(name)?.map(|text| self.foreign(name, text, rank)))
    }

    /// Returns the rules of options that apply although `.syncignore` may lack them.
    fn standby(&self) -> io::Result<Option<Foreign>> {
        let standby = self.read(".sync/standby")?.unwrap_or_default();
        let pinned = self.read(".sync/pinned")?.unwrap_or_default();
        let has = |text: &[u8], line: &[u8]| text::lines(text).any(|other| other == line);
        let mut lines: Vec<_> = text::lines(&standby).collect();
        match self.read(".syncignore")? {
            Some(shared) => lines.retain(|line| has(&pinned, line) && !has(&shared, line)),
            // Once the engine has stopped, its pinned rules may be those of a backup by 0.4.0.
            None if self.path(".sync/boot").exists() => lines.extend(text::lines(&pinned)),
            None => {}
        }
        lines.retain(|line| !line.is_empty() && !line.starts_with(IgnoreRules::FORCE.as_bytes()));
        Ok((!lines.is_empty()).then(|| self.foreign(".sync/standby", lines.join(&b'\n'), Rank::Outer)))
    }

    fn foreign(&self, name: &str, text: Vec<u8>, rank: Rank) -> Foreign {
        let path = RelPath::root().with_suffix(self.relative.join(name).as_os_str().as_bytes());
        Foreign { file: RuleFile::new(path, text), rank, prefix: self.prefix.clone() }
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(name);
        let fail =
            |why: &dyn ToString| io::Error::other(format!("cannot read {}: {}", path.display(), why.to_string()));
        match fs::metadata(&path) {
            Err(error) if is_absent(&error) => Ok(None),
            Ok(found) if !found.is_file() || found.len() > MAX_FILE_BYTES => {
                Err(fail(&"it is no file of at most 256 KiB"))
            }
            Ok(_) | Err(_) => {
                let bytes = fs::read(&path).map_err(|error| fail(&error))?;
                text::decode(&bytes).map(Some).map_err(|why| fail(&why))
            }
        }
    }
}
