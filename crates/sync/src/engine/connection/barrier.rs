//! The state of a barrier, which shows that the changes from before a call of `wait` or `once` are on both disks.
//!
//! Two directories are never equal while programs keep writing, so their digests cannot end a wait. If a file is written after the call,
//! the waiting engine starts a round instead, and its peer joins in:
//!
//! | stage | the waiting engine | its peer |
//! |---|---|---|
//! | `Reading` | publishes its pending changes | the same, after `Mark::Barrier` |
//! | `Sending` | sends these events, and then `Mark::Barrier` | sends these events |
//! | `Asking` | waits for `Mark::Reached` | |
//! | `Installing` | installs all events that it has, and flushes | the same, and then sends `Mark::Reached` |
//!
//! Each stage covers only the work that was pending at its start, so later changes cannot prolong it. But a move must not make
//! a peer lose a file: `Installing` follows an awaited content to its new path, and a round in which a file left its path is repeated.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::time::Time;

use crate::engine::index::Stamp;
use crate::merge::{ContentId, RelPath, WallTime};

/// The time of a call. The engine's clock is stale between two steps, so the next step sets it.
#[derive(Clone, Copy)]
pub(in crate::engine) struct CallTime(WallTime);

impl CallTime {
    pub(in crate::engine) const NEXT_STEP: Self = Self(WallTime(i64::MAX));

    pub(in crate::engine) fn is_before(&mut self, write: WallTime, now: WallTime) -> bool {
        self.0 = self.0.min(now);
        self.0 < write
    }
}

/// The calls of this directory's user.
#[derive(Default)]
pub(in crate::engine) struct Calls {
    pub(in crate::engine) count: u64,
    /// The time of the first call that still waits.
    pub(in crate::engine) since: Option<CallTime>,
    /// True if a file was written after that time, here or on a peer.
    pub(in crate::engine) is_overtaken: bool,
    /// The files that rounds have given up on, each with its indexed version at that time.
    pub(in crate::engine) given_up: BTreeMap<RelPath, (Obstacle, Option<Stamp>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Obstacle {
    /// The file changes during each read.
    Busy,
    /// No peer can send the published version.
    Lacking,
}

/// The barriers of one connection.
#[derive(Default)]
pub(in crate::engine) struct Barriers {
    /// Numbers of the last call that waits for the peer, and of the last call that has passed a barrier.
    pub(in crate::engine) requested: u64,
    pub(in crate::engine) passed: u64,
    pub(in crate::engine) own: Option<OwnRound>,
    /// Number of this engine's last round.
    pub(in crate::engine) rounds: u64,
    /// The end of the last round, if it found files that cannot be synchronised.
    pub(in crate::engine) failed_at: Option<Time>,
    /// Number of such rounds since the last call.
    pub(in crate::engine) failures: u32,
    /// Number of rounds since the last call that were repeated because a file left its path.
    pub(in crate::engine) repeats: u32,
    pub(in crate::engine) theirs: Option<Round>,
    /// The peer's last request to scan, until the peer has learnt of a later write.
    pub(in crate::engine) question: Option<(u64, CallTime)>,
}

impl Barriers {
    /// Drops this engine's round. A new summary of events shows that a batch in front of a mark may have been dropped.
    pub(in crate::engine) fn restart(&mut self) {
        self.own = None;
    }

    pub(in crate::engine) const fn has_round(&self) -> bool {
        self.own.is_some() || self.theirs.is_some()
    }

    /// Makes the rounds include the changes that the next scan finds.
    pub(in crate::engine) fn read_again(&mut self) {
        self.own = None;
        if let Some(round) = &mut self.theirs {
            round.stage = Stage::Reading(EarlierChanges::default());
        }
    }

    pub(in crate::engine) fn on_reached(&mut self, number: u64, is_complete: bool) {
        if let Some(OwnRound { round, .. }) = &mut self.own
            && round.number == number
            && matches!(round.stage, Stage::Asking)
        {
            round.on_answer(is_complete);
        }
    }
}

pub(in crate::engine) struct OwnRound {
    /// The last call that the round covers.
    pub(in crate::engine) call: u64,
    /// The value of `Shared::departures` at its start.
    pub(in crate::engine) departures: usize,
    pub(in crate::engine) round: Round,
}

pub(in crate::engine) struct Round {
    pub(in crate::engine) number: u64,
    pub(in crate::engine) stage: Stage,
    /// Other rules may release files, so the round starts again if this version changes.
    pub(in crate::engine) rules_version: u64,
    /// False if a file could not be synchronised at some time during the round.
    pub(in crate::engine) is_complete: bool,
}

impl Round {
    pub(in crate::engine) fn new(number: u64, rules_version: u64) -> Self {
        Self { number, stage: Stage::Reading(EarlierChanges::default()), rules_version, is_complete: true }
    }

    pub(in crate::engine) fn on_answer(&mut self, is_complete: bool) {
        self.is_complete &= is_complete;
        self.stage = Stage::Installing(None);
    }
}

pub(in crate::engine) enum Stage {
    Reading(EarlierChanges),
    /// The peer must get this many batches of the log.
    Sending(usize),
    Asking,
    Installing(Option<Awaited>),
}

/// The installs that were pending at the start of the last stage.
pub(in crate::engine) struct Awaited {
    pub(in crate::engine) left: Vec<RelPath>,
    pub(in crate::engine) contents: BTreeSet<ContentId>,
}

/// The local changes that were pending at the end of a scan, once they are listed.
#[derive(Default)]
pub(crate) struct EarlierChanges(pub(in crate::engine) Option<Vec<EarlierChange>>);

impl EarlierChanges {
    pub(crate) const fn is_listed(&self) -> bool {
        self.0.is_some()
    }
}

pub(in crate::engine) struct EarlierChange {
    pub(in crate::engine) path: RelPath,
    /// The versions that may lack the change: the indexed one, and one that was being read.
    pub(in crate::engine) stale: [Option<Stamp>; 2],
}
