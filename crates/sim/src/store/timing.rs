//! Checks when leases end, in real time, and when followers apply a commit.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::kv::leases::{LeaseId, TICK_INTERVAL};
use netbelt_wire::defaults::ELECTION_TIMEOUT;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::journal::Logged;
use super::model::Lease;
use super::node::EXACT;

const ELECTION: Duration = *ELECTION_TIMEOUT.end();
/// A few messages and disk writes, and a fifth of the time between heartbeats.
const AT_ONCE: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Timing {
    /// The speed of each node's clock.
    pub(super) speeds: BTreeMap<NodeId, u32>,
    /// Until then, the only fault is one crash of the leader.
    pub(super) calm_until: Time,
    pub(super) crashed_at: Option<Time>,
}

impl Timing {
    /// Returns the real time in which the fastest clock counts `ttl`.
    pub(super) fn shortest(&self, ttl: Duration) -> Duration {
        ttl * EXACT / *self.speeds.values().max().unwrap_or(&EXACT)
    }

    fn longest(&self, ttl: Duration) -> Duration {
        ttl * EXACT / *self.speeds.values().min().unwrap_or(&EXACT)
    }

    /// Checks the oldest committed entry that `node` had not applied before `now`.
    pub(super) fn check_lag(&self, now: Time, node: NodeId, missing: &Logged) -> Result<(), String> {
        let lag = now.since(missing.committed);
        let position = missing.entry.position;
        let is_orphan =
            self.crashed_at.is_some_and(|at| (missing.committed..=missing.committed + AT_ONCE).contains(&at));
        if now < self.calm_until && lag > AT_ONCE && !is_orphan {
            return Err(format!("followers apply at once: {node} applied {position:?} {lag:?} after the leader"));
        }
        Ok(())
    }
}

/// Follows the leases of the model through the log.
pub(super) struct LeaseChecker<'a> {
    timing: &'a Timing,
    log: &'a [Logged],
    /// For each entry, the time with a working leader before it.
    served: Vec<Duration>,
    /// The length of an election while the run is calm. Split votes make it longer than a timeout.
    election: Duration,
    /// The latest renewal of each lease by a client, and when that was sent.
    renewals: BTreeMap<LeaseId, (Lease, Time)>,
    pub(super) expired: usize,
}

impl<'a> LeaseChecker<'a> {
    pub(super) fn new(timing: &'a Timing, log: &'a [Logged]) -> Self {
        let mut served = Vec::new();
        let mut earlier_terms = Duration::ZERO;
        let mut this_term = Duration::ZERO;
        for (logged, next) in log.iter().zip(log.iter().skip(1).chain(log.last())) {
            served.push(earlier_terms + logged.led);
            if ends_batch(logged, next) {
                this_term = logged.led;
            } else if next.entry.position.term > logged.entry.position.term {
                // The time since the last tick is lost with the leader.
                earlier_terms += std::mem::take(&mut this_term).saturating_sub(TICK_INTERVAL);
            }
        }
        let failover = |at| Some(log.iter().find(|logged| logged.appended > at)?.committed.since(at));
        let election = timing.crashed_at.and_then(failover).unwrap_or_default().max(ELECTION);
        Self { timing, log, served, election, renewals: BTreeMap::new(), expired: 0 }
    }

    /// `leases` are those after the entry at `index`. `sent` is `None` unless the entry is from a client.
    pub(super) fn on_entry(
        &mut self,
        index: usize,
        sent: Option<Time>,
        leases: &BTreeMap<LeaseId, Lease>,
    ) -> Result<(), String> {
        for (id, (lease, _)) in &self.renewals {
            self.check_age(*id, lease, index - 1)?;
        }
        let now = self.log[index - 1].appended;
        let ended: Vec<_> = self.renewals.extract_if(.., |id, _| !leases.contains_key(id)).collect();
        if sent.is_none() {
            for (id, (Lease { ttl, .. }, renewed)) in ended {
                self.expired += 1;
                let age = now.since(renewed);
                if age < self.timing.shortest(ttl) {
                    return Err(format!(
                        "early lease: {id} of {ttl:?} ended at {now:?}, {age:?} after its keep-alive was sent"
                    ));
                }
            }
        }
        let renewed = leases.iter().filter(|(_, lease)| lease.renewed_by == index);
        self.renewals.extend(renewed.filter_map(|(id, lease)| Some((*id, (*lease, sent?)))));
        Ok(())
    }

    /// Checks a lease that exists before `log[place]`.
    fn check_age(&self, id: LeaseId, &Lease { ttl, renewed_by, .. }: &Lease, place: usize) -> Result<(), String> {
        let now = self.log[place].committed;
        let renewed = self.log[renewed_by - 1].committed;
        let start = self.log[..place - 1].partition_point(|logged| logged.appended < renewed);
        let age = now.since(renewed);
        let served = self.served[place - 1].saturating_sub(self.served[start]);
        if (now < self.timing.calm_until && age > self.timing.longest(ttl + 2 * self.election))
            || (ends_batch(&self.log[place - 1], &self.log[place]) && served > ttl + 2 * ELECTION)
        {
            return Err(format!(
                "late lease: {id} of {ttl:?} exists at {now:?}, after {age:?} without a keep-alive, {served:?} of them with a leader"
            ));
        }
        Ok(())
    }
}

/// Returns true if the leader had proposed nothing after `logged` when it appended that.
fn ends_batch(logged: &Logged, next: &Logged) -> bool {
    next.entry.position.term == logged.entry.position.term && next.appended > logged.appended
}
