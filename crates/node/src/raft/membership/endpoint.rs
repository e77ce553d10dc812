//! A node's end of its links, and its question for the identity of a peer.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_client::tls::Keyring;
use netbelt_wire::node_id::NodeId;

use super::members::Members;
use super::settings::Settings;
use crate::http::access::logins::Logins;
use crate::identity::boot_history::Boot;
use crate::identity::known_peers::Hello;
use crate::limits::quota::Quota;
use crate::net::advertise::ServerAddress;
use crate::peering::hello::{USERS, hello_in};
use crate::peering::upgrade;

/// Marks a call that only asks for the receiver's identity.
pub(crate) const QUESTION: HeaderName = HeaderName::from_static("netbelt-question");

/// The data that a node needs to dial and to admit its peers.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) settings: Arc<Settings>,
    pub(crate) members: Arc<Members>,
    /// `None` for a user's service.
    pub(crate) quota: Option<Arc<Quota>>,
    /// The id of this node's next request, which a peer's handshake can raise.
    pub(crate) next_request: Arc<AtomicU64>,
    pub(crate) logins: Arc<Logins>,
}

impl Endpoint {
    pub(super) fn dialling(&self) -> (NodeId, &ServerAddress, Option<&Keyring>) {
        (self.settings.id, &self.settings.place, self.settings.keyring.as_deref())
    }

    pub(super) fn introduce_settings(&self, headers: &mut HeaderMap) {
        self.members.beginning().introduce(headers);
        if let Some(quota) = &self.quota {
            quota.introduce(headers);
        }
        let users = self.logins.users();
        if users.is_enabled {
            headers.insert(USERS, HeaderValue::from(users.epoch()));
        }
        self.members.client_addrs(self.settings.id).introduce(headers);
    }
}

/// Returns the identity of the node `to` at `addr`, without opening a link.
pub(crate) async fn ask(addr: &str, from: &Endpoint, to: NodeId) -> Option<Hello> {
    let question = |headers: &mut HeaderMap| {
        headers.insert(QUESTION, HeaderValue::from(1));
    };
    let answered =
        upgrade::send_request(addr, from.settings.protocol(), from.dialling(), Some(to), question).await.ok()?;
    hello_in(answered.response.headers())
}

/// Returns true if the process `start` of the node `id` answers at `addr`.
pub(super) async fn is_at(addr: &str, from: &Endpoint, id: NodeId, start: Boot) -> bool {
    ask(addr, from, id).await.is_some_and(|hello| hello.starts.latest() == start)
}
