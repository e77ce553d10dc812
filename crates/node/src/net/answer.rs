//! Returns the machine's answers to the tasks that wait for them, on any thread.
//!
//! A task on the machine's thread sees its answer only when the driver yields, and so after everything else that the same batch has
//! published, such as the latest version and the users. The *courier* gives a task on another thread the same order: it runs on the
//! machine's thread, and passes all answers of a batch at once. That also wakes the other thread only once.

use std::cell::OnceCell;
use std::fmt;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

/// Passes one answer to its task.
type Delivery = Box<dyn FnOnce() + Send>;
/// The queue of a courier. It is bounded by the requests in flight.
type Courier = mpsc::UnboundedSender<Delivery>;

thread_local! {
    /// Empty on the machine's thread.
    static COURIER: OnceCell<Courier> = const { OnceCell::new() };
}

/// Starts the courier of the calling thread on the runtime of the `machine`, unless it runs. It ends with the thread.
pub(crate) fn start_courier(machine: &Handle) {
    let start = || {
        let (courier, deliveries) = mpsc::unbounded_channel();
        machine.spawn(carry(deliveries, Handle::current()));
        courier
    };
    COURIER.with(|courier| _ = courier.get_or_init(start));
}

async fn carry(mut deliveries: mpsc::UnboundedReceiver<Delivery>, destination: Handle) {
    let mut batch = Vec::new();
    while deliveries.recv_many(&mut batch, usize::MAX).await > 0 {
        let batch = std::mem::take(&mut batch);
        destination.spawn(async move {
            for deliver in batch {
                deliver();
            }
        });
    }
}

/// Returns a channel for one answer to the calling thread.
pub(crate) fn channel<A>() -> (Sender<A>, oneshot::Receiver<A>) {
    let (sender, receiver) = oneshot::channel();
    (Sender { sender, courier: COURIER.with(|courier| courier.get().cloned()) }, receiver)
}

pub(crate) struct Sender<A> {
    sender: oneshot::Sender<A>,
    courier: Option<Courier>,
}

impl<A: Send + 'static> Sender<A> {
    /// Drops `answer` if its task has stopped waiting.
    pub(crate) fn send(self, answer: A) {
        let Self { sender, courier } = self;
        let deliver = move || drop(sender.send(answer));
        match courier {
            Some(courier) => drop(courier.send(Box::new(deliver))),
            None => deliver(),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl<A> fmt::Debug for Sender<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use netbelt_base::workers::Workers;

    use super::*;

    #[tokio::test]
    async fn answer_reaches_another_thread_only_after_the_machine_yields() {
        let workers = Workers::start_apart("test", NonZeroUsize::MIN).unwrap();
        let machine = Handle::current();
        let (opened, is_open) = oneshot::channel();
        workers.spawn(async move {
            start_courier(&machine);
            drop(opened.send(channel()));
        });
        let (sender, mut receiver) = is_open.await.unwrap();
        sender.send(7);
        assert_eq!(receiver.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        assert_eq!(receiver.await, Ok(7));
    }
}
