//! Records the trace of a script.

use crate::protocol::Time;
use crate::sim::trace::{Trace, What};

/// A trace and the clock for its timestamps. This clock advances only when a script advances the time on all nodes together.
pub(super) struct Recorder {
    pub(super) trace: Trace,
    pub(super) now: Time,
}

impl Recorder {
    pub(super) fn record(&mut self, what: impl FnOnce() -> What) {
        self.trace.moment(self.now, what);
    }
}
