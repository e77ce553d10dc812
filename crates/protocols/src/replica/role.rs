//! The roles of a node (follower, candidate, leader) and the data of each role.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Base, Chunk, Reason, RequestId, RoleName};
use super::types::{Epoch, Offset, Position};
use crate::kv::command::EncodedRequest;
use crate::kv::restore::Restorer;
use crate::kv::state::State;
use crate::kv::view::ViewId;

#[derive(Clone, Debug)]
pub(super) enum Role {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

#[derive(Clone, Debug)]
pub(super) struct Follower {
    pub(super) leader: Option<Leadership>,
    /// The reason that this node will report if its election timeout expires and it starts an election.
    pub(super) reason: Reason,
    /// The last entry shared with the leader, while a rollback is waiting. The application must first save the affected writes in a file.
    pub(super) diverged: Option<Position>,
    /// Set once this node has warned its leader that a rollback would discard writes of this node. Never used with `Rule::Vote`.
    pub(super) objection: Option<Objection>,
    /// Set if this node's log has diverged and cannot be rolled back, so that the node needs a full copy of the leader's state. Holds the
    /// last entry that both logs have in common.
    pub(super) resync_fork: Option<Position>,
    /// True if this node must still save its diverged writes (those after `resync_fork`) in a file before it discards them. Some of them
    /// are no longer in the log, so they can be saved only after the full copy of the leader's state has arrived.
    pub(super) has_unsaved_writes: bool,
    /// The full copy of the leader's state that this node is receiving.
    pub(super) incoming: Option<Box<Incoming>>,
    /// The leader that has timed out. If it returns, `incoming` goes on.
    pub(super) silent_leader: Option<Leadership>,
    /// The node in whose favour this one has resigned.
    pub(super) successor: Option<NodeId>,
}

/// A follower's information about its current leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) leader: NodeId,
    pub(super) epoch: Epoch,
    pub(super) last_contact: Time,
    /// Time at which the leader sent its newest message, measured on the leader's clock.
    pub(super) sent: Time,
}

/// A follower's wait for the leader's response to a warning. The follower sends this warning before it rolls back writes. If the leader has
/// no writes of its own, it may step down, which avoids the rollback. Never used with `Rule::Vote`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Objection {
    pub(super) since: Time,
    pub(super) is_overruled: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Incoming {
    pub(super) base: Base,
    pub(super) next_chunk: u64,
    pub(super) bytes: u64,
    pub(super) restorer: Restorer,
    /// The leader's state, set once all chunks have arrived. It replaces the local state only after the local values that would be
    /// overwritten have been saved in a file.
    pub(super) complete_state: Option<State>,
}

#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) reason: Reason,
    pub(super) stage: Stage,
}

#[derive(Clone, Debug)]
pub(super) enum Stage {
    PreVote { grants: BTreeSet<NodeId>, has_yielded: bool },
    Vote { votes: BTreeSet<NodeId> },
}

#[derive(Clone, Debug)]
pub(super) struct Leader {
    pub(super) epoch: Epoch,
    /// Offset of the first entry that this leader has appended.
    pub(super) first: Offset,
    /// True after a forced promotion, which overrules the writes of earlier terms.
    pub(super) is_forced: bool,
    pub(super) followers: BTreeMap<NodeId, Progress>,
    /// Queued writes that are not in the log yet.
    pub(super) proposals: Vec<(RequestId, EncodedRequest)>,
    /// The size of `proposals`.
    pub(super) proposed_bytes: u64,
    /// Writes that are in the log but not yet acknowledged.
    pub(super) writes: BTreeMap<Offset, RequestId>,
    pub(super) transfer: Option<Transfer>,
    /// The arrival of the latest read that waits for a confirmation.
    pub(super) latest_read: Option<Time>,
    /// The start of the latest round of heartbeats for reads.
    pub(super) round: Option<Time>,
    /// Number of writes since the leader last started a comparison of state hashes.
    pub(super) writes_since_hash: u64,
    pub(super) is_resend_timer_set: bool,
    pub(super) is_note_timer_set: bool,
}

/// A leadership transfer in progress. Once a successor has almost caught up, the leader appends no more writes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    /// Requested new leader. `None` selects the first follower that catches up.
    pub(super) to: Option<NodeId>,
    /// The follower to which the leader has sent `TakeOver`. While this follower is connected, no other follower is sent `TakeOver`,
    /// because both could become leaders.
    pub(super) successor: Option<NodeId>,
    /// Number of times that the request to become the leader (`TakeOver`) was resent to the successor.
    pub(super) repeats: u8,
    /// A follower that was asked to become the leader but failed to do so. The leader prefers any other follower as its successor.
    pub(super) failed_successor: Option<NodeId>,
    /// Time at which the leader abandons the transfer.
    pub(super) until: Time,
}

impl Transfer {
    pub(super) const fn new(to: Option<NodeId>, until: Time) -> Self {
        Self { to, successor: None, repeats: 0, failed_successor: None, until }
    }
}

/// Replication progress of one follower, as tracked by the leader.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// Offset of the last entry that is known to be on the follower's disk.
    pub(super) matched: Offset,
    /// Offset of the next entry to send. Always greater than `matched`.
    pub(super) next: Offset,
    pub(super) flow: Flow,
    /// Time when the leader started to track this follower. Usually this is when the leader was elected.
    pub(super) created_at: Time,
    /// Time at which the leader sent the newest message that the follower has acknowledged. The arrival time of the acknowledgement would
    /// be misleading, because the acknowledgement may have waited in a socket while the leader was paused.
    pub(super) acked_send_time: Option<Time>,
    /// Start of the current resend timeout. The timeout restarts when the follower makes progress, when the leader resends a message, and
    /// when the leader sends a message while no other message is in flight.
    pub(super) resend_timeout_start: Time,
    /// Number of resends since `matched` last advanced.
    pub(super) resends: u32,
    /// Size in bytes of the log up to `matched`. Stored here so that the follower's lag can still be computed after log compaction.
    pub(super) matched_bytes: u64,
    /// Time since which the follower has been behind the leader. `None` if it has all entries.
    pub(super) behind_since: Option<Time>,
    /// A sample for measuring the follower's lag: the end of the leader's log, and the time of the sample. Once the follower reaches the
    /// sampled offset, it lacks only newer entries, so `behind_since` advances to the sampled time.
    pub(super) lag_checkpoint: (Offset, Time),
    /// True while the follower catches up through a full copy of the state. Meanwhile the leader keeps the entries that the follower lacks.
    pub(super) is_recovering: bool,
    /// Time when the follower last reported fewer entries than it had already acknowledged.
    pub(super) last_regression: Option<Time>,
    /// Last commit offset that was sent to the follower.
    pub(super) sent_commit: Offset,
    /// True if the leader has asked this follower to become the leader (`TakeOver`) since the last heartbeat.
    pub(super) is_take_over_sent: bool,
}

/// How the leader sends entries to a follower.
#[derive(Clone, Debug)]
pub(super) enum Flow {
    /// Sends one append at a time until the logs are known to match. `sent` is true while an append is in flight.
    Probe { sent: bool },
    /// Sends appends without waiting, up to a byte limit. `in_flight` holds (last offset, size) for each unacknowledged append.
    Stream { in_flight: Vec<(Offset, usize)> },
    /// Sends a full copy of the state, in chunks.
    Install(Box<Install>),
}

#[derive(Clone, Debug)]
pub(super) struct Install {
    pub(super) view: ViewId,
    /// The oldest unacknowledged chunk. Its `sent` is the time of its latest transmission.
    pub(super) chunk: Chunk,
    /// The other chunks in flight. Only a measured link has any.
    pub(super) later: VecDeque<Chunk>,
    /// True if `chunk` was sent again. The response shows which of the later chunks the follower lacks.
    pub(super) has_resent: bool,
    pub(super) acknowledged_bytes: u64,
    /// An upper bound.
    pub(super) total_bytes: u64,
    pub(super) since: Time,
}

impl Install {
    pub(super) fn newest(&self) -> &Chunk {
        self.later.back().unwrap_or(&self.chunk)
    }

    /// Drops the chunks before `next`, also unread ones that the follower has from an earlier transfer of the same state. Then reads
    /// further chunks until `window` bytes are unacknowledged.
    pub(super) fn advance(&mut self, next: u64, window: usize, state: &mut State) {
        while self.chunk.number < next && !self.chunk.done {
            self.acknowledged_bytes += self.chunk.data.len() as u64;
            self.chunk = self.later.pop_front().unwrap_or_else(|| self.read_next(state));
        }
        while !self.newest().done
            && self.later.iter().chain([&self.chunk]).map(|chunk| chunk.data.len()).sum::<usize>() < window
        {
            let chunk = self.read_next(state);
            self.later.push_back(chunk);
        }
    }

    fn read_next(&self, state: &mut State) -> Chunk {
        let data = state.next_chunk(self.view);
        let newest = self.newest();
        Chunk { number: newest.number + 1, done: data.is_none(), data: data.unwrap_or_default(), ..newest.clone() }
    }
}

impl Progress {
    /// Creates the replication progress for a follower whose log is still unknown.
    pub(super) fn new(last: Offset, now: Time) -> Self {
        Self {
            matched: Offset(0),
            next: last.next(),
            flow: Flow::Probe { sent: false },
            created_at: now,
            acked_send_time: None,
            resend_timeout_start: now,
            resends: 0,
            matched_bytes: 0,
            behind_since: Some(now),
            lag_checkpoint: (last, now),
            is_recovering: false,
            last_regression: None,
            sent_commit: Offset(0),
            is_take_over_sent: false,
        }
    }

    /// Records that the follower has responded to the message that was sent at `sent`.
    pub(super) fn on_response(&mut self, sent: Time, now: Time) {
        self.acked_send_time = self.acked_send_time.max(Some(sent.min(now)));
    }

    /// Records that the follower has all entries up to `matched`. `last` is the end of the leader's log.
    pub(super) fn on_matched(&mut self, matched: Offset, last: Offset, now: Time) {
        if matched > self.matched {
            self.matched = matched;
            self.resend_timeout_start = now;
            self.resends = 0;
        }
        let answers_probe = matched.next() >= self.next; // false for a stale response
        self.next = self.next.max(self.matched.next());
        match &mut self.flow {
            Flow::Probe { .. } if answers_probe => self.flow = Flow::Stream { in_flight: Vec::new() },
            Flow::Probe { .. } => {}
            Flow::Stream { in_flight } => in_flight.retain(|(end, _)| *end > self.matched),
            Flow::Install(_) => {}
        }
        if self.matched >= last {
            self.behind_since = None;
            self.is_recovering = false;
        } else if self.matched >= self.lag_checkpoint.0 {
            self.behind_since = Some(self.lag_checkpoint.1);
            self.lag_checkpoint = (last, now);
        }
    }

    /// Stops sending a full copy of the state to this follower, so that the log can be compacted again. The copy was read from a view (a
    /// frozen version of the state). Returns the id of that view, which the caller must close.
    pub(super) fn abandon_copy(&mut self) -> Option<ViewId> {
        self.is_recovering = false;
        let Flow::Install(install) = &self.flow else { return None };
        let view = install.view;
        self.flow = Flow::Probe { sent: false };
        Some(view)
    }

    /// Records that the leader has appended entries, so the follower is behind.
    pub(super) fn on_appended(&mut self, last: Offset, now: Time) {
        if self.behind_since.is_none() {
            self.behind_since = Some(now);
            self.lag_checkpoint = (last, now);
        }
    }

    /// Returns how long to wait for a response. The timeout doubles with each resend, because duplicates do not help a slow follower.
    pub(super) fn resend_timeout(&self, resend: Duration, longest: Duration) -> Duration {
        resend.saturating_mul(1 << self.resends.min(16)).min(longest).max(resend)
    }

    /// Returns true if an append or a chunk still waits for the follower's response.
    pub(super) fn has_in_flight(&self) -> bool {
        match &self.flow {
            Flow::Probe { sent } => *sent,
            Flow::Stream { in_flight } => !in_flight.is_empty(),
            Flow::Install(_) => true,
        }
    }
}

impl Role {
    pub(super) const fn follower(reason: Reason) -> Self {
        Self::Follower(Follower {
            leader: None,
            reason,
            diverged: None,
            objection: None,
            resync_fork: None,
            has_unsaved_writes: false,
            incoming: None,
            silent_leader: None,
            successor: None,
        })
    }

    pub(super) const fn name(&self) -> RoleName {
        match self {
            Self::Follower(_) => RoleName::Follower,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Leader(_) => RoleName::Leader,
        }
    }
}
