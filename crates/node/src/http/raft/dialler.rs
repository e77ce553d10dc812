//! The calling side of a node, and its question for the identity of a peer.

use std::sync::Arc;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_protocols::node_id::NodeId;

use super::members_table::Members;
use crate::http::peering::hello::hello_in;
use crate::http::upgrade::{self, Admission};
use crate::net::advertise::ServerAddress;
use crate::net::identity::boot_history::Boot;
use crate::net::identity::known_peers::Hello;

/// Marks a call that only asks for the receiver's identity.
pub(super) const QUESTION: HeaderName = HeaderName::from_static("netbelt-question");

/// The data that a node needs to dial its peers.
#[derive(Clone, Debug)]
pub struct Dialler {
    pub id: NodeId,
    /// The address at which peers can dial this node.
    pub place: ServerAddress,
    pub members: Arc<Members>,
}

pub(super) fn introduce_settings(from: &Dialler, headers: &mut HeaderMap) {
    from.members.beginning().introduce(headers);
    from.members.quota().inspect(|quota| quota.introduce(headers));
    from.members.client_addrs(from.id).introduce(headers);
}

/// Returns the identity of the node `to` at `addr`, without opening a link.
pub(super) async fn ask(addr: &str, from: &Dialler, to: NodeId) -> Option<Hello> {
    let question = |headers: &mut HeaderMap| {
        headers.insert(QUESTION, HeaderValue::from(1));
    };
    let dialling = (from.id, &from.place, from.members.keyring.as_deref());
    let answered = upgrade::send_request(addr, from.members.protocol(), dialling, Some(to), question).await.ok()?;
    hello_in(answered.response.headers())
}

/// Returns true if the process `start` of the node `id` answers at `addr`.
pub(super) async fn is_at(addr: &str, from: &Dialler, id: NodeId, start: Boot) -> bool {
    ask(addr, from, id).await.is_some_and(|hello| hello.starts.latest() == start)
}
