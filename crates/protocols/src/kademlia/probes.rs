//! Selects the addresses that a node pings to reunite a private network.
//!
//! Kademlia alone never contacts an evicted node again, so the sides of a long partition would stay apart. A first node that restarts
//! without its state knows no address at all. Each node therefore probes its bootstrap addresses and the nodes that it has lost.
//!
//! An address can pass to a node of another network. So only a bootstrap address may return with another id.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::endpoint::Endpoint;
use super::id::Id;

pub(super) const PROBE_INTERVAL: RangeInclusive<Duration> = Duration::from_secs(15)..=Duration::from_secs(25);
/// Each of up to `MAX_LOST` addresses of a list is probed within this many rounds.
const ROUNDS: usize = 3;
/// Maximum number of addresses that a round takes from one list.
const PER_ROUND: usize = 8;
const MAX_LOST: usize = ROUNDS * PER_ROUND;
/// Minimum interval between two probes of a saved contact.
const SAVED_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(super) struct Probes {
    /// The addresses that have stopped responding, oldest first. They do not expire, because a partition can have any length.
    /// A bootstrap address may lack an id.
    lost: Vec<(Endpoint, Option<Id>)>,
    round: usize,
    last_round: Time,
    /// True if a node has returned since the last round.
    is_reuniting: bool,
}

pub(super) struct Round {
    pub(super) addrs: BTreeSet<Endpoint>,
    pub(super) follows_return: bool,
}

impl Probes {
    /// Nodes with the same list need different values of `first_round`, so that they probe different addresses.
    pub(super) const fn new(now: Time, first_round: usize) -> Self {
        Self { lost: Vec::new(), round: first_round, last_round: now, is_reuniting: false }
    }

    pub(super) fn lost(&self) -> Vec<Endpoint> {
        self.lost.iter().map(|(at, _)| *at).collect()
    }

    pub(super) fn lost_id(&self, at: Endpoint) -> Option<Id> {
        self.lost.iter().find(|(lost, _)| *lost == at)?.1
    }

    pub(super) fn add_lost(&mut self, at: Endpoint, id: Option<Id>) {
        if self.lost.iter().all(|(lost, _)| *lost != at) {
            self.lost.push((at, id));
            self.lost.drain(..self.lost.len().saturating_sub(MAX_LOST));
        }
    }

    /// Returns true if the address was lost.
    pub(super) fn remove_lost(&mut self, at: Endpoint) -> bool {
        self.lost.extract_if(.., |(lost, _)| *lost == at).count() > 0
    }

    /// Returns the lost addresses at the first return in a round, because they may be reachable too.
    pub(super) fn on_return(&mut self) -> Option<Vec<Endpoint>> {
        (!std::mem::replace(&mut self.is_reuniting, true)).then(|| self.lost())
    }

    /// Returns `None` if the last round is too recent.
    pub(super) fn next_round(&mut self, now: Time, bootstrap_addrs: &[Endpoint]) -> Option<Round> {
        if now.since(self.last_round) < *PROBE_INTERVAL.start() {
            return None;
        }
        self.round += 1;
        self.last_round = now;
        let lost = self.lost();
        let addrs = [bootstrap_addrs, &lost].into_iter().flat_map(|list| {
            let rounds = list.len().clamp(1, ROUNDS).max(list.len().div_ceil(PER_ROUND));
            list.iter().copied().skip(self.round % rounds).step_by(rounds)
        });
        Some(Round { addrs: addrs.collect(), follows_return: std::mem::take(&mut self.is_reuniting) })
    }
}

/// The contacts of an earlier process. They are probed while the routing table is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Saved {
    /// The files of releases up to 0.4.0 have no ids.
    pub(super) ids: BTreeMap<Endpoint, Option<Id>>,
    /// The earliest time of the next probes, since the start of the node.
    pub(super) due: Duration,
    /// True if a saved contact was the first node in a routing table.
    pub(super) was_needed: bool,
}

impl Saved {
    pub(super) fn take_due(&mut self, now: Time) -> BTreeMap<Endpoint, Option<Id>> {
        if now.since_epoch() < self.due {
            return BTreeMap::new();
        }
        self.due = now.since_epoch() + SAVED_INTERVAL;
        self.ids.clone()
    }
}
