//! Runs the rounds of the hub. A round queues up with the machine's other inputs, so writes go on however much there is to send.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval};

use super::hub::Hub;
use crate::http::raft::StoreApi;
use crate::net::budget::Budget;

/// Memory for streams and watchers, which is enough for 150,000 watchers. A node with little memory allows less.
const MAX_ROOM: u64 = 256 << 20;
/// Likewise for the events that wait for their clients.
const MAX_HELD: usize = 128 << 20;
const CUT_OFF_CHECK: Duration = Duration::from_millis(100);

pub(in crate::http::etcd) struct Dispatcher {
    hub: Mutex<Hub>,
    has_work: Notify,
    /// Signalled repeatedly while the node is cut off from the changes.
    pub(super) cut_off: Notify,
}

impl Dispatcher {
    pub(in crate::http::etcd) fn start(node: Arc<StoreApi>) -> Arc<Self> {
        let budget = Budget::of_process();
        let hub = Hub::new(MAX_ROOM.min(budget.data() / 2) as usize, MAX_HELD.min(budget.responses()));
        let dispatcher = Arc::new(Self { hub: Mutex::new(hub), has_work: Notify::new(), cut_off: Notify::new() });
        let (mut published, shutdown) = node.watchers.publication();
        let this = Arc::clone(&dispatcher);
        tokio::spawn(shutdown.run_until_cancelled_owned(async move {
            let mut checks = interval(CUT_OFF_CHECK);
            checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                let version = *published.borrow_and_update();
                if this.hub().has_work(version) {
                    let this = Arc::clone(&this);
                    let round =
                        node.machine.handle.inspect(move |machine| this.hub().round(machine.changes(), version));
                    let Ok(()) = round.await else { return };
                    continue;
                }
                let has_watchers = this.hub().has_watchers();
                tokio::select! {
                    () = this.has_work.notified() => {}
                    Ok(()) = published.changed(), if has_watchers => {}
                    _ = checks.tick(), if has_watchers => if node.is_cut_off.load(Ordering::Relaxed) {
                        this.cut_off.notify_waiters();
                    },
                }
            }
        }));
        dispatcher
    }

    fn hub(&self) -> MutexGuard<'_, Hub> {
        self.hub.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `change`, and starts a round if a stream can be served afterwards.
    pub(super) fn with_hub<T>(&self, change: impl FnOnce(&mut Hub) -> T) -> T {
        let mut hub = self.hub();
        let result = change(&mut hub);
        if hub.can_serve() {
            self.has_work.notify_one();
        }
        result
    }
}
