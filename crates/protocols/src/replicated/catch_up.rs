//! Tracks whether a node has applied the data of its cluster since it started, or since it last needed a snapshot.

use super::application::Application;
use super::node::{CatchUp, Replicated};
use crate::raft::{Body, Message, RoleName};

impl<A: Application> Replicated<A> {
    /// Returns true once the node has applied the entries that were committed when it first received a message from a leader.
    pub fn has_caught_up(&self) -> bool {
        self.catch_up == CatchUp::Done
    }

    pub(super) fn note_leader_commit(&mut self, message: &Message) {
        let (term, commit) = (self.raft.hard_state().current_term, self.raft.commit_index());
        match &message.body {
            _ if message.term < term => {}
            Body::Append(append) if self.catch_up == CatchUp::Unknown => {
                self.catch_up = CatchUp::To(append.commit.max(commit));
            }
            Body::InstallSnapshot(part) if part.last.index > commit => self.catch_up = CatchUp::To(part.last.index),
            _ => {}
        }
    }

    pub(super) fn check_catch_up(&mut self) {
        let applied = self.raft.last_applied();
        let is_done = match self.catch_up {
            CatchUp::Done => return,
            _ if self.state.is_busy() => false,
            _ if self.raft.role() == RoleName::Leader => {
                self.raft.log().position(applied).is_some_and(|last| last.term == self.raft.hard_state().current_term)
            }
            CatchUp::To(index) => applied >= index,
            CatchUp::Unknown => false,
        };
        if is_done {
            self.catch_up = CatchUp::Done;
        }
    }
}
