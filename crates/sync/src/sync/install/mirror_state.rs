//! The state of a directory that only receives.

/// What a [mirror](super::mirror) knows about its peers.
#[derive(Default)]
pub(in crate::sync) struct Mirror {
    pub(super) has_met_idle_peer: bool,
    /// Set if local changes were dropped. A scan finds them again when the reach has grown beyond this one.
    pub(super) postponed_at: Option<Reach>,
}

/// The local changes that may be reverted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// No peer has sent its events.
    None,
    /// Those in the way of an install. A peer may still be scanning the others.
    Tree,
    All,
}
