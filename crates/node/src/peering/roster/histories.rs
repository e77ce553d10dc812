//! Lets nodes compare their pasts before they open links. The answer to a name query has the header `netbelt-past`, with JSON.

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_wire::node_id::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Roster, RosterProtocol, SETTINGS};
use crate::net::advertise::ServerAddress;
use crate::net::header::parse_header;
use crate::peering::upgrade::{self, DialError};

const PAST: HeaderName = HeaderName::from_static("netbelt-past");

/// The result of a question about a peer's past.
#[derive(Debug)]
pub(crate) enum Heard<T> {
    /// The peer is unreachable, or does not know its nodes yet.
    Nothing,
    /// The two nodes cannot work together, for this reason.
    Conflict(String),
    Past(T),
}

impl<S: RosterProtocol> Roster<S> {
    /// `None` makes the peers wait.
    pub(crate) fn state_past(&self, past: Option<&impl Serialize>) {
        let json = serde_json::to_vec(&past).expect("a past is JSON");
        *self.past.lock() = HeaderValue::from_bytes(&json).ok();
    }

    pub(crate) fn set_wait(&self, why: Option<String>) {
        *self.wait.lock() = why;
    }

    pub(super) fn wait(&self) -> Option<String> {
        self.wait.lock().clone()
    }

    pub(super) fn put_past(&self, headers: &mut HeaderMap) {
        headers.extend(self.past.lock().clone().map(|past| (PAST, past)));
    }

    /// Asks `peer` at `addr` for its past, and compares its settings.
    pub(crate) async fn ask_past<T: DeserializeOwned>(
        &self,
        peer: NodeId,
        addr: &str,
        own: &ServerAddress,
    ) -> Heard<T> {
        let conflict = |why: String| Heard::Conflict(format!("{peer} at {addr} refuses this node: {why}"));
        let headers = match upgrade::query_name(addr, S::PROTOCOL, (self.id, own, self.keyring.as_deref())).await {
            Ok((name, headers)) if name == peer => headers,
            Ok((name, _)) => return conflict(format!("this is {name}, not {peer}: check --peer of {}", self.id)),
            Err(DialError::Refused { status, reason, .. }) if status.is_client_error() => return conflict(reason),
            Err(_) => return Heard::Nothing,
        };
        let past = match headers.get(PAST).map(|json| serde_json::from_slice(json.as_bytes())) {
            Some(Ok(Some(past))) => past,
            Some(Ok(None)) | None => return Heard::Nothing,
            Some(Err(error)) => return conflict(format!("its past is unreadable: {error}")),
        };
        let differ = self.settings().differences(&parse_header::<String>(&headers, &SETTINGS).unwrap_or_default());
        if differ.is_empty() {
            return Heard::Past(past);
        }
        Heard::Conflict(format!(
            "the settings of {peer} are not those of {}: {}; give all nodes the same, and restart them",
            self.id,
            differ.join(", ")
        ))
    }
}
