//! A node is ready while its own linearizable reads succeed. They run in the background, so that a probe is answered at once.

use std::time::Duration;

use netbelt_protocols::replicated::{Application, Ask, Command, Replicated, RequestId};
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use tokio::sync::watch;
use tokio::time::Instant;

use super::answers::RequestResult;
use crate::http::exchange::machine::{Machine, SideEffect};
use crate::http::monitoring::monitor::CATCHING_UP;

/// The shortest time from the start of one read to the next.
const INTERVAL: Duration = Duration::from_millis(500);
/// Raft keeps a read after its timeout, so reads with a short one would pile up on a node that lags.
const READ_TIMEOUT: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(in crate::raft) struct Readiness {
    last_success: watch::Sender<Option<Instant>>,
}

impl Readiness {
    /// Returns the reason why the node is not ready.
    pub(in crate::raft) fn fault(&self) -> Option<String> {
        if self.last_success.borrow().is_none() { Some(CATCHING_UP.to_owned()) } else { self.stall() }
    }

    /// Like [`Self::fault`], for a node that has been ready before.
    pub(super) fn stall(&self) -> Option<String> {
        let age = self.last_success.borrow().map(|at| at.elapsed()).filter(|age| *age >= REQUEST_TIMEOUT)?;
        Some(format!("this node has not completed a linearizable read in time for {} s", age.as_secs()))
    }

    pub(super) async fn measure<A: Application>(&self, machine: &Machine<Replicated<A>, RequestResult<A::Reply>>) {
        loop {
            let began = Instant::now();
            let command = |id| Command { id: RequestId(id), ask: Ask::Probe, timeout: READ_TIMEOUT };
            if let Ok(Ok(_)) = machine.request(command, SideEffect::ReadOnly, READ_TIMEOUT).await
                && began.elapsed() < REQUEST_TIMEOUT
            {
                self.last_success.send_replace(Some(Instant::now()));
            }
            tokio::time::sleep_until(began + INTERVAL).await;
        }
    }
}
