//! Consistency check: all nodes hash their state at the same log entry, one chunk at a time, and compare the hashes.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use sha2::{Digest, Sha256};

use super::message::{Answer, Body, Event, Reason, RequestError, RequestId, Timer};
use super::node::Replica;
use super::parts::{RunningHash, Work};
use super::role::Role;
use super::types::{Offset, Payload, Position, StateHash};
use crate::protocol::Effects;

/// Delay between hashing two chunks of the state. A chunk takes a few hundred microseconds, so hashing uses at most 10 % of the time.
const REPLICA_HASH_PAUSE: Duration = Duration::from_millis(5);

impl Replica {
    /// Starts to hash the state. The entry at `at` must be the last applied entry.
    pub(super) fn begin_hash(&mut self, at: Offset, out: &mut Effects<Self>) {
        if let Some(earlier) = self.hashing.running.take() {
            self.state.close_view(earlier.view);
        }
        let at = self.log.position(at).expect("it has just been applied");
        let view = self.state.open_view();
        self.hashing.running = Some(RunningHash { at, view, hasher: Sha256::new() });
        out.set_timer(Timer::Hash, REPLICA_HASH_PAUSE..=REPLICA_HASH_PAUSE);
    }

    pub(super) fn continue_hash(&mut self, now: Time, out: &mut Effects<Self>) {
        let Some(running) = &mut self.hashing.running else { return };
        if let Some(chunk) = self.state.next_chunk(running.view) {
            running.hasher.update(&chunk);
            return out.set_timer(Timer::Hash, REPLICA_HASH_PAUSE..=REPLICA_HASH_PAUSE);
        }
        let Some(RunningHash { at, view, hasher }) = self.hashing.running.take() else { return };
        self.state.close_view(view);
        let hash = StateHash(hasher.finalize().into());
        self.hashing.own = Some((at, hash));
        self.hashing.finished_at = Some(now);
        if matches!(self.role, Role::Leader(_)) {
            self.hashing.waiting_since = Some(now);
            return self.settle_hash(now, out);
        }
        if let Some(leader) = self.leader() {
            self.send(leader, Body::Hashed { at, hash }, out);
        }
        self.compare(out);
    }

    /// Appends the leader's state hash to the log. Waits first until all live followers have reported their hashes, but at most for one
    /// heartbeat interval. If a majority agrees on a different hash, the leader's state is wrong. The leader then steps down instead, so
    /// that no follower copies that state.
    pub(super) fn settle_hash(&mut self, now: Time, out: &mut Effects<Self>) {
        let (Some((at, hash)), Some(since)) = (self.hashing.own, self.hashing.waiting_since) else { return };
        if !matches!(self.role, Role::Leader(_)) {
            return;
        }
        let (reported_at, reported) = &self.hashing.follower_hashes;
        let reported = if *reported_at == at { reported.clone() } else { BTreeMap::new() };
        let live_peers = self.peers.iter().filter(|(_, peer)| peer.is_alive);
        let all_have_reported = live_peers.into_iter().all(|(id, _)| reported.contains_key(id));
        if !all_have_reported && now.since(since) < self.config.heartbeat {
            return;
        }
        self.hashing.waiting_since = None;
        let agreeing = |theirs: StateHash| reported.values().filter(|hash| **hash == theirs).count();
        let mut others = reported.values().copied().filter(|theirs| *theirs != hash);
        if let Some(theirs) = others.find(|theirs| self.is_majority(agreeing(*theirs))) {
            self.counters.hashes += 1;
            self.counters.differing += 1;
            self.has_hash_mismatch = true;
            out.emit(Event::Differs { at: at.offset, own: hash, leader: theirs });
            return self.step_down(now, Reason::Differs, out);
        }
        self.append(now, vec![Payload::Hash { at: at.offset, hash }], out);
        self.advance_commit(now, out);
        self.end_verifications(out);
    }

    /// Stores the leader's hash from a `Hash` entry, and compares it with this node's hash.
    pub(super) fn compare_hash(&mut self, at: Offset, hash: StateHash, out: &mut Effects<Self>) {
        self.hashing.expected = Some((at, hash));
        self.compare(out);
    }

    fn compare(&mut self, out: &mut Effects<Self>) {
        let (Some((at, own)), Some((expected_at, leader))) = (self.hashing.own, self.hashing.expected) else { return };
        let at = at.offset;
        if at != expected_at || matches!(self.role, Role::Leader(_)) {
            return;
        }
        self.hashing.expected = None;
        self.counters.hashes += 1;
        if own != leader && !self.has_hash_mismatch {
            self.counters.differing += 1;
            self.has_hash_mismatch = true;
            out.emit(Event::Differs { at, own, leader });
        }
    }

    pub(super) fn on_hashed(
        &mut self,
        now: Time,
        from: NodeId,
        at: Position,
        hash: StateHash,
        out: &mut Effects<Self>,
    ) {
        let reported = &mut self.hashing.follower_hashes;
        if !self.log.had(at) || at.reach() < reported.0.reach() {
            return; // the hash is stale, or refers to an entry that this log lacks
        }
        if at != reported.0 {
            *reported = (at, BTreeMap::new());
        }
        reported.1.insert(from, hash);
        self.settle_hash(now, out);
        self.end_verifications(out);
    }

    /// Starts a consistency check at an operator's request.
    pub(super) fn verify(&mut self, now: Time, id: RequestId, deadline: Time, out: &mut Effects<Self>) {
        if !matches!(self.role, Role::Leader(_)) {
            let error = RequestError::NotLeader { role: self.role(), leader: self.leader() };
            return out.emit(Event::Answered { id, answer: Err(error) });
        }
        let at = self.log.last().offset.next();
        self.add_pending(now, id, Work::Verify { at: Some(at) }, deadline, out);
        self.append(now, vec![Payload::HashDue], out);
        self.advance_commit(now, out);
    }

    /// Responds to the pending `Verify` requests once all live followers have reported their hashes.
    fn end_verifications(&mut self, out: &mut Effects<Self>) {
        let Some((hashed_at, _)) = self.hashing.own else { return };
        let live_peers = self.peers.iter().filter(|(_, peer)| peer.is_alive).map(|(id, _)| *id);
        let all_have_reported = self.hashing.follower_hashes.0 == hashed_at
            && live_peers.into_iter().all(|id| self.hashing.follower_hashes.1.contains_key(&id));
        let all_are_down = self.peers.values().all(|peer| !peer.is_alive);
        if !all_have_reported && !all_are_down {
            return;
        }
        for (id, at) in self.verifications() {
            if at <= hashed_at.offset
                && let Some(verdict) = self.verdict(Some(hashed_at.offset))
            {
                self.respond(id, Ok(verdict), out);
            }
        }
    }

    pub(super) fn reject_verifications(&mut self, out: &mut Effects<Self>) {
        for (id, _) in self.verifications() {
            self.reject_as_not_leader(id, out);
        }
    }

    fn verifications(&self) -> Vec<(RequestId, Offset)> {
        let mut waiting = Vec::new();
        for (id, pending) in &self.requests {
            match pending.work {
                Work::Verify { at } => waiting.push((*id, at.unwrap_or_default())),
                Work::Write | Work::Read { .. } | Work::StepDown | Work::Promote | Work::Snapshot => {}
            }
        }
        waiting
    }

    /// Returns this node's latest state hash, and whether each hash that a follower has reported matches it. Returns `None` if this node
    /// has no hash yet, or if it computed its latest hash at a log offset lower than the offset `at`.
    pub(super) fn verdict(&self, at: Option<Offset>) -> Option<Answer> {
        let (hashed_at, hash) = self.hashing.own.filter(|(hashed_at, _)| Some(hashed_at.offset) >= at)?;
        let (reported_at, reported) = &self.hashing.follower_hashes;
        let followers = if *reported_at == hashed_at {
            reported.iter().map(|(id, theirs)| (*id, *theirs == hash)).collect()
        } else {
            BTreeMap::new()
        };
        Some(Answer::Verified { at: hashed_at.offset, hash, followers })
    }
}
