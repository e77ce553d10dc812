//! `log`, `ls`, `diff`, `checkout`, `blame` and `why` in a backup of trees.

use std::path::Path;

use netbelt_cli::{Failure, Output};

use super::history;
use super::remedies::of_sync;
use crate::merge::RelPath;
use crate::peer::Error;
use crate::peer::backup::history::Past;
use crate::peer::changes::Item;
use crate::peer::home::Home;

pub(super) fn log(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let changes = Past::open(home).and_then(|past| past.changes(path)).map_err(of_sync)?;
    history::print_log(path, changes.into_iter(), home, output)
}

pub(super) fn ls(path: &RelPath, home: &Home, at: Option<&str>, output: &Output) -> Result<(), Failure> {
    let items = Past::open(home).and_then(|past| past.listing(path, at)).map_err(of_sync)?;
    history::list(items, path, output)
}

pub(super) fn diff(home: &Home, from: &str, to: Option<&str>, patch: bool, output: &Output) -> Result<(), Failure> {
    let past = Past::open(home).map_err(of_sync)?;
    let (old, new) = past.states(from, to).map_err(of_sync)?;
    let versions = if patch { Some(past.versions().map_err(of_sync)?) } else { None };
    history::print_diff(&old, &new, versions.as_ref(), output)
}

pub(super) fn checkout(home: &Home, at: Option<&str>, out: &Path, output: &Output) -> Result<(), Failure> {
    let past = Past::open(home).map_err(of_sync)?;
    let items = past.items(&RelPath::root(), at).map_err(of_sync)?;
    let checkout = history::begin_checkout(home, &items, out)?;
    history::finish_checkout(&past.versions().map_err(of_sync)?, &items, &checkout, output)
}

pub(super) fn blame(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let past = Past::open(home).map_err(of_sync)?;
    if past.is_directory(path).map_err(of_sync)? {
        return Err(history::blamed_directory(path));
    }
    history::print_blame(path, past.blame(path).map_err(of_sync)?, home, output)
}

pub(super) fn why(path: &RelPath, home: &Home, output: &Output) -> Result<(), Failure> {
    let change = Past::open(home).and_then(|past| past.last_change(path)).map_err(of_sync)?;
    let item = change.as_ref().and_then(|change| change.item.as_ref());
    if history::print_ignore_rule(path, item.map(Item::is_directory), home, output)? {
        return Ok(());
    }
    let exists = item.is_some();
    let change = change.ok_or_else(|| of_sync(Error::UnknownPath(path.clone())))?;
    history::print_agreed(path, exists, &[change], home, output)
}
