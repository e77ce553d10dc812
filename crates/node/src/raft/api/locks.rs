//! Locks and elections, in the layout of `kv::lock`.
//!
//! | request | response |
//! |---|---|
//! | `POST /locks/NAME` `{"lease","value"?}` | `{"key","token","lease"}` once the lease holds the lock; 423 after `?timeout=` |
//! | `DELETE /locks/NAME?lease=` | `{"key","released"}` |
//! | `GET /locks/NAME` | `{"holder","waiters","more","version"}`; only the holder has its `value` |
//!
//! The place in the queue is a key, and belongs to no request or node. It lasts until it is released or its lease ends, also after a 423.
//! A client therefore repeats its request at any node.

use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, StatusCode};
use netbelt_base::helpers::or_never;
use netbelt_client::binary::with_bytes;
use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::lock::{self, MAX_NAME_BYTES, Place};
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::{OpResult, Rejection, Reply, Request as StoreRequest};
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::roles::Access;
use netbelt_protocols::kv::txn::{Compare, Delete, Get, Op, Relation, Span, Target, Txn};
use netbelt_wire::defaults::{MAX_LIST_LIMIT, REQUEST_TIMEOUT};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use super::answers::Accepted;
use super::outage::Kind;
use super::store::{Call, StoreApi};
use crate::http::exchange::request::{Parameters, from_json_like, percent_bytes};
use crate::kv::binary;
use crate::kv::keys::lease_id;
use crate::limits::budget::Budget;
use crate::net::driver::Stopped;
use crate::raft::store::lock_queues::OpenQueue;
use crate::reply;
use crate::reply::Refusal;

/// The number of earlier keys that a look returns. A longer reply would have to wait for a turn among the wide requests.
const LOOK_LIMIT: u64 = 100;
const KEEPS_PLACE: &str = "The lease keeps its place: repeat the request at any node";

/// `item` is the contender's own key, and `version` that of the store.
pub(in crate::raft) enum Acquired {
    Held {
        item: Item,
        version: u64,
    },
    /// The wait has ended. The key stays in the queue.
    Waiting {
        item: Item,
        behind: Item,
    },
    /// The lease has ended, or the key was deleted.
    LeaseEnded,
    /// The lock is held, and this node has no room for another waiter. The key stays in the queue.
    TooManyWaiters,
}

/// Returns the reason for [`Acquired::TooManyWaiters`].
pub(in crate::raft) fn too_many_waiters() -> String {
    format!("too many requests wait for locks: this node allows {}", Budget::of_process().lock_waiters())
}

/// Joins the queue unless `lease` is in it, and waits for the lock. Cancelling the future leaves the key in the queue.
pub(in crate::raft) async fn acquire(
    node: &StoreApi,
    caller: &Caller,
    name: &[u8],
    lease: LeaseId,
    value: Bytes,
    wait: Option<Duration>,
) -> Result<Acquired, Refusal> {
    let span = lock::span(name);
    let need = Need::Keys(Access::ReadWrite, &span);
    node.permit(caller, need).await?;
    let queue = node.lock_queues.open(name);
    let end = wait.and_then(|wait| Instant::now().checked_add(wait));
    let execute = |txn| node.execute(StoreRequest::Txn(txn), Call::within(caller, REQUEST_TIMEOUT));
    // A repeated request needs no log entry, and so also works if the store is full.
    let mut reply =
        read(node, Get::new(Span::Key(lock::key(name, lease))), Call::within(caller, REQUEST_TIMEOUT)).await?;
    if lock::entered(&reply).is_none() {
        reply = execute(lock::enter(name, lease, value)).await?;
    }
    if matches!(reply, Reply::Rejected { why: Rejection::NoLease, .. }) {
        return Ok(Acquired::LeaseEnded);
    }
    let item = lock::entered(&reply.accepted()?).ok_or_else(Refusal::outcome_unknown)?;
    // A contender may overwrite its own key. But with a short id, the key can be a plain one that is older than that of the holder.
    let is_overwritten = item.record.writes > 1 && lease.get().unsigned_abs() > u32::MAX.into();
    if item.record.lease != Some(lease) && !is_overwritten {
        let why = "the key of this contender exists without its lease. Delete the key, or use another lease";
        return Err(Refusal::with_code(StatusCode::BAD_REQUEST, "key_exists", why));
    }
    let waited = async {
        let mut slot = None;
        let mut turn = None;
        loop {
            let (place, version) = place(node, caller, &queue, lease, &item).await?;
            drop(turn.take());
            node.info.logins.permit(caller, need)?; // the wait may have outlasted the permission
            let behind = match place {
                Place::Holds => return Ok(Acquired::Held { item, version }),
                Place::Lost => return Ok(Acquired::LeaseEnded),
                Place::Behind(behind) => behind,
            };
            if wait == Some(Duration::ZERO) {
                return Ok(Acquired::Waiting { item, behind });
            }
            slot = slot.or_else(|| node.lock_waiters.try_acquire().ok());
            if slot.is_none() {
                return Ok(Acquired::TooManyWaiters);
            }
            tokio::select! {
                biased;
                () = node.shutdown.cancelled() => return Err(Stopped.into()),
                outage = node.outages.next(Kind::Starting) => return Err(Refusal::unavailable(&outage.why)),
                woken = queue.until_either_leaves([&behind, &item]) => turn = Some(woken?),
                () = or_never(end.map(sleep_until)) => return Ok(Acquired::Waiting { item, behind }),
            }
        }
    };
    // A 503 would promise that nothing has changed.
    waited.await.map_err(|refusal: Refusal| {
        if refusal.status().is_client_error() && refusal.denial().is_some() {
            return refusal;
        }
        let why = format!("{}. {KEEPS_PLACE}", refusal.into_parts().1);
        Refusal::new(StatusCode::GATEWAY_TIMEOUT, &why)
    })
}

/// Leaves the queue unless `lease` holds the lock, because its client may have repeated the request at another node.
pub(in crate::raft) async fn stop_waiting(
    node: &StoreApi,
    caller: &Caller,
    name: &[u8],
    lease: LeaseId,
) -> Result<(), Refusal> {
    let execute = |txn| node.execute(StoreRequest::Txn(txn), Call::within(caller, REQUEST_TIMEOUT));
    let queue = node.lock_queues.open(name);
    let span = Span::Key(lock::key(name, lease));
    let own = lock::entered(&execute(Op::Get(Get::new(span.clone())).into()).await?);
    let Some(own) = own.filter(|own| own.record.lease == Some(lease)) else { return Ok(()) };
    let delete = Op::Delete(Delete { span, previous: false });
    let exists = |Item { key, record }: &Item| {
        let target = Target::Created(record.created.cast_signed());
        Compare { span: Span::Key(key.clone()), relation: Relation::Equal, target }
    };
    while let (Place::Behind(rival), _) = place(node, caller, &queue, lease, &own).await? {
        execute(Txn { compares: vec![exists(&own), exists(&rival)], ..delete.clone().into() }).await?.accepted()?;
    }
    Ok(())
}

/// Returns the place of the contender `own`, and the version of the store.
async fn place(
    node: &StoreApi,
    caller: &Caller,
    queue: &OpenQueue<'_>,
    lease: LeaseId,
    own: &Item,
) -> Result<(Place, u64), Refusal> {
    if let Some(found) = queue.place(own).await? {
        return Ok(found);
    }
    let name = queue.name;
    let mut look = lock::look(name, lease, own.record.created);
    if let Some(Op::Get(before)) = look.success.last_mut() {
        before.limit = LOOK_LIMIT;
    }
    let reply = node.execute(StoreRequest::Txn(look), Call::within(caller, REQUEST_TIMEOUT)).await?.accepted()?;
    let is_rival = |Item { key, record }: &Item| lock::name_of(key) == Some(name) && lock::is_attached(key, record);
    let is_attached = lock::gets(&reply).next().is_some_and(|(own, _)| own.iter().all(is_rival));
    match lock::place(&reply, own.record.created) {
        Place::Behind(item) if is_attached && is_rival(&item) => Ok((Place::Behind(item), version_of(&reply))),
        Place::Holds if is_attached => Ok((Place::Holds, version_of(&reply))),
        Place::Lost => Ok((Place::Lost, version_of(&reply))),
        Place::Behind(_) | Place::Holds => {
            let own = own.clone();
            node.inspect_whole(move |machine| (machine.state().place_of(&own), machine.store().version())).await
        }
    }
}

/// Returns the version `at` or else the current one, and the holder and the waiters at that version if the history has it.
pub(in crate::raft) async fn contenders(
    node: &StoreApi,
    caller: &Caller,
    name: &[u8],
    at: Option<u64>,
) -> Result<(u64, Option<Vec<Item>>), Refusal> {
    let name = name.to_vec();
    let caller = caller.clone();
    let list = move |machine: &StoreNode| {
        machine.store().permit(&caller, Need::Keys(Access::Read, &lock::span(&name)))?;
        let version = at.unwrap_or_else(|| machine.store().version());
        Ok((version, machine.state().contenders(&name, version)))
    };
    node.inspect_whole(list).await?
}

async fn read(node: &StoreApi, get: Get, call: Call<'_>) -> Result<Reply, Refusal> {
    node.execute(StoreRequest::Txn(Op::Get(get).into()), call).await?.accepted()
}

fn version_of(reply: &Reply) -> u64 {
    reply.version().expect("the reply to a transaction has a version")
}

/// Handles `/locks/NAME`. `name` is percent-encoded.
pub(super) async fn route(
    node: &StoreApi,
    caller: &Caller,
    method: &Method,
    request: Request<Incoming>,
    name: &str,
) -> Result<reply::Reply, Refusal> {
    let name = percent_bytes("the name", name)?;
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
        let why = format!("the name of a lock has 1 to {MAX_NAME_BYTES} bytes, this one has {}", name.len());
        return Err(Refusal::with_code(StatusCode::BAD_REQUEST, "bad_key", &why));
    }
    let body = match *method {
        Method::POST => take(node, caller, request, &name).await?,
        Method::DELETE => release(node, caller, &request, &name).await?,
        Method::GET => show(node, caller, &request, &name).await?,
        _ => {
            let usage = "POST /locks/NAME {\"lease\"} waits for it, DELETE /locks/NAME?lease= releases it, GET shows the holder";
            return Err(Refusal::method("DELETE, GET, HEAD, POST", usage));
        }
    };
    Ok(reply::json(StatusCode::OK, &body))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TakeBody {
    lease: String,
    value: Option<String>,
    value_base64: Option<String>,
}

async fn take(node: &StoreApi, caller: &Caller, request: Request<Incoming>, name: &[u8]) -> Result<Value, Refusal> {
    let wait = Parameters::parse(request.uri().query(), &["timeout"])?.timeout()?;
    let (body, _reservation) = node.memory.body(request.into_body()).await?;
    let TakeBody { lease, value, value_base64 } =
        from_json_like(&body, r#"{"lease":"ID"}, with an id from POST /leases"#)?;
    let value = binary::optional("value", value, value_base64)?.unwrap_or_default();
    match acquire(node, caller, name, lease_id(&lease)?, value, Some(wait)).await? {
        Acquired::Held { item, .. } => Ok(contender(&item)),
        Acquired::Waiting { item, behind } => {
            let why = "the lock is held. The lease keeps its place: repeat the request, or DELETE /locks/NAME?lease=";
            let body = json!({ "error": why, "code": "waiting", "behind": contender(&behind) });
            Err(Refusal::with_body(StatusCode::LOCKED, &with_bytes(body, "key", &item.key)))
        }
        Acquired::TooManyWaiters => {
            let why = format!("{}. {KEEPS_PLACE}", too_many_waiters());
            Err(Refusal::with_code(StatusCode::GATEWAY_TIMEOUT, "too_many_waiters", &why))
        }
        Acquired::LeaseEnded => {
            let why = "the lease does not exist, or has left the queue";
            Err(Refusal::with_code(StatusCode::NOT_FOUND, "no_lease", why))
        }
    }
}

async fn release(node: &StoreApi, caller: &Caller, request: &Request<Incoming>, name: &[u8]) -> Result<Value, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["lease", "timeout"])?;
    let lease = parameters.get("lease").ok_or_else(|| Refusal::bad_request("the parameter lease is missing"))?;
    let key = lock::key(name, lease_id(lease)?);
    let delete = Op::Delete(Delete { span: Span::Key(key.clone()), previous: false });
    let call = Call::of(caller, &parameters, request.headers())?;
    let released = match node.execute(StoreRequest::Txn(delete.into()), call).await?.accepted()? {
        Reply::Txn { results: Some(results), .. } => Some(matches!(results[..], [OpResult::Delete { deleted: 1, .. }])),
        _ => None, // a late retry
    };
    Ok(with_bytes(json!({ "released": released }), "key", &key))
}

async fn show(node: &StoreApi, caller: &Caller, request: &Request<Incoming>, name: &[u8]) -> Result<Value, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["consistency", "timeout"])?;
    let call = Call::of(caller, &parameters, request.headers())?;
    read(node, Get::new(Span::Key([name, b"/"].concat().into())), call).await?; // waits until this node is current
    let (version, queue) = contenders(node, caller, name, None).await?;
    let mut queue = queue.iter().flatten();
    let holder = queue.next().map(|item| with_bytes(contender(item), "value", &item.record.current.value));
    let waiters: Vec<_> = queue.by_ref().take(MAX_LIST_LIMIT).map(contender).collect();
    Ok(json!({ "holder": holder, "waiters": waiters, "more": queue.next().is_some(), "version": version }))
}

fn contender(item: &Item) -> Value {
    let mut json = with_bytes(json!({}), "key", &item.key);
    json["token"] = item.record.created.into();
    json["lease"] = item.record.lease.map(|lease| lease.to_string()).into();
    json
}
