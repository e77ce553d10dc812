//! Determines the cluster ID once the node has data. Each follower adopts its leader's ID.
//!
//! A leader without an ID takes that of a peer, or else the random number of the first epoch in its log. Every node with the first write
//! has that epoch too. So if the first leader stops before its followers have fetched the ID, its successor arrives at the same ID.
//!
//! A node without data never chooses an ID, because it may be a wiped node that is only briefly the leader.

use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::replica::{Epoch, Replica, Rule, Term};
use netbelt_wire::node_id::NodeId;
use tokio::sync::Notify;

use crate::identity::cluster::{Cluster, ClusterInfo};
use crate::identity::random_id::RandomId;
use crate::net::advertise::ServerAddress;
use crate::net::driver::{Handle, Stopped};
use crate::peering::roster::Roster;
use crate::replica::api::ReplicaProtocol;

/// Interval between attempts to get a peer's name or the cluster ID.
pub(super) const NAME_RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct ClusterIdTask {
    pub(super) cluster: Arc<Cluster>,
    pub(super) roster: Arc<Roster<ReplicaProtocol>>,
    pub(super) handle: Handle<Replica>,
    pub(super) place: ServerAddress,
    /// Notified when the role or the leader of the node changes.
    pub(super) role_changed: Arc<Notify>,
}

/// The part of the machine's state that decides between choosing and adopting a cluster ID.
struct Seen {
    id: NodeId,
    leader: Option<NodeId>,
    alive_peers: Vec<NodeId>,
    first_epoch: Option<Epoch>,
    has_votes: bool,
    is_established: bool,
}

impl ClusterIdTask {
    /// Keeps the cluster ID up to date until the node stops.
    pub(super) async fn run(self) -> Result<(), Stopped> {
        if !self.cluster.has_data() {
            self.handle.until(|machine| (!machine.store().is_empty()).then_some(())).await?;
            self.cluster.set_has_data();
        }
        loop {
            let seen = self.handle.inspect(Seen::of).await?;
            if self.learn(&seen).await {
                self.role_changed.notified().await;
            } else {
                let _ = tokio::time::timeout(NAME_RETRY_INTERVAL, self.role_changed.notified()).await;
            }
        }
    }

    /// Determines the cluster ID and stores it. Returns false if the caller must try again.
    async fn learn(&self, seen: &Seen) -> bool {
        let found = match seen.leader {
            None => return true,
            Some(leader) if leader != seen.id => {
                self.roster.cluster_of(leader, &self.place).await.and_then(id_with_data)
            }
            Some(_) if self.cluster.info().is_some() => return true,
            Some(_) => {
                let chosen = self.choose(seen).await;
                self.cluster.info().map(|adopted| adopted.id).or(chosen) // a peer may have connected meanwhile
            }
        };
        found.is_some_and(|id| self.cluster.set_id(id).inspect_err(|error| tracing::debug!("{error}")).is_ok())
    }

    /// Returns the ID for a leader that has none. The peers come first, because a stored ID can be random.
    async fn choose(&self, seen: &Seen) -> Option<RandomId> {
        let mut answers = 0;
        for peer in &seen.alive_peers {
            let Some(theirs) = self.roster.query_cluster(*peer, &self.place).await else { continue };
            if let Some(id) = theirs.and_then(id_with_data) {
                return Some(id);
            }
            answers += 1;
        }
        let have_all_answered = answers == self.roster.peers().len() + self.roster.unnamed().len();
        seen.own_id(have_all_answered)
    }
}

fn id_with_data(info: ClusterInfo) -> Option<RandomId> {
    info.has_data.then_some(info.id)
}

impl Seen {
    /// Returns the ID from the node's own log, unless an absent peer may have led earlier, and be the only node with its entries and ID.
    fn own_id(&self, have_all_answered: bool) -> Option<RandomId> {
        let first = self.first_epoch?;
        let is_final = if self.has_votes { self.is_established } else { first.term == Term(1) || have_all_answered };
        is_final.then_some(RandomId(first.history))
    }

    fn of(machine: &Replica) -> Self {
        Self {
            id: machine.config().id,
            leader: machine.leader(),
            alive_peers: machine.peers().filter_map(|(peer, is_alive)| is_alive.then_some(peer)).collect(),
            first_epoch: machine.log().histories().iter().map(|(epoch, _)| *epoch).find(|epoch| epoch.term > Term(0)),
            has_votes: machine.config().rule == Rule::Vote,
            is_established: machine.is_established(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_votes_any_first_epoch_on_a_majority_gives_the_id() {
        let id_of = |term, has_votes, is_established| {
            let id = NodeId::numbered(1);
            let first_epoch = Some(Epoch { term: Term(term), history: 7 });
            Seen { id, leader: Some(id), alive_peers: Vec::new(), first_epoch, has_votes, is_established }.own_id(false)
        };
        assert_eq!(id_of(2, true, true), Some(RandomId(7)));
        assert_eq!(id_of(1, true, false), None, "a successor may lack this epoch");
        assert_eq!(id_of(2, false, true), None, "the absent peer may have led alone");
    }
}
