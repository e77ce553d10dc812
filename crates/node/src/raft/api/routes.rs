//! Routes HTTP requests to their handlers.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::{self, KeyValue};
use netbelt_protocols::replicated::Ask;
use tokio::sync::mpsc;

use super::accounts::{RootPassword, enable_at_start};
use super::listeners::Listeners;
use super::node::RaftApi;
use super::store::StoreApi;
use super::{admission, backup, keys, leases, locks, members, outage, restore, rules, switch, users, versions, watch};
use crate::http::access::logins::{Logins, Pass};
use crate::http::connection::server::AsyncHandler;
use crate::http::connection::share::{Pools, Share};
use crate::http::exchange::memory::discard_body;
use crate::http::exchange::request::Parameters;
use crate::http::monitoring::openapi::{self, Document};
use crate::http::monitoring::{monitor, probe, welcome};
use crate::http::partition;
use crate::peering::upgrade;
use crate::raft::etcd;
use crate::raft::etcd::Etcd;
use crate::raft::store::figures::Served;
use crate::reply::{Body, BoxedReply, Refusal, Reply, json};

/// The HTTP API of a Raft node.
#[derive(Clone)]
pub struct Api(pub(super) Arc<StoreApi>, Arc<Etcd>, Document);

impl Api {
    pub(crate) fn of_store(
        node: Arc<RaftApi<KeyValue>>,
        listeners: &Listeners<kv::request::Reply>,
        root_password: Option<RootPassword>,
    ) -> Self {
        tokio::spawn(listeners.shutdown.clone().run_until_cancelled_owned(switch::run(Arc::clone(&node))));
        let store = Arc::new(StoreApi::new(node, listeners));
        let supervised = Arc::clone(&store);
        let supervising = async move {
            outage::supervise(&supervised, &supervised.outages, &supervised.watchers, &supervised.memory.pools).await
        };
        tokio::spawn(listeners.shutdown.clone().run_until_cancelled_owned(supervising));
        if let Some(password) = root_password {
            tokio::spawn(
                listeners.shutdown.clone().run_until_cancelled_owned(enable_at_start(Arc::clone(&store), password)),
            );
        }
        Self(Arc::clone(&store), Etcd::new(store), None)
    }

    pub(crate) fn with_openapi(self, document: Document) -> Self {
        Self(self.0, self.1, document)
    }
}

impl AsyncHandler for Api {
    fn etcd_pools(&self) -> Option<Arc<Pools>> {
        Some(Arc::clone(&self.0.memory.pools))
    }

    fn logins(&self) -> Option<Arc<Logins>> {
        Some(Arc::clone(&self.0.info.logins))
    }

    fn answer_boxed(&self, request: Request<Incoming>, on_loopback: bool, share: Arc<Share>) -> BoxedReply {
        if etcd::handles(&request) && self.0.check_origin(&request, on_loopback).is_ok() {
            return etcd::answer(&self.1, request, Some(share));
        }
        let api = self.clone();
        Box::pin(async move { api.answer(request, on_loopback).await })
    }

    async fn answer(&self, mut request: Request<Incoming>, on_loopback: bool) -> Reply {
        let Self(node, etcd, document) = self;
        if let Err(refusal) = node.check_origin(&request, on_loopback) {
            return refusal.into_reply();
        }
        if etcd::handles(&request) {
            return etcd::answer(etcd, request, None).await;
        }
        let need = rules::need_of(request.method(), request.uri().path());
        let caller = &match node.admit_at_once(&mut request, need) {
            Ok(caller) => caller,
            Err(visitor) => match Box::pin(node.admit(visitor, need)).await {
                Ok(caller) => caller,
                Err(refusal) => {
                    Box::pin(discard_body(&mut request)).await;
                    return refusal.into_reply();
                }
            },
        };
        if let Some(refusal) = node.contradiction()
            && matches!(request.uri().path().split('/').nth(1), Some("kv" | "txn" | "leases" | "locks" | "watch"))
        {
            return refusal.into_reply();
        }
        if node.outages.is_reported()
            && let Some(refusal) =
                Box::pin(outage::screen(node, &node.outages, request.method(), request.uri(), request.headers())).await
        {
            return refusal.into_reply();
        }
        // A read is rejected if the node lacks memory for the response. A write is not, because it has already taken effect by then.
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        // hyper copies this future for each request, so it should be small. Only the route that reads a key is therefore not boxed.
        let reply = match request.uri().path().strip_prefix("/kv/") {
            Some(key) if is_read => node.memory.read(|| keys::get(node, caller, &request, key)).await,
            None if request.method() == Method::POST && request.uri().path() == "/kv" => {
                match keys::set(node, caller, request).map(Box::pin) {
                    Ok(setting) => setting.await,
                    Err(refusal) => Err(refusal),
                }
            }
            None if request.uri().path() == openapi::PATH => openapi::answer(&request, *document),
            Some(_) | None => Box::pin(route_store(node, caller, request)).await,
        };
        let reply = reply.unwrap_or_else(Refusal::into_reply);
        if !is_read {
            return reply;
        }
        node.memory.try_reserve(reply).unwrap_or_else(|| Refusal::overloaded().into_reply())
    }
}

/// Handles every request to the store except the read and the write of a key.
async fn route_store(node: &Arc<StoreApi>, caller: &Caller, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let method = monitor::method_of(&request);
    let uri = request.uri().clone();
    match (&method, uri.path()) {
        (_, "/") => welcome::RAFT.answer(&request, node.info.id, &node.info.settings.addr, None),
        (&Method::GET, "/kv") => node.memory.read(|| keys::list(node, caller, &request)).await,
        (&Method::DELETE, path) if let Some(key) = path.strip_prefix("/kv/") => {
            keys::delete(node, caller, &request, key).await
        }
        (&Method::DELETE, "/kv") if uri.query().is_some() => keys::delete_prefix(node, caller, &request).await,
        (&Method::POST, "/txn") => keys::transaction(node, caller, request).await,
        (_, "/txn") => Err(Refusal::method("POST", "POST /txn {\"if\",\"then\",\"else\"} runs a transaction")),
        (_, path) if leases::handles_path(path) => leases::route(node, caller, &method, request).await,
        (_, path) if let Some(name) = path.strip_prefix("/locks/") => {
            locks::route(node, caller, &method, request, name).await
        }
        (_, path) if users::handles_path(path) => users::route(node, caller, &method, request).await,
        (&Method::GET, "/events") => Ok(while_logged_in(node.feed.start(&request)?, node.pass(caller))),
        (&Method::GET, "/snapshot") => backup::start(node, caller, &request).await,
        (&Method::POST, "/restore") => restore::step(node, caller, request).await,
        (&Method::GET, "/restore") => restore::room(node).await,
        (_, "/restore") => Err(Refusal::method("GET, HEAD, POST", "raft-ctl restore sends a backup to POST /restore")),
        (&Method::GET, "/watch") => watch::start(node, caller, &request).await,
        (&Method::POST, "/version") => versions::skip(node, caller, request).await,
        (&Method::GET, "/version") => Ok(etcd::version()),
        (_, "/version") => Err(Refusal::method(
            "GET, HEAD, POST",
            "POST /version {\"min\"} skips versions; GET /status shows the version",
        )),
        (&Method::GET, "/metrics") => etcd::scrape(node).await,
        (&Method::GET, path) if probe::is_check(path) => etcd::probe(node, &uri).await,
        (_, path) if probe::is_check(path) => Err(Refusal::method("GET, HEAD", &format!("use GET {path}"))),
        (&Method::GET, "/debug") => {
            let _turn = node.memory.turn_to_copy().await?;
            let info = node.info.clone();
            let halted = node.machine.halted.get().cloned();
            let status = node.machine.inspect(move |machine| info.status(machine, halted.as_deref(), true)).await?;
            // The values can be newer than the permission with which the request has arrived.
            rules::need_of(&method, uri.path()).map_or(Ok(()), |need| node.info.logins.permit(caller, need))?;
            Ok(json(StatusCode::OK, &node.feed.with_times(status, Some(&node.info.disk))))
        }
        (_, "/kv") => {
            let usage = "POST /kv {\"key\",\"value\"} sets a key, GET /kv lists them, DELETE /kv/KEY deletes one";
            Err(Refusal::method("GET, HEAD, POST", usage))
        }
        (_, path) if path.starts_with("/kv/") => {
            let usage = "GET /kv/KEY reads it, DELETE /kv/KEY deletes it, POST /kv {\"key\",\"value\"} sets it";
            Err(Refusal::method("DELETE, GET, HEAD", usage))
        }
        (method, "/snapshot") if method != Method::POST => {
            let usage = "GET /snapshot returns a backup, POST /snapshot shortens the log of this node";
            Err(Refusal::method("GET, HEAD, POST", usage))
        }
        (_, path @ ("/watch" | "/debug")) => Err(Refusal::method("GET, HEAD", &format!("use GET {path}"))),
        _ => route(node, caller, request).await,
    }
}

/// Ends a stream of events before the first event that follows the end of its caller's login.
fn while_logged_in(reply: Reply, pass: Pass) -> Reply {
    reply.map(|body| {
        let Body::Events(mut events) = body else { return body };
        let (parts, body) = mpsc::channel(1);
        tokio::spawn(async move {
            loop {
                let part = tokio::select! {
                    part = events.recv() => part,
                    () = parts.closed() => None,
                };
                let Some(part) = part else { return };
                if pass.permits(Need::Login).is_err() {
                    return;
                }
                let _ = parts.send(part).await; // the next round notices that the client has left
            }
        });
        Body::Events(body)
    })
}

/// Handles the requests that are independent of the replicated state.
pub(super) async fn route(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let method = monitor::method_of(&request);
    let uri = request.uri().clone();
    match (&method, uri.path()) {
        (_, path) if members::handles_path(path) => members::route(node, caller, &method, request).await,
        (&Method::POST, "/cut") if node.info.settings.may_cut => {
            partition::cut(&node.memory, request, |peers| node.info.members.cut(peers)).await
        }
        (&Method::POST, "/snapshot") => snapshot(node, &request).await,
        (&Method::GET, path) if monitor::handles_path(path) => {
            let source = (&node.machine.handle, &node.feed);
            monitor::get(&request, source, &node.info, node.machine.halted.get().cloned()).await
        }
        (&Method::GET, upgrade::PATH) => admission::answer(node, request).await,
        (_, "/cut") if node.info.settings.may_cut => {
            Err(Refusal::method("POST", "POST /cut {\"peers\":[\"ID\"]} ignores peers"))
        }
        (_, path) if monitor::handles_path(path) || path == upgrade::PATH => {
            Err(Refusal::method("GET, HEAD", &format!("use GET {path}")))
        }
        _ => Err(Refusal::new(StatusCode::NOT_FOUND, "not found")),
    }
}

async fn snapshot(node: &RaftApi<impl Served>, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    node.request(Ask::Snapshot, parameters.timeout()?).await??;
    // The snapshot is saved, so the request has succeeded. If the node stops before it returns the snapshot's index, the index is null.
    let index = node.machine.inspect(|machine| machine.raft().snapshot().index.0).await.ok();
    Ok(json(StatusCode::OK, &serde_json::json!({ "snapshotIndex": index })))
}
