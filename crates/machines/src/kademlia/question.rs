//! Questions under way: to whom, what for, and until when an answer is taken.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ask::RequestId;
use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::lookup::Next;
use super::storing::Step;
use crate::protocol::Time;

/// A late answer is taken for so long.
pub(super) const GRACE: Duration = Duration::from_secs(10);

/// The name of a query, which its answer repeats.
pub(super) type Transaction = [u8; 4];

/// Which search a question belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SearchId {
    /// The application's.
    Asked(RequestId),
    /// For the nodes around this one: with a number, since answers to an earlier one may still come.
    Join(Family, u64),
}

/// What a question is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// One step of a search. With `wants_both`, the query asks for the nodes of both networks.
    Search { search: SearchId, next: Next, wants_both: bool },
    /// One step of a request to store something at one of its places. `again` is true for the second attempt.
    Store { store: RequestId, place: usize, step: Step, again: bool },
    /// The `get` or the `put` of a handover.
    Offer { target: Id, is_put: bool, again: bool },
    /// Whether a node is there.
    Check,
    /// Who is around this id.
    Fill(Id),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Question {
    pub(super) to: Endpoint,
    /// As others call it; None: known by its address alone.
    pub(super) id: Option<Id>,
    pub(super) purpose: Purpose,
    /// When it was sent.
    pub(super) at: Time,
    pub(super) state: State,
    /// False if the query is exempt from `Pace`.
    pub(super) is_charged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The query waits for its turn in `Pace`.
    Waits,
    Sent,
    /// Nobody waits for the answer any more, but it is taken.
    Late,
}

/// Frees the root node that an empty map keeps. These few bytes count when 10,000 nodes are simulated.
pub(super) fn free_if_empty<K, V>(map: &mut BTreeMap<K, V>) {
    if map.is_empty() {
        *map = BTreeMap::new();
    }
}

/// Addresses at which several questions in a row were not answered, and when the last of them was.
#[derive(Debug, Default)]
pub(super) struct Absent(BTreeMap<Endpoint, (Time, u8)>);

impl Absent {
    /// How long nobody asks there again because somebody else names it.
    const SPELL: Duration = Duration::from_secs(60);
    /// One lost datagram says little.
    const ENOUGH: u8 = 2;
    const MOST: usize = 1024;

    pub(super) fn on_silence(&mut self, now: Time, at: Endpoint) {
        if self.0.len() < Self::MOST || self.0.contains_key(&at) {
            let (last, count) = self.0.entry(at).or_insert((now, 0));
            *count = if now.since(*last) < Self::SPELL { count.saturating_add(1) } else { 1 };
            *last = now;
        }
    }

    /// Removes the addresses whose last timeout is old.
    pub(super) fn prune(&mut self, now: Time) {
        self.0.retain(|_, (last, _)| now.since(*last) < Self::SPELL);
        free_if_empty(&mut self.0);
    }

    pub(super) fn on_answer(&mut self, at: Endpoint) {
        self.0.remove(&at);
    }

    pub(super) fn has(&self, now: Time, at: Endpoint) -> bool {
        self.0.get(&at).is_some_and(|(last, count)| *count >= Self::ENOUGH && now.since(*last) < Self::SPELL)
    }
}
