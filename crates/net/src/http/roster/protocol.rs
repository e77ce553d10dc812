//! The part of a roster that differs between protocols.

use std::fmt::Debug;

use crate::http::upgrade::PeerProtocol;
use netbelt_machines::node_id::NodeId;

/// The peer protocol that the nodes of a roster use.
pub trait RosterProtocol: Send + Sync + 'static {
    const PROTOCOL: PeerProtocol;

    /// The protocol's type for peer ids.
    type Peer: Copy + Ord + Debug + Send + 'static;

    /// Converts the name of a node on the roster into the protocol's peer id.
    fn peer(name: NodeId) -> Self::Peer;
}

/// Deprecated: renamed to [`RosterProtocol`].
#[doc(hidden)]
pub use RosterProtocol as Speech;
