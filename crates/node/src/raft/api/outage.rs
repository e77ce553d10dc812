//! Detects that this node cannot serve its clients although other nodes may, and ends their waits.
//!
//! An election is no outage: requests and streams wait for its end.

use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::{HeaderMap, Method, Uri};
use netbelt_client::http::HAS_OTHER_NODES;
use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::replicated::RequestError;
use tokio::sync::Notify;

use super::node::RaftApi;
use super::status::NodeInfo;
use crate::http::connection::share::Pools;
use crate::net::driver::Stopped;
use crate::raft::api::watch::watchers::Watchers;
use crate::reply::Refusal;

/// An outage begins after this many of the longest election timeouts. An election needs one or two.
const GRACE_TIMEOUTS: u32 = 3;
/// A busy machine can delay an election by more than a few short timeouts.
const MIN_GRACE: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Each kind ends what the kinds before it end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::raft) enum Kind {
    /// The node has had no leader since its start. Streams that require a leader end. Requests wait, because the peers may be starting.
    Starting,
    /// The node has lost its leader, or its disk stalls. Requests that need a leader fail, unless their `?timeout=` asks for a wait.
    CutOff,
    /// The node will never receive another change. All streams end, stale reads fail, and gRPC connections are closed.
    Removed,
}

#[derive(Clone, Debug)]
pub(in crate::raft) struct Outage {
    pub(in crate::raft) kind: Kind,
    pub(in crate::raft) why: String,
    /// True if requests get the same error as after a wait for a leader.
    lacks_only_leader: bool,
}

impl From<Outage> for Refusal {
    fn from(outage: Outage) -> Self {
        if outage.lacks_only_leader {
            RequestError::NoLeader.into()
        } else {
            Self::unavailable(&outage.why).retry_after(1)
        }
    }
}

/// The result of the latest check.
#[derive(Default)]
pub(in crate::raft) struct Outages {
    latest: Mutex<Option<Outage>>,
    /// True if `latest` is set. Every request reads this.
    is_reported: AtomicBool,
    /// Signalled after each check that finds an outage.
    found: Notify,
}

impl Outages {
    /// Returns true during an outage, and until the next check after it.
    pub(in crate::raft) fn is_reported(&self) -> bool {
        self.is_reported.load(Ordering::Relaxed)
    }

    /// Returns the reported outage if its kind is at least `least`.
    pub(in crate::raft) fn reported(&self, least: Kind) -> Option<Outage> {
        self.latest().clone().filter(|outage| outage.kind >= least)
    }

    /// Like [`Self::reported`], unless the outage has ended since the latest check.
    pub(super) async fn confirmed(&self, node: &RaftApi<KeyValue>, least: Kind) -> Option<Outage> {
        let reported = self.reported(least)?;
        if node.machine.halted.get().is_some() {
            return None;
        }
        let info = node.info.clone();
        let found = node.machine.inspect(move |machine| find(&info, machine)).await.ok()??;
        (found.kind >= reported.kind).then_some(found)
    }

    /// Waits until a later check finds an outage whose kind is at least `least`.
    pub(in crate::raft) async fn next(&self, least: Kind) -> Outage {
        loop {
            self.found.notified().await;
            if let Some(outage) = self.reported(least) {
                return outage;
            }
        }
    }

    fn report(&self, outage: Option<Outage>) {
        let is_found = outage.is_some();
        *self.latest() = outage;
        self.is_reported.store(is_found, Ordering::Relaxed);
        if is_found {
            self.found.notify_waiters();
        }
    }

    fn latest(&self) -> MutexGuard<'_, Option<Outage>> {
        self.latest.lock()
    }
}

/// Ignores an outage that is not longer than an election.
#[derive(Default)]
struct Grace {
    has_had_leader: bool,
    /// The sum of the intervals between the failed checks. A pause of the process does not count.
    used: Duration,
    length: Duration,
}

impl Grace {
    fn filter(&mut self, found: Option<Outage>, election_timeout: Duration) -> Option<Outage> {
        let Some(outage) = found else {
            self.has_had_leader = true;
            self.used = Duration::ZERO;
            return None;
        };
        // The failed elections of a node that is cut off extend its timeout, but must not keep its clients waiting.
        if self.used.is_zero() || !self.has_had_leader {
            self.length = MIN_GRACE.max(election_timeout.saturating_mul(GRACE_TIMEOUTS));
        }
        self.used += CHECK_INTERVAL;
        match outage.kind {
            Kind::Removed => Some(outage),
            Kind::Starting | Kind::CutOff if self.used <= self.length => None,
            Kind::Starting | Kind::CutOff if self.has_had_leader => Some(outage),
            Kind::Starting | Kind::CutOff => Some(Outage { kind: Kind::Starting, ..outage }),
        }
    }
}

/// Reports the outages of `node` until its driver stops.
pub(super) async fn supervise(
    node: &RaftApi<KeyValue>,
    outages: &Outages,
    watchers: &Watchers,
    pools: &Pools,
) -> Result<(), Stopped> {
    let mut grace = Grace::default();
    loop {
        let info = node.info.clone();
        let check = move |machine: &StoreNode| (find(&info, machine), *machine.raft().election_timeout().end());
        let (found, election_timeout) = node.machine.handle.inspect(check).await?;
        // The first leader can come and go between two checks.
        if !grace.has_had_leader && node.tally.has_seen_leader() {
            grace.filter(None, election_timeout);
        }
        let outage = grace.filter(found, election_timeout);
        if let Some(outage) = &outage {
            watchers.end_all(&outage.why);
        }
        pools.is_closed.store(outage.as_ref().is_some_and(|outage| outage.kind == Kind::Removed), Ordering::Relaxed);
        outages.report(outage);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the outage that the node has if its present state lasts.
fn find(info: &NodeInfo, machine: &StoreNode) -> Option<Outage> {
    let leader = machine.raft().leader();
    let members = machine.raft().configuration().members();
    if let Some(why) = info.members.claim() {
        return Some(Outage { kind: Kind::Removed, why, lacks_only_leader: false });
    }
    let is_stalled = members.len() > 1 && info.disk_stall(machine.raft()).is_some();
    if leader.is_some_and(|leader| !info.cannot_connect_to(leader)) && !is_stalled {
        info.members.known_peers().forget_removal(); // it came from a lagging peer
        return None;
    }
    Some(if let Some(why) = info.removal(machine.raft()) {
        Outage { kind: Kind::Removed, why, lacks_only_leader: false }
    } else {
        let lacks_only_leader = leader.is_none() && !is_stalled;
        Outage { kind: Kind::CutOff, why: info.health(machine, None), lacks_only_leader }
    })
}

/// Returns the response to a request of the plain HTTP API that an outage prevents.
pub(super) async fn screen(
    node: &RaftApi<KeyValue>,
    outages: &Outages,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
) -> Option<Refusal> {
    let has = |start: &str| uri.query().unwrap_or_default().split('&').any(|pair| pair.starts_with(start));
    let is_stale = has("consistency=stale");
    let route = uri.path().split('/').nth(1)?;
    let needs_store = match route {
        "kv" | "txn" | "leases" | "locks" => true,
        // `POST` is the request to join, which ends a claim.
        "members" => method != Method::POST && node.info.members.claim().is_some(),
        "version" => method == Method::POST,
        "snapshot" => method != Method::POST && !is_stale && !has("resume="),
        _ => false,
    };
    if !needs_store {
        return None;
    }
    let asks_for_wait = has("timeout=") && !headers.contains_key(HAS_OTHER_NODES);
    let least = if is_stale || asks_for_wait { Kind::Removed } else { Kind::CutOff };
    let mut outage = outages.confirmed(node, least).await?;
    if route == "snapshot" {
        outage.why += ". raft-ctl snapshot --stale saves the data that it has";
    }
    Some(outage.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds until `grace` reports an outage, and its kind. The election timeout starts at `ms`, and grows by `growth`.
    fn first_report(grace: &mut Grace, kind: Kind, ms: u64, growth: u64) -> (u64, Kind) {
        let outage = Outage { kind, why: String::new(), lacks_only_leader: true };
        let report = |check: u64| {
            let reported = grace.filter(Some(outage.clone()), Duration::from_millis(ms + growth * check.min(4)))?;
            Some(((CHECK_INTERVAL * check as u32).as_secs(), reported.kind))
        };
        (0..1000).find_map(report).unwrap()
    }

    #[test]
    fn outage_begins_after_three_of_the_timeouts_that_applied_at_its_start() {
        let mut grace = Grace::default();
        assert_eq!(first_report(&mut grace, Kind::CutOff, 1000, 250), (6, Kind::Starting));
        for (ms, seconds) in [(300, 2), (3000, 9)] {
            assert!(grace.filter(None, Duration::ZERO).is_none());
            assert_eq!(first_report(&mut grace, Kind::CutOff, ms, 1000), (seconds, Kind::CutOff));
        }
        assert_eq!(first_report(&mut Grace::default(), Kind::Removed, 3000, 0), (0, Kind::Removed));
    }
}
