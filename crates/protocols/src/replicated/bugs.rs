//! Code that only [known bugs](netbelt_wire::mutants) run.

use super::application::Application;
use super::message::{Message, RequestId};
use super::node::Replicated;
use crate::protocol::Effects;

impl<A: Application> Replicated<A> {
    /// `lease_tick_forwarded`: a deposed leader passes a write of its application on to its successor.
    pub(super) fn forward_own_write(&self, write: A::Write, out: &mut Effects<Self>) {
        let Some(leader) = self.raft.leader() else { return };
        let term = self.raft.hard_state().current_term;
        out.send(leader, Message::Forward { id: RequestId(u64::MAX), term, request: write.into() });
    }
}
