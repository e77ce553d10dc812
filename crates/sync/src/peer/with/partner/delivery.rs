//! Connects the source of a backup with its destination.

use std::io;

use netbelt_base::ssh::Ssh;

use super::Partner;
use crate::backup::destination::Destination;
use crate::peer::backup::receiver::Order;
use crate::peer::with::PartnerError;
use crate::peer::with::side::Sides;

/// The result of [`Partner::deliver`].
pub(super) struct Delivered<T> {
    pub(super) result: T,
    /// That of the backup, unless it has no `.sync`.
    pub(super) id: Option<String>,
}

impl Partner {
    /// Runs `work` on another thread, with the backup that `ssh` has just described, and ends the agent. A local backup runs in this
    /// process. If the future is dropped, the next call of the destination fails.
    ///
    /// A failure of the backup or of the connection takes precedence over the error of `work`, which counts as one of the source.
    pub(super) async fn deliver<T: Send + 'static>(
        &mut self,
        _ssh: Ssh,
        _sides: &Sides,
        _order: Order,
        _work: impl FnOnce(&dyn Destination) -> io::Result<T> + Send + 'static,
    ) -> Result<Delivered<T>, PartnerError> {
        todo!() // STUB
    }
}
