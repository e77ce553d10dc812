//! Detects links that work in one direction only, for elections in which a node can take the lead on its own.
//!
//! A node behind a firewall can still send. If its peers counted its messages, they would follow a leader that receives nothing. Therefore:
//!
//! 1. To a peer that has been silent for a timeout, a node sends only a [`Ping`] in place of each heartbeat.
//! 2. A ping carries no term and does not count as contact. It only makes the receiver resume its normal messages.
//! 3. A peer that sends only pings is up, but the link is one-way. A node does not lead if such peers form a larger side than its own. If
//!    the sides are equal, the leader that has led longer stays. A node starts no election while one of those peers leads a majority.
//!
//! A ping is encoded as a message of term 0 that is invalid otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_wire::time::Time;

use crate::protocol::Protocol;

/// States that the sender is up, and has no two-way link with the receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ping {
    /// If the sender is the leader: how long it has led, in whole milliseconds.
    pub tenure: Option<Duration>,
    /// The sender is the leader, and has two-way links with a majority.
    pub leads_majority: bool,
    /// The sender has a two-way link with some other node.
    pub has_partner: bool,
    /// The ping did not come over the sender's link, which is down. The receiver's driver has fetched it with a request of its own.
    pub is_fetched: bool,
}

impl Ping {
    pub fn code(self) -> u64 {
        let tenure = self.tenure.map_or(0, |tenure| tenure.as_millis() as u64 + 1);
        tenure << 3
            | u64::from(self.has_partner) << 2
            | u64::from(self.is_fetched) << 1
            | u64::from(self.leads_majority)
    }

    pub fn from_code(code: u64) -> Self {
        let tenure = (code >> 3).checked_sub(1).map(Duration::from_millis);
        Self { tenure, has_partner: code & 4 != 0, is_fetched: code & 2 != 0, leads_majority: code & 1 != 0 }
    }
}

/// A machine that uses pings.
pub trait Pinging: Protocol {
    fn message_of(ping: Ping) -> Self::Message;

    fn ping_in(message: &Self::Message) -> Option<Ping>;

    /// Returns true if only a leader sends `message`.
    fn is_from_leader(message: &Self::Message) -> bool;

    /// Returns the ping that this node sends.
    fn own_ping(&self, now: Time) -> Ping;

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
    /// When this node last took the lead.
    led_from: Time,
}

impl<P: Copy + Ord> OneWay<P> {
    pub(crate) const fn new() -> Self {
        Self { silent: BTreeSet::new(), pings: BTreeMap::new(), led_from: Time::ZERO }
    }

    pub(crate) const fn on_lead(&mut self, now: Time) {
        self.led_from = now;
    }

    pub(crate) fn tenure(&self, now: Time) -> Duration {
        now.since(self.led_from)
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

    /// Returns the size of the largest side behind the one-way links. Peers without a partner do not add up, because each is alone.
    fn other_side(&self) -> usize {
        let with_partner = self.pings.values().filter(|(_, ping)| ping.has_partner).count();
        with_partner.max(usize::from(!self.pings.is_empty()))
    }

    /// Returns true if this leader must step down. In a tie it yields only to an earlier leader, because a later one lacks its writes.
    pub(crate) fn is_cut_off(&self, own_side: usize) -> bool {
        let is_earlier = |(at, ping): &(Time, Ping)| ping.tenure > Some(self.tenure(*at));
        self.other_side() + usize::from(self.pings.values().any(is_earlier)) > own_side
    }

    /// In a tie, a side with a leader wins. If there is none, a node that no peer reaches loses: clients probably cannot reach it either.
    pub(crate) fn forbids_election(&self, own_side: usize) -> bool {
        let pings = || self.pings.values().map(|(_, ping)| ping);
        let loses_tie = pings().any(|ping| ping.tenure.is_some()) || pings().all(|ping| ping.is_fetched);
        self.other_side() + usize::from(loses_tie) > own_side || pings().any(|ping| ping.leads_majority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);
    const SENT: Ping = Ping { tenure: None, leads_majority: false, has_partner: false, is_fetched: false };
    const FETCHED: Ping = Ping { is_fetched: true, ..SENT };

    fn pinged_by(pings: &[Ping]) -> OneWay<usize> {
        let mut links = OneWay::new();
        for (peer, ping) in pings.iter().enumerate() {
            links.on_ping(Time::ZERO, peer, *ping);
        }
        links
    }

    #[test]
    fn only_peers_with_partners_add_up_to_a_larger_side() {
        let paired = pinged_by(&[Ping { has_partner: true, ..SENT }; 2]);
        assert!(paired.is_cut_off(1) && paired.forbids_election(1));
        assert!(!paired.is_cut_off(2) && !paired.forbids_election(2));
        let alone = pinged_by(&[SENT, SENT]);
        assert!(!alone.is_cut_off(1) && !alone.forbids_election(1));
    }

    #[test]
    fn tie_forbids_election_beside_leader_or_if_unreachable() {
        for ping in [FETCHED, Ping { tenure: Some(Duration::ZERO), ..SENT }] {
            assert!(pinged_by(&[ping]).forbids_election(1) && !pinged_by(&[ping]).forbids_election(2));
        }
        assert!(!pinged_by(&[FETCHED, SENT]).forbids_election(1), "in a ring of one-way links, some node must lead");
    }

    #[test]
    fn tie_deposes_only_the_later_of_two_leaders() {
        for (tenure, yields) in [(None, false), (Some(TIMEOUT), false), (Some(3 * TIMEOUT), true)] {
            for ping in [SENT, FETCHED] {
                let mut links = OneWay::new();
                links.on_lead(Time::ZERO + TIMEOUT);
                links.on_ping(Time::ZERO + 3 * TIMEOUT, 1, Ping::from_code(Ping { tenure, ..ping }.code()));
                assert_eq!((links.is_cut_off(1), links.is_cut_off(2)), (yields, false), "{tenure:?}");
            }
        }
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
        let mut links = OneWay::new();
        let now = Time::ZERO + TIMEOUT;
        links.review(now, TIMEOUT, [(1, Time::ZERO)].into_iter());
        assert!(!links.on_ping(now, 1, FETCHED) && links.is_silent(1));
        assert!(links.on_ping(now, 1, SENT) && !links.is_silent(1));
    }
}
