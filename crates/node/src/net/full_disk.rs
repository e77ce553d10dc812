//! Compacts the log when the disk is full, using the space that was reserved for this purpose.

use std::time::Duration;

use super::driver::Stopped;
use crate::disk::Reserve;

/// How often a node recomputes the disk space to reserve for a snapshot. Between two checks, the log grows by less than one segment. The
/// snapshot after many deletes comes a second later, and shrinks the reserve.
const RESERVE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Delay before a node with a full disk retries a snapshot that it could not take.
const COMPACT_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the node stops. Whenever the disk is full, calls `compact_log` repeatedly until that function returns true. Also passes the
/// current snapshot size to `reserve` at regular intervals.
pub async fn compact(
    reserve: Reserve,
    snapshot_bytes: impl AsyncFn() -> Result<u64, Stopped>,
    compact_log: impl AsyncFn() -> Result<bool, Stopped>,
) {
    loop {
        tokio::select! {
            () = reserve.spent() => {
                tracing::warn!(
                    "the disk is full: used the reserve, and will write a snapshot to shorten the log. Free some space"
                );
                loop {
                    match compact_log().await {
                        Ok(true) => break,
                        Ok(false) => tokio::time::sleep(COMPACT_RETRY_INTERVAL).await,
                        Err(Stopped) => return,
                    }
                }
                tracing::info!("the log begins with a new snapshot, and older segments are deleted");
            }
            () = tokio::time::sleep(RESERVE_CHECK_INTERVAL) => match snapshot_bytes().await {
                Ok(bytes) => reserve.set_snapshot_bytes(bytes),
                Err(Stopped) => return,
            },
        }
    }
}
