//! Passes the cluster's limit to the machine, follows a growing volume, logs a full store, and returns memory and disk space to the system
//! after deletes.

use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::protocol::Protocol;
use netbelt_wire::node_id::NodeId;

use crate::limits::budget::Budget;
use crate::limits::quota::Quota;
use crate::limits::usage::{Usage, size};
use crate::net::driver::{Handle, Stopped};
use crate::net::links::Links;
use crate::net::writer::DiskMetrics;

const INTERVAL: Duration = Duration::from_secs(1);
/// Less than this is not worth a snapshot, or a walk through the heap.
const WORTH_FREEING: u64 = 4 << 20;

/// Runs until the node stops. `usage` measures the machine's store, `backlog` a log that shrinks by itself, and `compact` writes a snapshot.
pub(crate) async fn run<P: Protocol + 'static>(
    handle: Handle<P>,
    quota: Arc<Quota>,
    usage: fn(&P, &Quota) -> Usage,
    backlog: fn(&P) -> u64,
    set_limits: impl Fn(&mut P, &Usage) + Clone + Send + 'static,
    compact: impl AsyncFn() -> Result<bool, Stopped>,
) -> Result<(), Stopped> {
    if Budget::of_process().is_small() {
        netbelt_heap::map_large_allocations();
    }
    let mut data = Shrinkage::default();
    let mut log = Shrinkage::default();
    let mut heap = Heap::default();
    loop {
        let changed = quota.changed();
        let quota = Arc::clone(&quota);
        let set_limits = set_limits.clone();
        let update = handle.configure(move |machine| {
            let usage = usage(machine, &quota);
            set_limits(machine, &usage);
            quota.log_fullness(&usage, false);
            (usage.data_bytes, backlog(machine))
        });
        let (bytes, log_bytes) = update.await?;
        if log.has_halved(log_bytes) {
            log.peak = log_bytes;
            heap.trimmed_at = 0;
        }
        let has_settled = bytes == data.latest;
        if data.has_halved(bytes) {
            compact().await?; // if this returns early, a long snapshot continues, or one arrives from the leader
            data.peak = bytes;
            heap.trimmed_at = 0;
        } else if has_settled {
            heap.trim();
        }
        drop(tokio::time::timeout(INTERVAL, changed).await);
    }
}

/// Raises this node's limit when its volume grows, and states the new size to the peers. Never returns.
pub(crate) async fn follow_volume(quota: Arc<Quota>, disk: DiskMetrics, links: Links<NodeId>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Some(space) = disk.space()
            && quota.record_own_volume(space.total_bytes)
        {
            tracing::info!("the volume has grown to {}", size(space.total_bytes));
            links.repeat_handshakes();
        }
    }
}

/// A size, and its maximum since space was last freed.
#[derive(Default)]
struct Shrinkage {
    peak: u64,
    latest: u64,
}

impl Shrinkage {
    /// Returns true if the size has fallen by half, and has stopped falling.
    fn has_halved(&mut self, bytes: u64) -> bool {
        let is_falling = bytes < std::mem::replace(&mut self.latest, bytes);
        self.peak = self.peak.max(bytes);
        !is_falling && self.peak - bytes >= WORTH_FREEING.max(bytes)
    }
}

#[derive(Default)]
struct Heap {
    /// The resident memory after the last trim.
    trimmed_at: u64,
}

impl Heap {
    /// Releases free pages if the process has grown by a quarter. A trim of a large heap takes milliseconds, so it must be rare.
    fn trim(&mut self) {
        let resident = || netbelt_os::memory::resident().unwrap_or(0);
        if resident() >= self.trimmed_at + WORTH_FREEING.max(self.trimmed_at / 4) {
            netbelt_heap::trim();
            self.trimmed_at = resident();
        }
    }
}
