//! What a node is in one of the two networks, that of IPv4 or that of IPv6 (BEP 32): its id, whom it knows, what it keeps.

use rand_chacha::ChaCha8Rng;

use super::config::Limits;
use super::handover::Handovers;
use super::id::{Distance, Id};
use super::items::Items;
use super::peers::Peers;
use super::table::Table;
use super::token::Tokens;
use super::votes::Votes;
use crate::protocol::Time;

/// Eight nodes in a quarter of the usual space are not there by chance: once in a thousand lookups they are.
const CROWDED: u64 = 4;
/// In a sixteenth of that space there is an honest node half of the time.
const BESIDE: u64 = 16;

#[derive(Debug)]
pub(super) struct Network {
    pub(super) id: Id,
    pub(super) table: Table,
    pub(super) tokens: Tokens,
    pub(super) items: Items,
    pub(super) handovers: Handovers,
    pub(super) peers: Peers,
    pub(super) votes: Votes,
    /// Whether the application has been told that others are known.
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
            votes: Votes::default(),
            has_joined: false,
        }
    }

    pub(super) fn rename(&mut self, id: Id) {
        self.id = id;
        self.table.rename(id);
        self.peers.rename(id);
    }

    /// A lookup has found its eight nodes within this distance. If somebody crowds the place, how close to it hardly anybody is by
    /// chance: who stores and looks beyond that, too, reaches honest nodes.
    pub(super) fn crowd(&self, radius: Distance) -> Option<u64> {
        let usual = self.table.usual_radius().filter(|usual| radius.high() < usual / CROWDED)?;
        Some(usual / BESIDE)
    }
}
