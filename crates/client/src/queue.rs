//! Bounds the requests that a client and its clones have in flight, and thereby their connections and client names.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::Error;

/// Maximum number of requests in flight from one queue. It makes full use of group commit.
pub(crate) const MAX_IN_FLIGHT: usize = 128;

/// A request waits only for others of its queue, so that no burst of other requests can end a lease.
#[derive(Clone, Copy, Debug, Default)]
pub enum Queue {
    #[default]
    General,
    /// Grants, revocations, and the checks of a lock's key.
    Leases,
    Renewals,
}

#[derive(Debug)]
pub(crate) struct Queues([Semaphore; 3]);

impl Default for Queues {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Semaphore::new(MAX_IN_FLIGHT)))
    }
}

impl Queues {
    /// Waits for the right to send a request, and returns it with the rest of `timeout`. Waits for at most half of `timeout`, because a
    /// write that is sent with little time has an unknown outcome.
    pub(crate) async fn slot(&self, queue: Queue, timeout: Duration) -> Result<(SemaphorePermit<'_>, Duration), Error> {
        let slots = &self.0[queue as usize];
        if let Ok(slot) = slots.try_acquire() {
            return Ok((slot, timeout));
        }
        let start = Instant::now();
        let longest = timeout / 2;
        match (tokio::time::timeout(longest, slots.acquire()).await, start.elapsed()) {
            // A busy runtime can deliver the slot long after the limit.
            (Ok(Ok(slot)), waited) if waited <= longest => Ok((slot, timeout.saturating_sub(waited))),
            _ => Err(Error::Unavailable(format!(
                "the request was not sent, because this client has {MAX_IN_FLIGHT} others in flight"
            ))),
        }
    }
}
