//! Records the trace of a script.

use crate::protocol::Time;
use crate::sim::trace::{Trace, What};

/// A trace and the clock for its timestamps. Advancing a single node's clock does not advance this clock; advancing all nodes does.
pub(super) struct Recorder {
    pub(super) trace: Trace,
    pub(super) now: Time,
}

impl Recorder {
    pub(super) fn record(&mut self, what: impl FnOnce() -> What) {
        self.trace.moment(self.now, what);
    }
}
