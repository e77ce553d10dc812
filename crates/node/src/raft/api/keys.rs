//! Handlers for `/kv` and `/txn`.

use hyper::body::{Bytes, Incoming};
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::command::{EncodedRequest, Operation, Outcome, SessionRequest, Versioned};
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::request::{self as store, OpResult, Read};
use netbelt_protocols::kv::txn::{Delete, Get, Op, Span, Txn};
use netbelt_protocols::replicated::Ask;

use super::answers::{Accepted, json_if_it_fits, rejection};
use super::node::is_stale;
use super::store::{Call, StoreApi};
use super::switch;
use crate::http::exchange::request::Parameters;
use crate::kv::items::{deleted, item, listing, not_found, not_written};
use crate::kv::keys::{Set, binary_key_in_path, condition_of, limit_of, parse_set_body};
use crate::raft::api::txn;
use crate::raft::api::txn::TxnReply;
use crate::reply::{Refusal, Reply, json};

/// Keeps the head of the request out of the future, except for its headers. These are freed just before those of the response are
/// allocated, which is the allocator's fastest case.
pub(super) fn set<'a>(
    node: &'a StoreApi,
    caller: &'a Caller,
    request: Request<Incoming>,
) -> Result<impl Future<Output = Result<Reply, Refusal>>, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let condition = condition_of(request.headers())?;
    let call = Call::of(caller, &parameters, request.headers())?;
    let (Parts { headers, .. }, body) = request.into_parts();
    Ok(async move {
        let (body, reservation) = node.memory.body(body).await?;
        let Set { key, value, condition, lifetime } = parse_set_body(&body, condition)?;
        if str::from_utf8(&key).and(str::from_utf8(&value)).is_err() {
            Box::pin(switch::wait(node, 3, call.timeout)).await?; // format 2 has only text
        }
        let write = EncodedRequest::set(key.clone(), value.clone(), lifetime, condition, call.session);
        let write = write.map_err(|why| rejection(why, 0, 0))?;
        let reply = node.write(write, caller, call.timeout).await?;
        drop(headers);
        Ok(match written(reply)? {
            (Outcome::Set { version }, lease) => {
                node.memory.reserve_or_reuse(reservation, item(&key, &Versioned { value, version }, lease))
            }
            (other, _) => not_written(&node.memory, &key, &other),
        })
    })
}

pub(super) async fn delete(
    node: &StoreApi,
    caller: &Caller,
    request: &Request<Incoming>,
    key: &str,
) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let key = binary_key_in_path(key)?;
    let operation = Operation::Delete { key: key.clone(), condition: condition_of(request.headers())? };
    let Call { session, timeout, .. } = Call::of(caller, &parameters, request.headers())?;
    let write = SessionRequest { session, operation }.encode();
    Ok(match written(node.write(write, caller, timeout).await?)?.0 {
        Outcome::Deleted { existed } => deleted(&key, existed),
        other => not_written(&node.memory, &key, &other),
    })
}

pub(super) async fn delete_prefix(
    node: &StoreApi,
    caller: &Caller,
    request: &Request<Incoming>,
) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse_binary(request.uri().query(), &["prefix", "timeout"], &["prefix"])?;
    let Some(prefix @ [_, ..]) = parameters.bytes("prefix") else {
        return Err(Refusal::bad_request("DELETE /kv needs a prefix that is not empty"));
    };
    refuse_conditions(request.headers())?;
    let delete = Op::Delete(Delete { span: Span::prefix(Bytes::copy_from_slice(prefix)), previous: false });
    let (version, _, results) =
        parts(run(node, delete.into(), Call::of(caller, &parameters, request.headers())?).await?);
    let deleted = if let Some([OpResult::Delete { deleted, .. }]) = results.as_deref() { Some(deleted) } else { None };
    Ok(json(StatusCode::OK, &serde_json::json!({ "deleted": deleted, "version": version })))
}

pub(super) async fn get(
    node: &StoreApi,
    caller: &Caller,
    request: &Request<Incoming>,
    key: &str,
) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["version", "consistency", "timeout"])?;
    let key = binary_key_in_path(key)?;
    let reply = if parameters.get("version").is_some() || is_stale(&parameters)? {
        Box::pin(read(node, caller, txn::page(Span::Key(key.clone()), version_in(&parameters)?, 1), &parameters))
            .await?
    } else {
        let timeout = parameters.timeout()?;
        node.call(Ask::Read(Read::Key(key.clone()).signed(caller)), timeout).await??.accepted()?
    };
    Ok(reply.into_record().map_or_else(|| not_found(&key), |record| item(&key, &record.current, record.lease)))
}

pub(super) async fn list(node: &StoreApi, caller: &Caller, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let names = ["prefix", "after", "limit", "version", "consistency", "timeout"];
    let parameters = Parameters::parse_binary(request.uri().query(), &names, &["prefix", "after"])?;
    let mut span = Span::prefix(Bytes::copy_from_slice(parameters.bytes("prefix").unwrap_or_default()));
    if let Some(after) = parameters.bytes("after") {
        span = span.after(after);
    }
    // A header, because a client must be able to ask a node that ignores it.
    let keys_only = request.headers().get("prefer").is_some_and(|value| value == "return=minimal");
    let page = Get { keys_only, ..txn::page(span, version_in(&parameters)?, limit_of(&parameters)?) };
    let (version, _, results) = parts(read(node, caller, page, &parameters).await?);
    let Some([OpResult::Get { items, more, .. }]) = results.as_deref() else { unreachable!("a read has its results") };
    Ok(listing(items, *more, version_in(&parameters)?.unwrap_or(version)))
}

pub(super) async fn transaction(
    node: &StoreApi,
    caller: &Caller,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["consistency", "timeout"])?;
    let call = Call::of(caller, &parameters, &head.headers)?;
    refuse_conditions(&head.headers)?;
    let (body, _reservation) = node.memory.body(body).await?;
    let txn = txn::parse(&body)?;
    if txn.is_read() {
        let read = || async {
            let (version, succeeded, results) = parts(run(node, txn.clone(), call.clone()).await?);
            json_if_it_fits(&TxnReply::new(succeeded, version, results.as_deref()))
        };
        return node.memory.read(read).await;
    } else if call.stale {
        return Err(Refusal::bad_request("consistency=stale needs a transaction that only reads"));
    }
    let (version, succeeded, results) = parts(run(node, txn, call).await?);
    // The write has taken effect, so it is confirmed even if the memory for its results is short.
    let whole = json_if_it_fits(&TxnReply::new(succeeded, version, results.as_deref())).ok();
    let whole = whole.and_then(|whole| node.memory.try_reserve(whole));
    Ok(whole.unwrap_or_else(|| json(StatusCode::OK, &TxnReply::new(succeeded, version, None))))
}

/// A condition that is ignored would turn a guarded write into a blind one.
fn refuse_conditions(headers: &hyper::HeaderMap) -> Result<(), Refusal> {
    let refusal =
        |_| Err(Refusal::bad_request("If-Match and If-None-Match apply to one key. Use the compares of POST /txn"));
    condition_of(headers)?.map_or(Ok(()), refusal)
}

fn version_in(parameters: &Parameters<'_>) -> Result<Option<u64>, Refusal> {
    parameters.get("version").map(str::parse).transpose().map_err(|_| Refusal::bad_request("version must be a number"))
}

/// Reads a page with the `consistency` of the request.
async fn read(
    node: &StoreApi,
    caller: &Caller,
    page: Get,
    parameters: &Parameters<'_>,
) -> Result<store::Reply, Refusal> {
    run(
        node,
        Op::Get(page).into(),
        Call { stale: is_stale(parameters)?, ..Call::within(caller, parameters.timeout()?) },
    )
    .await
}

async fn run(node: &StoreApi, txn: Txn, call: Call<'_>) -> Result<store::Reply, Refusal> {
    node.execute(store::Request::Txn(txn), call).await?.accepted()
}

fn parts(reply: store::Reply) -> (u64, bool, Option<Vec<OpResult>>) {
    let store::Reply::Txn { version, succeeded, results } = reply else {
        unreachable!("each kind of request has its kind of reply")
    };
    (version, succeeded, results)
}

fn written(reply: store::Reply) -> Result<(Outcome, Option<LeaseId>), Refusal> {
    Ok(reply.accepted()?.into_written().expect("each kind of request has its kind of reply"))
}
