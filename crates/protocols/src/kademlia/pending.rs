//! The state of pending queries, and a cache of addresses that do not respond.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::api::RequestId;
use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::lookup::LookupQuery;
use super::storing::Step;

/// How long after sending a query the node still accepts a late response.
pub(super) const LATE_RESPONSE_LIMIT: Duration = Duration::from_secs(10);

/// The transaction id of a query, which the response repeats.
pub(super) type Transaction = [u8; 4];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SearchId {
    /// A search that the application requested.
    Application(RequestId),
    /// A search for this node's own id, to join the network. The number identifies the attempt, so that stale responses can be recognised.
    Join(Family, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// One step of a search. If `wants_both` is true, the query requests both IPv4 and IPv6 nodes.
    Search { search: SearchId, next: LookupQuery, wants_both: bool },
    /// A query of a store request. `place` is the index of the queried node in the request. `attempt` starts at 1.
    Store { store: RequestId, place: usize, step: Step, attempt: u8 },
    /// A query that copies a stored item to another node. A `get` checks whether that node lacks the item, and a `put` sends it.
    Offer { target: Id, is_put: bool, is_retry: bool },
    /// Checks whether a node is alive.
    Ping,
    /// Checks whether a former contact is still at its address. The ping is read-only (BEP 43), so that a node of another network at that
    /// address does not add this node to its table.
    Probe,
    /// Refreshes a bucket by requesting the nodes near this id.
    Refresh(Id),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PendingQuery {
    pub(super) to: Endpoint,
    /// The expected id of the queried node, or `None` if only its address is known.
    pub(super) id: Option<Id>,
    pub(super) purpose: Purpose,
    pub(super) sent_at: Time,
    pub(super) state: State,
    /// False if the query is exempt from the rate limit (`QueryRate`).
    pub(super) is_charged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The rate limit (`QueryRate`) delays the query.
    Queued,
    Sent,
    /// The query has timed out, but a late response is still accepted.
    TimedOut,
}

/// Frees the memory that an empty `BTreeMap` keeps for its root. These few bytes matter when 10,000 nodes are simulated.
pub(super) fn free_if_empty<K, V>(map: &mut BTreeMap<K, V>) {
    if map.is_empty() {
        *map = BTreeMap::new();
    }
}

/// Addresses whose queries timed out, each with the time of the last timeout and the number of consecutive timeouts.
#[derive(Clone, Debug, Default)]
pub(super) struct Unresponsive(BTreeMap<Endpoint, (Time, u8)>);

impl Unresponsive {
    /// How long searches skip an unresponsive address. The address is skipped even if it appears in the responses of other nodes.
    const SKIP_DURATION: Duration = Duration::from_secs(60);
    /// Searches skip an address after this many consecutive timeouts. A single timeout may just be a lost datagram.
    const MIN_TIMEOUTS: u8 = 2;
    const CAPACITY: usize = 1024;

    pub(super) fn on_timeout(&mut self, now: Time, at: Endpoint) {
        if self.0.len() < Self::CAPACITY || self.0.contains_key(&at) {
            let (last, count) = self.0.entry(at).or_insert((now, 0));
            *count = if now.since(*last) < Self::SKIP_DURATION { count.saturating_add(1) } else { 1 };
            *last = now;
        }
    }

    /// Removes the addresses whose last timeout is old.
    pub(super) fn prune(&mut self, now: Time) {
        self.0.retain(|_, (last, _)| now.since(*last) < Self::SKIP_DURATION);
        free_if_empty(&mut self.0);
    }

    pub(super) fn on_response(&mut self, at: Endpoint) {
        self.0.remove(&at);
    }

    pub(super) fn contains(&self, now: Time, at: Endpoint) -> bool {
        self.0
            .get(&at)
            .is_some_and(|(last, count)| *count >= Self::MIN_TIMEOUTS && now.since(*last) < Self::SKIP_DURATION)
    }
}
