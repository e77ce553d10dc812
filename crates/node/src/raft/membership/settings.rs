//! The settings of a Raft node that do not change while it runs.

use std::sync::Arc;

use netbelt_client::tls::Keyring;
use netbelt_protocols::replicated::PROTOCOL;
use netbelt_wire::node_id::NodeId;

use crate::net::advertise::ServerAddress;
use crate::net::x509::Certificates;
use crate::peering::upgrade::PeerProtocol;

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) id: NodeId,
    /// The address on which the node serves HTTP.
    pub(crate) addr: String,
    /// The address at which peers can dial this node.
    pub(crate) place: ServerAddress,
    /// Names that the node accepts in the `Host` header of a browser, in addition to `localhost`.
    pub(crate) host_names: Vec<String>,
    /// The name of a user's service, or `None` for the key-value store.
    pub(crate) service: Option<&'static str>,
    pub(crate) keyring: Option<Arc<Keyring>>,
    pub(crate) certificates: Vec<Arc<Certificates>>,
    /// True if clients have ports of their own, where they need no token.
    pub(crate) has_client_ports: bool,
    /// True under the name `etcd`.
    pub(crate) is_etcd: bool,
    /// The hash of etcd's cluster token, if the operator has named one.
    pub(crate) token: Option<String>,
    /// Whether `POST /cut`, which simulates a network partition, is enabled.
    pub(crate) may_cut: bool,
}

impl Settings {
    pub(crate) fn protocol(&self) -> PeerProtocol {
        PeerProtocol { name: self.service.unwrap_or("netbelt-raft"), number: PROTOCOL }
    }
}
