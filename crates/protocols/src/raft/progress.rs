//! The leader's replication state for each follower.

use std::collections::VecDeque;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::message::{InstallSnapshot, Round};
use super::types::{Index, Position};

/// This takes 0.1 s at 5 Mbit/s.
const BACKLOG_BYTES: usize = 64 << 10;

/// The leader's replication state for one follower (Raft, Figure 2, "Volatile state on leaders").
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// The next entry to send: `match_index < next_index <= last log index + 1`.
    pub next_index: Index,
    /// The follower's log is known to match the leader's log up to this index: `0 <= match_index < next_index`.
    pub match_index: Index,
    pub flow: Flow,
    /// The latest round of heartbeats that the follower has acknowledged. Used to confirm reads.
    pub round: Round,
    /// Time of the last response of any kind from the follower.
    pub heard: Time,
    /// Time of the last response to an append or a snapshot chunk. Unlike heartbeat replies, these responses wait for the follower's disk.
    pub answered: Time,
    /// True if the follower has recently responded and its disk has not stalled. The leader sends snapshots only to such followers.
    pub reachable: bool,
    /// Progress towards promotion to a voter, if the follower is a learner.
    pub catching_up: CatchingUp,
}

/// One round of catching up a non-voting member (thesis §4.2.1). The round ends when the member's log reaches the index `target`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CatchingUp {
    /// Index of the leader's last entry at the start of this catch-up round.
    pub target: Index,
    pub since: Time,
}

/// The replication mode of a follower, modelled on the probe and replicate states of etcd-io/raft.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Flow {
    /// The leader does not know where the logs match, so it sends one append at a time until the follower accepts one.
    Probe {
        /// True while an `Append` message is in flight. If the message is lost, the next heartbeat serves as the probe.
        awaiting: bool,
    },
    /// The logs match, so the leader sends several appends without waiting for responses.
    Replicate {
        /// The last index and the size in bytes of each unacknowledged append.
        in_flight: VecDeque<(Index, usize)>,
        bytes: usize,
    },
    /// The follower needs entries that the leader has compacted, so the leader sends a snapshot.
    Snapshot(Install),
}

/// A snapshot that the leader is sending to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Install {
    /// Number of the oldest unacknowledged chunk. This chunk is in flight, or the leader is waiting for the application to provide it.
    pub number: u64,
    /// The last entry that the snapshot replaces. `None` until the application has provided chunk 0.
    pub last: Option<Position>,
    /// The oldest chunk in flight, kept for retransmission.
    pub unanswered: Option<Unanswered>,
}

/// A snapshot chunk that the follower has not acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Unanswered {
    pub part: InstallSnapshot,
    /// Time from which the leader has waited for this chunk while the follower was responsive.
    pub first: Time,
    /// Time of the latest transmission.
    pub last: Time,
}

/// Limits on the appends in flight to one follower (thesis §10.2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Window {
    pub appends: usize,
    /// Maximum total size. The last append may exceed this limit.
    pub bytes: usize,
}

/// Permission to send one more append to a follower without exceeding the in-flight limits.
#[derive(Debug)]
pub enum Room<'a> {
    Probe { awaiting: &'a mut bool },
    Replicate { in_flight: &'a mut VecDeque<(Index, usize)>, bytes: &'a mut usize, next_index: &'a mut Index },
}

impl Room<'_> {
    /// Records that an append of `size` bytes was sent. `last` is the index of its last entry.
    pub fn take(self, last: Index, size: usize) {
        match self {
            Self::Probe { awaiting } => *awaiting = true,
            Self::Replicate { in_flight, bytes, next_index } => {
                in_flight.push_back((last, size));
                *bytes += size;
                *next_index = last.next();
            }
        }
    }
}

impl Progress {
    /// Creates the state for a follower whose log is unknown. Probing starts at the end of the leader's log (Raft §5.3).
    pub const fn new(last: Position, now: Time) -> Self {
        Self {
            next_index: last.index.next(),
            match_index: Index(0),
            flow: Flow::Probe { awaiting: false },
            round: Round(0),
            heard: now,
            answered: now,
            reachable: false,
            catching_up: CatchingUp { target: last.index, since: now },
        }
    }

    /// Records that the follower responded to an append or a snapshot chunk.
    pub const fn note_answer(&mut self, now: Time) {
        self.heard = now;
        self.answered = now;
        self.reachable = true;
    }

    /// Returns the size of the oldest message that the follower has not acknowledged. The size of a probe is not recorded.
    pub(super) fn oldest_in_flight(&self, max_append_bytes: usize) -> usize {
        match &self.flow {
            Flow::Probe { awaiting } => usize::from(*awaiting) * max_append_bytes,
            Flow::Replicate { in_flight, .. } => in_flight.front().map_or(0, |(_, size)| *size),
            Flow::Snapshot(install) => install.unanswered.as_ref().map_or(0, |oldest| oldest.part.data.len()),
        }
    }

    /// Returns true if an append would wait behind so much data that a slow link delays it noticeably.
    pub(super) const fn has_backlog(&self) -> bool {
        matches!(self.flow, Flow::Replicate { bytes: BACKLOG_BYTES.., .. })
    }

    /// Returns a permit to send more entries to the follower, or `None` if the leader must first wait for a response.
    pub fn room(&mut self, window: Window) -> Option<Room<'_>> {
        match &mut self.flow {
            Flow::Probe { awaiting } => (!*awaiting).then_some(Room::Probe { awaiting }),
            Flow::Replicate { in_flight, bytes } => {
                let has_room = in_flight.len() < window.appends && *bytes < window.bytes;
                has_room.then_some(Room::Replicate { in_flight, bytes, next_index: &mut self.next_index })
            }
            Flow::Snapshot(_) => None,
        }
    }

    /// Records that the follower's log matches up to `index`. Returns true if `match_index` advanced.
    pub fn matched(&mut self, index: Index) -> bool {
        let has_advanced = index > self.match_index;
        self.match_index = self.match_index.max(index);
        self.next_index = self.next_index.max(index.next());
        let can_pipeline = match &mut self.flow {
            Flow::Probe { .. } => true,
            // The follower also acknowledges heartbeats during a snapshot transfer. An acknowledgement therefore ends the transfer only if
            // it covers the snapshot's last entry.
            Flow::Snapshot(install) => install.last.is_some_and(|last| index >= last.index),
            Flow::Replicate { in_flight, bytes } => {
                while let Some((_, size)) = in_flight.pop_front_if(|(last, _)| *last <= index) {
                    *bytes -= size;
                }
                false
            }
        };
        if can_pipeline {
            self.next_index = self.match_index.next();
            self.flow = Flow::Replicate { in_flight: VecDeque::new(), bytes: 0 };
        }
        has_advanced
    }

    /// Records that the follower rejected the append whose previous index was `prev`. Replication resumes at index `retry`. Returns false
    /// if the rejection is stale.
    pub fn refused(&mut self, prev: Index, retry: Index) -> bool {
        let current = match &self.flow {
            Flow::Probe { .. } => prev == self.next_index.prev(),
            Flow::Replicate { .. } => prev > self.match_index,
            Flow::Snapshot(_) => false,
        };
        if current {
            let retry = if mutant!("no_back_off") { self.next_index } else { retry.min(prev) };
            self.next_index = retry.max(self.match_index.next());
            self.flow = Flow::Probe { awaiting: false };
        }
        current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_ignores_stale_rejection_from_follower() {
        let mut progress = Progress::new(Position { term: super::super::Term(1), index: Index(10) }, Time::ZERO);
        assert!(progress.refused(Index(10), Index(4)));
        assert_eq!(progress.next_index, Index(4));
        assert!(!progress.refused(Index(10), Index(2)), "answers an append that has been retried");
        assert!(progress.matched(Index(6)));
        assert!(!progress.refused(Index(5), Index(1)));
        assert_eq!((progress.match_index, progress.next_index), (Index(6), Index(7)));
    }
}
