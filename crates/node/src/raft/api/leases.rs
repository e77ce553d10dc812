//! Handlers for `/leases`.

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::request::{self as store, LeaseInfo, Rejection};
use serde::{Deserialize, Serialize};

use super::answers::{Accepted, json_if_it_fits, rejection};
use super::store::{Call, StoreApi};
use crate::http::exchange::request::{Parameters, from_json_like};
use crate::kv::binary::Named;
use crate::kv::keys::{lease_id, limit_of, ttl_of};
use crate::reply::{Refusal, Reply, json};

pub(super) fn handles_path(path: &str) -> bool {
    path == "/leases" || path.starts_with("/leases/")
}

pub(super) async fn route(
    node: &StoreApi,
    caller: &Caller,
    method: &Method,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let id = head.uri.path().strip_prefix("/leases/");
    let names: &[_] = match (method, id) {
        (&Method::GET, None) => &["after", "limit", "consistency", "timeout"],
        (&Method::GET, Some(_)) => &["consistency", "timeout"],
        _ => &["timeout"],
    };
    let parameters = Parameters::parse(head.uri.query(), names)?;
    let call = Call::of(caller, &parameters, &head.headers)?;
    match (method, id, id.and_then(|id| id.strip_suffix("/keep-alive"))) {
        (&Method::POST, None, _) => {
            let Grant { ttl } = from_json_like(&node.memory.body(body).await?.0, r#"{"ttl":"30s"}"#)?;
            show(node, store::Request::Grant { id: None, ttl: ttl_of(&ttl)? }, call).await
        }
        (&Method::GET, None, _) => list(node, &parameters, call).await,
        (_, None, _) => {
            Err(Refusal::method("GET, HEAD, POST", "POST /leases {\"ttl\"} grants a lease, GET /leases lists them"))
        }
        (&Method::POST, _, Some(id)) => show(node, store::Request::KeepAlive(vec![lease_id(id)?]), call).await,
        (_, _, Some(_)) => Err(Refusal::method("POST", "POST /leases/ID/keep-alive renews a lease")),
        (&Method::GET, Some(id), None) => {
            show(node, store::Request::Lease { id: lease_id(id)?, with_keys: true }, call).await
        }
        (&Method::DELETE, Some(id), None) => revoke(node, lease_id(id)?, call).await,
        (_, Some(_), None) => {
            let usage = "GET /leases/ID shows it, DELETE /leases/ID revokes it, POST /leases/ID/keep-alive renews it";
            Err(Refusal::method("DELETE, GET, HEAD", usage))
        }
    }
}

async fn leases(node: &StoreApi, request: store::Request, call: Call<'_>) -> Result<Vec<LeaseInfo>, Refusal> {
    let store::Reply::Leases { leases, .. } = node.execute(request, call).await?.accepted()? else {
        unreachable!("each kind of request has its kind of reply")
    };
    Ok(leases)
}

async fn show(node: &StoreApi, request: store::Request, call: Call<'_>) -> Result<Reply, Refusal> {
    let with_keys = request.is_read();
    let lease = leases(node, request, call).await?.pop().ok_or_else(|| rejection(Rejection::NoLease, 0, 0))?;
    json_if_it_fits(&LeaseJson::new(&lease, with_keys))
}

async fn list(node: &StoreApi, parameters: &Parameters<'_>, call: Call<'_>) -> Result<Reply, Refusal> {
    let after = parameters.get("after").map(lease_id).transpose()?;
    let limit = limit_of(parameters)?;
    let mut found = leases(node, store::Request::Leases { after, limit: limit as u64 + 1 }, call).await?;
    let more = found.len() > limit;
    found.truncate(limit);
    let next = if more { found.last().map(|lease| lease.id.to_string()) } else { None };
    let leases: Vec<_> = found.iter().map(|lease| LeaseJson::new(lease, false)).collect();
    Ok(json(StatusCode::OK, &serde_json::json!({ "leases": leases, "more": more, "next": next })))
}

async fn revoke(node: &StoreApi, id: LeaseId, call: Call<'_>) -> Result<Reply, Refusal> {
    let store::Reply::Done { version } = node.execute(store::Request::Revoke(id), call).await?.accepted()? else {
        unreachable!("each kind of request has its kind of reply")
    };
    Ok(json(StatusCode::OK, &serde_json::json!({ "lease": id.to_string(), "revoked": true, "version": version })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Grant {
    ttl: String,
}

#[derive(Serialize)]
struct LeaseJson<'a> {
    lease: String,
    ttl_ms: u128,
    remaining_ms: u128,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<Named<'a>>>,
}

impl<'a> LeaseJson<'a> {
    fn new(lease: &'a LeaseInfo, with_keys: bool) -> Self {
        let keys = with_keys.then(|| lease.keys.iter().map(|key| Named("key", key)).collect());
        Self {
            lease: lease.id.to_string(),
            ttl_ms: lease.ttl.as_millis(),
            remaining_ms: lease.remaining.as_millis(),
            keys,
        }
    }
}
