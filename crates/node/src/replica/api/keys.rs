//! Handlers for `/key/KEY`. A value can be any JSON, and is stored with its original formatting.

use std::borrow::Cow;

use hyper::body::{Bytes, Incoming};
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use netbelt_protocols::kv::command::{EncodedRequest, Operation, Outcome, SessionRequest, Versioned};
use netbelt_protocols::replica::{Answer, Ask, Offset, Term};
use netbelt_wire::defaults::MAX_VALUE_BYTES;
use netbelt_wire::versions::MAX_SKIP;
use serde::Serialize;
use serde_json::value::RawValue;

use super::node::ReplicaApi;
use super::values::{json_of, text};
use crate::http::exchange::request::Parameters;
use crate::http::monitoring::monitor::ms;
use crate::kv::items::with_tag;
use crate::kv::keys::{condition_of, key_in_path};
use crate::reply::{Refusal, Reply, json};

/// The path must start with `/key/`. Keeps the head of the request out of the future, except for its headers. These are freed just before
/// those of the response are allocated, which is the allocator's fastest case.
pub(super) fn put(
    node: &ReplicaApi,
    request: Request<Incoming>,
) -> Result<impl Future<Output = Result<Reply, Refusal>>, Refusal> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let parameters = Parameters::parse(uri.query(), &["term", "min-version", "timeout"])?;
    let key = key_in_path(&uri.path()["/key/".len()..])?;
    let term = term_of(&parameters)?;
    let condition = condition_of(&headers)?;
    Ok(async move {
        let (body, reservation) = node.memory.body(body).await?;
        let value = value_in(&body)?;
        if let Some(min) = number(&parameters, "min-version", "a version")? {
            Box::pin(skip_versions(node, min, term, &parameters)).await?;
        }
        let operation = Operation::Set { key: key.clone(), value: body.slice_ref(value.get().as_bytes()), condition };
        let request = SessionRequest::once(operation).encode();
        let Write { outcome, term, offset, acks } = write(node, request, term, &parameters).await?;
        drop(headers);
        let Outcome::Set { version } = outcome else { return Ok(condition_failed(&key, &outcome)) };
        let key = text(&key);
        let leader_id = node.info.id.as_str();
        let written = Written { success: true, key, value: Some(value), leader_id, term, offset, acks };
        Ok(node.memory.reserve_or_reuse(reservation, with_tag(json(StatusCode::OK, &written), version)))
    })
}

pub(super) async fn delete(node: &ReplicaApi, request: &Request<Incoming>, key: &str) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["term", "timeout"])?;
    let key = key_in_path(key)?;
    let term = term_of(&parameters)?;
    let operation = Operation::Delete { key: key.clone(), condition: condition_of(request.headers())? };
    let Write { outcome, term, offset, acks } =
        write(node, SessionRequest::once(operation).encode(), term, &parameters).await?;
    match outcome {
        Outcome::Deleted { existed: true } => {}
        Outcome::Deleted { existed: false } => return Ok(not_found(&key)),
        _ => return Ok(condition_failed(&key, &outcome)),
    }
    let key = text(&key);
    let leader_id = node.info.id.as_str();
    Ok(json(StatusCode::OK, &Written { success: true, key, value: None, leader_id, term, offset, acks }))
}

pub(super) async fn get(node: &ReplicaApi, request: &Request<Incoming>, key: &str) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["after", "timeout"])?;
    let key = key_in_path(key)?;
    let after = number(&parameters, "after", "an offset, such as the one in the answer to a write")?.map(Offset);
    let read = Ask::Read { key: key.clone(), after };
    let Answer::Value { value, version, role, offset, lag } = node.request(read, parameters.timeout()?).await? else {
        unreachable!("each kind of request has its kind of answer")
    };
    let Some(value) = value else {
        let body = serde_json::json!({
            "error": "Key not found", "key": text(&key), "nodeRole": role.as_str(), "offset": offset.0, "lagMs": lag.map(ms),
        });
        return Ok(json(StatusCode::NOT_FOUND, &body));
    };
    let found = Found {
        key: text(&key),
        value: json_of(&value),
        node_role: role.as_str(),
        offset: offset.0,
        lag_ms: lag.map(ms),
    };
    Ok(with_tag(json(StatusCode::OK, &found), version))
}

/// Raises the version of the store to `min`. Each write of a restore asks for that, because a failover can lose a skip.
pub(super) async fn skip_versions(
    node: &ReplicaApi,
    min: u64,
    term: Option<Term>,
    parameters: &Parameters<'_>,
) -> Result<(), Refusal> {
    if min > MAX_SKIP {
        return Err(Refusal::bad_request(&format!("min-version can be at most {MAX_SKIP}")));
    }
    if node.machine.inspect(|machine| machine.store().version()).await? < min {
        write(node, EncodedRequest::skip_to(min), term, parameters).await?;
    }
    Ok(())
}

/// The result of an acknowledged write.
struct Write {
    outcome: Outcome,
    term: u64,
    offset: u64,
    acks: usize,
}

async fn write(
    node: &ReplicaApi,
    request: EncodedRequest,
    term: Option<Term>,
    parameters: &Parameters<'_>,
) -> Result<Write, Refusal> {
    match node.request(Ask::Write { request, term }, parameters.timeout()?).await? {
        Answer::Written { outcome, term, offset, acks } => Ok(Write { outcome, term: term.0, offset: offset.0, acks }),
        Answer::Value { .. }
        | Answer::HandedOver { .. }
        | Answer::Promoted { .. }
        | Answer::Verified { .. }
        | Answer::Done => unreachable!("each kind of request has its kind of answer"),
    }
}

/// Validates `body` as one JSON value within the size limit.
fn value_in(body: &[u8]) -> Result<&RawValue, Refusal> {
    let value: &RawValue = serde_json::from_slice(body).map_err(|error| {
        let why = serde_json::json!({ "error": "Invalid JSON", "detail": error.to_string() });
        Refusal::with_body(StatusCode::BAD_REQUEST, &why)
    })?;
    match value.get().len() {
        0..=MAX_VALUE_BYTES => Ok(value),
        len => {
            let message = format!("a value can have at most {MAX_VALUE_BYTES} bytes of JSON, and this value has {len}");
            Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, &message))
        }
    }
}

pub(super) fn term_of(parameters: &Parameters<'_>) -> Result<Option<Term>, Refusal> {
    Ok(number(parameters, "term", "a term, such as the one in the answer to a write")?.map(Term))
}

pub(super) fn number(parameters: &Parameters<'_>, name: &str, what: &str) -> Result<Option<u64>, Refusal> {
    let Some(text) = parameters.get(name) else { return Ok(None) };
    let number = text.parse().map(Some);
    number.map_err(|_| Refusal::bad_request(&format!("{name} must be {what}, not {text:?}")))
}

/// Builds the 412 response to a write whose condition failed. It omits the key's current value, because the node may be low on memory.
fn condition_failed(key: &Bytes, outcome: &Outcome) -> Reply {
    let version = match outcome {
        Outcome::ConditionFailed { current: Some(Versioned { version, .. }) } => Some(version),
        _ => None,
    };
    let body = serde_json::json!({ "error": "condition failed", "key": text(key), "version": version });
    json(StatusCode::PRECONDITION_FAILED, &body)
}

fn not_found(key: &Bytes) -> Reply {
    json(StatusCode::NOT_FOUND, &serde_json::json!({ "error": "Key not found", "key": text(key) }))
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Found<'a> {
    key: Cow<'a, str>,
    value: Cow<'a, RawValue>,
    node_role: &'static str,
    offset: u64,
    lag_ms: Option<u64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Written<'a> {
    success: bool,
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a RawValue>,
    leader_id: &'a str,
    term: u64,
    offset: u64,
    acks: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_values_keep_their_exact_formatting() {
        for text in ["1.0", "1e400", r#"{"b":1,"a":2,"b":3}"#, "null", r#""é\u00e9\ud800""#, "-0", "[ 1 ,2]"] {
            assert_eq!(value_in(format!(" {text}\n").as_bytes()).ok().unwrap().get(), text);
            assert_eq!(json_of(text.as_bytes()).get(), text);
        }
        for none in ["", "{", "1 2", "nul", "'a'", "{\"a\":1,}"] {
            assert!(value_in(none.as_bytes()).is_err(), "{none}");
        }
        assert!(value_in(b"\"\xff\"").is_err());
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(value_in(deep.as_bytes()).ok().unwrap().get(), deep);
        assert!(value_in(format!("\"{}\"", "x".repeat(MAX_VALUE_BYTES - 1)).as_bytes()).is_err());
        assert_eq!(json_of(b"\xff").get(), "\"\u{fffd}\"");
    }
}
