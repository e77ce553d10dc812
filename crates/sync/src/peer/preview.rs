//! Predicts a synchronisation from the disk and the log, without a peer.

use std::collections::BTreeSet;
use std::path::Path;

use super::add_rules::{addition, shared_file};
use super::compare::{Action, Direction, Where};
use super::error::{Error, cannot};
use super::home::Home;
use super::last_in_sync;
use super::survey::{Surveyor, UNREAD};
use super::with::Target;
use crate::merge::{DeviceId, Entry, History, RelPath, WallTime};

/// Returns the paths whose last change some peer may lack.
fn unsent(home: &Home, history: &History, with: Option<&Target>) -> Result<BTreeSet<RelPath>, Error> {
    let in_sync = last_in_sync::read(home);
    let tree = history.tree();
    let changed = |first: usize, but_by: DeviceId| {
        let events = history.events_from(first).filter(move |event| event.author.device != but_by);
        events.filter(|event| history.is_live(&event.id)).map(|event| event.change.path)
    };
    let mut peers = home.peers()?;
    let mut unsent = BTreeSet::new();
    peers.retain(|_, peer| with.is_none_or(|with| peer.places.iter().any(|place| with.may_be(place))));
    for peer in peers.keys() {
        match in_sync.get(peer) {
            Some(events) => unsent.extend(changed(*events, *peer)),
            None => unsent.extend(changed(0, *peer).filter(|path| tree.at(path).is_some())),
        }
    }
    if peers.is_empty() {
        unsent.extend(tree.iter().map(|(path, _)| path.clone()));
    }
    Ok(unsent)
}

/// Returns what a synchronisation of `root` would do with the further rules in `lines`. The directory need not be prepared.
pub fn preview(
    root: &Path,
    lines: &[String],
    direction: Direction,
    with: Option<&Target>,
) -> Result<Vec<Action>, Error> {
    let surveyor = Surveyor::open(root, lines)?;
    let unsent = match Home::open(root) {
        Err(Error::Unprepared { .. }) => BTreeSet::new(),
        home => unsent(&home?, &surveyor.history, with)?,
    };
    let mut actions = Vec::new();
    for (path, state) in surveyor.survey().map_err(cannot("read", root))?.paths {
        let differs = state.on_disk() != state.logged();
        let receives = match direction {
            Direction::Both => differs && !state.is_changed,
            Direction::SendOnly => false,
            Direction::ReceiveOnly => differs,
        };
        if receives {
            let is_loss = state.is_changed && state.on_disk().is_some();
            actions.push(Action { is_loss, ..Action::new(&path, Where::Here, state.logged()) });
        } else if differs || (direction != Direction::ReceiveOnly && unsent.contains(&path)) {
            actions.push(Action::new(&path, Where::There, state.on_disk()));
        }
    }
    if direction == Direction::Both {
        add_rule_file(root, lines, &mut actions)?;
    }
    Ok(actions)
}

/// Adds the action for the `.syncignore`, if `lines` extend it.
pub(super) fn add_rule_file(root: &Path, lines: &[String], actions: &mut Vec<Action>) -> Result<(), Error> {
    let path = shared_file();
    let added =
        if root.exists() { addition(root, &path, lines)?.len() } else { lines.iter().map(|it| it.len() + 1).sum() };
    if added > 0
        && let Err(at) = actions.binary_search_by_key(&&path, |action| &action.path)
    {
        let size = root.join(path.to_string()).metadata().map_or(0, |file| file.len()) + added as u64;
        let entry = Entry::File { content: UNREAD, size, mode: 0o644, mtime: WallTime(0) };
        actions.insert(at, Action::new(&path, Where::There, Some(&entry)));
    }
    Ok(())
}
