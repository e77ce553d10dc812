//! State that all request handlers of a replica node share, including the handle to the state machine.

use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::kv::EncodedRequest;
use netbelt_protocols::replica::{Answer, Ask, Command, Replica, RequestError, RequestId};
use tokio::sync::Semaphore;

use super::status::NodeInfo;
use super::subscribers::{RequestResult, Subscribers};
use crate::http::exchange::machine::{Machine, SideEffect};
use crate::http::exchange::memory::Memory;
use crate::http::exchange::transfers::Transfers;
use crate::peering::peers::Streams;
use crate::reply::Refusal;

pub(super) struct ReplicaApi {
    pub(super) machine: Machine<Replica, RequestResult>,
    pub(super) info: NodeInfo,
    pub(super) subscribers: Subscribers,
    pub(super) memory: Memory,
    pub(super) streams: Arc<Streams>,
    /// The responses to `GET /keys`.
    pub(super) dumps: Transfers,
    /// The turns of `POST /keys`.
    pub(super) batches: Semaphore,
}

impl ReplicaApi {
    /// Sends a request to the state machine at once, and converts a failure into an error response.
    pub(super) fn request(&self, ask: Ask, timeout: Duration) -> impl Future<Output = Result<Answer, Refusal>> {
        let side_effect = match ask {
            Ask::Write { .. } | Ask::StepDown { .. } | Ask::Promote { .. } => SideEffect::StateChange,
            Ask::Snapshot | Ask::Rejoin { .. } => SideEffect::DiskWrite,
            Ask::Read { .. } | Ask::Confirm | Ask::Verify => SideEffect::ReadOnly,
        };
        let write = if let Ask::Write { request, .. } = &ask { Some(request.clone()) } else { None };
        let command = move |id| Command::Ask { id: RequestId(id), ask, timeout };
        let answer = self.machine.request(command, side_effect, timeout);
        async move {
            match (answer.await?, write) {
                (Err(RequestError::Overloaded), Some(write)) => Err(Box::pin(self.explain_rejection(write)).await),
                (result, _) => result.map_err(|error| self.refusal(&error)),
            }
        }
    }

    /// Returns true if this node leads and has every acknowledged write, and false if it does not lead.
    pub(super) async fn confirm(&self, timeout: Duration) -> Result<bool, Refusal> {
        let command = move |id| Command::Ask { id: RequestId(id), ask: Ask::Confirm, timeout };
        match self.machine.request(command, SideEffect::ReadOnly, timeout).await? {
            Ok(_) => Ok(true),
            Err(RequestError::NotLeader { .. }) => Ok(false),
            Err(error) => Err(self.refusal(&error)),
        }
    }

    /// Returns the response to a `write` that the machine has rejected as overloaded, which is also how it reports a full store.
    async fn explain_rejection(&self, write: EncodedRequest) -> Refusal {
        let info = self.info.clone();
        let if_full = self.machine.inspect(move |machine| {
            info.usage(machine).filter(|usage| machine.state().would_exceed(&write, usage.write_limit()))
        });
        let full = if_full.await.ok().flatten().zip(self.info.roster.quota.as_ref());
        full.map_or_else(Refusal::overloaded, |(usage, quota)| quota.reject(&usage))
    }
}
