//! Recognises jobs that a shutdown has ended. A batch scheduler or systemd signals the pool and its jobs together, in any order.

use std::collections::VecDeque;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::Instant;

/// In a shutdown, a job can get its signal this much earlier than its pool.
pub const SIGNAL_DELAY: Duration = Duration::from_secs(1);

/// The signals with which a user or a scheduler ends a job. A job that crashes gets others.
const SIGNALS: [Signal; 7] =
    [Signal::HUP, Signal::INT, Signal::KILL, Signal::USR1, Signal::USR2, Signal::TERM, Signal::XCPU];

/// Returns true if one of [`SIGNALS`] has ended a command. A shell reports it as 128 plus the signal.
///
/// The time does not count, because a pool that dies of the same signal cannot record it.
pub(crate) fn is_signalled(exit: i64, signal: i64) -> bool {
    SIGNALS.iter().map(|known| i64::from(known.as_raw())).any(|known| signal == known || exit == 128 + known)
}

/// The records of the failures that a signal for the pool can still retract, each with the end of its job.
#[derive(Debug)]
pub struct Retractable<T>(VecDeque<(Instant, T)>);

impl<T> Default for Retractable<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Retractable<T> {
    pub fn push(&mut self, ended: Instant, record: T) {
        while self.0.pop_front_if(|(earlier, _)| *earlier + SIGNAL_DELAY < ended).is_some() {}
        self.0.push_back((ended, record));
    }

    /// Takes the records of the jobs that may have received the signal before the pool did at `signalled`.
    pub fn take(&mut self, signalled: Instant) -> Vec<T> {
        self.0.drain(..).filter(|(ended, _)| *ended + SIGNAL_DELAY >= signalled).map(|(_, record)| record).collect()
    }
}
