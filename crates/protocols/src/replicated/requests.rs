//! Handles the requests of this node's clients: accepts them, passes them to Raft or to the leader, and responds by their deadline.

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::application::{Application, Tag};
use super::message::{Administration, Answer, Ask, Command, Event, Message, RequestError, RequestId};
use super::node::{Origin, Replicated, Request, Stage, Work};
use crate::protocol::{Effects, Input};
use crate::raft::{self, Refusal, Term};

/// Accepting and submitting requests.
impl<A: Application> Replicated<A> {
    pub(super) fn on_request(&mut self, now: Time, command: Command<A>, out: &mut Effects<Self>) {
        let Command { id, ask, timeout } = command;
        let is_write = matches!(ask, Ask::Write(_) | Ask::Administer(_));
        let must_reject = if is_write { !self.accepts_writes(now) } else { self.is_overloaded() };
        if must_reject && !matches!(ask, Ask::CloseView(_)) {
            return out.emit_at_once(Event::Answered { id, answer: Err(RequestError::Overloaded) });
        }
        if matches!(ask, Ask::ReadStale(_) | Ask::OpenStaleView | Ask::Snapshot) && self.state.is_busy() {
            return self.backlog.commands.push(Command { id, ask, timeout });
        }
        let work = match ask {
            Ask::Write(write) => match self.state.screen(&write, &self.raft) {
                Some(reply) => return out.emit(Event::Answered { id, answer: Ok(Answer::Reply(reply)) }),
                None => Work::Write(write),
            },
            Ask::Administer(what) => Work::Administer(what),
            Ask::Read(read) => {
                self.counters.reads += 1;
                Work::Read(read)
            }
            Ask::Version => {
                self.counters.reads += 1;
                Work::Version
            }
            Ask::Probe => Work::Probe,
            Ask::OpenView => {
                self.counters.reads += 1;
                Work::OpenView
            }
            Ask::ReadStale(read) => {
                self.counters.reads += 1;
                return out.emit(Event::Answered { id, answer: Ok(Answer::Reply(self.state.read(&read))) });
            }
            Ask::OpenStaleView => {
                self.counters.reads += 1;
                let answer = self.open_backup(now, true, out);
                return out.emit(Event::Answered { id, answer });
            }
            Ask::Snapshot => return self.on_snapshot_request(now, id, out),
            Ask::NextChunk(view) => return self.next_chunk(now, id, view, out),
            Ask::CloseView(view) => return self.close_backup(id, view, out),
        };
        let deadline = now + timeout;
        let stage = Stage::Waiting { after: None };
        let request = Request { work, deadline, stage, may_be_done: false, is_tagged: false, resend_to: None };
        self.requests.insert(id, request);
        self.deadlines.set(now, deadline, out);
        self.submit(now, id, out);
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
        let Some(request) = self.requests.get_mut(&id) else { return };
        if !matches!(request.stage, Stage::Waiting { after } if after.is_none_or(|after| term > after)) {
            return;
        }
        request.resend_to = Some(leader);
        match &request.work {
            Work::Write(write) if leader != self.raft.config().id => {
                let tag = Tag { boot_nonce: self.raft.config().boot_nonce, request: id.0 };
                let tagged =
                    if mutant!("follower_answers_before_apply") { None } else { self.state.with_tag(write, tag) };
                request.stage = Stage::Forwarded(term);
                request.is_tagged = tagged.is_some();
                self.counters.forwarded += 1;
                let request = tagged.unwrap_or_else(|| write.clone().into());
                out.send(leader, Message::Forward { id, term, request });
            }
            Work::Write(write) => {
                request.stage = Stage::InRaft;
                let write = write.clone();
                if !self.admit(&write) {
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
            Work::Read(_) | Work::Version | Work::Probe | Work::OpenView => {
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

    pub(super) fn propose(&mut self, now: Time, origin: Origin, write: A::Write, out: &mut Effects<Self>) {
        self.counters.proposals += u64::from(!matches!(origin, Origin::Internal));
        let ticket = self.take_ticket(origin);
        let command = write.into();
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
        let lost = |request: &Request<A>| match request.stage {
            Stage::Forwarded(then) => then < term && !request.is_tagged,
            Stage::Proposed => is_other && request.has_session(),
            Stage::Waiting { .. } | Stage::InRaft => false,
        };
        let ids: Vec<_> = self.requests.iter().filter(|(_, request)| lost(request)).map(|(id, _)| *id).collect();
        for id in ids {
            match (self.requests.get(&id).map(|request| &request.work), leader) {
                // A leadership transfer succeeded if the requested node is the new leader, or if no particular node was requested.
                (Some(Work::Administer(Administration::Transfer(to))), Some(leader)) => {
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
            |request: &Request<A>| request.is_tagged && matches!(request.stage, Stage::Forwarded(then) if then < term);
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

    pub(super) fn answer(
        &mut self,
        id: RequestId,
        answer: Result<Answer<A::Reply>, RequestError>,
        out: &mut Effects<Self>,
    ) {
        let Some(request) = self.requests.remove(&id) else { return };
        let is_forgotten = matches!(&answer, Ok(Answer::Reply(reply)) if A::is_forgotten(reply));
        // An earlier attempt of this write may have succeeded. If its result or the client's session was evicted, the outcome is unknown.
        let answer = if is_forgotten && request.may_be_done { Err(RequestError::OutcomeUnknown) } else { answer };
        if answer.as_ref().is_err_and(|error| error.is_independent_of_disk()) {
            out.emit_at_once(Event::Answered { id, answer });
        } else {
            out.emit(Event::Answered { id, answer });
        }
    }
}
