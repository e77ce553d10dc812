//! The leader's side of replication: sends entries to the followers and handles their responses.

use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Append, Body, Timer};
use super::node::Replica;
use super::record::Record;
use super::role::{Flow, Progress, Role};
use super::types::{Entry, Epoch, Offset, Payload, Position, Term};
use crate::protocol::Effects;

/// On a measured link, a probe carries no entries that are larger, because they might have to be sent again.
const MAX_PROBE_BYTES: usize = 16 << 10;

/// Summary of a follower's log: the first offset of each epoch, the last compacted offset and the last offset.
pub(super) type LogSummary = (Vec<(Epoch, Offset)>, Offset, Offset);

impl Replica {
    /// Appends all pending writes together, so that they share one record and one message per follower.
    pub(super) fn flush(&mut self, now: Time, out: &mut Effects<Self>) {
        if self.has_lost_its_majority(now) {
            return self.step_down(now, super::message::Reason::LostMajority, out);
        }
        if self.is_almost_handed_over() {
            return; // new entries would delay the leadership transfer
        }
        if !self.is_term_known() {
            return;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let proposals = std::mem::take(&mut leader.proposals);
        leader.proposed_bytes = 0;
        let mut offset = self.log.last().offset;
        let mut payloads = Vec::with_capacity(proposals.len());
        for (id, request) in proposals {
            offset = offset.next();
            leader.writes.insert(offset, id);
            payloads.push(Payload::Write(request.into_bytes()));
        }
        leader.writes_since_hash += payloads.len() as u64;
        self.counters.writes += payloads.len() as u64;
        let writes_since_hash = leader.writes_since_hash;
        if self.is_hash_due(now, writes_since_hash) && !self.hashing.is_running() {
            payloads.push(Payload::HashDue);
        }
        if !payloads.is_empty() {
            self.append(now, payloads, out);
        }
        self.advance_commit(now, out);
    }

    /// Appends entries to the leader's log. The entries are sent to the followers without waiting for the leader's disk. All later effects
    /// wait until the entries are durable.
    pub(super) fn append(&mut self, now: Time, payloads: Vec<Payload>, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let first = self.log.last().offset.next();
        for payload in payloads {
            if payload == Payload::HashDue {
                leader.writes_since_hash = 0;
            }
            let offset = self.log.last().offset.next();
            self.log.push(Entry { position: Position { epoch: leader.epoch, offset }, payload });
        }
        let last = self.log.last().offset;
        for progress in leader.followers.values_mut() {
            progress.on_appended(last, now);
        }
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.send_entries(now, peer, out);
        }
        let mut next = first;
        while next <= last {
            let part = self.log.from(next, self.config.max_append_bytes);
            next = part.last().map_or(last.next(), |entry| entry.position.offset.next());
            out.persist(Record::Append(part));
        }
        self.persist_commit(out);
    }

    /// Sends a live follower the entries that it lacks, up to the limit on bytes in flight.
    pub(super) fn send_entries(&mut self, now: Time, to: NodeId, out: &mut Effects<Self>) {
        if !self.peers.get(&to).is_some_and(|peer| peer.is_alive) {
            return;
        }
        let commit = self.commit;
        let last = self.log.last().offset;
        let bytes = self.log.bytes();
        let is_measured = self.is_measured(to);
        let Role::Leader(leader) = &mut self.role else { return };
        let epoch = leader.epoch;
        let progress = leader.followers.entry(to).or_insert_with(|| Progress::new(last, now));
        let mut sent = false;
        while progress.next <= last {
            let Some(prev) = self.log.position(progress.next.prev()) else {
                if !matches!(progress.flow, Flow::Install(_)) {
                    return self.begin_install(now, to, out);
                }
                return;
            };
            match &progress.flow {
                Flow::Probe { sent: false } => {}
                Flow::Stream { in_flight }
                    if in_flight.iter().map(|(_, bytes)| bytes).sum::<usize>() < self.config.window => {}
                Flow::Probe { sent: true } | Flow::Stream { .. } | Flow::Install(_) => break,
            }
            if !progress.has_in_flight() {
                progress.resend_timeout_start = now;
            }
            let entries = self.log.from(progress.next, self.config.max_append_bytes);
            let Some(end) = entries.last().map(|entry| entry.position.offset) else { break };
            let size = entries.iter().map(Entry::size).sum();
            let mut entries =
                if mutant!("replica_deletes_not_sent") { super::bugs::without_deletes(entries) } else { entries };
            match &mut progress.flow {
                Flow::Probe { sent } => {
                    *sent = true;
                    if is_measured && size > MAX_PROBE_BYTES {
                        entries.clear();
                    }
                }
                Flow::Stream { in_flight } => {
                    in_flight.push((end, size));
                    progress.next = end.next();
                }
                Flow::Install(_) => {}
            }
            progress.sent_commit = commit;
            sent = true;
            let append = Append { epoch, sent: now, prev, entries, commit, last, bytes };
            out.send(to, super::message::Message { term: epoch.term, body: Body::Append(append) });
        }
        if sent {
            self.resend_soon(out);
        }
    }

    /// Sends an empty append. It serves as a heartbeat, checks that the logs match, and carries the commit offset.
    pub(super) fn send_probe(&self, now: Time, to: NodeId, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &self.role else { return };
        let next = leader.followers.get(&to).map_or(self.log.last().offset.next(), |progress| progress.next);
        // If the previous entry was compacted, send `Position::ORIGIN` as its position. The follower cannot then check that the logs match.
        let mut prev = self.log.position(next.prev()).unwrap_or(Position::ORIGIN);
        if let Some(Progress { flow: Flow::Install(install), .. }) = leader.followers.get(&to)
            && self.is_measured(to)
        {
            prev = install.chunk.base.at; // the follower rejects this until the copy is complete
        }
        let append = Append {
            epoch: leader.epoch,
            sent: now,
            prev,
            entries: Vec::new(),
            commit: self.commit,
            last: self.log.last().offset,
            bytes: self.log.bytes(),
        };
        self.send(to, Body::Append(append), out);
    }

    /// Sends the commit offset to the followers that have not received it yet.
    pub(super) fn announce_commit(&mut self, now: Time, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.is_note_timer_set = false;
        let mut uninformed = Vec::new();
        for (id, progress) in &mut leader.followers {
            if progress.sent_commit < self.commit && matches!(progress.flow, Flow::Stream { .. }) {
                progress.sent_commit = self.commit;
                uninformed.push(*id);
            }
        }
        for id in uninformed {
            self.send_probe(now, id, out);
        }
    }

    /// Persists the commit offset if it has advanced. To avoid an extra disk write, call this only while persisting another record.
    pub(super) fn persist_commit(&mut self, out: &mut Effects<Self>) {
        if self.persisted_commit < self.commit {
            self.persisted_commit = self.commit;
            out.persist(Record::Committed(self.commit));
        }
    }

    /// Handles a follower's acknowledgement of all entries up to `matched`.
    pub(super) fn on_appended(
        &mut self,
        now: Time,
        from: NodeId,
        (epoch, term, sent): (Epoch, Term, Time),
        matched: Offset,
        out: &mut Effects<Self>,
    ) {
        if !self.is_response_for_this_epoch(now, epoch, term, out) {
            return;
        }
        let last = self.log.last().offset;
        let was_term_known = self.is_term_known();
        let Role::Leader(leader) = &mut self.role else { return };
        if matched > last {
            self.counters.bad_messages += 1;
            return;
        }
        let progress = leader.followers.entry(from).or_insert_with(|| Progress::new(last, now));
        progress.on_response(sent, now);
        if let Flow::Install(install) = &progress.flow {
            if matched < install.chunk.base.at.offset {
                return; // the follower has not installed the full copy of the state yet
            }
            let view = install.view;
            progress.flow = Flow::Probe { sent: false };
            progress.next = matched.next();
            self.state.close_view(view);
        }
        progress.on_matched(matched, last, now);
        if !was_term_known && self.is_term_known() {
            out.set_timer(Timer::Flush, Duration::ZERO..=Duration::ZERO);
        }
        self.pace.on_stored(now, from, matched.0, last.0);
        self.advance_commit(now, out);
        self.send_entries(now, from, out);
        self.readmit_if_caught_up(now, from, out);
        self.continue_transfer(out);
    }

    /// Handles a follower's rejection of an append. Resends the entries that follow the last entry that both logs share. If the leader
    /// cannot do that, it sends a full copy of its state.
    pub(super) fn on_histories(
        &mut self,
        now: Time,
        from: NodeId,
        (epoch, term, sent): (Epoch, Term, Time),
        (histories, base, theirs): &LogSummary,
        whole: bool,
        out: &mut Effects<Self>,
    ) {
        if !self.is_response_for_this_epoch(now, epoch, term, out) {
            return;
        }
        let last = self.log.last().offset;
        let common = if whole { None } else { self.log.common(histories, *theirs).filter(|at| at.offset >= *base) };
        let resend = self.config.resend + self.patience.round_trip(from).unwrap_or_default();
        let Role::Leader(leader) = &mut self.role else { return };
        let progress = leader.followers.entry(from).or_insert_with(|| Progress::new(last, now));
        progress.on_response(sent, now);
        if matches!(progress.flow, Flow::Install(_)) {
            return self.resend_lost_chunk(now, from, sent, out);
        }
        match common.filter(|at| self.log.contains(*at)) {
            // If several appends were in flight, the follower rejects each of them. Ignore the rejection if the entries were already
            // resent.
            Some(at) if matches!(progress.flow, Flow::Probe { sent: true }) && progress.next == at.offset.next() => {}
            // This rejection may be stale, because the follower has already acknowledged a later offset (`matched`). Act on at most one
            // such rejection per resend interval, because each one causes many entries to be resent.
            Some(at)
                if at.offset < progress.matched
                    && progress.last_regression.is_some_and(|then| now.since(then) < resend) => {}
            Some(at) => {
                if at.offset < progress.matched {
                    progress.last_regression = Some(now);
                }
                // A follower can lose entries that it has acknowledged, if its disk is wiped or its log is truncated.
                progress.matched = progress.matched.min(at.offset);
                progress.next = at.offset.next();
                progress.flow = Flow::Probe { sent: false };
                if progress.next > last {
                    return self.send_probe(now, from, out);
                }
                self.send_entries(now, from, out);
            }
            None => {
                progress.matched = Offset(0);
                self.begin_install(now, from, out);
            }
        }
    }

    /// Returns true if the response belongs to this node's current leadership. Steps down if the response has a higher term.
    fn is_response_for_this_epoch(&mut self, now: Time, epoch: Epoch, term: Term, out: &mut Effects<Self>) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        if term > leader.epoch.term {
            self.on_newer_term(now, None, out);
            return false;
        }
        epoch == leader.epoch
    }

    /// Resends the appends and chunks whose responses have timed out. On a measured link, a probe first shows whether they are lost.
    pub(super) fn resend(&mut self, now: Time, out: &mut Effects<Self>) {
        let resend = self.config.resend;
        let longest = self.config.timeout() / 2;
        let Role::Leader(leader) = &mut self.role else { return };
        leader.is_resend_timer_set = false;
        let mut late = Vec::new();
        let mut to_probe = Vec::new();
        let mut is_timer_needed = false;
        for (id, progress) in &mut leader.followers {
            if !progress.has_in_flight() {
                continue;
            }
            is_timer_needed = true; // keep the timer even if the follower is down, because it may return
            let is_alive = self.peers.get(id).is_some_and(|peer| peer.is_alive);
            let round_trip = self.patience.round_trip(*id);
            let timeout = progress.resend_timeout(resend, longest) + round_trip.unwrap_or_default();
            if !is_alive || now.since(progress.resend_timeout_start) < timeout {
                continue;
            }
            progress.resend_timeout_start = now;
            progress.resends += 1;
            if round_trip.is_some() && !matches!(progress.flow, Flow::Probe { .. }) {
                to_probe.push(*id);
                continue;
            }
            late.push(*id);
            match &mut progress.flow {
                Flow::Probe { sent } => *sent = false,
                Flow::Stream { .. } => {
                    progress.next = progress.matched.next();
                    progress.flow = Flow::Probe { sent: false };
                }
                Flow::Install(_) => {}
            }
        }
        for id in to_probe {
            self.send_probe(now, id, out);
        }
        for id in late {
            self.resend_oldest_chunk(now, id, out);
            self.send_entries(now, id, out);
        }
        self.review_followers(now, out);
        if is_timer_needed {
            self.resend_soon(out);
        }
    }
}
