//! Maps the nodes of a large network to IP addresses.

use std::net::Ipv4Addr;

use netbelt_protocols::kademlia::Endpoint;

/// The UDP port that all simulated nodes use.
pub const PORT: u16 = 6881;

/// Index of a node, in joining order. Indices are never reused.
pub type Node = u32;

/// Returns the unique address of a node. The address is in a private network, where a node may choose any id (BEP 42).
pub fn endpoint(node: Node) -> Endpoint {
    let [_, b, c, d] = node.to_be_bytes();
    Endpoint::new(Ipv4Addr::new(10, b, c, d).into(), PORT)
}

/// Returns the index of the node with this address, or `None` if the address is outside the simulated network.
pub fn node_at(endpoint: Endpoint) -> Option<Node> {
    let [net, b, c, d] = endpoint.v4()?.octets();
    (net == 10).then(|| Node::from_be_bytes([0, b, c, d]))
}
