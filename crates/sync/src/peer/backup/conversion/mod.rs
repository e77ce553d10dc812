//! Turns a backup of format 1, or a peer without other peers, into a backup of trees.

use crate::backup::target::FirstTree;
use crate::peer::error::Error;
use crate::peer::home::Home;

/// Reads the present state of a directory of format 1. Writes nothing, and reads no file that its index knows.
pub(in crate::peer) fn first_tree(_home: &Home, _pinned: &[String]) -> Result<FirstTree, Error> {
    todo!() // STUB
}

/// Makes `home` a backup of `source` in format 2. The caller has the lock. This also serves a `.sync` that has only just been created.
pub(in crate::peer) fn convert(home: &Home, tree: &mut FirstTree, source: String) -> Result<(), Error> {
    tree.establish(&home.disk()?).map_err(home.read_error())?; // STUB
    home.set_stores_trees(source)
}

/// Expires the versions of the old format, forgets `paths` in them, and deletes the old log after the last one. Call this with the lock,
/// before a run ends. Returns the warnings for the user.
pub(in crate::peer) fn clean_old_runs(
    _home: &Home,
    _keep: crate::sync::Keep,
    _paths: &[crate::merge::RelPath],
) -> Result<Vec<String>, Error> {
    Ok(Vec::new()) // STUB
}
