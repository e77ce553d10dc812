//! The fields that `/status` has in every protocol: how long the leader has led, why it was elected, and how long the latest fsync took.

use serde::Serialize;
use serde_json::Value;
use tokio::time::Instant;

use crate::net::writer::DiskMetrics;

/// The leader that the node's latest `role` event names.
#[derive(Debug, Default)]
pub(super) struct Leadership(Option<Current>);

#[derive(Debug)]
struct Current {
    leader: Value,
    term: Value,
    /// Time at which this node learned of the leader.
    since: Instant,
    /// The reason for the election. Only the leader itself reports it.
    reason: Option<String>,
}

/// The body of `/status`: the fields of a protocol, followed by the common fields.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TimedStatus<S> {
    #[serde(flatten)]
    status: S,
    leader_for_ms: Option<u64>,
    election_reason: Option<String>,
    last_fsync_us: Option<u64>,
}

/// The start of the health message of a node that lacks nothing but a leader.
pub(super) const NO_LEADER: &str = "no leader";

/// Returns that health message, with the warning about a timeout that is too short for an election.
pub(super) fn no_leader(timeout_warning: Option<String>) -> String {
    timeout_warning.map_or_else(|| NO_LEADER.to_owned(), |warning| format!("{NO_LEADER}: {warning}"))
}

/// Returns the field `healthCode`, by which clients recognise that state.
pub(super) fn health_code(health: &str) -> Option<&'static str> {
    health.starts_with(NO_LEADER).then_some("no_leader")
}

impl Leadership {
    pub(super) fn on_role_event(&mut self, event: &Value) {
        let (leader, term) = (&event["leader"], &event["term"]);
        if self.0.as_ref().is_some_and(|current| (&current.leader, &current.term) == (leader, term)) {
            return;
        }
        let reason = event["reason"].as_str().filter(|_| event["role"] == "leader").map(str::to_owned);
        let current = Current { leader: leader.clone(), term: term.clone(), since: Instant::now(), reason };
        self.0 = (!leader.is_null()).then_some(current);
    }

    pub(super) fn with_times<S>(&self, status: S, disk: Option<&DiskMetrics>) -> TimedStatus<S> {
        TimedStatus {
            status,
            leader_for_ms: self.0.as_ref().map(|current| current.since.elapsed().as_millis() as u64),
            election_reason: self.0.as_ref().and_then(|current| current.reason.clone()),
            last_fsync_us: disk.and_then(DiskMetrics::last_fsync_us),
        }
    }
}
