//! Builds the responses to key-value requests.

use std::borrow::Cow;

use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{ETAG, HeaderValue};
use serde::Serialize;

use crate::http::memory::Memory;
use crate::http::reply::{Reply, error, json};
use netbelt_protocols::kv::command::{Outcome, Versioned};
use netbelt_protocols::kv::store::Page;

/// Returns a response with a key and its value. The version is also sent as the `ETag`, for use in `If-Match`.
pub(in crate::http) fn item(key: &Bytes, value: &Bytes, version: u64) -> Reply {
    with_tag(json(StatusCode::OK, &Item::new(key, value, version)), version)
}

/// Sets the `ETag` header to `version`.
pub(in crate::http) fn with_tag(mut reply: Reply, version: u64) -> Reply {
    let tag = HeaderValue::try_from(format!("\"{version}\"")).expect("digits in quotes");
    reply.headers_mut().insert(ETAG, tag);
    reply
}

pub(in crate::http) fn listing(Page { items, more }: &Page) -> Reply {
    let next = if *more { items.last().map(|(key, _)| text(key)) } else { None };
    let items = items.iter().map(|(key, versioned)| Item::new(key, &versioned.value, versioned.version));
    json(StatusCode::OK, &Listing { items: items.collect(), more: *more, next })
}

pub(in crate::http) fn not_found(key: &Bytes) -> Reply {
    json(StatusCode::NOT_FOUND, &KeyError { error: "key not found", key: text(key) })
}

/// Returns the response to a successful delete. `existed` is true if the key existed before.
pub(in crate::http) fn deleted(key: &Bytes, existed: bool) -> Reply {
    json(StatusCode::OK, &Deleted { key: text(key), deleted: existed })
}

/// Returns the error response to a write that changed nothing.
pub(in crate::http) fn not_written(memory: &Memory, key: &Bytes, outcome: &Outcome) -> Reply {
    let condition_failed = |current: Option<&Versioned>, omitted: bool, earlier| {
        let body = ConditionFailed {
            error: "condition failed",
            key: text(key),
            value: current.filter(|_| !omitted).map(|current| text(&current.value)),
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
        Outcome::Forgotten => error(
            StatusCode::CONFLICT,
            "this Idempotency-Key is too old, so the node does not know whether the write was done, and rejects it. Read the \
             key, then write with the next number",
        ),
        Outcome::NameForgotten => error(
            StatusCode::CONFLICT,
            "the client name in this Idempotency-Key was forgotten, so the node does not know whether the write was done, and \
             rejects it. Read the key, then write under a new name",
        ),
        Outcome::NameTaken => error(
            StatusCode::UNPROCESSABLE_ENTITY,
            "this Idempotency-Key was used for a different request. Use the next number",
        ),
        Outcome::Set { .. } | Outcome::Deleted { .. } | Outcome::ClusterInitialized { .. } => {
            unreachable!("each kind of command has its kind of outcome")
        }
    }
}

#[derive(Serialize)]
struct Item<'a> {
    key: Cow<'a, str>,
    value: Cow<'a, str>,
    version: u64,
}

impl<'a> Item<'a> {
    fn new(key: &'a Bytes, value: &'a Bytes, version: u64) -> Self {
        Self { key: text(key), value: text(value), version }
    }
}

#[derive(Serialize)]
struct Deleted<'a> {
    key: Cow<'a, str>,
    deleted: bool,
}

#[derive(Serialize)]
struct Listing<'a> {
    items: Vec<Item<'a>>,
    more: bool,
    /// The value to pass as `after` to get the next page.
    next: Option<Cow<'a, str>>,
}

#[derive(Serialize)]
struct KeyError<'a> {
    error: &'a str,
    key: Cow<'a, str>,
}

#[derive(Serialize)]
struct ConditionFailed<'a> {
    error: &'a str,
    key: Cow<'a, str>,
    value: Option<Cow<'a, str>>,
    version: Option<u64>,
    /// True if the key has a value but the node lacks the memory to include it in the response.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    omitted: bool,
    /// True if the write is a retry, and its condition had already failed in an earlier attempt. The key's value is then left out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    earlier: bool,
}

/// Converts a key or value to text. Both arrive as JSON strings, so they are normally valid UTF-8.
fn text(bytes: &Bytes) -> Cow<'_, str> {
    // Try `from_utf8` first: it checks many bytes at a time, so it is faster than the lossy conversion.
    std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}
