//! Small functions that the library and the tools share.

use std::time::{Duration, UNIX_EPOCH};

use tokio::time::Instant;

/// Sleeps until `time`, or for ever if `time` is `None`.
pub async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Waits for `event`, or for ever if there is none.
pub async fn or_never<T>(event: Option<impl Future<Output = T>>) -> T {
    match event {
        Some(event) => event.await,
        None => std::future::pending().await,
    }
}

/// Returns `time` in nanoseconds, or `u64::MAX` if it is longer.
#[inline]
pub fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the time since the Unix epoch, from the same clock as the kernel's receive timestamps.
pub fn unix_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Formats a count with a singular or plural noun: `1 packet`, `2 packets`.
pub fn counted(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Returns the current time as the `ts` of a JSON line: RFC 3339 in UTC, to the millisecond.
pub fn timestamp() -> String {
    #[expect(clippy::disallowed_methods, reason = "the time is only printed")]
    let now = std::time::SystemTime::now();
    humantime::format_rfc3339_millis(now.max(UNIX_EPOCH)).to_string()
}
