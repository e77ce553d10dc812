//! Detects links that work in one direction only, for elections in which a node can take the lead on its own.
//!
//! A node behind a firewall can still send. If its peers counted its messages, they would follow a leader that receives nothing. Therefore:
//!
//! 1. To a peer that has been silent for a timeout, a node sends only a [`Ping`] in place of each heartbeat.
//! 2. A ping carries no term and does not count as contact. It only makes the receiver resume its normal messages.
//! 3. A peer that sends only pings is up, but the link is one-way. A node does not lead if such peers outnumber its own side, and does not
//!    start an election while one of them leads a majority.
//!
//! A ping is encoded as a message of term 0 that is invalid otherwise, so nodes of older releases drop it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::protocol::{Protocol, Time};

/// States that the sender is up, and has no two-way link with the receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ping {
    /// The sender is the leader, and has two-way links with a majority.
    pub leads_majority: bool,
    /// The ping did not come over the sender's link, which is down. The receiver's driver has fetched it with a request of its own.
    pub is_fetched: bool,
}

impl Ping {
    pub(crate) const fn code(self) -> u64 {
        self.leads_majority as u64 | (self.is_fetched as u64) << 1
    }

    pub(crate) const fn from_code(code: u64) -> Option<Self> {
        if code < 4 { Some(Self { leads_majority: code & 1 != 0, is_fetched: code & 2 != 0 }) } else { None }
    }
}

/// A machine that uses pings.
pub trait Pinging: Protocol {
    fn message_of(ping: Ping) -> Self::Message;

    fn ping_in(message: &Self::Message) -> Option<Ping>;

    /// Returns the ping that this node sends.
    fn own_ping(&self) -> Ping;

    /// Returns the peers that have missed a heartbeat. A node that receives nothing learns only from fetched pings that they are up.
    fn overdue_peers(&self, now: Time) -> Vec<Self::Peer>;
}

/// Returns true if a peer whose last message arrived at `last_contact` has missed a heartbeat.
pub(crate) fn is_overdue(now: Time, last_contact: Time, heartbeat: Duration) -> bool {
    now.since(last_contact) > heartbeat + heartbeat / 2
}

/// The peers with which a node has no two-way link.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct OneWay<P> {
    /// Peers from which neither a message nor a ping has arrived for a timeout.
    silent: BTreeSet<P>,
    /// The latest ping of each peer that has sent nothing else since.
    pings: BTreeMap<P, (Time, Ping)>,
}

impl<P: Copy + Ord> OneWay<P> {
    pub(crate) const fn new() -> Self {
        Self { silent: BTreeSet::new(), pings: BTreeMap::new() }
    }

    pub(crate) fn on_message(&mut self, from: P) {
        self.silent.remove(&from);
        self.pings.remove(&from);
    }

    /// Returns true if the caller must respond with a heartbeat. Further pings of the peer get the regular heartbeats.
    pub(crate) fn on_ping(&mut self, now: Time, from: P, ping: Ping) -> bool {
        let is_first = self.pings.insert(from, (now, ping)).is_none();
        !ping.is_fetched && (self.silent.remove(&from) || is_first)
    }

    /// Forgets old pings, and finds the silent peers. `contacts` has the arrival time of each peer's last message.
    pub(crate) fn review(&mut self, now: Time, timeout: Duration, contacts: impl Iterator<Item = (P, Time)>) {
        self.pings.retain(|_, (at, _)| now.since(*at) < timeout);
        let has_pinged = |peer: &P| self.pings.get(peer).is_some_and(|(_, ping)| !ping.is_fetched);
        let silent = contacts.filter(|(peer, at)| now.since(*at) >= timeout && !has_pinged(peer));
        self.silent = silent.map(|(peer, _)| peer).collect();
    }

    pub(crate) fn is_silent(&self, peer: P) -> bool {
        self.silent.contains(&peer)
    }

    /// Returns the number of nodes on this node's side: itself, and those of the `alive` peers that have a two-way link.
    pub(crate) fn own_side(&self, alive: impl Iterator<Item = P>) -> usize {
        1 + alive.filter(|peer| !self.pings.contains_key(peer)).count()
    }

    /// Returns true if the peers behind one-way links outnumber this node's side. In a tie, the side that cannot be reached loses, because
    /// clients probably cannot reach it either.
    pub(crate) fn is_cut_off(&self, own_side: usize) -> bool {
        let is_unreachable = self.pings.values().any(|(_, ping)| ping.is_fetched);
        self.pings.len() + usize::from(is_unreachable) > own_side
    }

    pub(crate) fn forbids_election(&self, own_side: usize) -> bool {
        self.is_cut_off(own_side) || self.pings.values().any(|(_, ping)| ping.leads_majority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);
    const SENT: Ping = Ping { leads_majority: false, is_fetched: false };
    const FETCHED: Ping = Ping { is_fetched: true, ..SENT };

    fn pinged_by(pings: &[Ping]) -> OneWay<usize> {
        let mut links = OneWay::new();
        for (peer, ping) in pings.iter().enumerate() {
            links.on_ping(Time::ZERO, peer, *ping);
        }
        links
    }

    #[test]
    fn smaller_side_is_cut_off_and_unreachable_side_loses_tie() {
        assert!(pinged_by(&[SENT, SENT]).is_cut_off(1));
        assert!(!pinged_by(&[SENT]).is_cut_off(1));
        assert!(pinged_by(&[FETCHED]).is_cut_off(1));
        assert!(!pinged_by(&[FETCHED]).is_cut_off(2));
    }

    #[test]
    fn ping_of_majority_leader_forbids_election_for_one_timeout() {
        let mut links = pinged_by(&[Ping { leads_majority: true, ..SENT }]);
        assert!(links.forbids_election(2) && !links.is_cut_off(2));
        links.review(Time::ZERO + TIMEOUT, TIMEOUT, std::iter::empty());
        assert!(!links.forbids_election(2));
    }

    #[test]
    fn fetched_ping_does_not_end_silence() {
        let (mut links, now) = (OneWay::new(), Time::ZERO + TIMEOUT);
        links.review(now, TIMEOUT, [(1, Time::ZERO)].into_iter());
        assert!(!links.on_ping(now, 1, FETCHED) && links.is_silent(1));
        assert!(links.on_ping(now, 1, SENT) && !links.is_silent(1));
    }
}
