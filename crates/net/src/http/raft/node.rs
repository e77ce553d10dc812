//! State that all request handlers of a Raft node share, including the handle to the state machine.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use tokio::sync::Semaphore;

use super::answers::{RequestResult, unwrap_answer};
use super::events;
use super::status::NodeInfo;
use super::subscribers::Subscribers;
use crate::http::feed::Feed;
use crate::http::kv::watchers::Watchers;
use crate::http::machine::{Halted, Machine, SideEffect};
use crate::http::memory::Memory;
use crate::http::peers::Streams;
use crate::http::reply::Refusal;
use crate::http::request::Parameters;
use crate::net::driver::Handle;
use netbelt_protocols::defaults::MAX_BACKUPS;
use netbelt_protocols::raft_kv::{Answer, Ask, Command, Query, RaftKv, RequestError, RequestId};

/// Returns the error for reading the local store of a node that has never joined a cluster. An empty result would be misleading.
pub(super) fn no_data_error() -> Refusal {
    let why = "this node has no data, because it has not joined its cluster: /health shows the reason";
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why).retry_after(1)
}

pub(super) struct RaftApi {
    pub(super) machine: Machine<RaftKv, RequestResult>,
    pub(super) info: NodeInfo,
    pub(super) watchers: Watchers,
    pub(super) feed: Feed,
    pub(super) backups: Arc<Semaphore>,
    pub(super) memory: Memory,
    pub(super) peer_streams: Arc<Streams>,
}

impl RaftApi {
    pub(super) fn new(
        handle: Handle<RaftKv>,
        info: NodeInfo,
        subscribers: Subscribers,
        first_request: u64,
        halted: Halted,
    ) -> Self {
        let Subscribers { requests, published_version, shutdown, feed } = subscribers;
        let events = events::publish(handle.clone(), Arc::clone(&info.members), feed.clone());
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(events));
        Self {
            watchers: Watchers::new(handle.clone(), RaftKv::changes, published_version.subscribe(), shutdown),
            machine: Machine::new(handle, requests, first_request, halted, info.disk.clone()),
            info,
            feed,
            backups: Arc::new(Semaphore::new(MAX_BACKUPS)),
            memory: Memory::default(),
            peer_streams: Arc::default(),
        }
    }

    /// Sends a request to the state machine and extracts a result of type `T`.
    pub(super) async fn request<T: TryFrom<Answer>>(
        &self,
        ask: Ask,
        timeout: Duration,
    ) -> Result<Result<T, RequestError>, Refusal> {
        let side_effect = match ask {
            Ask::Write(_) | Ask::Administer(_) => SideEffect::StateChange,
            Ask::Snapshot => SideEffect::DiskWrite,
            Ask::Read(_)
            | Ask::ReadStale(_)
            | Ask::OpenView
            | Ask::OpenStaleView
            | Ask::NextChunk(_)
            | Ask::CloseView(_) => SideEffect::ReadOnly,
        };
        let command = |id| Command { id: RequestId(id), ask, timeout };
        Ok(self.machine.request(command, side_effect, timeout).await?.map(unwrap_answer))
    }

    /// Runs `query` with the `consistency` and `timeout` from `parameters`.
    pub(super) async fn read<T: TryFrom<Answer>>(
        &self,
        query: Query,
        parameters: &Parameters<'_>,
    ) -> Result<Result<T, RequestError>, Refusal> {
        let ask = match parameters.get("consistency") {
            None | Some("linearizable") => Ask::Read(query),
            Some("stale") => {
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
                let Some(durable) = durable.await? else { return Err(no_data_error()) };
                match durable {
                    Some(answer) => {
                        self.info.stale_reads.inc();
                        return Ok(Ok(unwrap_answer(answer)));
                    }
                    None => Ask::ReadStale(query),
                }
            }
            Some(_) => {
                return Err(Refusal::new(StatusCode::BAD_REQUEST, "consistency is linearizable or stale"));
            }
        };
        self.request(ask, parameters.timeout()?).await
    }
}
