//! The configuration of a Raft node, and what the node reports.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::raft::{self, RoleName, Term};
use netbelt_wire::node_id::NodeId;

use crate::identity::random_id::RandomId;
use crate::limits::budget::Budget;
use crate::net::advertise::ServerAddress;
use crate::raft::api::RootPassword;

/// How long a leader collects new writes into one batch while earlier writes are in flight. A batch needs only one disk write and one
/// response per follower. This delay is longer than a commit takes in a fast local cluster. With distant followers, it is negligible.
const BATCH_DELAY: Duration = Duration::from_millis(1);
/// Maximum delay before a node saves its commit index on disk. After a restart, the node can serve the data up to the saved index without
/// contacting other nodes. Saving costs at most a few syncs per second.
const COMMIT_RECORD_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct Config {
    /// The result of [`timing`].
    pub raft: raft::Config,
    /// True if the user has set the election timeout, which then does not follow the network.
    pub has_fixed_timeout: bool,
    /// The other members of a new cluster. In an existing cluster, only their addresses count.
    pub peers: BTreeMap<NodeId, String>,
    /// The address of a member of the cluster to join.
    pub join: Option<String>,
    pub place: ServerAddress,
    /// The address that etcd's clients get for this node, instead of the one that its peers dial.
    pub client_addr: Option<String>,
    /// Likewise, if clients have ports of their own.
    pub client_urls: Vec<String>,
    pub snapshot_every: u64,
    /// The limit of the store, instead of the one that follows from the memory.
    pub max_data: Option<u64>,
    /// Likewise for the history.
    pub max_history: Option<u64>,
    /// etcd's `--initial-cluster-token`. A node with another one joins only if it was added.
    pub token: Option<String>,
    /// Enables users with this password of root, unless they are enabled.
    pub root_password: Option<RootPassword>,
    /// True if the common name in a client's certificate is its user.
    pub trusts_common_names: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Notice {
    Role { role: RoleName, term: Term, leader: Option<NodeId> },
    Joined { cluster: Option<RandomId> },
}

pub type Notify = Arc<dyn Fn(Notice) + Send + Sync>;

pub fn timing(id: NodeId, heartbeat: Duration, election_timeout: RangeInclusive<Duration>) -> raft::Config {
    let batch_delay = BATCH_DELAY;
    let note_commit = COMMIT_RECORD_DELAY;
    raft::Config { heartbeat, election_timeout, batch_delay, note_commit, ..raft::Config::new(id, 0, []) }
}

/// Returns the default of [`Config::max_data`].
pub fn data_limit_of_memory() -> u64 {
    Budget::of_process().data()
}

impl Config {
    /// Returns the address of this node for all peers, unless it depends on the peer.
    pub fn advertised(&self) -> Option<String> {
        match &self.place {
            ServerAddress::Said(at) => Some(at.clone()),
            ServerAddress::Listening(addr) => (!addr.ip().is_unspecified()).then(|| addr.to_string()),
        }
    }

    /// Returns the initial members of a new cluster. The map is empty if this node joins an existing cluster.
    pub(super) fn first_members(&self) -> BTreeMap<String, String> {
        if self.join.is_none() { self.listed_members() } else { BTreeMap::new() }
    }

    /// Returns the peers and this node.
    pub(super) fn listed_members(&self) -> BTreeMap<String, String> {
        let own = (self.raft.id.to_string(), self.advertised().unwrap_or_default());
        self.peers.iter().map(|(id, addr)| (id.to_string(), addr.clone())).chain([own]).collect()
    }
}
