//! The two clocks of the engine.

use crate::merge::WallTime;
use netbelt_protocols::protocol::Time;

/// The current time, as supplied by the caller.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// Monotonic time, for deadlines.
    pub now: Time,
    /// Wall-clock time, for the timestamps of events.
    pub wall: WallTime,
}
