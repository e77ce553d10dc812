//! Whether a directory publishes its changes or only receives, and the state that belongs to each case.

use std::collections::BTreeSet;
use std::io;

use super::mirror_rules::MirrorRules;
use crate::folder::is_in_repository;
use crate::merge::RelPath;

const REFUSAL: &str = "this directory only receives changes: do this on another peer, or use sync-peer restore OTHER-DIR PATH --with THIS-DIR";

/// Each role has `mirror_rules`, because a mirror can be the source of further mirrors.
pub(crate) enum Role {
    /// Publishes local changes.
    Peer(TwoWay),
    /// Reverts local changes, and publishes nothing.
    Mirror(Mirror),
}

#[derive(Default)]
pub(crate) struct TwoWay {
    mirror_rules: MirrorRules,
    /// The indexes of git with new events. The engine looks for a needless conflict there before it installs anything.
    changed_git_indexes: BTreeSet<RelPath>,
}

#[derive(Default)]
pub(crate) struct Mirror {
    mirror_rules: MirrorRules,
    has_met_idle_peer: bool,
    /// Set if local changes were dropped. A scan finds them again when the reach has grown beyond this one.
    postponed_at: Option<Reach>,
}

/// The local changes that a mirror may revert.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) enum Reach {
    /// No peer has sent its events.
    None,
    /// Those in the way of an install. A peer may still be scanning the others.
    Tree,
    All,
}

impl Role {
    pub(crate) fn peer() -> Self {
        Self::Peer(TwoWay::default())
    }

    pub(crate) fn mirror() -> Self {
        Self::Mirror(Mirror::default())
    }

    pub(in crate::engine) const fn is_mirror(&self) -> bool {
        matches!(self, Self::Mirror(_))
    }

    pub(in crate::engine) const fn is_two_way(&self) -> bool {
        matches!(self, Self::Peer(_))
    }

    pub(in crate::engine) fn check_may_publish(&self) -> io::Result<()> {
        match self {
            Self::Peer(_) => Ok(()),
            Self::Mirror(_) => Err(io::Error::other(REFUSAL)),
        }
    }

    /// Returns the rules of the mirrors that this directory serves.
    pub(in crate::engine) const fn mirror_rules(&mut self) -> &mut MirrorRules {
        match self {
            Self::Peer(peer) => &mut peer.mirror_rules,
            Self::Mirror(mirror) => &mut mirror.mirror_rules,
        }
    }

    /// Queues `path` if it is an index of git. A mirror has no conflicts of its own, and so needs no queue.
    pub(in crate::engine) fn queue_git_index(&mut self, path: &RelPath) {
        if let Self::Peer(peer) = self
            && is_git_index(path)
        {
            peer.changed_git_indexes.insert(path.clone());
        }
    }

    pub(in crate::engine) fn next_git_index(&mut self) -> Option<RelPath> {
        match self {
            Self::Peer(peer) => peer.changed_git_indexes.pop_first(),
            Self::Mirror(_) => None,
        }
    }

    /// Returns the reach at which a mirror has postponed the revert of local changes.
    pub(in crate::engine) const fn postponed_at(&self) -> Option<Reach> {
        match self {
            Self::Peer(_) => None,
            Self::Mirror(mirror) => mirror.postponed_at,
        }
    }

    /// Returns true if an install could meet a postponed change, and would scan it again and again.
    pub(in crate::engine) fn must_revert_first(&self) -> bool {
        self.postponed_at() == Some(Reach::None)
    }
}

impl Mirror {
    pub(in crate::engine) const fn has_met_idle_peer(&self) -> bool {
        self.has_met_idle_peer
    }

    pub(in crate::engine) const fn on_idle_peer(&mut self) {
        self.has_met_idle_peer = true;
    }

    /// `has_events` is true if the events of a connected peer have arrived.
    pub(in crate::engine) const fn reach(&self, has_events: bool) -> Reach {
        match (has_events, self.has_met_idle_peer) {
            (false, _) => Reach::None,
            (true, false) => Reach::Tree,
            (true, true) => Reach::All,
        }
    }

    /// Notes that changes beyond `reach` were dropped.
    pub(in crate::engine) const fn postpone(&mut self, reach: Reach) {
        self.postponed_at = Some(reach);
    }

    /// Returns true once if `reach` has grown since changes were dropped. A scan must then find them again.
    pub(in crate::engine) fn resume(&mut self, reach: Reach) -> bool {
        self.postponed_at.take_if(|before| reach > *before).is_some()
    }
}

/// Also covers the indexes of submodules and of further work trees.
pub(in crate::engine) fn is_git_index(path: &RelPath) -> bool {
    path.name() == b"index" && is_in_repository(path.as_bytes())
}
