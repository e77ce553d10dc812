//! Records the trace of a script.

use crate::protocol::Time;
use crate::sim::trace::{Trace, What};

/// A trace and its clock. The clock advances only when time elapses for all nodes.
pub(super) struct Recorder {
    pub(super) trace: Trace,
    pub(super) now: Time,
}

impl Recorder {
    pub(super) fn record(&mut self, what: impl FnOnce() -> What) {
        self.trace.moment(self.now, what);
    }
}
