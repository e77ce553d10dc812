//! The protocol between `bully-elect` nodes, and the conversion between their numeric ids and their names.

use netbelt_protocols::bully::Id;
use netbelt_wire::node_id::NodeId;

use crate::peering::roster::RosterProtocol;
use crate::peering::upgrade::PeerProtocol;

/// Version of the peer protocol.
pub const PROTOCOL: u32 = 1;

/// The peer protocol of the bully election. Node names are numbers.
#[derive(Debug)]
pub struct BullyProtocol;

impl RosterProtocol for BullyProtocol {
    const PROTOCOL: PeerProtocol = PeerProtocol { name: "netbelt-bully", number: PROTOCOL };

    type Peer = Id;

    fn peer(name: NodeId) -> Id {
        name.as_str().parse().expect("the names on the roster are numbers")
    }
}

pub fn name_of(id: Id) -> NodeId {
    id.to_string().parse().expect("a number is a node id")
}
