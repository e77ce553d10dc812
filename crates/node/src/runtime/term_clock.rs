//! The clock from which a node takes a term if its disk may lack the earlier ones.

use std::time::{Duration, UNIX_EPOCH};

use netbelt_protocols::raft::Term;

/// The start of 2026 in Unix time. Terms that count seconds from then fit into 31 bits until 2094.
const EPOCH: Duration = Duration::from_hours(20_454 * 24);

pub(crate) fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(EPOCH)
}

/// Returns 0 if the clock is decades ahead, because a new member drops messages whose term exceeds 2^32.
pub(crate) fn cold_term() -> Term {
    Term(Some(now().as_secs()).filter(|seconds| *seconds < 1 << 31).unwrap_or(0))
}
