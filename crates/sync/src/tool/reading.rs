//! Leads each command that reads a history to the log of a peer, or to the runs of a backup.

use std::io::Write;
use std::path::Path;

use netbelt_base::quote::quote;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Output};
use netbelt_wire::trace::json::named_lines;

use super::path_args::{find_peer, home_of_peer};
use super::progress::Bar;
use super::remedies::of_sync;
use super::source::{Keeper, Place, argument};
use super::{backup_history, history, report, with};
use crate::merge::RelPath;
use crate::peer::backup::origin::Origin;
use crate::peer::changes::Item;
use crate::peer::home::Home;
use crate::peer::trace::trace;
use crate::peer::with::Selection;

fn stores_trees(home: &Home) -> Result<bool, Failure> {
    home.stores_trees().map_err(of_sync)
}

pub(super) fn conflicts(origin: &Origin, output: &Output) -> Result<(), Failure> {
    let home = origin.home();
    // A backup has one writer.
    if home.is_link() || stores_trees(home)? { Ok(()) } else { report::conflicts(home, output) }
}

pub(super) fn log(origin: &Origin, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let home = Keeper::of(origin)?.local("log", &[argument(path)])?;
    if stores_trees(&home)? { backup_history::log(path, &home, output) } else { history::log(path, &home, output) }
}

pub(super) fn log_as_trace(origin: &Origin, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let home = origin.home();
    if home.is_link() || stores_trees(home)? {
        return Err(Failure::usage("a backup has one writer, so it has no trace: omit --trace"));
    }
    let (names, moments) = trace(path, home).map_err(of_sync)?;
    output.write_with(|out| {
        for line in named_lines(&names, &moments) {
            writeln!(out, "{line}")?;
        }
        out.flush()
    })
}

pub(super) async fn blame(origin: &Origin, path: &RelPath, output: &Output) -> Result<(), Failure> {
    let home = Keeper::of(origin)?.local("blame", &[argument(path)])?;
    if stores_trees(&home)? {
        return backup_history::blame(path, &home, output);
    }
    interruptible(history::blame(path, &home, output)).await
}

pub(super) fn why(origin: &Origin, path: &RelPath, output: &Output) -> Result<(), Failure> {
    if let Some(link) = origin.leading_link()
        && history::print_ignore_rule(path, None, &link.home, output)?
    {
        return Ok(());
    }
    let home = Keeper::of(origin)?.local("why", &[argument(path)])?;
    if stores_trees(&home)? { backup_history::why(path, &home, output) } else { history::why(path, &home, output) }
}

pub(super) async fn diff(
    origin: &Origin,
    from: &str,
    to: Option<&str>,
    patch: bool,
    output: &Output,
) -> Result<(), Failure> {
    let points: Vec<_> = [from].into_iter().chain(to).map(|point| quote(point.as_bytes()).into_owned()).collect();
    let home = Keeper::of(origin)?.local("diff", &points)?;
    if stores_trees(&home)? {
        return backup_history::diff(&home, from, to, patch, output);
    }
    interruptible(history::diff(&home, from, to, patch, output)).await
}

pub(super) async fn checkout(origin: &Origin, at: Option<&str>, out: &Path, output: &Output) -> Result<(), Failure> {
    match Keeper::of(origin)? {
        Keeper::Remote(backup) => Err(backup.instead_of_checkout(out, at)),
        Keeper::Local(home) if stores_trees(&home)? => backup_history::checkout(&home, at, out, output),
        Keeper::Local(home) => interruptible(history::checkout(&home, at, out, output)).await,
    }
}

/// `peer` is the value of `--remote`.
pub(super) async fn ls(
    origin: &Origin,
    selection: &Selection,
    peer: Option<&str>,
    output: &Output,
) -> Result<(), Failure> {
    let Selection { path, at, .. } = selection;
    let keeper = match peer {
        None => Keeper::of(origin)?,
        Some(peer) => {
            let home = home_of_peer(origin, peer).unwrap_or_else(|| origin.home());
            if !home.is_link() && !stores_trees(home)? {
                return history::ls(path, home, None, Some(peer), output).await;
            }
            // The peer of a link is its backup, and the peer of a backup is its source.
            let id = find_peer(home, peer)?;
            match origin.links.iter().find(|link| link.backup() == Some(id)) {
                Some(link) => Keeper::of_link(link)?,
                None if home.source().map_err(of_sync)? == Some(id.to_string()) => Keeper::Local(home.clone()),
                None => return Err(Failure::not_found(format!("{id} is no peer: sync-peer status lists the peers"))),
            }
        }
    };
    match keeper {
        Keeper::Remote(backup) => ls_with(&origin.home().root, &backup, selection, output).await,
        Keeper::Local(home) if stores_trees(&home)? => backup_history::ls(path, &home, at.as_deref(), output),
        Keeper::Local(home) => history::ls(path, &home, at.as_deref(), None, output).await,
    }
}

pub(super) async fn ls_with(dir: &Path, other: &Place, selection: &Selection, output: &Output) -> Result<(), Failure> {
    let list = async {
        let mut partner = other.program.reader(dir, &other.target, &Bar::default(), output).await?;
        partner.list(selection).await.map_err(|error| with::failure(error, dir))
    };
    let versions = interruptible(list).await?;
    let is_listed = |(path, item): &(RelPath, Item)| *path != selection.path || !item.is_directory();
    history::print_items(versions.into_iter().filter(is_listed), output)
}

pub(super) async fn verify(origin: &Origin, bar: &Bar, output: &Output) -> Result<(), Failure> {
    match Keeper::of(origin)? {
        Keeper::Local(home) => report::verify(&home, bar, output),
        Keeper::Remote(backup) => {
            tracing::info!("using the backup in {}", backup.target);
            verify_with(&origin.home().root, &backup, bar, output).await
        }
    }
}

pub(super) async fn verify_with(dir: &Path, other: &Place, bar: &Bar, output: &Output) -> Result<(), Failure> {
    let verified = async {
        let mut partner = other.program.reader(dir, &other.target, bar, output).await?;
        partner.verify().await.map_err(|error| with::failure(error, dir))
    };
    let verified = interruptible(verified).await?;
    bar.clear();
    report::print_verified(&other.target, &verified, output)
}
