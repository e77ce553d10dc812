//! Parses the keys, values, conditions and idempotency keys of requests.

use std::borrow::Cow;
use std::time::Duration;

use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{HeaderMap, IF_MATCH, IF_NONE_MATCH};
use netbelt_client::http::IDEMPOTENCY_KEY;
use netbelt_protocols::kv::command::{Condition, SessionId};
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::txn::Lifetime;
use netbelt_wire::defaults::{LIST_LIMIT, MAX_CLIENT_BYTES, MAX_KEY_BYTES, MAX_LIST_LIMIT, MAX_VALUE_BYTES};
use serde::Deserialize;

use super::binary::{optional, required};
use crate::http::exchange::request::{Parameters, from_json, percent_bytes, percent_decode};
use crate::reply::Refusal;

/// The body of `POST /kv`.
pub(crate) struct Set {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    pub(crate) condition: Option<Condition>,
    pub(crate) lifetime: Lifetime,
}

/// `in_headers` is the condition from the headers, if any. The result can keep `body` in memory.
pub(crate) fn parse_set_body(body: &Bytes, in_headers: Option<Condition>) -> Result<Set, Refusal> {
    let SetBody { key, key_base64, value, value_base64, if_value, if_value_base64, ttl, lease } = from_json(body)?;
    let [key, value] = [key, value].map(|text| text.map(|text| text.into_bytes(body)));
    let key = required("key", key, key_base64)?;
    let value = required("value", value, value_base64)?;
    let key = checked_key(key)?;
    let value = checked_value(value)?;
    let absent = (if_value == Some(None)).then_some(Condition::Absent);
    let expected = optional("if_value", if_value.flatten(), if_value_base64)?.map(checked_value).transpose()?;
    let mut conditions = [in_headers, absent, expected.map(Condition::Value)].into_iter().flatten();
    let (condition, None) = (conditions.next(), conditions.next()) else { return Err(two_conditions()) };
    Ok(Set { key, value, condition, lifetime: lifetime(ttl.as_deref(), lease.as_deref())? })
}

fn two_conditions() -> Refusal {
    Refusal::bad_request("a write can have one condition: if_value, If-Match or If-None-Match")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetBody<'a> {
    #[serde(borrow, default, deserialize_with = "present")]
    key: Option<Text<'a>>,
    key_base64: Option<String>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<Text<'a>>,
    value_base64: Option<String>,
    /// If this field is missing, the write is unconditional. If it is null, the key must not exist.
    #[serde(default, deserialize_with = "present")]
    if_value: Option<Option<String>>,
    if_value_base64: Option<String>,
    ttl: Option<String>,
    lease: Option<String>,
}

/// A JSON string, which is copied only if it has escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl Text<'_> {
    /// `body` is the JSON that the text was parsed from.
    fn into_bytes(self, body: &Bytes) -> Bytes {
        match self.0 {
            Cow::Borrowed(text) => body.slice_ref(text.as_bytes()),
            Cow::Owned(text) => text.into(),
        }
    }
}

/// Distinguishes a JSON null from a missing field.
fn present<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

pub(crate) fn lifetime(ttl: Option<&str>, lease: Option<&str>) -> Result<Lifetime, Refusal> {
    match (ttl, lease) {
        (None, None) => Ok(Lifetime::Unlimited),
        (Some(ttl), None) => ttl_of(ttl).map(Lifetime::Ttl),
        (None, Some(id)) => lease_id(id).map(Lifetime::Lease),
        (Some(_), Some(_)) => Err(Refusal::bad_request("a key can have a ttl or a lease, not both")),
    }
}

pub(crate) fn ttl_of(text: &str) -> Result<Duration, Refusal> {
    let refusal = || Refusal::with_code(StatusCode::BAD_REQUEST, "bad_ttl", "ttl must be a duration such as \"10s\"");
    netbelt_base::duration::parse(text).ok_or_else(refusal)
}

pub(crate) fn lease_id(text: &str) -> Result<LeaseId, Refusal> {
    text.parse().map_err(Refusal::bad_request)
}

/// Parses the `limit` parameter, which is the maximum number of keys in a listing.
pub(crate) fn limit_of(parameters: &Parameters<'_>) -> Result<usize, Refusal> {
    match parameters.get("limit").map(str::parse::<usize>) {
        None => Ok(LIST_LIMIT),
        Some(Ok(limit @ 1..=MAX_LIST_LIMIT)) => Ok(limit),
        Some(_) => Err(Refusal::bad_request(&format!("limit must be a number from 1 to {MAX_LIST_LIMIT}"))),
    }
}

pub(crate) fn checked_key(key: Bytes) -> Result<Bytes, Refusal> {
    match key.len() {
        1..=MAX_KEY_BYTES => Ok(key),
        len => {
            let message = format!("a key has 1 to {MAX_KEY_BYTES} bytes, this one has {len}");
            Err(Refusal::with_code(StatusCode::BAD_REQUEST, "bad_key", &message))
        }
    }
}

pub(crate) fn checked_value(value: Bytes) -> Result<Bytes, Refusal> {
    if value.len() > MAX_VALUE_BYTES {
        let message = format!("a value has at most {MAX_VALUE_BYTES} bytes, this one has {}", value.len());
        return Err(Refusal::with_code(StatusCode::PAYLOAD_TOO_LARGE, "too_large", &message));
    }
    Ok(value)
}

/// Decodes a key that must be UTF-8.
pub(crate) fn key_in_path(encoded: &str) -> Result<Bytes, Refusal> {
    checked_key(percent_decode("the key", encoded)?.into())
}

pub(crate) fn binary_key_in_path(encoded: &str) -> Result<Bytes, Refusal> {
    checked_key(percent_bytes("the key", encoded)?.into())
}

/// Parses the condition in `If-Match` or `If-None-Match` (RFC 9110 §13.1). A key's version serves as its strong entity tag (ETag).
pub(crate) fn condition_of(headers: &HeaderMap) -> Result<Option<Condition>, Refusal> {
    let refuse = |message| Err(Refusal::bad_request(message));
    // A request has few headers, so a scan is faster than a lookup.
    let mut conditions = headers.iter().filter(|(name, _)| **name == IF_MATCH || **name == IF_NONE_MATCH);
    let first = conditions.next();
    let second = conditions.next();
    match first {
        _ if second.is_some() => Err(two_conditions()),
        None => Ok(None),
        Some((name, value)) if *name == IF_NONE_MATCH => {
            if value == "*" {
                Ok(Some(Condition::Absent))
            } else {
                refuse("If-None-Match must be *")
            }
        }
        Some((_, value)) => {
            let version = value.to_str().ok().and_then(|text| text.trim().trim_matches('"').parse().ok());
            match version {
                Some(version) => Ok(Some(Condition::Version(version))),
                None => refuse("If-Match must be one version, such as \"7\""),
            }
        }
    }
}

/// Parses the header `Idempotency-Key: CLIENT:SEQ`, if present.
pub(crate) fn session_of(headers: &HeaderMap) -> Result<Option<SessionId>, Refusal> {
    let mut values = headers.iter().filter(|(name, _)| name.as_str() == IDEMPOTENCY_KEY).map(|(_, value)| value);
    let Some(value) = values.next() else { return Ok(None) };
    let value = if values.next().is_none() { value.to_str() } else { Ok("") }; // a repeated header is invalid
    let parts = value.ok().and_then(|text| text.trim().rsplit_once(':'));
    match parts.map(|(client, sequence)| (client, sequence.parse())) {
        Some((client, Ok(sequence))) if (1..=MAX_CLIENT_BYTES).contains(&client.len()) => {
            Ok(Some(SessionId { client: Bytes::from(client.to_owned()), sequence }))
        }
        Some(_) | None => {
            let message = format!(
                "Idempotency-Key must be CLIENT:SEQ, such as shop-17:4. CLIENT has 1 to {MAX_CLIENT_BYTES} bytes, and SEQ is a \
                 number that grows with each request"
            );
            Err(Refusal::bad_request(&message))
        }
    }
}
