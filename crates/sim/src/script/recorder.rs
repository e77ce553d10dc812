//! Records the trace of a script.

use crate::trace::{Trace, What};
use netbelt_protocols::protocol::Time;

/// Holds a script's trace and the time for new trace entries. That time changes only when the script advances all nodes' clocks at once.
pub(super) struct Recorder {
    pub(super) trace: Trace,
    pub(super) now: Time,
}

impl Recorder {
    pub(super) fn record(&mut self, what: impl FnOnce() -> What) {
        self.trace.moment(self.now, what);
    }
}
