//! State that all request handlers of a Raft node share, including the handle to the state machine.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use hyper::Request;
use netbelt_protocols::raft::RoleName;
use netbelt_protocols::replicated::{
    Administration, Answer, Application, Ask, Command, Replicated, RequestError, RequestId,
};
use netbelt_wire::defaults::REQUEST_TIMEOUT;

use super::answers::RequestResult;
use super::events;
use super::listeners::Listeners;
use super::status::NodeInfo;
use crate::http::access::origin;
use crate::http::exchange::machine::{Halted, Machine, SideEffect};
use crate::http::exchange::memory::Memory;
use crate::http::exchange::request::Parameters;
use crate::http::monitoring::feed::Feed;
use crate::net::driver::{Handle, Stopped};
use crate::peering::peers::Streams;
use crate::raft::membership::Endpoint;
use crate::raft::store::tally::Tally;
use crate::reply::Refusal;

pub(crate) struct RaftApi<A: Application> {
    pub(in crate::raft) machine: Arc<Machine<Replicated<A>, RequestResult<A::Reply>>>,
    pub(in crate::raft) info: NodeInfo,
    pub(super) feed: Feed,
    pub(in crate::raft) tally: Arc<Tally>,
    pub(in crate::raft) memory: Memory,
    pub(super) peer_streams: Arc<Streams>,
    pub(super) endpoint: Arc<Endpoint>,
}

impl<A: Application> RaftApi<A> {
    pub(crate) fn new(
        handle: Handle<Replicated<A>>,
        info: NodeInfo,
        listeners: &Listeners<A::Reply>,
        endpoint: Arc<Endpoint>,
        halted: Halted,
    ) -> Self {
        let Listeners { requests, shutdown, feed, tally, .. } = listeners.clone();
        let events = events::publish(info.id, handle.clone(), Arc::clone(&info.members), feed.clone());
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(events));
        let next_id = Arc::clone(&endpoint.next_request);
        let machine = Arc::new(Machine::new(handle, requests, next_id, halted, info.disk.clone()));
        let readiness = Arc::clone(&info.readiness);
        let reader = Arc::clone(&machine);
        tokio::spawn(shutdown.run_until_cancelled_owned(async move { readiness.measure(&reader).await }));
        Self { machine, info, feed, tally, memory: Memory::default(), peer_streams: Arc::default(), endpoint }
    }

    /// Sends a request to the state machine at once.
    pub(super) fn request(
        &self,
        ask: Ask<A>,
        timeout: Duration,
    ) -> impl Future<Output = Result<RequestResult<A::Reply>, Refusal>> {
        let side_effect = match ask {
            Ask::Write(_) | Ask::Administer(_) => SideEffect::StateChange,
            Ask::Snapshot => SideEffect::DiskWrite,
            Ask::Read(_)
            | Ask::ReadStale(_)
            | Ask::Version
            | Ask::Probe
            | Ask::OpenView
            | Ask::OpenStaleView
            | Ask::NextChunk(_)
            | Ask::CloseView(_) => SideEffect::ReadOnly,
        };
        let command = move |id| Command { id: RequestId(id), ask, timeout };
        self.machine.request(command, side_effect, timeout)
    }

    /// Like [`Self::request`], for a write or a read of the state.
    pub(super) fn call(
        &self,
        ask: Ask<A>,
        timeout: Duration,
    ) -> impl Future<Output = Result<Result<A::Reply, RequestError>, Refusal>> {
        let proposal = matches!(ask, Ask::Write(_)).then(|| self.tally.propose());
        self.request(ask, timeout).map_ok(move |answer| match answer? {
            Answer::Reply(reply) => {
                if let Some(proposal) = proposal {
                    proposal.succeed();
                }
                Ok(reply)
            }
            Answer::Version(_) | Answer::Done | Answer::View(_) | Answer::Chunk(_) => {
                unreachable!("writes and reads get replies")
            }
        })
    }

    pub(super) fn check_origin<B>(&self, request: &Request<B>, on_loopback: bool) -> Result<(), Refusal> {
        let settings = &self.info.settings;
        origin::check(request, on_loopback, &settings.addr, &settings.host_names, settings.protocol())
    }

    /// Transfers the leadership to another voter if this node is the leader. By default, it waits as long as that can take.
    pub(crate) async fn transfer_leadership(&self, timeout: Option<Duration>) {
        if self.machine.halted.get().is_some() {
            return; // a halted node is not a leader
        }
        let timeout = self.machine.handle.inspect(move |machine| {
            let raft = machine.raft();
            let can_transfer = raft.role() == RoleName::Leader && raft.configuration().voters().nth(1).is_some();
            can_transfer.then(|| timeout.unwrap_or_else(|| raft.handover_time()))
        });
        if let Ok(Some(timeout)) = timeout.await {
            match self.request(Ask::Administer(Administration::Transfer(None)), timeout).await {
                Ok(Ok(_)) => tracing::info!("transferred the leadership to another node"),
                _ => tracing::warn!("no other node took over the leadership in time. The others will elect a leader"),
            }
        }
    }

    pub(crate) fn disconnect_peers(&self) {
        self.peer_streams.1.cancel();
    }

    pub(crate) async fn compact(&self) -> Result<bool, Stopped> {
        let command = |id| Command { id: RequestId(id), ask: Ask::Snapshot, timeout: REQUEST_TIMEOUT };
        self.machine.compact(command, Result::is_ok).await
    }
}

/// Returns true for `consistency=stale`.
pub(super) fn is_stale(parameters: &Parameters<'_>) -> Result<bool, Refusal> {
    match parameters.get("consistency") {
        None | Some("linearizable") => Ok(false),
        Some("stale") => Ok(true),
        Some(_) => Err(Refusal::bad_request("consistency is linearizable or stale")),
    }
}
