//! The state that all services share.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::raft::{Configuration, Seat};
use netbelt_wire::node_id::NodeId;
use tokio::sync::Semaphore;

use super::counts::Counts;
use super::messages::ResponseHeader;
use super::watch::dispatcher::Dispatcher;
use crate::http::grpc::status::Status;
use crate::raft::api::StoreApi;
use crate::raft::api::outage::Kind;

/// Maximum number of streams that observe elections. Each examines every change.
const MAX_OBSERVERS: usize = 1000;

pub(in crate::raft) struct Etcd {
    pub(super) node: Arc<StoreApi>,
    pub(super) watches: Arc<Dispatcher>,
    pub(super) observers: Semaphore,
    pub(super) counts: Counts,
    raft: Arc<RaftState>,
}

/// A copy of the machine's state, so that a response needs no further trip to the machine.
#[derive(Default)]
struct RaftState {
    cluster_id: AtomicU64,
    member_id: AtomicU64,
    term: AtomicU64,
    has_leader: AtomicBool,
}

impl Etcd {
    pub(in crate::raft) fn new(node: Arc<StoreApi>) -> Arc<Self> {
        let raft = Arc::new(RaftState::default());
        let handle = node.machine.handle.clone();
        let copy = Arc::clone(&raft);
        let own = node.info.id;
        let mut seen = None;
        raft.member_id.store(member_id(&Configuration::default(), own), Relaxed);
        let update = move |machine: &StoreNode| {
            let members = machine.raft().configuration();
            let position = machine.raft().log().configuration_position();
            if seen.replace(position) != Some(position) && members.contains(own) {
                copy.member_id.store(member_id(members, own), Relaxed);
            }
            copy.cluster_id.store(machine.state().cluster().unwrap_or(0), Relaxed);
            copy.term.store(machine.raft().hard_state().current_term.0, Relaxed);
            copy.has_leader.store(machine.raft().leader().is_some(), Relaxed);
            None::<()>
        };
        tokio::spawn(async move { handle.until(update).await }); // ends when the driver stops
        Arc::new(Self {
            watches: Dispatcher::start(Arc::clone(&node)),
            observers: Semaphore::new(MAX_OBSERVERS),
            counts: Counts::default(),
            node,
            raft,
        })
    }

    /// Returns the header of a response from the store at `version`.
    pub(super) fn header(&self, version: u64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.raft.cluster_id.load(Relaxed),
            member_id: self.raft.member_id.load(Relaxed),
            revision: version as i64 + 1,
            raft_term: self.raft.term.load(Relaxed),
        }
    }

    pub(super) fn has_leader(&self) -> bool {
        self.raft.has_leader.load(Relaxed)
    }

    /// Waits until the node can no longer serve a stream, and returns the stream's status.
    pub(super) async fn until_unavailable(&self, least: Kind) -> Status {
        tokio::select! {
            biased;
            () = self.node.shutdown.cancelled() => match self.node.machine.halted.get() {
                Some(why) => Status::unavailable(why),
                None => Status::stopped(),
            },
            outage = self.node.outages.next(least) => match outage.kind {
                Kind::Starting | Kind::CutOff => Status::no_leader(),
                Kind::Removed => Status::unavailable(&outage.why),
            },
        }
    }
}

/// Returns the id of the member's seat, or else a hash of its name. It is never 0, which means "no member".
pub(super) fn member_id(members: &Configuration, name: NodeId) -> u64 {
    if let Some(seat) = members.members().get(&name).and_then(|member| Seat::of(&member.addr)) {
        return seat.id;
    }
    let hash = blake3::hash(name.as_str().as_bytes());
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")).max(1)
}

pub(super) fn member_with(members: &Configuration, id: u64) -> Option<NodeId> {
    members.members().keys().copied().find(|name| member_id(members, *name) == id)
}
