//! Serves reads. With votes, the leader's answers are linearizable, and those of other nodes show their lag.
//!
//! A lease cannot protect the leader's reads, because its followers elect a successor as soon as its address refuses them. The leader
//! therefore waits until a majority has responded to a message that it sent after the read arrived. One round of heartbeats is in flight at
//! a time, and confirms all reads before it.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::mutant;
use netbelt_wire::quorum::majority;
use netbelt_wire::time::Time;

use super::message::{Answer, Event, Reason, RequestError, RequestId, Timer};
use super::node::Replica;
use super::parts::{Read, Work};
use super::role::{Flow, Role};
use super::types::{Offset, Payload, Replication, Rule};
use crate::kv::entry::Entry;
use crate::kv::state::State;
use crate::protocol::Effects;

/// How long a follower's read waits for the commit of entries that have arrived. Their writers may have been answered already.
const COMMIT_WAIT: Duration = Duration::from_millis(50);

impl Replica {
    /// Without a `key`, only confirms the leadership.
    pub(super) fn read(
        &mut self,
        now: Time,
        id: RequestId,
        (key, after): (Option<Bytes>, Option<Offset>),
        mut deadline: Time,
        out: &mut Effects<Self>,
    ) {
        self.counters.reads += u64::from(key.is_some());
        if self.has_lost_its_majority(now) {
            self.step_down(now, Reason::LostMajority, out);
        }
        let mut read = Read { key, after, received: Offset(0), arrived: now };
        let is_commit_delayed = self.config.replication != Replication::Async && self.term_if_leader().is_none();
        if after.is_none() && is_commit_delayed && self.has_live_leader(now) {
            read.received = self.log.last().offset;
            deadline = deadline.min(now + COMMIT_WAIT);
        }
        if let Some(answer) = self.answer_to(&read, now) {
            return out.emit(Event::Answered { id, answer });
        }
        self.add_pending(now, id, Work::Read(read), deadline, out);
        if let Role::Leader(leader) = &mut self.role
            && self.config.rule == Rule::Vote
        {
            leader.latest_read = Some(now);
            out.set_timer(Timer::Flush, Duration::ZERO..=Duration::ZERO);
        }
    }

    /// Returns `None` while `read` must wait.
    fn answer_to(&self, read: &Read, now: Time) -> Option<Result<Answer, RequestError>> {
        if self.differs() {
            return Some(Err(RequestError::Resyncing));
        }
        if read.key.is_none() && self.term_if_leader().is_none() {
            return Some(Err(RequestError::NotLeader { role: self.role(), leader: self.leader() }));
        }
        if read.after.unwrap_or(read.received) > self.applied || self.is_unconfirmed(read.arrived) {
            return None;
        }
        let Some(key) = &read.key else { return Some(Ok(Answer::Done)) };
        if self.lacks_data && read.after.is_none_or(|after| after == Offset(0)) {
            return Some(Err(RequestError::NoData));
        }
        let (value, version) =
            self.store().get(key).map_or((None, 0), |found| (Some(found.value.clone()), found.version));
        Some(Ok(Answer::Value { value, version, role: self.role(), offset: self.applied, lag: self.lag(now) }))
    }

    /// Returns true if this node leads with votes, and may lack a write that was acknowledged before `time`.
    fn is_unconfirmed(&self, time: Time) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let lacks_earlier_terms = self.applied < leader.first && !mutant!("replica_reads_before_first_commit");
        let may_be_replaced = !self.is_confirmed_since(time) && !mutant!("replica_reads_unconfirmed");
        self.config.rule == Rule::Vote && (lacks_earlier_terms || may_be_replaced)
    }

    /// Returns true if this node leads, and a majority has responded to messages that it sent at `time` or later.
    pub(super) fn is_confirmed_since(&self, time: Time) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let confirming = leader.followers.values().filter(|progress| progress.acked_send_time >= Some(time));
        self.is_majority(confirming.count() + 1)
    }

    /// Returns the latest time at which a majority is known to have followed this leader.
    pub(super) fn confirmed_at(&self, now: Time) -> Option<Time> {
        let Role::Leader(leader) = &self.role else { return None };
        let mut times: Vec<_> = leader.followers.values().filter_map(|progress| progress.acked_send_time).collect();
        times.push(now);
        times.sort_unstable();
        times.into_iter().nth_back(majority(self.config.nodes()) - 1)
    }

    /// Serves the reads that a response has confirmed, and starts a round for the others.
    pub(super) fn confirm_reads(&mut self, now: Time, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &self.role else { return };
        let (Some(latest), round) = (leader.latest_read, leader.round) else { return };
        let is_in_flight = round.is_some_and(|at| !self.is_confirmed_since(at) && now.since(at) < self.config.resend);
        let are_all_confirmed = self.is_confirmed_since(latest);
        if is_in_flight && !are_all_confirmed {
            return;
        }
        self.serve_reads(now, out);
        let Role::Leader(leader) = &mut self.role else { return };
        if are_all_confirmed {
            leader.latest_read = None;
            return;
        }
        leader.round = Some(now);
        let Role::Leader(leader) = &self.role else { return };
        for (id, progress) in &leader.followers {
            match progress.flow {
                Flow::Install(_) => self.send_bare_heartbeat(now, *id, out),
                Flow::Probe { .. } | Flow::Stream { .. } => self.send_heartbeat(now, *id, out),
            }
        }
    }

    /// Responds to the pending reads that need not wait any longer.
    pub(super) fn serve_reads(&mut self, now: Time, out: &mut Effects<Self>) {
        let mut ready = Vec::new();
        for (id, pending) in &self.requests {
            if let Work::Read(read) = &pending.work {
                ready.extend(self.answer_to(read, now).map(|answer| (*id, answer)));
            }
        }
        for (id, answer) in ready {
            self.respond(id, answer, out);
        }
    }

    pub(super) fn time_out_read(&self, read: &Read, now: Time) -> Result<Answer, RequestError> {
        self.answer_to(&Read { received: Offset(0), ..read.clone() }, now).unwrap_or(Err(match read.after {
            Some(after) if after > self.applied => RequestError::NotThere { after, at: self.applied },
            Some(_) | None => RequestError::Unconfirmed,
        }))
    }

    /// Returns the state for a dump. Without a leader, a node cannot tell which of its last entries were acknowledged, so all of them count.
    pub fn state_to_dump(&self) -> Result<Cow<'_, State>, RequestError> {
        if self.differs() {
            return Err(RequestError::Resyncing);
        } else if self.lacks_data {
            return Err(RequestError::NoData);
        }
        let mut state = Cow::Borrowed(&self.state);
        if self.leader().is_none() {
            for entry in self.log.after(self.applied) {
                if let Payload::Write(request) = &entry.payload {
                    let entry = Entry::decode(request.clone()).expect("requests are checked when they come");
                    state.to_mut().apply_entry(entry, true);
                }
            }
        }
        Ok(state)
    }
}
