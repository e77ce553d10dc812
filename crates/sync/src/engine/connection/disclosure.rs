//! Tracks whether the ignore rules of a peer have arrived.
//!
//! A file can be in the log before the engine learns of a rule for it, for example if the rule was added on a disconnected peer. Therefore
//! a peer gets no content until its own events have arrived, and a peer lists its events only after it has published its rules.

use crate::merge::{Author, EventId, History, Known};

/// The state of one connection.
#[derive(Default)]
pub(in crate::engine) struct Disclosure {
    progress: Progress,
    /// If content was withheld: whether the peer's events had arrived, and the version of the rules.
    refused_at: Option<(bool, u64)>,
}

#[derive(Default)]
enum Progress {
    #[default]
    Unknown,
    /// The peer has listed these events, and some have not arrived.
    Behind(Known),
    CaughtUp,
}

impl Disclosure {
    /// Returns true if the events that the peer had at the start of the connection have arrived.
    pub(in crate::engine) const fn is_caught_up(&self) -> bool {
        matches!(self.progress, Progress::CaughtUp)
    }

    /// Returns the events that [`Self::check`] looks for.
    pub(in crate::engine) fn listed(&self) -> impl Iterator<Item = &EventId> {
        let theirs = if let Progress::Behind(theirs) = &self.progress { Some(theirs) } else { None };
        theirs.into_iter().flat_map(Known::ids)
    }

    pub(in crate::engine) fn on_known(&mut self, theirs: &Known) {
        if !self.is_caught_up() {
            self.progress = Progress::Behind(theirs.clone());
        }
    }

    /// Checks whether the peer's events have arrived. Only authors for which `is_accepted` is true count.
    pub(in crate::engine) fn check(&mut self, history: &History, is_accepted: impl Fn(Author) -> bool) {
        if let Progress::Behind(theirs) = &self.progress
            && !theirs.authors().any(|author| is_accepted(author) && history.lacks(theirs, author))
        {
            self.progress = Progress::CaughtUp;
        }
    }

    pub(in crate::engine) const fn on_refused(&mut self, rules_version: u64) {
        self.refused_at = Some((self.is_caught_up(), rules_version));
    }

    /// Returns true once if content was withheld, and a new request may succeed.
    pub(in crate::engine) fn take_invitation(&mut self, rules_version: u64) -> bool {
        let now = (self.is_caught_up(), rules_version);
        self.refused_at.take_if(|then| *then != now).is_some()
    }
}
