//! Recognises jobs that a shutdown has ended. A batch scheduler or systemd signals the pool and its jobs together, in any order.

use std::time::Duration;

/// In a shutdown, a job can get its signal this much earlier than its pool.
pub(crate) const SIGNAL_DELAY: Duration = Duration::from_secs(1);

/// Returns true if SIGHUP, SIGINT or SIGTERM has ended a command. A shell reports them as 128 plus the signal.
pub(crate) const fn is_signalled(exit: i64, signal: i64) -> bool {
    matches!(signal, 1 | 2 | 15) || matches!(exit, 129 | 130 | 143)
}
