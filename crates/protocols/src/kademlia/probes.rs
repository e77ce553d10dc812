//! Selects the addresses that a node pings to reunite a private network.
//!
//! Kademlia alone never contacts an evicted node again, so the sides of a long partition would stay apart. A first node that restarts
//! without its state knows no address at all. Each node therefore probes its bootstrap addresses and the nodes that it has lost.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::endpoint::Endpoint;
use crate::protocol::Time;

pub(super) const PROBE_INTERVAL: RangeInclusive<Duration> = Duration::from_secs(15)..=Duration::from_secs(25);
/// Each of up to `MAX_LOST` addresses of a list is probed within this many rounds.
const ROUNDS: usize = 3;
/// Maximum number of addresses that a round takes from one list.
const PER_ROUND: usize = 8;
const MAX_LOST: usize = ROUNDS * PER_ROUND;

#[derive(Clone, Debug)]
pub(super) struct Probes {
    /// The addresses that have stopped responding, oldest first. They do not expire, because a partition can have any length.
    lost: Vec<Endpoint>,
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

    pub(super) fn lost(&self) -> &[Endpoint] {
        &self.lost
    }

    pub(super) fn add_lost(&mut self, at: Endpoint) {
        if !self.lost.contains(&at) {
            self.lost.push(at);
            self.lost.drain(..self.lost.len().saturating_sub(MAX_LOST));
        }
    }

    /// Returns true if the address was lost.
    pub(super) fn remove_lost(&mut self, at: Endpoint) -> bool {
        self.lost.extract_if(.., |lost| *lost == at).count() > 0
    }

    /// Returns the lost addresses at the first return in a round, because they may be reachable too.
    pub(super) fn on_return(&mut self) -> Option<Vec<Endpoint>> {
        (!std::mem::replace(&mut self.is_reuniting, true)).then(|| self.lost.clone())
    }

    /// Returns `None` if the last round is too recent.
    pub(super) fn next_round(&mut self, now: Time, bootstrap_addrs: &[Endpoint]) -> Option<Round> {
        if now.since(self.last_round) < *PROBE_INTERVAL.start() {
            return None;
        }
        (self.round, self.last_round) = (self.round + 1, now);
        let addrs = [bootstrap_addrs, &self.lost].into_iter().flat_map(|list| {
            let rounds = list.len().clamp(1, ROUNDS).max(list.len().div_ceil(PER_ROUND));
            list.iter().copied().skip(self.round % rounds).step_by(rounds)
        });
        Some(Round { addrs: addrs.collect(), follows_return: std::mem::take(&mut self.is_reuniting) })
    }
}
