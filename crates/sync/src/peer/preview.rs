//! Predicts a synchronisation from the disk and the log. It writes nothing and contacts no peer.
//!
//! Like rsync, it compares sizes and times instead of contents.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use super::add_rules::{addition, shared_file};
use super::error::{Error, cannot};
use super::home::Home;
use super::last_in_sync;
use super::with::Target;
use crate::folder::{Disk, FileSystem, IgnoreRules, Kind, Stat, is_left_behind};
use crate::merge::{DeviceId, Entry, History, PRIVATE, RelPath};

/// FAT rounds a time to a multiple of this many nanoseconds, and exFAT to a multiple of `FINE_STEP`.
const COARSE_STEP: u64 = 2_000_000_000;
const FINE_STEP: i64 = 10_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A peer would get this entry. Only a file has a size.
    Send(Option<u64>),
    /// A peer would delete the entry.
    Delete,
    /// The log has a peer's change, from which the disk differs.
    Receive,
}

/// What the log knows about the peers.
#[derive(Default)]
struct Backlog {
    /// Paths whose last change some peer may lack.
    unsent: BTreeSet<RelPath>,
    /// Paths that a peer has changed since this directory was last in sync.
    unreceived: BTreeSet<RelPath>,
}

impl Backlog {
    fn of(home: &Home, history: &History, with: Option<&Target>) -> Result<Self, Error> {
        let (in_sync, own, tree) = (last_in_sync::read(home), home.id(), history.tree());
        let changed = |first: usize, but_by: DeviceId| {
            let events = history.events_from(first).filter(move |event| event.author.device != but_by);
            events.filter(|event| history.is_live(&event.id)).map(|event| event.change.path)
        };
        let (mut peers, mut unsent) = (home.peers()?, BTreeSet::new());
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
        let mut unreceived: BTreeSet<_> = changed(in_sync.into_values().max().unwrap_or(0), own).collect();
        let copies = tree.conflicts().filter(|(_, of)| unreceived.contains(*of)).map(|(copy, _)| copy.clone());
        unreceived.extend(copies.collect::<Vec<_>>());
        Ok(Self { unsent, unreceived })
    }
}

/// Returns what a synchronisation of `root` would do if `lines` were added to its rules. The directory need not be prepared.
pub fn preview(root: &Path, lines: &[String], with: Option<&Target>) -> Result<BTreeMap<RelPath, Action>, Error> {
    let (history, backlog) = match Home::open(root) {
        Err(Error::Unprepared { .. }) => (History::new(), Backlog::default()),
        home => {
            let home = home?;
            let history = home.read_log(false)?;
            let backlog = Backlog::of(&home, &history, with)?;
            (history, backlog)
        }
    };
    let (disk, addition) = (Disk::open(root).map_err(cannot("open", root))?, addition(root, &shared_file(), lines)?);
    let rules = IgnoreRules::read_with(&disk, &addition).map_err(cannot("read", root))?;
    let (found, tree) = (list(root, &disk, &rules)?, history.tree());
    // Without permissions, a disk shows the same mode for the key as for all files.
    let has_modes = disk.stat(&RelPath::private("key")).is_ok_and(|key| key.mode & 0o777 == 0o600);
    let logged = tree.iter().filter(|(path, node)| !rules.is_ignored(path, node.entry.is_directory()));
    let deleted = backlog.unsent.iter().filter(|path| tree.at(path).is_none() && !rules.is_ignored(path, false));
    let mut actions = BTreeMap::new();
    for path in found.keys().chain(logged.map(|(path, _)| path)).chain(deleted).collect::<BTreeSet<_>>() {
        let (stat, entry) = (found.get(path), tree.at(path).map(|node| &node.entry));
        let is_logged = match (stat, entry) {
            (Some(stat), Some(entry)) => is_same(&disk, path, stat, entry, has_modes).map_err(cannot("read", root))?,
            (Some(stat), None) => !tree.heads(path).is_empty() && is_left_behind(&disk, &rules, path, stat),
            (None, entry) => entry.is_none(),
        };
        let action = match stat {
            _ if is_logged && !backlog.unsent.contains(path) => continue,
            _ if !is_logged && backlog.unreceived.contains(path) => Action::Receive,
            Some(stat) => Action::Send((stat.kind == Kind::File).then_some(stat.size)),
            None => Action::Delete,
        };
        actions.insert(path.clone(), action);
    }
    if !addition.is_empty() {
        let path = shared_file();
        let size = found.get(&path).map_or(0, |stat| stat.size) + addition.len() as u64;
        actions.insert(path, Action::Send(Some(size)));
    }
    Ok(actions)
}

/// Returns the entries that can be synchronised and are not ignored.
fn list(root: &Path, disk: &Disk, rules: &IgnoreRules) -> Result<BTreeMap<RelPath, Stat>, Error> {
    let (mut found, mut open) = (BTreeMap::new(), vec![RelPath::root()]);
    while let Some(directory) = open.pop() {
        let names = disk.list(&directory).map_err(cannot("read", &root.join(directory.to_string())))?;
        for (name, stat) in names.into_iter().filter(|(name, _)| !name.eq_ignore_ascii_case(PRIVATE)) {
            let Ok(path) = directory.join(&name) else { continue };
            if !matches!(stat.kind, Kind::Other(_)) && !rules.is_ignored(&path, stat.kind == Kind::Directory) {
                open.extend((stat.kind == Kind::Directory).then(|| path.clone()));
                found.insert(path, stat);
            }
        }
    }
    Ok(found)
}

fn is_same(disk: &Disk, path: &RelPath, stat: &Stat, entry: &Entry, has_modes: bool) -> io::Result<bool> {
    let has_mode = |mode: u32| !has_modes || stat.mode & 0o777 == mode;
    Ok(match entry {
        Entry::File { size, mode, mtime, .. } => {
            let is_rounded = stat.mtime.0 % FINE_STEP == 0 && stat.mtime.0.abs_diff(mtime.0) < COARSE_STEP;
            stat.kind == Kind::File && stat.size == *size && has_mode(*mode) && (stat.mtime == *mtime || is_rounded)
        }
        Entry::Directory { mode } => stat.kind == Kind::Directory && has_mode(*mode),
        Entry::Symlink { target } => stat.kind == Kind::Symlink && disk.read_link(path)? == *target,
    })
}
