//! Derives from measurements how long a live peer may be silent. The results affect only timing, never safety.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use crate::protocol::Observation;

/// The most that silences add to a timeout, beyond one round trip. It covers two retransmission timeouts of TCP.
const MAX_ALLOWANCE: Duration = Duration::from_millis(650);
/// A silence that exceeds the largest allowance by this much is an outage, and says nothing about the quality of the link.
const OUTAGE_MARGIN: Duration = Duration::from_millis(350);
/// A large message fills the queues of a slow link, which then drops packets. The link counts as congested for this time.
const CONGESTION: Duration = Duration::from_secs(2);
/// A longer round trip is a fault of the measurement, or of the peer.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);
/// Queues drain within seconds.
const ROUND_TRIP_HALF_LIFE: u64 = 2;
/// The longest silences of a lossy link are rare.
const SILENCE_HALF_LIFE: u64 = 60;
/// This many silences, each within a half-life of the previous one, show that a fixed timeout is too short.
const REPEATED_SILENCES: u32 = 3;

/// The measurements of the links to the peers `P`. Without [observations](Observation), every timeout is the configured one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patience<P> {
    heartbeat: Duration,
    /// The configured timeout.
    shortest: Duration,
    is_fixed: bool,
    now: Time,
    links: BTreeMap<P, Link>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Link {
    /// The latest two round trips. The smaller one counts, so that a pause of either process is ignored.
    round_trips: [Option<Duration>; 2],
    longest_round_trip: Peak<ROUND_TRIP_HALF_LIFE>,
    last_pulse: Option<Time>,
    allowance: Peak<SILENCE_HALF_LIFE>,
    congested_until: Time,
    /// The number of recent silences that were longer than the configured timeout, and the end of the last one.
    overruns: (u32, Time),
}

/// The largest recent sample, halved every `HALF_LIFE` seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Peak<const HALF_LIFE: u64> {
    value: Duration,
    since: Time,
}

impl<const HALF_LIFE: u64> Peak<HALF_LIFE> {
    pub(crate) fn at(self, now: Time) -> Duration {
        self.value / (1 << (now.since(self.since).as_secs() / HALF_LIFE).min(31))
    }

    pub(crate) fn raise(&mut self, now: Time, value: Duration) {
        if value >= self.at(now) {
            *self = Self { value, since: now };
        }
    }
}

impl Link {
    fn round_trip(&self) -> Option<Duration> {
        self.round_trips.into_iter().flatten().min()
    }

    fn max_allowance(&self) -> Duration {
        MAX_ALLOWANCE + self.round_trip().unwrap_or_default()
    }

    /// Returns how much later than usual a message may arrive. TCP needs a round trip to replace a lost packet, and may lose it again.
    fn slack(&self, now: Time) -> Duration {
        let round_trip = self.round_trip().unwrap_or_default().max(self.longest_round_trip.at(now));
        let congestion = if now < self.congested_until { MAX_ALLOWANCE } else { Duration::ZERO };
        (2 * round_trip).max(self.allowance.at(now)).max(congestion)
    }

    fn recent_overruns(&self, now: Time) -> u32 {
        let (count, last) = self.overruns;
        if now.since(last).as_secs() < SILENCE_HALF_LIFE { count } else { 0 }
    }
}

/// Hashes nothing. The model checker lets timers expire at any time, so it must treat nodes that differ only in timeouts as equal.
impl<P> Hash for Patience<P> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<P: Copy + Ord> Patience<P> {
    /// `shortest` is the configured time after which a silent peer counts as dead.
    pub const fn new(heartbeat: Duration, shortest: Duration) -> Self {
        Self { heartbeat, shortest, is_fixed: false, now: Time::ZERO, links: BTreeMap::new() }
    }

    /// Makes [`Patience::timeout`] return the configured timeout, because the user has set it.
    pub const fn fix(&mut self) {
        self.is_fixed = true;
    }

    pub const fn is_fixed(&self) -> bool {
        self.is_fixed
    }

    /// Lets old measurements fade, even if no observation arrives.
    pub fn advance(&mut self, now: Time) {
        if !self.links.is_empty() {
            self.now = now;
        }
    }

    pub fn observe(&mut self, now: Time, observation: Observation<P>) {
        self.now = now;
        match observation {
            Observation::Pulse(peer) => self.on_pulse(now, peer),
            Observation::Receiving(peer) => self.links.entry(peer).or_default().congested_until = now + CONGESTION,
            Observation::RoundTrip(peer, took) => {
                let link = self.links.entry(peer).or_default();
                let took = took.min(MAX_ROUND_TRIP);
                link.round_trips = [Some(took), link.round_trips[0]];
                link.longest_round_trip.raise(now, took.min(link.round_trips[1].unwrap_or_default()));
            }
            Observation::Refused(peer) => drop(self.links.remove(&peer)),
            Observation::Report(..) | Observation::Connected(_) | Observation::Late(_) => {}
        }
    }

    fn on_pulse(&mut self, now: Time, peer: P) {
        let link = self.links.entry(peer).or_default();
        let Some(silence) = link.last_pulse.replace(now).map(|last| now.since(last)) else { return };
        let delay = silence.saturating_sub(self.heartbeat);
        if delay > link.max_allowance() + OUTAGE_MARGIN {
            return;
        }
        link.allowance.raise(now, (3 * delay).min(link.max_allowance()));
        if silence > self.shortest {
            link.overruns = (link.recent_overruns(now) + 1, now);
        }
    }

    pub fn round_trip(&self, peer: P) -> Option<Duration> {
        self.links.get(&peer)?.round_trip()
    }

    pub fn has_pulses(&self, peer: P) -> bool {
        self.links.get(&peer).is_some_and(|link| link.last_pulse.is_some())
    }

    /// Returns the time within which `peer` can be expected to respond, even if the timeout is fixed.
    pub fn response_time(&self, peer: P) -> Duration {
        let link = if !mutant!("timeouts_ignore_the_network") { self.links.get(&peer) } else { None };
        link.map_or(self.shortest, |link| self.shortest.max(self.heartbeat + link.slack(self.now)))
    }

    /// Returns the silence after which `peer` counts as dead.
    pub fn timeout(&self, peer: P) -> Duration {
        if self.is_fixed { self.shortest } else { self.response_time(peer) }
    }

    /// Like [`Patience::timeout`], for a decision that can wait. It also covers silences that were not measured yet.
    pub fn generous_timeout(&self, peer: P) -> Duration {
        let link = if !self.is_fixed && !mutant!("timeouts_ignore_the_network") { self.links.get(&peer) } else { None };
        self.timeout(peer).max(link.map_or(Duration::ZERO, |link| self.heartbeat + link.max_allowance()))
    }

    /// If the fixed timeout is too short for the link to `peer`, returns one that is long enough.
    pub fn advice(&self, peer: P) -> Option<Duration> {
        if !self.is_fixed {
            return None;
        }
        let link = self.links.get(&peer)?;
        let is_far = link.round_trips.iter().all(|took| took.is_some_and(|took| self.heartbeat + took > self.shortest));
        let is_too_short = is_far || link.recent_overruns(self.now) >= REPEATED_SILENCES;
        is_too_short.then(|| self.response_time(peer).max(2 * self.shortest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn after(observations: &[(u64, Observation<u8>)]) -> Patience<u8> {
        let mut patience = Patience::new(ms(50), ms(150));
        for (at, observation) in observations {
            patience.observe(Time::ZERO + ms(*at), *observation);
        }
        patience
    }

    fn round_trips(samples: &[u64]) -> Patience<u8> {
        after(&samples.iter().map(|took| (0, Observation::RoundTrip(1, ms(*took)))).collect::<Vec<_>>())
    }

    fn pulses(times: &[u64]) -> Patience<u8> {
        after(&times.iter().map(|at| (*at, Observation::Pulse(1))).collect::<Vec<_>>())
    }

    #[test]
    fn timeout_follows_round_trips_of_that_peer_and_ignores_one_outlier() {
        assert_eq!(round_trips(&[40, 40]).timeout(1), ms(150));
        assert_eq!(round_trips(&[400]).timeout(1), ms(850));
        assert_eq!(round_trips(&[400]).timeout(2), ms(150));
        assert_eq!(round_trips(&[1, 900, 1]).timeout(1), ms(150));
        assert_eq!(round_trips(&[u64::MAX]).timeout(1), ms(10_050));
        let mut drained = round_trips(&[400, 400, 1, 1]);
        assert_eq!(drained.timeout(1), ms(850));
        drained.advance(Time::ZERO + ms(6000));
        assert_eq!(drained.timeout(1), ms(150));
    }

    #[test]
    fn short_silence_raises_timeout_for_minutes_and_outage_does_not() {
        assert_eq!(pulses(&[0, 50, 130]).timeout(1), ms(150));
        assert_eq!(pulses(&[0, 900]).timeout(1), ms(700));
        assert_eq!(pulses(&[0, 5000]).timeout(1), ms(150));
        let mut patience = pulses(&[0, 200]);
        for (at, timeout) in [(59_000, 500), (61_000, 275), (181_000, 150)] {
            patience.advance(Time::ZERO + ms(at));
            assert_eq!(patience.timeout(1), ms(timeout));
        }
    }

    #[test]
    fn large_message_raises_timeout_for_two_seconds() {
        let mut patience = after(&[(0, Observation::Receiving(1))]);
        assert_eq!(patience.timeout(1), ms(700));
        patience.advance(Time::ZERO + CONGESTION);
        assert_eq!((patience.timeout(1), patience.generous_timeout(1)), (ms(150), ms(700)));
    }

    #[test]
    fn fixed_timeout_stays_and_gets_advice_if_too_short() {
        for (mut patience, advice) in [
            (round_trips(&[200, 200]), Some(ms(450))),
            (round_trips(&[200]), None),
            (round_trips(&[90, 90]), None),
            (pulses(&[0, 200, 400, 600]), Some(ms(500))),
            (pulses(&[0, 200, 400]), None),
        ] {
            assert_eq!(patience.advice(1), None);
            patience.fix();
            assert_eq!((patience.timeout(1), patience.generous_timeout(1)), (ms(150), ms(150)));
            assert_eq!(patience.advice(1), advice);
        }
    }
}
