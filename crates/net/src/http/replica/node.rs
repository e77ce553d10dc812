//! State that all request handlers of a replica node share, including the handle to the state machine.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::status::NodeInfo;
use super::subscribers::{RequestResult, Subscribers};
use crate::http::machine::{Machine, SideEffect};
use crate::http::memory::Memory;
use crate::http::peers::Streams;
use crate::http::reply::Refusal;
use netbelt_protocols::replica::{Answer, Ask, Command, Replica, RequestId};

pub(super) struct ReplicaApi {
    pub(super) machine: Machine<Replica, RequestResult>,
    pub(super) info: NodeInfo,
    pub(super) subscribers: Subscribers,
    pub(super) memory: Memory,
    pub(super) streams: Arc<Streams>,
    /// Limits the number of concurrent `GET /keys` responses.
    pub(super) dumps: Arc<Semaphore>,
}

impl ReplicaApi {
    /// Sends a request to the state machine, and converts a failure into an error response.
    pub(super) async fn request(&self, ask: Ask, timeout: Duration) -> Result<Answer, Refusal> {
        let side_effect = match ask {
            Ask::Write { .. } | Ask::StepDown { .. } | Ask::Promote { .. } => SideEffect::StateChange,
            Ask::Snapshot => SideEffect::DiskWrite,
            Ask::Read { .. } | Ask::Verify => SideEffect::ReadOnly,
        };
        let command = |id| Command::Ask { id: RequestId(id), ask, timeout };
        self.machine.request(command, side_effect, timeout).await?.map_err(|error| self.refusal(&error))
    }
}
