//! The state of a node in either the IPv4 or the IPv6 network (BEP 32): its id, routing table and stored data.

use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;

use super::config::Limits;
use super::handover::Handovers;
use super::id::{Distance, Id};
use super::items::Items;
use super::peers::Peers;
use super::probes::Probes;
use super::table::Table;
use super::token::Tokens;
use super::votes::Votes;

/// A lookup suspects a Sybil attack if the eighth-closest node is this many times closer to the target than usual. False alarms occur once
/// in 1,000 lookups.
const CROWDING_THRESHOLD: u64 = 4;
/// During a suspected Sybil attack, a lookup distrusts all nodes within a radius around the target. To get the radius, divide the usual
/// distance of the eighth-closest node by this value. Only half of all targets have an honest node within that radius.
const CROWD_RADIUS_DIVISOR: u64 = 16;

#[derive(Clone, Debug)]
pub(super) struct Network {
    pub(super) id: Id,
    pub(super) table: Table,
    pub(super) tokens: Tokens,
    pub(super) items: Items,
    pub(super) handovers: Handovers,
    pub(super) peers: Peers,
    pub(super) probes: Probes,
    pub(super) votes: Votes,
    /// True if the application has been notified that the routing table has nodes.
    pub(super) has_joined: bool,
}

impl Network {
    pub(super) fn new(now: Time, id: Id, limits: Limits, rng: &mut ChaCha8Rng) -> Self {
        Self {
            id,
            table: Table::new(id),
            tokens: Tokens::new(now, rng),
            items: Items::new(limits),
            handovers: Handovers::default(),
            peers: Peers::new(id, limits),
            probes: Probes::new(now, id.0[Id::LEN - 1].into()),
            votes: Votes::default(),
            has_joined: false,
        }
    }

    pub(super) fn set_id(&mut self, id: Id) {
        self.id = id;
        self.table.set_id(id);
        self.peers.set_id(id);
    }

    /// Detects a Sybil attack, in which an attacker places many nodes near a target. `radius` is the distance from the target to the
    /// eighth-closest node that a lookup found.
    ///
    /// Returns the distance from the target within which nodes are distrusted, or `None` if no attack is suspected.
    pub(super) fn crowd_radius(&self, radius: Distance) -> Option<u64> {
        let usual = self.table.usual_radius().filter(|usual| radius.high() < usual / CROWDING_THRESHOLD)?;
        Some(usual / CROWD_RADIUS_DIVISOR)
    }
}
