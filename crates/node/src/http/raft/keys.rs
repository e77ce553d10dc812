//! Handlers for `/kv` and `/txn`.

use hyper::body::{Bytes, Incoming};
use hyper::{Request, StatusCode};

use super::answers::{Accepted, unwrap_answer};
use super::node::is_stale;
use super::store::{Call, StoreApi};
use super::{cost, switch};
use crate::http::kv::items::{deleted, item, listing, not_found, not_written};
use crate::http::kv::keys::{Set, binary_key_in_path, condition_of, limit_of, parse_set_body};
use crate::http::kv::txn::{self, TxnReply};
use crate::http::reply::{Refusal, Reply, json};
use crate::http::request::Parameters;
use crate::net::budget::Budget;
use netbelt_protocols::kv::command::{Condition, Operation, Outcome, SessionRequest, Versioned};
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::{self as store, OpResult};
use netbelt_protocols::kv::txn::{Compare, Delete, Get, Lifetime, Op, Put, Relation, Span, Target, Txn};
use netbelt_protocols::replicated::{Answer, Ask, Query};

/// Keeps the head of the request out of the future.
pub(super) fn set(
    node: &StoreApi,
    request: Request<Incoming>,
) -> Result<impl Future<Output = Result<Reply, Refusal>>, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let (condition, call) = (condition_of(request.headers())?, Call::of(&parameters, request.headers())?);
    Ok(set_from(node, request.into_body(), condition, call))
}

async fn set_from(node: &StoreApi, body: Incoming, condition: Option<Condition>, call: Call) -> Result<Reply, Refusal> {
    let (body, reservation) = node.memory.body(body).await?;
    let Set { key, value, condition, lifetime } = parse_set_body(&body, condition)?;
    if str::from_utf8(&key).and(str::from_utf8(&value)).is_err() {
        Box::pin(switch::wait(node, call.timeout)).await?; // an older member would serve other bytes
    }
    let (outcome, lease) = if lifetime == Lifetime::Unlimited {
        (write(node, Operation::Set { key: key.clone(), value: value.clone(), condition }, call).await?, None)
    } else {
        Box::pin(set_with_lease(node, Put { lifetime, ..Put::new(key.clone(), value.clone()) }, condition, call))
            .await?
    };
    Ok(match outcome {
        Outcome::Set { version } => {
            node.memory.reserve_or_reuse(reservation, item(&key, &Versioned { value, version }, lease))
        }
        other => not_written(&node.memory, &key, &other),
    })
}

/// The released operation has no lease, so this write is a transaction.
async fn set_with_lease(
    node: &StoreApi,
    put: Put,
    condition: Option<Condition>,
    call: Call,
) -> Result<(Outcome, Option<LeaseId>), Refusal> {
    let span = Span::Key(put.key.clone());
    let target = condition.map(|condition| match condition {
        Condition::Absent => Target::Created(0),
        Condition::Value(value) => Target::Value(value),
        Condition::Version(version) => {
            Target::Version(i64::try_from(version).ok().filter(|version| *version > 0).unwrap_or(-1))
        }
    });
    let compares =
        target.map(|target| Compare { span: span.clone(), relation: Relation::Equal, target }).into_iter().collect();
    let txn = Txn { compares, success: vec![Op::Put(put)], failure: vec![Op::Get(Get::new(span))] };
    let (version, succeeded, results) = run(node, txn, call).await?;
    Ok(match results.and_then(|mut results| results.pop()) {
        Some(OpResult::Put { lease, .. }) => (Outcome::Set { version }, lease),
        Some(OpResult::Get { mut items, .. }) => {
            (Outcome::ConditionFailed { current: items.pop().map(|item| item.record.current) }, None)
        }
        _ => (if succeeded { Outcome::Set { version } } else { Outcome::FailedEarlier }, None),
    })
}

pub(super) async fn delete(node: &StoreApi, request: &Request<Incoming>, key: &str) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let key = binary_key_in_path(key)?;
    let operation = Operation::Delete { key: key.clone(), condition: condition_of(request.headers())? };
    Ok(match write(node, operation, Call::of(&parameters, request.headers())?).await? {
        Outcome::Deleted { existed } => deleted(&key, existed),
        other => not_written(&node.memory, &key, &other),
    })
}

pub(super) async fn delete_prefix(node: &StoreApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse_binary(request.uri().query(), &["prefix", "timeout"], &["prefix"])?;
    let Some(prefix @ [_, ..]) = parameters.bytes("prefix") else {
        return Err(Refusal::bad_request("DELETE /kv needs a prefix that is not empty"));
    };
    refuse_conditions(request.headers())?;
    let delete = Op::Delete(Delete { span: Span::prefix(Bytes::copy_from_slice(prefix)), previous: false });
    let (version, _, results) = run(node, delete.into(), Call::of(&parameters, request.headers())?).await?;
    let deleted = if let Some([OpResult::Delete { deleted, .. }]) = results.as_deref() { Some(deleted) } else { None };
    Ok(json(StatusCode::OK, &serde_json::json!({ "deleted": deleted, "version": version })))
}

pub(super) async fn get(node: &StoreApi, request: &Request<Incoming>, key: &str) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["version", "consistency", "timeout"])?;
    let key = binary_key_in_path(key)?;
    let items = if parameters.get("version").is_some() || is_stale(&parameters)? {
        Box::pin(read(node, Span::Key(key.clone()), 1, &parameters)).await?.0
    } else {
        // A transaction would slow down the usual read by a sixth.
        match node.request(Ask::Read(Query::Get { key: key.clone() }), parameters.timeout()?).await?? {
            Answer::Value(found) => return Ok(found.map_or_else(|| not_found(&key), |found| item(&key, &found, None))),
            leased => {
                Vec::from_iter(store::Reply::from_answer(leased).ok().as_ref().and_then(store::Reply::first_item))
            }
        }
    };
    Ok(match items.first() {
        Some(Item { record, .. }) => item(&key, &record.current, record.lease),
        None => not_found(&key),
    })
}

pub(super) async fn list(node: &StoreApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let names = ["prefix", "after", "limit", "version", "consistency", "timeout"];
    let parameters = Parameters::parse_binary(request.uri().query(), &names, &["prefix", "after"])?;
    let mut span = Span::prefix(Bytes::copy_from_slice(parameters.bytes("prefix").unwrap_or_default()));
    if let Some(after) = parameters.bytes("after") {
        span = span.after(after);
    }
    let (items, more, version) = read(node, span, limit_of(&parameters)?, &parameters).await?;
    Ok(listing(&items, more, version))
}

pub(super) async fn transaction(node: &StoreApi, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["consistency", "timeout"])?;
    let call = Call::of(&parameters, &head.headers)?;
    refuse_conditions(&head.headers)?;
    let (body, _reservation) = node.memory.body(body).await?;
    let txn = txn::parse(&body)?;
    let is_read = txn.is_read();
    if call.stale && !is_read {
        return Err(Refusal::bad_request("consistency=stale needs a transaction that only reads"));
    }
    let (version, succeeded, results) = run(node, txn, call).await?;
    let reply = |results| json(StatusCode::OK, &TxnReply::new(succeeded, version, results));
    // A write has taken effect, so it is confirmed even if the memory for its results is short.
    let fits = results.as_deref().map_or(0, cost::bytes_in) <= Budget::of_process().results();
    let whole = fits.then(|| reply(results.as_deref())).and_then(|whole| node.memory.try_reserve(whole));
    whole.or_else(|| (!is_read).then(|| reply(None))).ok_or_else(Refusal::overloaded)
}

/// A condition that is ignored would turn a guarded write into a blind one.
fn refuse_conditions(headers: &hyper::HeaderMap) -> Result<(), Refusal> {
    let refusal =
        |_| Err(Refusal::bad_request("If-Match and If-None-Match apply to one key. Use the compares of POST /txn"));
    condition_of(headers)?.map_or(Ok(()), refusal)
}

/// Returns a page, whether more keys follow, and the version at which it was read.
async fn read(
    node: &StoreApi,
    span: Span,
    limit: usize,
    parameters: &Parameters<'_>,
) -> Result<(Vec<Item>, bool, u64), Refusal> {
    let at = parameters.get("version").map(str::parse).transpose();
    let at = at.map_err(|_| Refusal::bad_request("version must be a number"))?;
    let call = Call { stale: is_stale(parameters)?, ..Call::within(parameters.timeout()?) };
    let (version, _, results) = run(node, txn::page(span, at, limit).into(), call).await?;
    let Some(OpResult::Get { items, more, .. }) = results.and_then(|mut results| results.pop()) else {
        unreachable!("a read has its results")
    };
    Ok((items, more, at.unwrap_or(version)))
}

async fn run(node: &StoreApi, txn: Txn, call: Call) -> Result<(u64, bool, Option<Vec<OpResult>>), Refusal> {
    let store::Reply::Txn { version, succeeded, results } =
        node.execute(store::Request::Txn(txn), call).await?.accepted()?
    else {
        unreachable!("each kind of request has its kind of reply")
    };
    Ok((version, succeeded, results))
}

fn write(node: &StoreApi, operation: Operation, call: Call) -> impl Future<Output = Result<Outcome, Refusal>> {
    let (request, timeout) = (SessionRequest { session: call.session, operation }.encode(), call.timeout);
    async move { node.send(&request, timeout).await.map(unwrap_answer) }
}
