//! The fields that `/status` has in every protocol: how long the leader has led, why it was elected, and how long the latest fsync took.

use netbelt_client::documents::{Name, RoleEvent, TimedStatus};
use tokio::time::Instant;

use crate::net::writer::DiskMetrics;

/// The leader that the node's latest `role` event names.
#[derive(Debug, Default)]
pub(crate) struct Leadership(Option<Current>);

#[derive(Debug)]
struct Current {
    leader: Name,
    term: Option<u64>,
    /// Time at which this node learned of the leader.
    since: Instant,
    /// The reason for the election. Only the leader itself reports it.
    reason: Option<String>,
}

impl Leadership {
    pub(crate) fn on_role_event(&mut self, RoleEvent { role, term, leader, reason, .. }: RoleEvent) {
        if self.0.as_ref().is_some_and(|current| (Some(&current.leader), current.term) == (leader.as_ref(), term)) {
            return;
        }
        let reason = if role.as_deref() == Some("leader") { reason } else { None };
        self.0 = leader.map(|leader| Current { leader, term, since: Instant::now(), reason });
    }

    pub(crate) fn with_times<S>(&self, status: S, disk: Option<&DiskMetrics>) -> TimedStatus<S> {
        TimedStatus {
            status,
            leader_for_ms: self.0.as_ref().map(|current| current.since.elapsed().as_millis() as u64),
            election_reason: self.0.as_ref().and_then(|current| current.reason.clone()),
            last_fsync_us: disk.and_then(DiskMetrics::last_fsync_us),
        }
    }
}
