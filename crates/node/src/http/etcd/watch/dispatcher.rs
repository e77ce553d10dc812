//! Starts the engine for etcd's watches, with their limits.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval};

use super::stream::Stream;
use crate::http::raft::StoreApi;
use crate::http::watch::{Engine, Follower, Hub};
use crate::net::budget::Budget;

/// Memory for streams and watchers, which is enough for 150,000 watchers. A node with little memory allows less.
const MAX_ROOM: u64 = 256 << 20;
/// Likewise for the events that wait for their clients.
const MAX_HELD: usize = 128 << 20;
const CUT_OFF_CHECK: Duration = Duration::from_millis(100);

pub(in crate::http::etcd) struct Dispatcher {
    pub(super) engine: Arc<Engine<Stream>>,
    /// Signalled repeatedly while the node is cut off from the changes.
    pub(super) cut_off: Notify,
}

impl Dispatcher {
    pub(in crate::http::etcd) fn start(node: Arc<StoreApi>) -> Arc<Self> {
        let budget = Budget::of_process();
        let hub = Hub::new(MAX_ROOM.min(budget.data() / 2) as usize, MAX_HELD.min(budget.responses()));
        let dispatcher = Arc::new(Self { engine: Engine::new(hub), cut_off: Notify::new() });
        let (published, shutdown) = node.watchers.publication();
        let this = Arc::clone(&dispatcher);
        tokio::spawn(shutdown.run_until_cancelled_owned(async move {
            let (engine, machine) = (Arc::clone(&this.engine), node.machine.handle.clone());
            let mut follower = Follower { engine, machine, changes_of: |machine| machine.changes(), published };
            let mut checks = interval(CUT_OFF_CHECK);
            checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                let check = async {
                    checks.tick().await;
                    if node.is_cut_off.load(Ordering::Relaxed) {
                        this.cut_off.notify_waiters();
                    }
                };
                let Ok(_) = follower.step(check).await else { return };
            }
        }));
        dispatcher
    }
}
