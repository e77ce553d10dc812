//! Builds the responses to key-value requests.

use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{ETAG, HeaderValue};
use serde::Serialize;

use super::binary::Named;
use crate::http::memory::Memory;
use crate::http::reply::{Refusal, Reply, json};
use netbelt_protocols::kv::command::{Outcome, Versioned};
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::record;

/// Returns a response with a key and its value. The version is also sent as the `ETag`, for use in `If-Match`.
pub(in crate::http) fn item(key: &Bytes, current: &Versioned, lease: Option<LeaseId>) -> Reply {
    with_tag(json(StatusCode::OK, &Item::new(key, current, lease)), current.version)
}

/// Sets the `ETag` header to `version`.
pub(in crate::http) fn with_tag(mut reply: Reply, version: u64) -> Reply {
    let tag = HeaderValue::try_from(format!("\"{version}\"")).expect("digits in quotes");
    reply.headers_mut().insert(ETAG, tag);
    reply
}

/// `version` is the version at which the items were read.
pub(in crate::http) fn listing(items: &[record::Item], more: bool, version: u64) -> Reply {
    let next =
        items.last().filter(|_| more).map_or(Next::End { next: () }, |last| Next::After(Named("next", &last.key)));
    let items = items.iter().map(|item| Item::new(&item.key, &item.record.current, item.record.lease));
    json(StatusCode::OK, &Listing { items: items.collect(), more, next, version })
}

pub(in crate::http) fn not_found(key: &Bytes) -> Reply {
    json(StatusCode::NOT_FOUND, &KeyError { error: "key not found", key: Named("key", key) })
}

/// Returns the response to a successful delete. `existed` is true if the key existed before.
pub(in crate::http) fn deleted(key: &Bytes, existed: bool) -> Reply {
    json(StatusCode::OK, &Deleted { key: Named("key", key), deleted: existed })
}

/// Returns the error response to a write that changed nothing.
pub(in crate::http) fn not_written(memory: &Memory, key: &Bytes, outcome: &Outcome) -> Reply {
    let condition_failed = |current: Option<&Versioned>, omitted: bool, earlier| {
        let value = current.filter(|_| !omitted).map(|current| Value::Known(Named("value", &current.value)));
        let body = ConditionFailed {
            error: "condition failed",
            key: Named("key", key),
            value: value.unwrap_or(Value::Null { value: () }),
            version: current.map(|current| current.version),
            omitted,
            earlier,
        };
        json(StatusCode::PRECONDITION_FAILED, &body)
    };
    match outcome {
        Outcome::ConditionFailed { current } => {
            let reply = memory.try_reserve(condition_failed(current.as_ref(), false, false));
            reply.unwrap_or_else(|| condition_failed(current.as_ref(), true, false))
        }
        Outcome::FailedEarlier => condition_failed(None, false, true),
        _ => session_refusal(outcome).into_reply(),
    }
}

/// Panics unless `outcome` rejects the `Idempotency-Key` of a write.
pub(in crate::http) fn session_refusal(outcome: &Outcome) -> Refusal {
    match outcome {
        Outcome::Forgotten => Refusal::new(
            StatusCode::CONFLICT,
            "this Idempotency-Key is too old, so the node does not know whether the write was done, and rejects it. Read the \
             key, then write with the next number",
        ),
        Outcome::NameForgotten => Refusal::new(
            StatusCode::CONFLICT,
            "the client name in this Idempotency-Key was forgotten, so the node does not know whether the write was done, and \
             rejects it. Read the key, then write under a new name",
        ),
        Outcome::NameTaken => Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "this Idempotency-Key was used for a different request. Use the next number",
        ),
        Outcome::Set { .. }
        | Outcome::Deleted { .. }
        | Outcome::ConditionFailed { .. }
        | Outcome::FailedEarlier
        | Outcome::ClusterInitialized { .. } => unreachable!("each kind of command has its kind of outcome"),
    }
}

#[derive(Serialize)]
struct Item<'a> {
    #[serde(flatten)]
    key: Named<'a>,
    #[serde(flatten)]
    value: Named<'a>,
    version: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

impl<'a> Item<'a> {
    fn new(key: &'a Bytes, Versioned { value, version }: &'a Versioned, lease: Option<LeaseId>) -> Self {
        Self {
            key: Named("key", key),
            value: Named("value", value),
            version: *version,
            lease: lease.map(|id| id.to_string()),
        }
    }
}

#[derive(Serialize)]
struct Deleted<'a> {
    #[serde(flatten)]
    key: Named<'a>,
    deleted: bool,
}

#[derive(Serialize)]
struct Listing<'a> {
    items: Vec<Item<'a>>,
    more: bool,
    #[serde(flatten)]
    next: Next<'a>,
    version: u64,
}

/// The value to pass as `after` to get the next page, or null.
#[derive(Serialize)]
#[serde(untagged)]
enum Next<'a> {
    After(Named<'a>),
    End { next: () },
}

#[derive(Serialize)]
#[serde(untagged)]
enum Value<'a> {
    Known(Named<'a>),
    Null { value: () },
}

#[derive(Serialize)]
struct KeyError<'a> {
    error: &'a str,
    #[serde(flatten)]
    key: Named<'a>,
}

#[derive(Serialize)]
struct ConditionFailed<'a> {
    error: &'a str,
    #[serde(flatten)]
    key: Named<'a>,
    #[serde(flatten)]
    value: Value<'a>,
    version: Option<u64>,
    /// True if the key has a value but the node lacks the memory to include it in the response.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    omitted: bool,
    /// True if the write is a retry, and its condition had already failed in an earlier attempt. The key's value is then left out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    earlier: bool,
}
