//! Tracks the requests that wait for a response from the state machine.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_protocols::serial_map::SerialMap;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::net::answer;

/// Extra time that the server waits after a request's timeout, because a slow disk can delay the state machine's response.
pub(crate) const ANSWER_GRACE: Duration = Duration::from_millis(100);

/// Requests in flight, by request id.
#[derive(Debug)]
pub(crate) struct PendingRequests<A>(Mutex<SerialMap<u64, Pending<A>>>);

#[derive(Debug)]
struct Pending<A> {
    answer: answer::Sender<A>,
    deadline: Instant,
}

impl<A> Default for PendingRequests<A> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<A> PendingRequests<A> {
    /// Drops all pending requests, so their receivers get an error.
    pub(crate) fn abandon_all(&self) {
        self.lock().retain(|_| false);
    }

    /// Registers request `id`, which expires shortly after `deadline`.
    pub(crate) fn register(&self, id: u64, deadline: Instant) -> Waiting<'_, A> {
        let (answer, answered) = answer::channel();
        self.lock().insert(id, Pending { answer, deadline });
        Waiting { answer: answered, requests: self, id }
    }

    fn lock(&self) -> MutexGuard<'_, SerialMap<u64, Pending<A>>> {
        self.0.lock()
    }
}

impl<A: Send + 'static> PendingRequests<A> {
    /// Delivers the response to request `id`. Does nothing if the request is not pending.
    pub(crate) fn answer(&self, id: u64, answer: A) {
        let pending = self.lock().remove(&id);
        if let Some(pending) = pending {
            pending.answer.send(answer);
        }
    }

    /// Starts a task that drops expired requests. The state machine also reports timeouts, but a slow disk can delay those reports. The
    /// task ends when `self` is dropped.
    pub(crate) fn spawn_expiry_task(self: &Arc<Self>) {
        let of_this = Arc::downgrade(self);
        tokio::spawn(async move {
            // Deadlines are compared with the planned time. After a pause of the process, the state machine thus still responds first.
            let mut planned = Instant::now();
            while let Some(requests) = of_this.upgrade() {
                requests.lock().retain(|pending| planned < pending.deadline);
                drop(requests);
                planned = Instant::now() + ANSWER_GRACE;
                tokio::time::sleep_until(planned).await;
            }
        });
    }
}

/// Removes a request from the pending table when dropped.
pub(crate) struct Waiting<'a, A> {
    pub(crate) answer: oneshot::Receiver<A>,
    requests: &'a PendingRequests<A>,
    id: u64,
}

impl<A> Drop for Waiting<'_, A> {
    fn drop(&mut self) {
        if !self.answer.is_terminated() {
            self.requests.lock().remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pause_of_the_process_does_not_use_up_the_grace() {
        let requests = Arc::new(PendingRequests::<()>::default());
        requests.spawn_expiry_task();
        tokio::task::yield_now().await;
        let mut waiting = requests.register(1, Instant::now() + 2 * ANSWER_GRACE);
        tokio::time::advance(10 * ANSWER_GRACE).await;
        let resumed = Instant::now();
        assert!((&mut waiting.answer).await.is_err());
        assert_eq!(resumed.elapsed(), ANSWER_GRACE);
    }
}
