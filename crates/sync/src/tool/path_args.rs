//! Resolves the directory, path and peer arguments of a command.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use clap::{CommandFactory, Parser};
use netbelt_cli::{Failure, Kind};

use super::args::{Args, Command};
use super::remedies::of_sync;
use crate::merge::{DeviceId, RelPath};
use crate::peer::backup::origin;
use crate::peer::backup::origin::Origin;
use crate::peer::home::Home;

/// Adds the DIR argument if the command line has none and the working directory is inside a synchronised directory or a source.
pub(super) fn add_directory(given: Vec<OsString>) -> Vec<OsString> {
    let command = Args::command();
    let Some(name) =
        given.iter().position(|word| word.to_str().is_some_and(|word| command.find_subcommand(word).is_some()))
    else {
        return given;
    };
    if given[name] == "agent" {
        return given;
    }
    let has_state = |dir: &Path| dir.join(".sync/folder.json").exists();
    let sources = origin::sources();
    let is_source = |dir: &Path| dir.canonicalize().is_ok_and(|dir| sources.contains(&dir));
    let here = std::env::current_dir().unwrap_or_default();
    let root = here.ancestors().find(|dir| has_state(dir)).or_else(|| here.ancestors().find(|dir| is_source(dir)));
    let Some(root) = root else { return given };
    // A backup of a subdirectory does not change what that name means in a synchronised directory.
    let is_prepared = |dir: &Path| {
        has_state(dir)
            || (is_source(dir) && !(has_state(root) && dir.canonicalize().is_ok_and(|it| it.starts_with(root))))
    };
    let names_one = |args: &Args| matches!(args.what, Command::Init { .. }) || is_prepared(args.what.dir());
    // Check whether the user gave DIR. Counting the arguments is not enough, because a script may pass DIR and omit the next argument. An
    // argument counts as DIR if it names a synchronised directory. An absolute path outside `root` also counts. For the subcommands `run`
    // and `once`, an absolute path inside `root` counts too.
    let takes_only_dirs = given[name] == "run" || given[name] == "once";
    let is_dir = |word: &OsString| {
        let word = Path::new(word);
        (word.is_absolute() && (takes_only_dirs || !word.starts_with(root))) || is_prepared(word)
    };
    if given[name..].windows(2).any(|pair| pair[0] != "--with" && is_dir(&pair[1])) {
        return given;
    }
    if given[name] == "init" || Args::try_parse_from(&given).is_ok_and(|args| names_one(&args)) {
        return given;
    }
    let mut below = OsString::from("--below=");
    below.push(here.trim_prefix(root));
    let mut complete = given.clone();
    complete.splice(name + 1..name + 1, [below, root.into()]);
    if Args::try_parse_from(&complete).is_ok() { complete } else { given }
}

/// Converts a path argument to a path relative to the synchronised directory `dir`.
///
/// If the user omitted DIR, `path` is relative to the working directory, whose location within `dir` is given in `below`. Otherwise `path`
/// is relative to `dir`. In that case `path` may also start with `dir/`, because shell completion produces such paths.
pub(super) fn path_in(dir: &Path, below: Option<&OsStr>, path: &OsStr) -> Result<RelPath, Failure> {
    if path.is_empty() {
        let why = "the path is empty, perhaps because a variable is not set: use . for the whole directory";
        return Err(Failure::usage(why));
    }
    if Path::new(path).is_absolute() {
        let root = std::path::absolute(dir).unwrap_or_default();
        let inside = Path::new(path).strip_prefix(root).unwrap_or_else(|_| Path::new(path));
        return reject_root(normalise(inside, path)?, path);
    }
    if let Some(below) = below {
        return normalise(&Path::new(below).join(path), path);
    }
    let whole = normalise(Path::new(path), path);
    let Ok(rest) = Path::new(path).strip_prefix(dir) else { return whole };
    let rest = normalise(rest, path);
    match (&whole, &rest) {
        // The argument `dir/x` is ambiguous: it can mean `x` in the synchronised directory, or `x` in a subdirectory that is also named
        // `dir`. Choose the second meaning if the directory has had that path or a path below it.
        (Ok(whole_path), Ok(rest)) if whole_path != rest => {
            if has_had(dir, whole_path)? {
                whole
            } else {
                reject_root(rest.clone(), path)
            }
        }
        _ => rest,
    }
}

/// Like [`path_in`], but rejects a path that can refer to two files. Used by commands that cannot be undone.
pub(super) fn unambiguous_path_in(dir: &Path, below: Option<&OsStr>, path: &OsStr) -> Result<RelPath, Failure> {
    let found = path_in(dir, below, path)?;
    if below.is_some() || Path::new(path).is_absolute() {
        return Ok(found);
    }
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let other =
        absolute(Path::new(path)).strip_prefix(absolute(dir)).ok().and_then(|other| normalise(other, path).ok());
    let Some(other) = other.filter(|other| *other != found) else { return Ok(found) };
    if has_had(dir, &other)? {
        let dir = dir.display();
        let path = path.to_string_lossy();
        return Err(Failure::usage(format!(
            "'{path}' can mean {dir}/{found} or {dir}/{other}: pass the absolute path of the file"
        )));
    }
    Ok(found)
}

fn has_had(dir: &Path, path: &RelPath) -> Result<bool, Failure> {
    Origin::open(dir).map_or(Ok(false), |origin| origin.has_had(path).map_err(of_sync))
}

/// Fails if the path `found` is the synchronised directory itself. This catches a script that passes DIR twice by mistake.
fn reject_root(found: RelPath, given: &OsStr) -> Result<RelPath, Failure> {
    if found.is_root() {
        let why = format!("'{}' is the directory itself: use . for all of its files", given.to_string_lossy());
        return Err(Failure::usage(why));
    }
    Ok(found)
}

/// Resolves `.` and `..`.
fn normalise(path: &Path, given: &OsStr) -> Result<RelPath, Failure> {
    use std::path::Component::{CurDir, Normal, ParentDir, Prefix, RootDir};
    let bad = |why: &dyn std::fmt::Display| {
        Failure::usage(format!("'{}' is not a path in the directory: {why}", given.to_string_lossy()))
    };
    let mut names = PathBuf::new();
    for component in path.components() {
        match component {
            Normal(name) => names.push(name),
            CurDir => {}
            ParentDir if names.pop() => {}
            ParentDir => return Err(bad(&"it leads outside the directory")),
            RootDir | Prefix(_) => return Err(bad(&"it is absolute")),
        }
    }
    if names.as_os_str().is_empty() {
        return Ok(RelPath::root());
    }
    RelPath::new(names.as_os_str().as_bytes().to_vec()).map_err(|why| bad(&why))
}

/// Returns the device that a command's argument names: by its id, or, if it is trusted, by its name or by at least 8 digits of its id.
pub(super) fn find_peer(home: &Home, given: &str) -> Result<DeviceId, Failure> {
    let not_an_id = match given.parse() {
        Ok(id) => return Ok(id),
        Err(error) => error,
    };
    let peers = home.peers().map_err(of_sync)?;
    let mut found: Vec<_> = peers.keys().filter(|id| peers[*id].name.as_deref() == Some(given)).collect();
    if found.is_empty() && given.len() >= 8 {
        found.extend(peers.keys().filter(|id| id.to_string().starts_with(given)));
    }
    let status = format!("sync-peer status {}", home.root.display());
    let given = given.escape_debug();
    let count = found.len();
    match found[..] {
        [id] => Ok(*id),
        [] => Err(Failure::of(Kind::Usage, not_an_id)
            .remedy(format!(". No peer has this name either: {status} lists the peers"))),
        _ => Err(Failure::usage(format!("'{given}' matches {count} peers: pass one of the ids that {status} lists"))),
    }
}

/// Returns the state that trusts the peer with this name or id. A backup belongs to its link.
pub(super) fn home_of_peer<'a>(origin: &'a Origin, given: &str) -> Option<&'a Home> {
    let trusts = |home: &&Home| find_peer(home, given).ok().and_then(|id| home.peers().ok()?.remove(&id));
    let mut homes = origin.homes().filter(|home| trusts(home).is_some_and(|peer| home.is_link() || !peer.backup));
    homes.next().or(origin.own.as_ref().filter(|own| trusts(own).is_some()))
}
