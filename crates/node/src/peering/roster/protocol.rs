//! The protocol-specific part of a fixed peer list.

use std::fmt::Debug;

use netbelt_wire::node_id::NodeId;

use crate::peering::upgrade::PeerProtocol;

/// A protocol between nodes that are configured with a fixed list of peers.
pub trait RosterProtocol: Send + Sync + 'static {
    const PROTOCOL: PeerProtocol;

    /// The protocol's type for peer ids.
    type Peer: Copy + Ord + Debug + Send + 'static;

    /// Converts a node name into the protocol's peer id.
    fn peer(name: NodeId) -> Self::Peer;
}
