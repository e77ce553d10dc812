//! Limits and escapes what a node reports, so that it can be shown.

use hyper::http::uri::Authority;
use netbelt_base::escape::escaped;
use serde_json::Value;

use crate::documents::{NodeEvent, RaftMember};
use crate::{Member, Status, status};

/// Maximum number of nodes that are shown.
pub(super) const MAX_NODES: usize = 64;
/// Maximum number of characters that are kept of a text from a node.
const MAX_TEXT_CHARS: usize = 300;
/// Maximum number of warnings that are kept of a node.
const MAX_WARNINGS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) name: String,
    pub(super) term: u64,
    pub(super) leader: Option<String>,
}

/// Returns the status with short texts and lists. Its `members` are all nodes of the cluster, and its `warnings` include a bad health.
/// Returns `None` if `json` does not come from one of the three tools.
pub(super) fn of(mut json: Value) -> Option<Status> {
    shorten(&mut json);
    let mut status = Status::from_json(json);
    if status.program? != status::RAFT {
        let itself = Member::of_raft(RaftMember { id: status.id.clone(), voter: true, ..RaftMember::default() });
        status.members = [itself].into_iter().chain(status.peers.drain(..)).take(MAX_NODES).collect();
    }
    for member in &mut status.members {
        member.addr.take_if(|addr| !addr.parse::<Authority>().is_ok_and(|addr| addr.port().is_some()));
    }
    status.warnings.truncate(MAX_WARNINGS);
    status.warnings.splice(..0, (!status.can_work).then(|| status.health.clone()));
    (!status.id.is_empty() && !status.role.is_empty()).then_some(status)
}

fn shorten(value: &mut Value) {
    match value {
        Value::String(text) => *text = shortened(text),
        Value::Array(items) => {
            items.truncate(MAX_NODES);
            items.iter_mut().for_each(shorten);
        }
        Value::Object(fields) => fields.values_mut().for_each(shorten),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns the event with short texts, or `None` if this release does not interpret it.
pub(super) fn event(mut json: Value) -> Option<NodeEvent> {
    shorten(&mut json);
    serde_json::from_value(json).ok()
}

pub(super) fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(MAX_TEXT_CHARS).map_or(text.len(), |(end, _)| end);
    escaped(&text[..end]).into_owned()
}
