//! Holds a node back until it may take part in its cluster, and waits for a warning about its timeouts.

use std::time::Duration;

use netbelt_base::address::{LOOK_UP_TIMEOUT, look_up_ahead};
use netbelt_protocols::protocol::Protocol;
use netbelt_wire::defaults::JOIN_PAUSE;
use tokio::time::Instant;

use super::error::Error;
use crate::identity::known_peers::KnownPeers;
use crate::net::driver::{Handle, Stopped};
use crate::peering::roster::{Roster, RosterProtocol};

/// How often a node logs why it is still waiting to join. A shorter interval would flood the log.
pub(crate) const JOIN_REMINDER: Duration = Duration::from_secs(10);
const WARNING_CHECK: Duration = Duration::from_secs(1);

/// Contacts the peers first, because a node whose settings they reject must not lead a separate cluster. Then waits for the founding.
pub(crate) async fn wait_until_admitted(roster: &Roster<impl RosterProtocol>, timeout: Duration) -> Result<(), Error> {
    // Without the addresses, the node would take its peers for dead.
    look_up_ahead(roster.peers().into_values(), LOOK_UP_TIMEOUT).await;
    roster.may_start(timeout).await.map_err(|reason| Error::Refused { reason })?;
    if let Some(known) = roster.known_peers() {
        wait_for_founding(known).await;
    }
    Ok(())
}

/// Waits until the node may start. A node with a new data directory must wait until its peers confirm that they have no data either.
/// Periodically logs the reason for the wait.
pub(crate) async fn wait_for_founding(known: &KnownPeers) {
    let mut progress = ProgressLog::default();
    // Log nothing at first, because the peers are probably still starting.
    if tokio::time::timeout(JOIN_PAUSE * 5, known.begins()).await.is_err() {
        loop {
            if let Some(reason) = known.waits_for() {
                progress.report(&reason, false);
            }
            if tokio::time::timeout(JOIN_PAUSE, known.begins()).await.is_ok() {
                return;
            }
        }
    }
}

/// Logs a status message when it changes, and repeats an unchanged message periodically.
#[derive(Default)]
pub(crate) struct ProgressLog {
    last_message: Option<(String, Instant)>,
}

impl ProgressLog {
    /// Logs `message`, unless it was logged recently. A new message with `is_good` is logged at info level, and any other as a warning.
    pub(crate) fn report(&mut self, message: &str, is_good: bool) {
        let last = self.last_message.as_ref();
        match last.map(|(previous, at)| (previous == message, at.elapsed())) {
            Some((true, since)) if since < JOIN_REMINDER => return,
            Some((true, _)) => tracing::warn!("still: {message}"),
            Some((false, _)) | None if is_good => tracing::info!("{message}"),
            Some((false, _)) | None => tracing::warn!("{message}"),
        }
        self.last_message = Some((message.to_owned(), Instant::now()));
    }
}

/// Logs the first warning that `check` finds in the state of the machine.
pub(crate) async fn warn_once<P: Protocol + 'static>(
    machine: Handle<P>,
    check: fn(&P) -> Option<String>,
) -> Result<(), Stopped> {
    loop {
        tokio::time::sleep(WARNING_CHECK).await;
        if let Some(warning) = machine.inspect(check).await? {
            tracing::warn!("{warning}");
            return Ok(());
        }
    }
}
