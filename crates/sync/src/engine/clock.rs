//! The two clocks of the engine.

use std::time::Duration;

use netbelt_wire::time::Time;

use crate::merge::WallTime;

/// Two writes within this time may get the same timestamp from the file system.
pub(super) const TIMESTAMP_GRANULARITY: Duration = Duration::from_secs(2);

/// The current time, as supplied by the caller.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// Monotonic time, for deadlines.
    pub now: Time,
    /// Wall-clock time, for the timestamps of events.
    pub wall: WallTime,
}
