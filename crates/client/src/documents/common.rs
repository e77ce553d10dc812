//! The reader of all documents, and the parts that they share.

use netbelt_wire::node_id::NodeId;
use serde::de::DeserializeOwned;
use serde::de::value::MapDeserializer;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Reads a document of any release. A field that is missing, or has a value that this release cannot read, gets its default.
pub fn read<T: DeserializeOwned + Default>(json: &Value) -> T {
    let parse = |fields: &[(&str, &Value)]| T::deserialize(MapDeserializer::new(fields.iter().copied()));
    let fields = json.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value));
    parse(&fields.filter(|field| parse(&[*field]).is_ok()).collect::<Vec<_>>()).unwrap_or_default()
}

pub(super) fn rows<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(list: D) -> Result<Vec<T>, D::Error> {
    Ok(Vec::deserialize(list)?.iter().map(read).collect())
}

pub(super) fn texts<'de, D: Deserializer<'de>>(list: D) -> Result<Vec<String>, D::Error> {
    Ok(Vec::deserialize(list)?.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

/// The name of a node. Those of bully-elect are numbers.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(untagged)]
pub enum Name {
    Text(String),
    Number(u64),
}

impl From<NodeId> for Name {
    fn from(id: NodeId) -> Self {
        Self::Text(id.as_str().to_owned())
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        match name {
            Name::Text(text) => text,
            Name::Number(number) => number.to_string(),
        }
    }
}

/// The body of `/status`: the fields of a protocol, followed by the common fields.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TimedStatus<S> {
    #[serde(flatten)]
    pub status: S,
    pub leader_for_ms: Option<u64>,
    pub election_reason: Option<String>,
    pub last_fsync_us: Option<u64>,
}

/// A node and its leader. raft-node has these fields in another order.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Standing {
    pub node_id: Option<Name>,
    pub role: String,
    pub term: u64,
    pub leader_id: Option<Name>,
}

/// The progress of a full copy.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Transfer {
    pub bytes: u64,
    /// An upper bound, which only the leader has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<u64>,
}

pub const HEALTHY: &str = "ok";

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Health {
    /// [`HEALTHY`], or the reason why the node cannot serve requests.
    #[serde(default, rename = "health")]
    pub text: String,
    #[serde(rename = "healthCode", skip_serializing_if = "Option::is_none")]
    pub code: Option<HealthCode>,
}

#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthCode {
    /// The node lacks nothing but a leader.
    NoLeader,
}

impl Health {
    pub fn ok() -> Self {
        Self { text: HEALTHY.to_owned(), code: None }
    }

    pub fn fault(why: impl Into<String>) -> Self {
        Self { text: why.into(), code: None }
    }

    pub fn no_leader(cause: Option<String>) -> Self {
        let text = cause.map_or_else(|| "no leader".to_owned(), |cause| format!("no leader: {cause}"));
        Self { text, code: Some(HealthCode::NoLeader) }
    }

    pub fn into_fault(self) -> Option<String> {
        Some(self.text).filter(|text| text != HEALTHY)
    }
}
