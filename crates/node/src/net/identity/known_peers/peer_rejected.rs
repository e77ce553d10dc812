//! The reasons for rejecting a peer, with messages that are shown on both nodes.

use thiserror::Error;

use crate::net::identity::random_id::RandomId;

/// The reason why a peer is rejected. In each variant, `me` is the rejecting node. docs/operation.md describes the remedies.
#[derive(Debug, Error)]
pub enum PeerRejected {
    #[error(
        "{peer} belongs to cluster {theirs}, and {me} belongs to cluster {ours}. Check --peer and --join of both nodes; see \
         docs/operation.md, 'Two clusters'"
    )]
    OtherCluster { me: String, peer: String, ours: RandomId, theirs: RandomId },
    /// The id of the peer's data directory differs from the id that this node has stored for the peer.
    #[error(
        "{me} knows {peer} by another data directory, and a node that lost its data must not vote. Start {peer} with its old \
         directory; if that is lost, see docs/operation.md, 'A lost data directory'"
    )]
    OtherIncarnation { me: String, peer: String },
    /// The peer's data directory is new, but this node has data.
    #[error(
        "{peer} has a new, empty data directory, and {me} has data{}. Keep the data directory of {me}, and see docs/operation.md, \
         'A lost data directory'",
        .cluster.map_or_else(String::new, |cluster| format!(" of cluster {cluster}"))
    )]
    Emptied {
        me: String,
        peer: String,
        /// This node's cluster id, if known.
        cluster: Option<RandomId>,
    },
    /// The peer runs on a copy or a backup of its data directory. A data directory records each start of its node. The rejecting node has
    /// seen a start of the peer that is missing from the peer's directory.
    #[error(
        "{peer} runs on another copy of its data directory than the one that {me} knows, which has start {start}. Stop this \
         copy and start the other one; if that is lost, see docs/operation.md, 'A copy of a data directory'"
    )]
    OtherPast {
        me: String,
        peer: String,
        /// Sequence number of the start that is missing from the peer's data directory: the last start that the rejecting node saw.
        start: u64,
    },
    #[error(
        "{peer} was removed from the cluster of {me}. To add it again, start it with --join HOST:PORT and a new, empty \
         --data-dir"
    )]
    Removed { me: String, peer: String },
    #[error(
        "{peer} is not a member of the cluster of {me}. Start it with --join HOST:PORT of a member and an empty --data-dir, or \
         correct --peer of {me}"
    )]
    NotAMember { me: String, peer: String },
    /// This node failed to store the peer's identity on its disk.
    #[error("{me} cannot store the identity of {peer}: {why}")]
    Forgetful { me: String, peer: String, why: String },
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

impl Membership {
    /// Returns the rejection message, worded for this kind of membership.
    pub(super) fn rejection_message(self, why: &PeerRejected) -> String {
        match (self, why) {
            (
                Self::Fixed | Self::Replicated,
                PeerRejected::NotAMember { me, peer } | PeerRejected::Removed { me, peer },
            ) => {
                format!("{peer} is none of the peers of {me}: check --peer of both")
            }
            (Self::Changing | Self::Fixed | Self::Replicated, _) => why.to_string(),
        }
    }
}
