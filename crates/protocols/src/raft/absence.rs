//! Finds the members that are away, so that the log can be kept for their return. This affects only memory and timing, not safety.
//!
//! A leader knows from their responses what its followers need. The other nodes keep entries too, because they may lead when the member
//! returns. They learn of its absence from their own link to it, so the leader sends nothing for this.

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::progress::Progress;
use super::state::{Presence, Raft};
use super::types::Index;
use crate::protocol::Effects;

impl Raft {
    /// Notes that `peer` runs. Round trips recur in each heartbeat interval, so an idle node also frees its log here.
    pub(super) fn on_round_trip(&mut self, now: Time, peer: NodeId, out: &mut Effects<Self>) {
        let timeout = *self.config.election_timeout.end();
        let missed = Presence::Missed(self.last_applied);
        let presence = |member: NodeId| match self.presence.get(&member) {
            _ if member == peer => Presence::Seen(now),
            Some(Presence::Seen(at)) if now.since(*at) > timeout => missed,
            Some(known) => *known,
            None => missed,
        };
        self.presence = self.peers().into_iter().map(|member| (member, presence(member))).collect();
        self.trim(out);
    }

    pub(super) fn note_absence(&mut self, peer: NodeId) {
        if let Some(presence @ Presence::Seen(_)) = self.presence.get_mut(&peer) {
            *presence = Presence::Missed(self.last_applied);
        }
    }

    /// Returns the last index that all absent members are known to have. Ignores the members that need a snapshot anyway, and returns
    /// `None` if no other member is absent.
    pub(super) fn stored_by_absent(&self) -> Option<Index> {
        let base = self.log.base().index;
        if let Some(followers) = self.progress() {
            let can_return = |known: &&Progress| !known.reachable && known.next_index > base;
            return followers.values().filter(can_return).map(|known| known.match_index).min();
        }
        let can_return = |presence: &Presence| matches!(presence, Presence::Missed(index) if *index >= base);
        self.presence.values().any(can_return).then_some(Index(0))
    }
}
