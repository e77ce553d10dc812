//! The paths that cannot be synchronised at present, and when to try each again.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::time::Time;

use crate::merge::RelPath;

/// Delay before the first retry after an error at a path. Each further failure doubles the delay.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// An error that prevents the synchronisation of a path, with its retry state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub why: String,
    /// False for what is never synchronised, such as a socket, and for the engine's own files except the log.
    is_difference: bool,
    /// True if the disk is full.
    lacks_room: bool,
    backoff: Duration,
    retry_at: Time,
    /// True if the backoff has expired and the retry has started.
    is_retrying: bool,
}

#[derive(Debug, Default)]
pub(super) struct Troubles(BTreeMap<RelPath, Trouble>);

impl Troubles {
    /// Records an error and schedules a retry. Returns true if the path had no error, or another one.
    pub(super) fn record(&mut self, now: Time, path: RelPath, why: String, is_difference: bool) -> bool {
        let before = self.0.get(&path);
        let is_new = before.is_none_or(|before| before.why != why);
        let (backoff, retry_at) = match before.filter(|before| !before.lacks_room) {
            None => (MIN_BACKOFF, now + MIN_BACKOFF),
            Some(before) if !before.is_retrying => (before.backoff, before.retry_at),
            Some(before) => {
                let backoff = (2 * before.backoff).min(MAX_BACKOFF);
                (backoff, now + backoff)
            }
        };
        self.0.insert(path, Trouble { why, is_difference, lacks_room: false, backoff, retry_at, is_retrying: false });
        is_new
    }

    /// Postpones the retry of a recorded error. The engine retries the path when there is room.
    pub(super) fn wait_for_room(&mut self, now: Time, path: &RelPath) {
        if let Some(trouble) = self.0.get_mut(path) {
            trouble.lacks_room = true;
            trouble.retry_at = now + MAX_BACKOFF;
        }
    }

    pub(super) fn lacks_room(&self, path: &RelPath) -> bool {
        self.0.get(path).is_some_and(|trouble| trouble.lacks_room)
    }

    pub(super) fn lacking_room(&self) -> impl Iterator<Item = &RelPath> {
        self.0.iter().filter(|(_, trouble)| trouble.lacks_room).map(|(path, _)| path)
    }

    pub(super) fn is_no_difference(&self, path: &RelPath) -> bool {
        self.0.get(path).is_some_and(|trouble| !trouble.is_difference)
    }

    pub(super) fn has(&self, path: &RelPath) -> bool {
        self.0.contains_key(path)
    }

    pub(super) fn why(&self, path: &RelPath) -> Option<String> {
        self.0.get(path).map(|trouble| trouble.why.clone())
    }

    /// Returns true if the path has an error whose retry is not due.
    pub(super) fn is_backing_off(&self, path: &RelPath) -> bool {
        self.0.get(path).is_some_and(|trouble| !trouble.is_retrying)
    }

    /// Returns true if an error may hide a difference between this disk and those of the peers.
    pub(super) fn hides_difference(&self) -> bool {
        self.0.values().any(|trouble| trouble.is_difference)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&RelPath, &str)> {
        self.0.iter().map(|(path, trouble)| (path, trouble.why.as_str()))
    }

    pub(super) fn clear(&mut self, path: &RelPath) {
        self.0.remove(path);
    }

    /// Starts the retry of a path early. Returns false if the path has no error.
    pub(super) fn retry(&mut self, path: &RelPath) -> bool {
        self.0.get_mut(path).map(|trouble| trouble.is_retrying = true).is_some()
    }

    /// Starts the retries that are due, and returns their paths. An error in `.sync` ends if its retry has not failed for a whole backoff.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<RelPath> {
        self.0.retain(|path, trouble| !path.is_private() || trouble.retry_at > now || !trouble.is_retrying);
        let start = |(path, trouble): (&RelPath, &mut Trouble)| {
            let backoff = if trouble.lacks_room && !path.is_private() { MAX_BACKOFF } else { trouble.backoff };
            trouble.retry_at = now + backoff;
            trouble.is_retrying = true;
            path.clone()
        };
        self.0.iter_mut().filter(|(_, trouble)| trouble.retry_at <= now).map(start).collect()
    }

    pub(super) fn next_retry(&self) -> Option<Time> {
        self.0.values().map(|trouble| trouble.retry_at).min()
    }
}
