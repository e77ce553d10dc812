//! `POST /keys` writes the lines of a dump. Each line is a write of its own, in any order, so an error can leave some of them applied.

use std::borrow::Cow;

use hyper::body::{Bytes, Incoming};
use hyper::{Request, StatusCode};
use netbelt_protocols::kv::command::{Condition, EncodedRequest, Operation, Outcome, SessionRequest};
use netbelt_protocols::replica::{Answer, Ask};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::keys::{number, skip_versions, term_of};
use super::node::ReplicaApi;
use crate::bulk::writers::Counts;
use crate::http::exchange::request::Parameters;
use crate::kv::keys::{checked_key, checked_value, condition_of};
use crate::reply::{Refusal, Reply, json};

pub(crate) const MAX_LINES: usize = 1000;
/// Further batches wait, so that the writes of other clients fit into the machine's queue.
pub(super) const CONCURRENT_BATCHES: usize = 4;

/// A line of a dump, or of a file of rolled-back writes.
#[derive(Deserialize)]
pub struct Line<'a> {
    #[serde(borrow)]
    pub key: Option<Cow<'a, str>>,
    #[serde(borrow, default, deserialize_with = "any_value")]
    pub value: Option<&'a RawValue>,
    #[serde(default)]
    pub deleted: bool,
    pub term: Option<u64>,
    pub offset: Option<u64>,
    pub complete: Option<bool>,
    /// True if the dump had a further line.
    #[serde(default)]
    pub more: bool,
}

impl Line<'_> {
    pub const EXPECTED: &'static str = r#"expected {"key":..,"value":..} or {"key":..,"deleted":true}"#;
}

/// Deserialises JSON `null` as `Some`, so that a null value can be distinguished from a missing field.
fn any_value<'de, D: Deserializer<'de>>(value: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(value).map(Some)
}

pub(super) async fn write(node: &ReplicaApi, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["term", "min-version", "timeout"])?;
    let term = term_of(&parameters)?;
    let timeout = parameters.timeout()?;
    let condition = condition_of(&head.headers)?;
    if !matches!(condition, None | Some(Condition::Absent)) {
        return Err(Refusal::bad_request("the only condition for several keys is If-None-Match: *"));
    }
    let (body, _reservation) = node.memory.body(body).await?;
    let _turn = tokio::time::timeout(timeout, node.batches.acquire()).await.map_err(|_| Refusal::overloaded())?;
    let (writes, mut counts) = parse(&body, condition.as_ref())?;
    if let Some(min) = number(&parameters, "min-version", "a version")? {
        skip_versions(node, min, term, &parameters).await?;
    }
    let send = |write: &EncodedRequest| node.request(Ask::Write { request: write.clone(), term }, timeout);
    let answers: Vec<_> = writes.iter().map(send).collect();
    for (write, answer) in writes.iter().zip(answers) {
        let answer = match answer.await {
            // Near the limit of the data, the earlier lines have taken the room while they were in flight.
            Err(refusal) if refusal.status() == StatusCode::SERVICE_UNAVAILABLE => Box::pin(send(write)).await?,
            answer => answer?,
        };
        match answer {
            Answer::Written { outcome: Outcome::Set { .. }, .. } => counts.written += 1,
            Answer::Written { outcome: Outcome::Deleted { .. }, .. } => counts.deleted += 1,
            _ => counts.kept += 1,
        }
    }
    Ok(json(StatusCode::OK, &counts))
}

/// Returns the writes of `body`. With a `condition`, existing keys stay, so a deletion only counts as kept.
fn parse(body: &Bytes, condition: Option<&Condition>) -> Result<(Vec<EncodedRequest>, Counts), Refusal> {
    let mut writes = Vec::new();
    let mut counts = Counts::default();
    for (number, line) in (1..).zip(serde_json::Deserializer::from_slice(body).into_iter::<Line<'_>>()) {
        let invalid = |why: &str| Refusal::bad_request(&format!("line {number}: {why}"));
        if number > MAX_LINES {
            return Err(Refusal::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                &format!("a request has at most {MAX_LINES} lines"),
            ));
        }
        let Line { key, value, deleted, .. } = line.map_err(|error| invalid(&error.to_string()))?;
        let key = match key {
            Some(key) if value.is_some() != deleted => key,
            _ => return Err(invalid(Line::EXPECTED)),
        };
        let key = checked_key(key.into_owned().into())?;
        let operation = match value {
            Some(value) => Operation::Set {
                key,
                value: checked_value(body.slice_ref(value.get().as_bytes()))?,
                condition: condition.cloned(),
            },
            None if condition.is_none() => Operation::Delete { key, condition: None },
            None => {
                counts.kept += 1;
                continue;
            }
        };
        writes.push(SessionRequest::once(operation).encode());
    }
    Ok((writes, counts))
}
