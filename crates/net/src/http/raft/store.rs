//! State that the request handlers of the key-value store share.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use netbelt_protocols::kv::EncodedRequest;
use netbelt_protocols::replicated::{Answer, Ask, KeyValue, Query, RaftKv, RequestError};
use tokio::sync::Semaphore;

use super::answers::unwrap_answer;
use super::node::{RaftApi, is_stale};
use super::subscribers::Subscribers;
use crate::http::kv::watchers::Watchers;
use crate::http::reply::Refusal;
use crate::http::request::Parameters;
use crate::net::budget::Budget;

/// How long the response to a rejected write can wait for the exact reason.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the error for reading the local store of a node that has never joined a cluster. An empty result would be misleading.
pub(super) fn no_data_error() -> Refusal {
    let why = "this node has no data, because it has not joined its cluster: /health shows the reason";
    Refusal::unavailable(why).retry_after(1)
}

pub(in crate::http) struct StoreApi {
    node: Arc<RaftApi<KeyValue>>,
    pub(in crate::http) watchers: Watchers,
    /// True while the node ends its watches, because it receives no changes.
    pub(in crate::http) is_cut_off: AtomicBool,
    pub(super) backups: Arc<Semaphore>,
}

impl Deref for StoreApi {
    type Target = RaftApi<KeyValue>;

    fn deref(&self) -> &Self::Target {
        &self.node
    }
}

impl StoreApi {
    pub(super) fn new(node: Arc<RaftApi<KeyValue>>, subscribers: &Subscribers) -> Self {
        let (published, shutdown) = (subscribers.published_version.subscribe(), subscribers.shutdown.clone());
        let watchers = Watchers::new(node.machine.handle.clone(), RaftKv::changes, published, shutdown);
        Self {
            node,
            watchers,
            is_cut_off: AtomicBool::new(false),
            backups: Arc::new(Semaphore::new(Budget::of_process().backups())),
        }
    }

    /// Returns the response to a `write` that the machine has rejected as overloaded, which is also how a leader reports a full store.
    pub(super) async fn explain_rejection(&self, write: EncodedRequest) -> Refusal {
        let if_full = async || {
            let (info, write) = (self.info.clone(), write.clone());
            let check = self.machine.inspect(move |machine| {
                info.usage(machine).filter(|usage| machine.state().would_exceed(&write, usage.max_data_bytes))
            });
            check.await.ok().flatten()
        };
        let mut usage = if_full().await;
        if usage.is_none() && self.info.disk.stall_reason().is_none() {
            // A follower may not have applied the writes that filled the store.
            drop(self.request::<u64>(Ask::Read(Query::Version), CATCH_UP_TIMEOUT).await);
            usage = if_full().await;
        }
        usage.map_or_else(Refusal::overloaded, |usage| usage.refusal())
    }

    /// Runs `query` with the `consistency` and `timeout` from `parameters`.
    pub(super) async fn read<T: TryFrom<Answer>>(
        &self,
        query: Query,
        parameters: &Parameters<'_>,
    ) -> Result<Result<T, RequestError>, Refusal> {
        let ask = if is_stale(parameters)? {
            // A stale read may miss the latest writes, but must not return data that is not on disk yet. Respond at once if the result
            // depends only on durable data. Otherwise the read has to wait for fsync.
            let (announced, read) = (self.watchers.published_version(), query.clone());
            let durable = self.machine.inspect(move |machine| {
                // A node can have data but no cluster id, because the first write can be applied before the id is assigned.
                let state = machine.state();
                let has_data =
                    state.cluster().is_some() || state.store().version() > 0 || matches!(read, Query::Version);
                has_data.then(|| machine.read_durable(&read, announced))
            });
            if let Some(answer) = durable.await?.ok_or_else(no_data_error)? {
                self.info.stale_reads.inc();
                return Ok(Ok(unwrap_answer(answer)));
            }
            Ask::ReadStale(query)
        } else {
            Ask::Read(query)
        };
        self.request(ask, parameters.timeout()?).await
    }
}
