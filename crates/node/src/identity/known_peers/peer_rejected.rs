//! The reasons for rejecting a peer, with messages that are shown on both nodes.

use thiserror::Error;

use crate::identity::random_id::RandomId;
use crate::net::setting_names::SettingNames;

/// The reason why a peer is rejected. In each variant, `me` is the rejecting node. docs/recovery.md describes the remedies.
#[derive(Debug, Error)]
#[error("{}", self.message(&SettingNames::OPTIONS, Membership::Changing))]
pub enum PeerRejected {
    OtherCluster {
        me: String,
        peer: String,
        ours: RandomId,
        theirs: RandomId,
    },
    /// The id of the peer's data directory differs from the id that this node has stored for the peer.
    OtherIncarnation {
        me: String,
        peer: String,
    },
    /// The peer's data directory is new, but this node has data.
    Emptied {
        me: String,
        peer: String,
        /// This node's cluster id, if known.
        cluster: Option<RandomId>,
    },
    /// The peer runs on a copy or a backup of its data directory. A data directory records each start of its node. The rejecting node has
    /// seen a start of the peer that is missing from the peer's directory, or that ran at the same time.
    OtherPast {
        me: String,
        peer: String,
        /// Sequence number of the last start that the rejecting node has accepted.
        start: u64,
    },
    Removed {
        me: String,
        peer: String,
    },
    NotAMember {
        me: String,
        peer: String,
    },
    /// This node failed to store the peer's identity on its disk.
    Forgetful {
        me: String,
        peer: String,
        why: String,
    },
}

/// Whether and how the members of a cluster can change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    /// Members can be added and removed while the cluster runs.
    #[default]
    Changing,
    /// The command line of every node names all members.
    Fixed,
    /// The command line of every node names all members, just as for `Fixed`. `replica-node` uses this variant.
    Replicated,
}

impl PeerRejected {
    pub(super) fn message(&self, names: &SettingNames, membership: Membership) -> String {
        let SettingNames { peers, join, join_member, .. } = names;
        match self {
            Self::OtherCluster { me, peer, ours, theirs } => format!(
                "{peer} belongs to cluster {theirs}, and {me} belongs to cluster {ours}. Check {peers} and {join} of both nodes; see \
                 docs/recovery.md, 'Two clusters'"
            ),
            Self::OtherIncarnation { me, peer } if membership == Membership::Changing => format!(
                "{me} knows {peer} by another data directory, and a node that lost its data must not vote. Start {peer} with its old \
                 directory; if that is lost, {}. If {peer} was replaced while {me} was down, run raft-ctl transfer, so that another \
                 member leads",
                names.lost_directory()
            ),
            // These nodes accept an empty directory by themselves, so the rejected directory is usually the older one. It may lack
            // acknowledged writes and votes. The node does not clear it, because a stale `me` rejects a healthy peer in the same way.
            Self::OtherIncarnation { me, peer } => format!(
                "{me} knows {peer} by another data directory, as after one start without its volume. If the other nodes serve, move the \
                 directory of {peer} away, and start {peer} with an empty one; otherwise see docs/recovery.md, 'A replaced data directory'"
            ),
            Self::Emptied { me, peer, .. } if membership == Membership::Replicated => format!(
                "{peer} has a new, empty data directory. It rejoins by itself once all nodes run and the others have a leader. If they \
                 cannot elect one, keep the data directory of {me}, and {}",
                names.lost_directory()
            ),
            Self::Emptied { me, peer, .. } if membership == Membership::Fixed => {
                format!(
                    "{peer} has a new, empty data directory. It rejoins once {me} reaches it at its address in {peers}"
                )
            }
            Self::Emptied { me, peer, cluster } => format!(
                "{peer} has a new, empty data directory, and {me} has data{}. Keep the data directory of {me}, and {}",
                cluster.map_or_default(|cluster| format!(" of cluster {cluster}")),
                names.lost_directory()
            ),
            Self::OtherPast { me, peer, start } => format!(
                "{peer} runs on another copy of its data directory than the one that {me} knows, which has start {start}. Stop this \
                 copy and start the other one; if that is lost, see docs/recovery.md, 'A copy of a data directory'"
            ),
            Self::Removed { me, peer } | Self::NotAMember { me, peer } if membership != Membership::Changing => {
                format!("{peer} is none of the peers of {me}: check {peers} of both")
            }
            Self::Removed { me, peer } => format!(
                "{peer} was removed from the cluster of {me}. To add it again, start it with {join_member} and a new, empty --data-dir"
            ),
            Self::NotAMember { me, peer } => format!(
                "{peer} is not a member of the cluster of {me}. Start it with {join_member} and an empty --data-dir, or correct {peers} \
                 of {me}"
            ),
            Self::Forgetful { me, peer, why } => format!("{me} cannot store the identity of {peer}: {why}"),
        }
    }
}
