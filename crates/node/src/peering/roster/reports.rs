//! What a roster reports about its peers.

use hyper::StatusCode;
use netbelt_wire::node_id::NodeId;

/// The result of querying the name of the node at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameLookup {
    /// The address belongs to a new peer with this name.
    Name(NodeId),
    /// The address belongs to this node.
    Own,
    /// The address belongs to a peer that is already known under another address.
    Again(NodeId),
    /// The address belongs to another node that has this node's name.
    Duplicate,
    /// The server at the address rejected the name query.
    Other { status: StatusCode, why: String },
}

/// The state of a peer, for status reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReport {
    pub addr: String,
    /// Whether this node's outgoing link to the peer is up.
    pub is_connected: bool,
    /// Number of messages to the peer that were dropped.
    pub dropped: u64,
    /// A description of the connection problem, if there is one.
    pub trouble: Option<String>,
}
