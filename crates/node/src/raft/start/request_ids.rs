//! Keeps request ids rising across restarts, because a leader ignores a forwarded request with an old id as a duplicate.
//!
//! Ids start at the clock's nanoseconds. If the clock was set back, they start at a stored bound instead. The leader also names the highest
//! id that it knows in the handshake, which covers a new directory and a full disk.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::raft::membership::Endpoint;

/// A node uses far less than half of these ids in an interval. As nanoseconds they pass during a restart, so ids stay behind the clock.
const RESERVED_IDS: u64 = 1 << 24;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn store_bound(endpoint: Arc<Endpoint>) {
    let Endpoint { members, next_request, .. } = &*endpoint;
    let known = members.known_peers();
    loop {
        let next = next_request.load(Ordering::Relaxed);
        if !members.is_alone() && known.request_bound().saturating_sub(next) < RESERVED_IDS / 2 {
            known.set_request_bound(next.saturating_add(RESERVED_IDS));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
