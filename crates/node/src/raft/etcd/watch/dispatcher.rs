//! Starts the engine for etcd's watches, with their limits.

use std::sync::Arc;

use super::stream::Stream;
use crate::limits::budget::Budget;
use crate::raft::api::StoreApi;
use crate::raft::watch::{Engine, Follower, Hub};

/// Memory for streams and watchers, which is enough for 150,000 watchers. A node with little memory allows less.
const MAX_ROOM: u64 = 256 << 20;
/// Likewise for the events that wait for their clients.
const MAX_HELD: usize = 128 << 20;

pub(in crate::raft::etcd) struct Dispatcher {
    pub(super) engine: Arc<Engine<Stream>>,
}

impl Dispatcher {
    pub(in crate::raft::etcd) fn start(node: Arc<StoreApi>) -> Arc<Self> {
        let budget = Budget::of_process();
        let hub = Hub::new(MAX_ROOM.min(budget.data() / 2) as usize, MAX_HELD.min(budget.responses()));
        let dispatcher = Arc::new(Self { engine: Engine::new(hub) });
        let (published, shutdown) = node.watchers.publication();
        let this = Arc::clone(&dispatcher);
        tokio::spawn(shutdown.run_until_cancelled_owned(async move {
            let engine = Arc::clone(&this.engine);
            let machine = node.machine.handle.clone();
            let mut follower = Follower { engine, machine, published };
            while follower.step(std::future::pending::<()>()).await.is_ok() {}
        }));
        dispatcher
    }
}
