//! Determines the cluster ID. The leader that receives the first write generates the ID, and each follower adopts its leader's ID.
//!
//! A node without data never generates an ID, because it may be a wiped node that is only briefly the leader. A follower that has data but
//! has not stored the real ID yet could adopt the wrong ID from that leader. The rest of the cluster would then reject both nodes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::http::replica::ReplicaProtocol;
use crate::http::roster::Roster;
use crate::net::advertise::ServerAddress;
use crate::net::driver::{Handle, Stopped};
use crate::net::identity::cluster::Cluster;
use crate::net::identity::random_id::RandomId;
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::replica::{Replica, RoleName};

/// Interval between attempts to get a peer's name or the cluster ID.
pub(super) const NAME_RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct ClusterIdTask {
    pub(super) cluster: Arc<Cluster>,
    pub(super) roster: Arc<Roster<ReplicaProtocol>>,
    pub(super) handle: Handle<Replica>,
    pub(super) place: ServerAddress,
    /// The random ID to use if this node creates the cluster.
    pub(super) new_id: RandomId,
    /// True if this node has never followed a leader. Such a node assumes that no cluster ID exists yet when it becomes the leader.
    pub(super) is_first: bool,
    /// Notified when the role or the leader of the node changes.
    pub(super) role_changed: Arc<Notify>,
}

/// The information about the leader and the peers that this node needs to choose between generating and adopting a cluster ID.
struct LeaderState {
    is_leader: bool,
    leader: Option<NodeId>,
    all_peers_alive: bool,
}

impl ClusterIdTask {
    /// Keeps the cluster ID up to date until the node stops.
    pub(super) async fn run(mut self) -> Result<(), Stopped> {
        if !self.cluster.has_data() {
            self.wait_for_data().await?;
        }
        loop {
            let seen = self.handle.inspect(LeaderState::of).await?;
            if self.learn(&seen).await {
                self.role_changed.notified().await;
            } else {
                let _ = tokio::time::timeout(NAME_RETRY_INTERVAL, self.role_changed.notified()).await;
            }
        }
    }

    async fn wait_for_data(&mut self) -> Result<(), Stopped> {
        let mut is_first = self.is_first;
        let with_data = self.handle.until(move |machine| {
            is_first &= machine.role() == RoleName::Leader || machine.leader().is_none();
            (!machine.store().is_empty()).then_some(is_first)
        });
        self.is_first = with_data.await?;
        self.cluster.set_has_data();
        Ok(())
    }

    /// Determines the cluster ID and stores it. Returns false if the caller must try again.
    async fn learn(&mut self, seen: &LeaderState) -> bool {
        let found = match seen.leader {
            None => return true,
            Some(_) if seen.is_leader && self.cluster.info().is_some() => return true,
            // Generate a new ID only if there was no earlier leader, or if all peers are connected. Otherwise a disconnected peer may be
            // the only node that knows the ID from an earlier leader.
            Some(_) if seen.is_leader => {
                let hears_all = seen.all_peers_alive && self.roster.unnamed().is_empty();
                Some(self.new_id).filter(|_| self.is_first || hears_all)
            }
            Some(leader) => {
                self.is_first = false;
                self.roster.cluster_of(leader, &self.place).await.filter(|word| word.has_data).map(|word| word.id)
            }
        };
        found.is_some_and(|id| self.cluster.set_id(id).inspect_err(|error| tracing::debug!("{error}")).is_ok())
    }
}

impl LeaderState {
    fn of(machine: &Replica) -> Self {
        Self {
            is_leader: machine.role() == RoleName::Leader,
            leader: machine.leader(),
            all_peers_alive: machine.peers().all(|(_, alive)| alive),
        }
    }
}
