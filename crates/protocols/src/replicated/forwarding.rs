//! Forwarding of requests from followers to the leader. This module handles both the forwarded requests and the responses to them.

use bytes::Bytes;

use super::application::Application;
use super::message::{Administration, Answer, Forwarding, Message, RequestError, RequestId};
use super::node::{Origin, Replicated, Stage, Work};
use crate::kv::command::{EncodedRequest, SessionRequest};
use crate::kv::entry::Entry;
use crate::mutant;
use crate::node_id::NodeId;
use crate::protocol::{Effects, Time};
use crate::raft::{RoleName, Term};

impl<A: Application> Replicated<A> {
    /// Handles a write that a follower forwarded. If the write may be a duplicate, it is ignored. It is not rejected, because the follower
    /// would conclude that the write had no effect, although the first copy may have been applied.
    pub(super) fn on_forward(
        &mut self,
        now: Time,
        node: NodeId,
        id: RequestId,
        term: Term,
        request: Bytes,
        out: &mut Effects<Self>,
    ) {
        if SessionRequest::is_to_keep_forgotten(&request) {
            return self.on_ready(now, node, term, out);
        }
        // A tick counts only on the clock of the leader in whose log it follows the previous one.
        if self.forwards.may_have_seen(term, node, id)
            || Entry::is_from_leader(&request) && !mutant!("lease_tick_forwarded")
        {
            return;
        }
        // A correct node forwards only valid requests. An invalid request must not reach the log.
        let Ok(request) = A::decode(request.clone()).map(|_| EncodedRequest::unchecked(request)) else { return };
        let leads = self.raft.role() == RoleName::Leader && self.raft.hard_state().current_term == term;
        let result = if !leads {
            Forwarding::NotLeader
        } else {
            // Record the request id even if the leader is overloaded. Otherwise it could reject the request, but apply a duplicate later.
            self.forwards.insert(term, node, id);
            if self.accepts_writes(now) && self.has_room_for(&request) {
                return self.propose(now, Origin::Peer { node, id, term }, request, out);
            }
            Forwarding::Overloaded
        };
        out.send(node, Message::Forwarded { id, term, result });
    }

    /// Handles a forwarded request to change the membership or to transfer the leadership. Ignores the request if it may be a duplicate.
    pub(super) fn on_administer(
        &mut self,
        now: Time,
        node: NodeId,
        id: RequestId,
        term: Term,
        what: Administration,
        out: &mut Effects<Self>,
    ) {
        let leads = self.raft.role() == RoleName::Leader && self.raft.hard_state().current_term == term;
        if self.forwards.may_have_seen(term, node, id) {
            return;
        }
        if leads {
            self.forwards.insert(term, node, id);
            return self.administer(now, Origin::Peer { node, id, term }, what, out);
        }
        out.send(node, Message::Forwarded { id, term, result: Forwarding::NotLeader });
    }

    /// Handles the leader's response to a forwarded request. Ignores a stale response from another term.
    pub(super) fn on_forwarded(
        &mut self,
        now: Time,
        id: RequestId,
        term: Term,
        result: Forwarding,
        out: &mut Effects<Self>,
    ) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        if request.stage != Stage::Forwarded(term) {
            return;
        }
        // Only a faulty leader sends a result of the wrong type. Ignore such a result, so that the request stays pending.
        let fits_request = match (&request.work, &result) {
            (_, Forwarding::NotLeader | Forwarding::Overloaded | Forwarding::Refused(_)) => true,
            (Work::Write(write), Forwarding::Applied(outcome)) => write.can_have(outcome),
            (Work::Administer(_), Forwarding::Done) => true,
            (_, Forwarding::Applied(_) | Forwarding::Done) => false,
        };
        if !fits_request {
            return;
        }
        match result {
            Forwarding::Applied(outcome) => self.answer(id, Ok(Answer::Written(outcome)), out),
            Forwarding::Overloaded => self.fail_request(id, RequestError::Overloaded, out),
            Forwarding::Done => self.answer(id, Ok(Answer::Done), out),
            Forwarding::Refused(why) => self.answer(id, Err(RequestError::Refused(why)), out),
            Forwarding::NotLeader => {
                request.stage = Stage::Waiting { after: Some(term) };
                self.submit(now, id, out);
            }
        }
    }
}
