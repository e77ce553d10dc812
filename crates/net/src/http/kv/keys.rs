//! Parses the keys, values, conditions and idempotency keys of requests.

use std::borrow::Cow;

use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{HeaderMap, IF_MATCH, IF_NONE_MATCH};
use serde::Deserialize;

use crate::http::reply::Refusal;
use crate::http::request::{Parameters, from_json, percent_decode};
use netbelt_protocols::defaults::{LIST_LIMIT, MAX_CLIENT_BYTES, MAX_KEY_BYTES, MAX_LIST_LIMIT, MAX_VALUE_BYTES};
use netbelt_protocols::kv::command::{Condition, SessionId};

/// The header that identifies a write, so that a client can retry the write safely.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Parses the key, value and condition from the body of a write. `in_headers` is the condition from the headers, if any.
pub(in crate::http) fn parse_set_body(
    body: &[u8],
    in_headers: Option<Condition>,
) -> Result<(Bytes, Bytes, Option<Condition>), Refusal> {
    let SetBody { key, value, if_value } = from_json(body)?;
    let key = checked_key(&key)?;
    let value = checked_value(&value)?;
    let condition = match (in_headers, if_value) {
        (condition, None) => condition,
        (None, Some(None)) => Some(Condition::Absent),
        (None, Some(Some(expected))) => Some(Condition::Value(checked_value(&expected)?)),
        (Some(_), Some(_)) => return Err(two_conditions()),
    };
    Ok((key, value, condition))
}

fn two_conditions() -> Refusal {
    Refusal::bad_request("a write can have one condition: if_value, If-Match or If-None-Match")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetBody<'a> {
    #[serde(borrow)]
    key: Cow<'a, str>,
    #[serde(borrow)]
    value: Cow<'a, str>,
    /// If this field is missing, the write is unconditional. If it is null, the key must not exist.
    #[serde(borrow, default, deserialize_with = "present")]
    if_value: Option<Option<Cow<'a, str>>>,
}

/// Distinguishes a JSON null from a missing field.
fn present<'de: 'a, 'a, D>(deserializer: D) -> Result<Option<Option<Cow<'a, str>>>, D::Error>
where
    D: serde::Deserializer<'de>,
{
    Deserialize::deserialize(deserializer).map(Some)
}

/// Parses the `limit` parameter, which is the maximum number of keys in a listing.
pub(in crate::http) fn limit_of(parameters: &Parameters<'_>) -> Result<usize, Refusal> {
    match parameters.get("limit").map(str::parse::<usize>) {
        None => Ok(LIST_LIMIT),
        Some(Ok(limit @ 1..=MAX_LIST_LIMIT)) => Ok(limit),
        Some(_) => Err(Refusal::bad_request(&format!("limit must be a number from 1 to {MAX_LIST_LIMIT}"))),
    }
}

fn checked_key(key: &str) -> Result<Bytes, Refusal> {
    match key.len() {
        1..=MAX_KEY_BYTES => Ok(Bytes::from(key.to_owned())),
        len => Err(Refusal::bad_request(&format!("a key has 1 to {MAX_KEY_BYTES} bytes, this one has {len}"))),
    }
}

fn checked_value(value: &str) -> Result<Bytes, Refusal> {
    if value.len() > MAX_VALUE_BYTES {
        let message = format!("a value has at most {MAX_VALUE_BYTES} bytes, this one has {}", value.len());
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, &message));
    }
    Ok(Bytes::from(value.to_owned()))
}

pub(in crate::http) fn key_in_path(encoded: &str) -> Result<Bytes, Refusal> {
    checked_key(&percent_decode("the key", encoded)?)
}

/// Parses the condition in `If-Match` or `If-None-Match` (RFC 9110 §13.1). A key's version serves as its strong entity tag (ETag).
pub(in crate::http) fn condition_of(headers: &HeaderMap) -> Result<Option<Condition>, Refusal> {
    let refuse = |message| Err(Refusal::bad_request(message));
    let all = |name| headers.get_all(name).iter().map(move |value| (name, value));
    let mut conditions = all(&IF_MATCH).chain(all(&IF_NONE_MATCH));
    let (first, second) = (conditions.next(), conditions.next());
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
pub(in crate::http) fn session_of(headers: &HeaderMap) -> Result<Option<SessionId>, Refusal> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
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
