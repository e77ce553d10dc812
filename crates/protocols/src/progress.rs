//! Measures whether a leader's work gets done, so that it can give way to a follower that would do better. This affects only timing.
//!
//! Followers send a [`Report`] in their pulses, which wait neither for a disk nor for large messages. A follower is *starved* if its
//! reports arrive, but it neither catches up nor receives data. The cause can be the leader's disk, or either direction of the link. The
//! limit grows with the follower's own delay, so a leader among equally slow members stays.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use netbelt_wire::defaults::{DISK_STALL_TIMEOUT, LASTING_LAG, REQUEST_TIMEOUT};
use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use crate::patience::{MAX_ROUND_TRIP, Peak};
use crate::protocol::{Effect, Effects, Observation, PART_BYTES, Protocol, Report};

/// Data that arrives more slowly is no progress. In bytes per second.
const MIN_RATE: u32 = 8 << 10;
/// An entry waits for a running flush and for its own, first on the leader and then on the follower.
const FLUSHES: u32 = 4;
/// One round trip carries an entry, and another one replaces a lost packet.
const ROUND_TRIPS: u32 = 2;
/// After data has filled the queues of a link, TCP may need so many round trips to go on.
const RECOVERY_ROUND_TRIPS: u32 = 4;
/// A follower stays starved for this time, because a blocked connection is replaced, and then works until its next large message.
const MEMORY: Duration = Duration::from_secs(15);
/// Each peer sends several pulses in this time.
const PULSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The speed of this node's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Disk {
    /// The start of the current write. `None` if all records are durable.
    busy_since: Option<Time>,
    last_syncs: [Duration; 2],
    longest_sync: Peak<2>,
}

impl Disk {
    /// Returns the faster of the last two syncs, so that a single slow one is ignored.
    pub(crate) fn usual_sync(&self) -> Duration {
        self.last_syncs[0].min(self.last_syncs[1])
    }

    /// Returns the age of the current write.
    pub(crate) fn pending(&self, now: Time) -> Option<Duration> {
        self.busy_since.map(|since| now.since(since))
    }

    /// Returns true if the disk alone can starve a follower. An entry waits for up to two flushes.
    pub(crate) fn is_slow(&self, now: Time) -> bool {
        self.delay(now) >= DISK_STALL_TIMEOUT / 2
    }

    fn delay(&self, now: Time) -> Duration {
        self.usual_sync().max(self.longest_sync.at(now)).max(self.pending(now).unwrap_or_default())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProgressMeter {
    pulse_interval: Duration,
    disk: Disk,
    bytes: u64,
    /// The latest round trip to each peer, and the time of its measurement.
    round_trips: BTreeMap<NodeId, (Duration, Time)>,
    followers: BTreeMap<NodeId, Follower>,
}

/// The leader's account of one follower.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Follower {
    /// The follower catches up when it stores this entry, which was the leader's last at `caught_up_at`.
    target: u64,
    caught_up_at: Time,
    /// When it last caught up within the timeout of a request.
    timely_at: Time,
    /// The latest report, and its arrival.
    reported: Option<(Report, Time)>,
    /// The bytes of its large messages since that report.
    inbound: u64,
    /// The time in which reports have arrived. It excludes outages, and pauses of either node.
    observed: Duration,
    /// How much of `observed` is covered by progress.
    covered: Duration,
    starved_until: Time,
    is_behind: bool,
}

/// Hashes nothing. The model checker lets timers expire at any time, so it must treat nodes that differ only in timing as equal.
impl Hash for ProgressMeter {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// On every node.
impl ProgressMeter {
    pub(crate) fn new(pulse_interval: Duration) -> Self {
        Self {
            pulse_interval,
            disk: Disk::default(),
            bytes: 0,
            round_trips: BTreeMap::new(),
            followers: BTreeMap::new(),
        }
    }

    pub(crate) const fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Counts the records of one step.
    pub(crate) fn on_effects<P: Protocol>(&mut self, now: Time, effects: &Effects<P>) {
        for effect in effects.as_slice() {
            if let Effect::Persist(record) = effect {
                self.disk.busy_since.get_or_insert(now);
                self.bytes += P::record_bytes(record) as u64;
            }
        }
    }

    /// Counts an append as one byte, so that the reports show whether the main lane carries anything.
    pub(crate) const fn on_append(&mut self) {
        self.bytes += 1;
    }

    pub(crate) fn on_synced(&mut self, now: Time, took: Duration, more: bool) {
        self.disk.last_syncs = [took, self.disk.last_syncs[0]];
        self.disk.longest_sync.raise(now, took);
        self.disk.busy_since = more.then_some(now);
    }

    pub(crate) fn observe(&mut self, now: Time, observation: Observation<NodeId>) {
        match observation {
            Observation::Receiving(peer) => {
                self.bytes += PART_BYTES as u64;
                self.followers.entry(peer).and_modify(|follower| follower.inbound += PART_BYTES as u64);
            }
            Observation::RoundTrip(peer, took) => drop(self.round_trips.insert(peer, (took.min(MAX_ROUND_TRIP), now))),
            Observation::Refused(peer) => drop(self.round_trips.remove(&peer)),
            Observation::Pulse(_) | Observation::Report(..) | Observation::Connected(_) | Observation::Late(_) => {}
        }
    }

    /// Returns the report of a follower that, without its leader, needs `needed` of the `others` for a majority.
    pub(crate) fn report(&self, now: Time, others: impl Iterator<Item = NodeId>, needed: usize) -> Report {
        let measured = others.filter_map(|peer| self.round_trips.get(&peer));
        let mut round_trips: Vec<_> =
            measured.filter(|(_, at)| self.is_recent(now, *at)).map(|(took, _)| *took).collect();
        round_trips.sort_unstable();
        let delay = round_trips
            .get(needed.saturating_sub(1))
            .map(|round_trip| *round_trip * ROUND_TRIPS + self.disk.delay(now) * FLUSHES);
        Report { bytes: self.bytes, delay }
    }

    fn is_recent(&self, now: Time, at: Time) -> bool {
        now.since(at) < PULSE_TIMEOUT.saturating_add(self.pulse_interval.saturating_mul(2))
    }
}

/// On the leader.
impl ProgressMeter {
    pub(crate) fn on_lead(&mut self) {
        self.followers.clear();
    }

    /// Handles an acknowledgement of the entries up to `stored`. The leader's log ends at `last`.
    pub(crate) fn on_stored(&mut self, now: Time, peer: NodeId, stored: u64, last: u64) {
        let follower = self.follower(now, peer);
        if stored >= follower.target {
            if stored >= last || now.since(follower.caught_up_at) < REQUEST_TIMEOUT {
                follower.timely_at = now;
            }
            follower.target = last;
            follower.caught_up_at = now;
            follower.covered = follower.covered.max(follower.observed);
        }
    }

    /// `limit` is the time for which a follower without any delay of its own may lack progress.
    pub(crate) fn on_report(&mut self, now: Time, peer: NodeId, report: Report, limit: Duration) {
        let longest_gap = self.pulse_interval.saturating_mul(2);
        let round_trip = if self.disk.is_slow(now) { None } else { self.round_trips.get(&peer) };
        let recovery = round_trip.map_or(Duration::ZERO, |(took, _)| *took * RECOVERY_ROUND_TRIPS);
        let delay = match report.delay {
            Some(_) if mutant!("pace_follows_own_disk") => Some(self.disk.usual_sync() * FLUSHES),
            Some(_) if mutant!("pace_ignores_slow_followers") => Some(Duration::ZERO),
            delay => delay,
        };
        let follower = self.follower(now, peer);
        let Some((previous, at)) = follower.reported.replace((report, now)) else { return };
        follower.observed += now.since(at.max(follower.caught_up_at)).min(longest_gap);

        // Its acknowledgements wait behind a large forwarded write. That is an excuse only while the leader's messages reach it.
        let outbound = report.bytes.saturating_sub(previous.bytes);
        let inbound = std::mem::take(&mut follower.inbound);
        let earned = Duration::from_secs(if outbound > 0 { outbound.max(inbound) } else { 0 }) / MIN_RATE;
        let most = follower.covered.max(follower.observed + recovery);
        follower.covered = most.min(follower.covered + earned);

        let limit = delay.map(|delay| limit.max(longest_gap).saturating_add(delay));
        let is_starved = limit.is_some_and(|limit| follower.observed.saturating_sub(follower.covered) >= limit);
        if is_starved && !mutant!("pace_takes_pulses_for_progress") {
            follower.starved_until = now + MEMORY;
        }
    }

    /// Returns `None` if `peer` has sent no report, or has no delay to compare with.
    pub(crate) fn is_starved(&self, now: Time, peer: NodeId) -> Option<bool> {
        let follower = self.followers.get(&peer)?;
        follower
            .reported
            .filter(|(report, at)| report.delay.is_some() && self.is_recent(now, *at))
            .map(|_| now < follower.starved_until)
    }

    /// Forgets former members, and updates [`ProgressMeter::stays_behind`].
    pub(crate) fn review(&mut self, now: Time, is_member: impl Fn(NodeId) -> bool) {
        self.followers.retain(|peer, follower| {
            follower.is_behind = now.since(follower.timely_at) >= LASTING_LAG || now < follower.starved_until;
            is_member(*peer)
        });
    }

    /// Returns true if `peer` is starved, or has long been too far behind to answer a request.
    pub(crate) fn stays_behind(&self, peer: NodeId) -> bool {
        self.followers.get(&peer).is_some_and(|follower| follower.is_behind)
    }

    pub(crate) fn log_resignation(&self, now: Time) {
        let cause = if self.disk.is_slow(now) {
            "its disk is too slow"
        } else {
            "its links do not carry the writes. Check their bandwidth and MTU"
        };
        tracing::warn!("this leader gives way, because {cause}");
    }

    fn follower(&mut self, now: Time, peer: NodeId) -> &mut Follower {
        self.followers.entry(peer).or_insert_with(|| Follower {
            caught_up_at: now,
            timely_at: now,
            ..Follower::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn at(millis: u32) -> Time {
        Time::ZERO + millis * MS
    }

    /// Returns the time at which a follower that acknowledges nothing is starved. It receives `rate` bytes per millisecond.
    fn starved_at(reports: impl IntoIterator<Item = u32>, rate: u32, delay: Option<Duration>) -> Option<u32> {
        let mut pace = ProgressMeter::new(50 * MS);
        let peer = NodeId::numbered(2);
        reports.into_iter().step_by(50).find(|now| {
            pace.on_report(at(*now), peer, Report { bytes: (rate * now).into(), delay }, 1000 * MS);
            pace.is_starved(at(*now), peer) == Some(true)
        })
    }

    #[test]
    fn limit_grows_with_the_delay_of_the_follower() {
        let limits = [Some(Duration::ZERO), Some(800 * MS), None].map(|delay| starved_at(0..60_000, 0, delay));
        assert_eq!(limits, [Some(1000), Some(1800), None]);
    }

    #[test]
    fn data_is_progress_unless_it_trickles() {
        assert_eq!([4, 9].map(|rate| starved_at(0..60_000, rate, Some(Duration::ZERO))), [Some(2000), None]);
    }

    #[test]
    fn large_forwarded_write_is_progress_only_while_appends_arrive() {
        for appends in [0, 1] {
            let mut pace = ProgressMeter::new(50 * MS);
            let peer = NodeId::numbered(2);
            for pulse in 0..40 {
                let report = Report { bytes: (appends * pulse).into(), delay: Some(Duration::ZERO) };
                pace.observe(at(50 * pulse), Observation::Receiving(peer));
                pace.on_report(at(50 * pulse), peer, report, 1000 * MS);
            }
            pace.review(at(2000), |_| true);
            assert_eq!((pace.is_starved(at(2000), peer), pace.stays_behind(peer)), (Some(appends == 0), appends == 0));
        }
    }

    #[test]
    fn time_without_reports_does_not_count() {
        assert_eq!(starved_at((0..500).chain(9000..20_000), 0, Some(Duration::ZERO)), Some(9450));
    }

    #[test]
    fn report_has_a_delay_only_while_a_majority_is_reachable() {
        let mut pace = ProgressMeter::new(50 * MS);
        let others = [2, 3, 4].map(NodeId::numbered);
        pace.observe(at(0), Observation::RoundTrip(others[0], 100 * MS));
        pace.observe(at(1000), Observation::RoundTrip(others[1], 10 * MS));
        pace.on_synced(at(1000), 5 * MS, false);
        assert_eq!([1000, 2500].map(|now| pace.report(at(now), others.into_iter(), 2).delay), [Some(220 * MS), None]);
    }

    #[test]
    fn follower_stays_behind_if_entries_take_longer_than_a_request_may() {
        for (lag, is_behind) in [(3, false), (7, true)] {
            let mut pace = ProgressMeter::new(50 * MS);
            let peer = NodeId::numbered(2);
            for second in 0..60 {
                pace.on_stored(at(1000 * second), peer, second.into(), (second + lag).into());
                pace.review(at(1000 * second), |_| true);
                assert_eq!(pace.stays_behind(peer), is_behind && second >= 10, "{lag} s, after {second} s");
            }
        }
    }
}
