//! Creates the header that `--stamp` puts into each datagram: a sender id, a sequence number and the send time.

use std::time::{Duration, SystemTime};

use crate::command::Failure;
use crate::datagram::stamp::{Machine, Stamp};
use crate::tools::entropy;

/// The data that all `--stamp` headers of this process share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    /// Random id that distinguishes this process's datagrams from those of other `udp-send` processes.
    pub(super) id: u64,
    machine: Option<u64>,
}

impl Run {
    pub(super) fn new() -> Result<Self, Failure> {
        let id = entropy()?;
        Ok(Self { id, machine: Machine::here().mark(id) })
    }

    /// Returns the `--stamp` header for a datagram that is about to be sent. `since` is the time since sending started.
    pub(super) fn stamp(&self, number: u64, since: Duration) -> Stamp {
        #[expect(clippy::disallowed_methods, reason = "a listener compares it with the kernel's time of arrival")]
        let at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Stamp { is_end: false, run: self.id, number, at, since, machine: self.machine }
    }
}
