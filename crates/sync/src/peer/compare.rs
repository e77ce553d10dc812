//! Predicts what a synchronisation of two directories changes, from a survey of each.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::past::size_of;
use super::survey::{PathState, Survey, UNREAD};
use crate::merge::{Entry, RelPath};

/// Above this size, files with the same size and date count as equal, as for rsync. Smaller ones can be written within one tick.
const MAX_ALWAYS_READ: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    Both,
    SendOnly,
    ReceiveOnly,
}

/// One of the two directories: DIR, or that of `--with`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Where {
    Here,
    There,
}

impl Where {
    pub const fn other(self) -> Self {
        match self {
            Self::Here => Self::There,
            Self::There => Self::Here,
        }
    }
}

/// Which of a directory's states competes with the other directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Peer,
    /// Only the log counts.
    Mirror,
}

/// A change of one path in one directory.
#[derive(Clone, Debug)]
pub struct Action {
    pub path: RelPath,
    pub at: Where,
    /// `None` for a deletion.
    pub entry: Option<Entry>,
    /// True if the path loses a version that the other directory has never had.
    pub is_loss: bool,
    pub(super) is_new: bool,
    pub(super) is_directory: bool,
}

impl Action {
    pub(super) fn new(path: &RelPath, at: Where, entry: Option<&Entry>) -> Self {
        let is_directory = entry.is_some_and(Entry::is_directory);
        Self { path: path.clone(), at, entry: entry.cloned(), is_loss: false, is_new: false, is_directory }
    }

    pub fn bytes(&self) -> Option<u64> {
        self.entry.as_ref().and_then(size_of)
    }
}

/// Returns the files of `own` that must be read, because they may equal those of `other`.
pub(super) fn undecided(own: &Survey, other: &Survey) -> Vec<RelPath> {
    let is_undecided = |path: &RelPath, state: &PathState| {
        let own = state.on_disk()?;
        let other = other.paths.get(path)?.on_disk()?;
        Some(own.content()? == UNREAD && size_of(own) == size_of(other) && !are_alike(own, other))
    };
    own.paths
        .iter()
        .filter(|(path, state)| is_undecided(path, state) == Some(true))
        .map(|(path, _)| path.clone())
        .collect()
}

fn are_alike(a: &Entry, b: &Entry) -> bool {
    match (a, b) {
        (
            Entry::File { content, size, mtime, .. },
            Entry::File { content: other, size: other_size, mtime: other_mtime, .. },
        ) if [content, other].contains(&&UNREAD) => {
            (size, mtime) == (other_size, other_mtime) && *size > MAX_ALWAYS_READ
        }
        _ => a.is_alike(b),
    }
}

/// One path in one directory.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    at: Where,
    role: Role,
    state: &'a PathState,
    tips: &'a BTreeMap<u64, u64>,
}

impl<'a> Candidate<'a> {
    fn publishes(self) -> bool {
        self.role == Role::Peer && self.state.is_changed
    }

    fn version(self) -> Option<&'a Entry> {
        if self.publishes() { self.state.on_disk() } else { self.state.logged() }
    }

    fn has_events_of(self, other: Self) -> bool {
        other.state.heads.iter().all(|(author, seq)| self.tips.get(author).is_some_and(|tip| tip >= seq))
    }

    fn supersedes(self, other: Self) -> bool {
        let builds_on_log = !self.publishes() || self.state.was_current;
        !other.publishes() && self.has_events_of(other) && builds_on_log
    }

    /// Orders concurrent versions as the merge does.
    fn rank(self, other: Self, preferred: Option<Where>) -> impl Ord {
        let mtime = |entry: &Entry| if let Entry::File { mtime, .. } = entry { mtime.0 } else { i64::MAX };
        let rank = |entry: &Entry| (preferred == Some(self.at), entry.is_directory(), mtime(entry));
        (self.supersedes(other), self.version().map(rank))
    }
}

/// Returns the actions in the order of their paths. The version of the `preferred` directory wins a conflict.
pub(super) fn compare(sides: [(&Survey, Role); 2], preferred: Option<Where>) -> Vec<Action> {
    let paths: BTreeSet<_> = sides.iter().flat_map(|(survey, _)| survey.paths.keys()).collect();
    let absent = PathState::default();
    let mut actions = Vec::new();
    let mut parents = BTreeSet::new();
    for path in paths.into_iter().rev() {
        let [here, there] = [Where::Here, Where::There].map(|at| {
            let (survey, role) = sides[at as usize];
            Candidate { at, role, state: survey.paths.get(path).unwrap_or(&absent), tips: &survey.tips }
        });
        let mut winner = if here.rank(there, preferred) >= there.rank(here, preferred) { here } else { there };
        // A deleted directory stays if it has a new file.
        if parents.remove(path) && winner.version().is_none() {
            winner = if winner.at == Where::Here { there } else { here };
        }
        let result = winner.version();
        parents.extend(result.and(path.parent()));
        for (own, other) in [(there, here), (here, there)] {
            let before = own.state.on_disk();
            let is_alike = before.zip(result).is_some_and(|(before, result)| are_alike(before, result));
            let is_unknown = own.state.is_changed || !other.has_events_of(own);
            // Equal files that meet for the first time only agree on their attributes.
            let stays = (own.at == winner.at && before == result)
                || (is_alike && (before == result || (is_unknown && own.role == Role::Peer)))
                || before.or(result).is_none();
            if !stays {
                let is_directory = result.or(before).is_some_and(Entry::is_directory);
                let is_loss = before.is_some() && !is_alike && is_unknown;
                actions.push(Action {
                    is_loss,
                    is_new: before.is_none(),
                    is_directory,
                    ..Action::new(path, own.at, result)
                });
            }
        }
    }
    actions.reverse();
    actions
}
