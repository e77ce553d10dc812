//! Converts the replica machine's errors into HTTP error responses.

use hyper::StatusCode;
use netbelt_protocols::replica::RequestError;
use serde_json::{Value, json};

use super::node::ReplicaApi;
use crate::reply::Refusal;

impl ReplicaApi {
    /// Builds the error response for a request that failed or did not complete.
    pub(super) fn refusal(&self, error: &RequestError) -> Refusal {
        let with_fields = |code, more: Value| {
            let mut body = json!({ "error": error.to_string() });
            if let (Some(body), Value::Object(more)) = (body.as_object_mut(), more) {
                body.extend(more);
            }
            Refusal::with_body(code, &body)
        };
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        match error {
            RequestError::NotLeader { role, leader } => {
                let addr = leader.and_then(|leader| self.info.addr_of(leader));
                let leader = leader.map(|leader| leader.as_str().to_owned());
                let body = json!({ "currentRole": role.as_str(), "leaderId": leader, "leaderAddr": addr });
                with_fields(unavailable, body).retry_after(1)
            }
            RequestError::TermMoved { current, leader, .. } => {
                let leader = leader.map(|leader| leader.as_str().to_owned());
                with_fields(StatusCode::CONFLICT, json!({ "term": current.0, "leaderId": leader }))
            }
            RequestError::HandingOver => with_fields(unavailable, json!({})).retry_after(1),
            RequestError::Unheard(_) => with_fields(StatusCode::CONFLICT, json!({})),
            RequestError::TooFewReplicas { close, needed } => {
                with_fields(unavailable, json!({ "close": close, "needed": needed })).retry_after(1)
            }
            RequestError::NotEnoughCopies { offset, term, acks, needed } => {
                let body = json!({ "term": term.0, "offset": offset.0, "acks": acks, "needed": needed });
                with_fields(StatusCode::GATEWAY_TIMEOUT, body)
            }
            RequestError::OutcomeUnknown
            | RequestError::NoSuccessor
            | RequestError::NoMajority
            | RequestError::TooLate => with_fields(StatusCode::GATEWAY_TIMEOUT, json!({})),
            RequestError::Overloaded => Refusal::overloaded(),
            RequestError::NotThere { at, .. } => with_fields(StatusCode::GATEWAY_TIMEOUT, json!({ "offset": at.0 })),
            RequestError::Resyncing | RequestError::NoData | RequestError::Unconfirmed => {
                with_fields(unavailable, json!({})).retry_after(1)
            }
            RequestError::Behind { ahead, entries } => {
                with_fields(StatusCode::CONFLICT, json!({ "ahead": ahead.as_str(), "entries": entries }))
            }
            RequestError::NoSuchPeer(_) => with_fields(StatusCode::NOT_FOUND, json!({})),
        }
    }
}
