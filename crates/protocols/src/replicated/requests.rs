//! Handles the requests of this node's clients: accepts them, passes them to Raft or to the leader, and responds by their deadline.

use super::application::Application;
use super::message::{Administration, Answer, Ask, Command, Event, Message, RequestError, RequestId};
use super::node::{Origin, Replicated, Request, Stage, Work};
use crate::defaults::MAX_REQUESTS;
use crate::kv::command::{EncodedRequest, Outcome};
use crate::kv::entry::{Entry, Tag};
use crate::kv::request::{self, Rejection, Reply};
use crate::mutant;
use crate::node_id::NodeId;
use crate::protocol::{Effects, Input, Time};
use crate::raft::{self, Refusal, Term};

/// Accepting and submitting requests.
impl<A: Application> Replicated<A> {
    pub(super) fn on_request(&mut self, now: Time, command: Command, out: &mut Effects<Self>) {
        let Command { id, ask, timeout } = command;
        let is_write = matches!(&ask, Ask::Write(request) if !request.is_read()) || matches!(ask, Ask::Administer(_));
        let must_reject = if is_write { !self.accepts_writes(now) } else { self.is_overloaded() };
        if must_reject && !matches!(ask, Ask::CloseView(_)) {
            return out.emit_at_once(Event::Answered { id, answer: Err(RequestError::Overloaded) });
        }
        let work = match ask {
            Ask::Write(request) if request.is_read() => {
                self.counters.reads += 1;
                if request.is_stale_read() {
                    return out.emit(Event::Answered { id, answer: Ok(self.look(&request)) });
                }
                Work::Look(request)
            }
            Ask::Write(request) => match self.answer_without_log(&request) {
                Some(reply) => {
                    return out.emit(Event::Answered { id, answer: Ok(reply.into_answer()) });
                }
                None => Work::Write(request),
            },
            Ask::Administer(what) => Work::Administer(what),
            Ask::Read(query) => {
                self.counters.reads += 1;
                Work::Read(query)
            }
            Ask::OpenView => {
                self.counters.reads += 1;
                Work::OpenView
            }
            Ask::ReadStale(query) => {
                self.counters.reads += 1;
                return out.emit(Event::Answered { id, answer: Ok(self.state.query(&query)) });
            }
            Ask::OpenStaleView => {
                self.counters.reads += 1;
                let answer = self.open_backup(now, out);
                return out.emit(Event::Answered { id, answer });
            }
            Ask::Snapshot => return self.on_snapshot_request(now, id, out),
            Ask::NextChunk(view) => return self.next_chunk(now, id, view, out),
            Ask::CloseView(view) => return self.close_backup(id, view, out),
        };
        let (deadline, stage) = (now + timeout, Stage::Waiting { after: None });
        self.requests.insert(id, Request { work, deadline, stage, may_be_done: false, is_tagged: false });
        self.deadlines.set(now, deadline, out);
        self.submit(now, id, out);
    }

    pub(super) fn look(&self, request: &EncodedRequest) -> Answer {
        self.state.as_store().map_or(Answer::Done, |state| state.read(&request.to_read()).into_answer())
    }

    /// Rejects a write that an older member could not apply.
    fn answer_without_log(&self, write: &EncodedRequest) -> Option<Reply> {
        let state =
            self.state.as_store().filter(|state| !state.is_switched() || mutant!("lease_keep_alive_without_quorum"))?;
        let Ok(Entry::Request(_, request)) = Entry::decode(write.as_bytes().clone()) else { return None };
        if !state.is_switched() {
            return (request != request::Request::Switch).then(|| state.rejection(Rejection::NotSwitched));
        }
        // The known bug: a leader that may have been deposed answers from its own state.
        let request::Request::KeepAlive(ids) = request else { return None };
        let lease = request::Request::Lease { id: *ids.first()?, with_keys: false };
        (self.raft.progress()?.values().all(|follower| !follower.reachable)).then(|| state.read(&lease))
    }

    /// Returns true if too many requests are pending. Requests that have timed out still count while they are pending in Raft.
    pub(super) fn is_overloaded(&self) -> bool {
        self.requests.len().max(self.tickets.len() + self.proposed.len()) >= MAX_REQUESTS
    }

    /// Returns false if the node is overloaded, its disk has stalled, or too many bytes are uncommitted. A stalled disk would make writes
    /// pile up, because a client sends a new write whenever its previous write times out.
    pub(super) fn accepts_writes(&self, now: Time) -> bool {
        !self.is_overloaded() && !self.raft.disk_stands_still(now) && !self.has_too_much_uncommitted()
    }

    pub(super) fn submit_waiting(&mut self, now: Time, out: &mut Effects<Self>) {
        let waiting = self.requests.iter().filter(|(_, request)| matches!(request.stage, Stage::Waiting { .. }));
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.submit(now, id, out);
        }
    }

    /// Passes a waiting request to Raft or forwards it to the leader. Does nothing if no suitable leader is known.
    pub(super) fn submit(&mut self, now: Time, id: RequestId, out: &mut Effects<Self>) {
        let term = self.raft.hard_state().current_term;
        let Some(leader) = self.raft.leader() else { return };
        let may_tag = self.switched().is_some() && !mutant!("follower_answers_before_apply");
        let Some(request) = self.requests.get_mut(&id) else { return };
        if !matches!(request.stage, Stage::Waiting { after } if after.is_none_or(|after| term > after)) {
            return;
        }
        match &request.work {
            Work::Write(write) if leader != self.raft.config().id => {
                (request.stage, request.is_tagged) = (Stage::Forwarded(term), may_tag);
                self.counters.forwarded += 1;
                let tag = Tag { boot_nonce: self.raft.config().boot_nonce, request: id.0 };
                let request = if may_tag { tag.attach_to(write.as_bytes()) } else { write.clone().into_bytes() };
                out.send(leader, Message::Forward { id, term, request });
            }
            Work::Write(write) => {
                request.stage = Stage::InRaft;
                let write = write.clone();
                if !self.has_room_for(&write) {
                    return self.fail_request(id, RequestError::Overloaded, out);
                }
                self.propose(now, Origin::Local(id), write, out);
            }
            Work::Administer(Administration::Transfer(Some(to))) if *to == leader => {
                self.answer(id, Ok(Answer::Done), out);
            }
            Work::Administer(administration) => {
                request.stage = Stage::Forwarded(term);
                let administration = administration.clone();
                if leader == self.raft.config().id {
                    self.administer(now, Origin::Local(id), administration, out);
                } else {
                    out.send(leader, Message::Administer { id, term, what: administration });
                }
            }
            Work::Read(_) | Work::Look(_) | Work::OpenView => {
                request.stage = Stage::InRaft;
                let ticket = self.take_ticket(Origin::Local(id));
                self.step_raft(now, Input::Requested(raft::Command::Read { ticket }), out);
            }
        }
    }

    pub(super) fn administer(
        &mut self,
        now: Time,
        origin: Origin,
        administration: Administration,
        out: &mut Effects<Self>,
    ) {
        let ticket = self.take_ticket(origin);
        let command = match administration {
            Administration::Change(change) => raft::Command::Change { ticket, change },
            Administration::Transfer(to) => raft::Command::Transfer { ticket, to },
        };
        self.step_raft(now, Input::Requested(command), out);
    }

    pub(super) fn propose(&mut self, now: Time, origin: Origin, request: EncodedRequest, out: &mut Effects<Self>) {
        self.counters.proposals += u64::from(!matches!(origin, Origin::Internal));
        let ticket = self.take_ticket(origin);
        let command = request.into_bytes();
        self.step_raft(now, Input::Requested(raft::Command::Propose { ticket, command }), out);
    }
}

/// Completing, retrying and timing out requests.
impl<A: Application> Replicated<A> {
    /// Fails the requests that have timed out, and retries the requests that are waiting for a leader. Also cancels each backup download
    /// whose client has stopped reading.
    pub(super) fn on_deadline(&mut self, now: Time, out: &mut Effects<Self>) {
        let requests = self.requests.iter().map(|(id, request)| (*id, request.deadline));
        for id in self.deadlines.take_due(now, requests, out) {
            self.time_out_request(id, out);
        }
        self.submit_waiting(now, out);
        for (view, _) in self.snapshots.backups.extract_if(.., |_, deadline| *deadline <= now) {
            self.state.close_view(view);
        }
        let requests = self.requests.values().map(|request| request.deadline);
        self.deadlines.rearm(now, requests.chain(self.snapshots.backups.values().copied()), out);
    }

    pub(super) fn time_out_request(&mut self, id: RequestId, out: &mut Effects<Self>) {
        let Some(request) = self.requests.get(&id) else { return };
        let error = match request.stage {
            Stage::Waiting { .. } => RequestError::NoLeader,
            // A read that times out has simply failed. A write that times out has an unknown outcome, because Raft may still append it.
            Stage::InRaft if !request.is_write() => RequestError::TooLate,
            Stage::InRaft | Stage::Proposed | Stage::Forwarded(_) => RequestError::OutcomeUnknown,
        };
        self.fail_request(id, error, out);
    }

    /// Retries or completes the requests that were sent to the previous leader, because their responses may never arrive. A write without a
    /// client session cannot be retried safely. If such a write is in this node's log, it stays pending until the new leader's commits show
    /// its outcome.
    pub(super) fn on_leader_change(&mut self, term: Term, leader: Option<NodeId>, out: &mut Effects<Self>) {
        if leader.is_none() {
            return; // The old leader may still come back and respond.
        }
        let is_other = leader != Some(self.raft.config().id);
        let lost = |request: &Request| match request.stage {
            Stage::Forwarded(then) => then < term && !request.is_tagged,
            Stage::Proposed => is_other && request.has_session(),
            Stage::Waiting { .. } | Stage::InRaft => false,
        };
        let ids: Vec<_> = self.requests.iter().filter(|(_, request)| lost(request)).map(|(id, _)| *id).collect();
        for id in ids {
            match (&self.requests[&id].work, leader) {
                // A leadership transfer succeeded if the requested node is the new leader, or if no particular node was requested.
                (Work::Administer(Administration::Transfer(to)), Some(leader)) => {
                    let taken_over = to.is_none_or(|to| to == leader);
                    let error = RequestError::Refused(Refusal::NotTakenOver);
                    self.answer(id, if taken_over { Ok(Answer::Done) } else { Err(error) }, out);
                }
                _ => self.on_unknown_outcome(id, out),
            }
        }
    }

    /// Returns the tagged writes that were forwarded before `term`, and have not appeared in the log.
    pub(super) fn tagged_before(&self, term: Term) -> Vec<RequestId> {
        let is_older =
            |request: &Request| request.is_tagged && matches!(request.stage, Stage::Forwarded(then) if then < term);
        self.requests.iter().filter(|(_, request)| is_older(request)).map(|(id, _)| *id).collect()
    }

    /// Handles a write whose outcome is unknown. A write with a client session is retried, and any other write fails.
    pub(super) fn on_unknown_outcome(&mut self, id: RequestId, out: &mut Effects<Self>) {
        match self.requests.get_mut(&id) {
            Some(request) if request.has_session() => {
                request.may_be_done = true;
                request.stage = Stage::Waiting { after: None };
                self.schedule_retry(out);
            }
            Some(_) | None => self.answer(id, Err(RequestError::OutcomeUnknown), out),
        }
    }

    /// Schedules an immediate retry of the requests that wait for a leader. Normally a leader change triggers the retry, but the new leader
    /// may already be known.
    pub(super) fn schedule_retry(&mut self, out: &mut Effects<Self>) {
        self.deadlines.ring_soon(out);
    }

    /// Fails the request with `error`, or with `OutcomeUnknown` if an earlier attempt may have succeeded.
    pub(super) fn fail_request(&mut self, id: RequestId, error: RequestError, out: &mut Effects<Self>) {
        let may_be_done = self.requests.get(&id).is_some_and(|request| request.may_be_done);
        self.answer(id, Err(if may_be_done { RequestError::OutcomeUnknown } else { error }), out);
    }

    pub(super) fn answer(&mut self, id: RequestId, answer: Result<Answer, RequestError>, out: &mut Effects<Self>) {
        let Some(request) = self.requests.remove(&id) else { return };
        let is_forgotten = matches!(&answer, Ok(Answer::Written(Outcome::Forgotten | Outcome::NameForgotten)));
        // An earlier attempt of this write may have succeeded. If its result or the client's session was evicted, the outcome is unknown.
        let answer = if is_forgotten && request.may_be_done { Err(RequestError::OutcomeUnknown) } else { answer };
        if answer.as_ref().is_err_and(|error| error.is_independent_of_disk()) {
            out.emit_at_once(Event::Answered { id, answer });
        } else {
            out.emit(Event::Answered { id, answer });
        }
    }
}
