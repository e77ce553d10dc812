//! Builds the responses to key-value requests.

use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{ETAG, HeaderValue};
use netbelt_protocols::kv::command::{Outcome, Versioned};
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::record;
use serde::Serialize;

use super::binary::Named;
use crate::http::exchange::memory::Memory;
use crate::reply::{Refusal, Reply, json, of_type};

/// The bytes that escapes can add to a page of several keys.
const MAX_PAGE_ESCAPES: usize = 6 << 20;

/// Returns a response with a key and its value. The version is also sent as the `ETag`, for use in `If-Match`.
pub(crate) fn item(key: &Bytes, current: &Versioned, lease: Option<LeaseId>) -> Reply {
    let Versioned { value, version } = current;
    if lease.is_some() || !is_plain(key) || !is_plain(value) {
        return with_tag(json(StatusCode::OK, &Item::new(key, current, lease)), *version);
    }
    // The same bytes, without serde's search for escapes, which would be a tenth of the work for a request.
    let tag = tag_of(*version);
    let digits = &tag.as_bytes()[1..tag.len() - 1];
    let parts: [&[u8]; 7] = [br#"{"key":""#, key, br#"","value":""#, value, br#"","version":"#, digits, b"}\n"];
    let mut reply = of_type("application/json", Bytes::from(parts.concat()).into());
    reply.headers_mut().insert(ETAG, tag);
    reply
}

/// Returns true for ASCII text that needs no escapes in JSON. The loop never ends early, so that it checks many bytes at once.
fn is_plain(text: &[u8]) -> bool {
    text.iter().fold(true, |plain, byte| plain & (b' '..=b'~').contains(byte) & (*byte != b'"') & (*byte != b'\\'))
}

/// Sets the `ETag` header to `version`.
pub(crate) fn with_tag(mut reply: Reply, version: u64) -> Reply {
    reply.headers_mut().insert(ETAG, tag_of(version));
    reply
}

/// Returns `version` in quotes.
fn tag_of(version: u64) -> HeaderValue {
    let mut tag = [b'"'; 22];
    let mut unused = &mut tag[1..21];
    serde_json::to_writer(&mut unused, &version).expect("a version has at most 20 digits");
    let unused = unused.len();
    HeaderValue::from_bytes(&tag[..tag.len() - unused]).expect("digits in quotes")
}

/// `version` is the version at which the items were read.
pub(crate) fn listing(items: &[record::Item], more: bool, version: u64) -> Reply {
    let fitting = count_fitting(items);
    let more = more || fitting < items.len();
    let items = &items[..fitting];
    let next = match items.last() {
        Some(last) if more => Next::After(Named("next", &last.key)),
        _ => Next::End { next: () },
    };
    let items = items.iter().map(|item| Item::new(&item.key, &item.record.current, item.record.lease));
    json(StatusCode::OK, &Listing { items: items.collect(), more, next, version })
}

/// Returns how many of `items` fit into a page, which ends early if escapes make it much larger than its data.
fn count_fitting(items: &[record::Item]) -> usize {
    let escapes = |bytes: &[u8]| {
        let extra = |byte: &u8| 5 * usize::from(*byte < b' ') + usize::from(matches!(*byte, b'"' | b'\\'));
        str::from_utf8(bytes).map_or(0, |_| bytes.iter().map(extra).sum())
    };
    let size = |item: &record::Item| item.key.len() + item.record.current.value.len();
    if 5 * items.iter().map(size).sum::<usize>() <= MAX_PAGE_ESCAPES {
        return items.len();
    }
    let mut added = 0;
    let fitting = items.iter().take_while(|item| {
        added += escapes(&item.key) + escapes(&item.record.current.value);
        added <= MAX_PAGE_ESCAPES
    });
    fitting.count().max(1)
}

pub(crate) fn not_found(key: &Bytes) -> Reply {
    json(StatusCode::NOT_FOUND, &KeyError { error: "key not found", key: Named("key", key) })
}

/// Returns the response to a successful delete. `existed` is true if the key existed before.
pub(crate) fn deleted(key: &Bytes, existed: bool) -> Reply {
    json(StatusCode::OK, &Deleted { key: Named("key", key), deleted: existed })
}

/// Returns the error response to a write that changed nothing.
pub(crate) fn not_written(memory: &Memory, key: &Bytes, outcome: &Outcome) -> Reply {
    let condition_failed = |current: Option<&Versioned>, omitted: bool, earlier| {
        let value = if !omitted { current.map(|current| Value::Known(Named("value", &current.value))) } else { None };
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
pub(crate) fn session_refusal(outcome: &Outcome) -> Refusal {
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

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn item_has_the_bytes_that_serde_writes() {
        let plain = Bytes::from("plain");
        for (byte, version) in (0..=u8::MAX).zip([0, 10, u64::MAX].into_iter().cycle()) {
            let other = Bytes::from(vec![b'a', byte]);
            for (key, value) in [(&plain, other.clone()), (&other, Bytes::new())] {
                let current = Versioned { value, version };
                let (head, body) = item(key, &current, None).into_parts();
                let expected = serde_json::to_string(&Item::new(key, &current, None)).unwrap() + "\n";
                assert_eq!(body.collect().await.unwrap().to_bytes(), expected);
                assert_eq!(head.headers[ETAG], format!("\"{version}\""));
            }
        }
    }
}
