//! The room in the state that a leader has set aside for its proposals of this term.

use crate::raft::{Index, Ticket};
use crate::serial_map::SerialMap;

#[derive(Debug, Default)]
pub(super) struct InFlight {
    queued: SerialMap<Ticket, u64>,
    appended: SerialMap<Index, u64>,
    total: u64,
    /// That of the latest entry, which still counts while it is applied in slices.
    latest: u64,
}

impl InFlight {
    pub(super) const fn total(&self, is_applying: bool) -> u64 {
        self.total + if is_applying { self.latest } else { 0 }
    }

    pub(super) fn on_admitted(&mut self, ticket: Ticket, room: u64) {
        self.queued.insert(ticket, room);
        self.total += room;
    }

    pub(super) fn on_proposed(&mut self, ticket: Ticket, index: Index) {
        if let Some(room) = self.queued.remove(&ticket) {
            self.appended.insert(index, room);
        }
    }

    pub(super) fn on_dropped(&mut self, ticket: Ticket) {
        self.total -= self.queued.remove(&ticket).unwrap_or(0);
    }

    pub(super) fn on_applied(&mut self, index: Index) {
        self.latest = self.appended.remove(&index).unwrap_or(0);
        self.total -= self.latest;
    }
}
