//! Routes HTTP requests to their handlers.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::members_table::Members;
use super::node::RaftApi;
use super::status::{HEALTHY, NodeInfo};
use super::subscribers::Subscribers;
use super::{backup, keys, members, watch};
use crate::http::machine::Halted;
use crate::http::reply::{Refusal, Reply, json, open_metrics};
use crate::http::request::Parameters;
use crate::http::server::{self, AsyncHandler};
use crate::http::upgrade::{self, Admission};
use crate::http::{origin, partition, peers};
use crate::net::driver::{Handle, Stopped};
use netbelt_protocols::defaults::REQUEST_TIMEOUT;
use netbelt_protocols::mutant;
use netbelt_protocols::raft::RoleName;
use netbelt_protocols::raft_kv::{Administration, Ask, RaftKv};

/// The HTTP API of a Raft node.
#[derive(Clone)]
pub struct Api(pub(super) Arc<RaftApi>);

impl Api {
    /// Creates the API of `node`. `first_request` must exceed every request id from earlier starts of this node.
    pub fn new(
        node: Handle<RaftKv>,
        info: NodeInfo,
        subscribers: Subscribers,
        first_request: u64,
        halted: Halted,
    ) -> Self {
        Self(Arc::new(RaftApi::new(node, info, subscribers, first_request, halted)))
    }

    /// Transfers the leadership to another voter if this node is the leader. Waits at most `timeout`.
    pub async fn transfer_leadership(&self, timeout: Duration) {
        if self.0.machine.halted.get().is_some() {
            return; // a halted node is not a leader
        }
        let can_transfer = self.0.machine.handle.inspect(|machine| {
            let configuration = machine.raft().configuration();
            machine.raft().role() == RoleName::Leader && configuration.voters().nth(1).is_some()
        });
        if can_transfer.await.unwrap_or(false) {
            match members::administer(&self.0, Administration::Transfer(None), timeout).await {
                Ok(()) => tracing::info!("transferred the leadership to another node"),
                Err(_) => {
                    tracing::warn!("no other node took over the leadership in time. The others will elect a leader");
                }
            }
        }
    }

    /// Makes the node write a snapshot into its log. Returns false if that is currently impossible.
    ///
    /// # Errors
    /// Fails if the node has stopped or halted.
    pub async fn compact(&self) -> Result<bool, Stopped> {
        match self.0.request::<()>(Ask::Snapshot, REQUEST_TIMEOUT).await {
            Ok(answered) => Ok(answered.is_ok()),
            Err(_) if self.0.machine.halted.get().is_some() => Err(Stopped),
            // The request timed out, but the snapshot may still succeed. Return false, so that the caller tries again.
            Err(_) => self.0.machine.handle.inspect(|_| false).await,
        }
    }

    /// Starts a task that serves requests on `listener` until `stop` is cancelled. This function is deliberately not generic, so that the
    /// server is compiled only once instead of in each tool.
    pub fn serve(self, listener: TcpListener, stop: CancellationToken) -> JoinHandle<()> {
        tokio::spawn(server::serve(listener, self, stop))
    }
}

impl AsyncHandler for Api {
    async fn answer(&self, request: Request<Incoming>, on_loopback: bool) -> Reply {
        let Self(node) = self;
        let info = &node.info;
        if let Err(refusal) = origin::check(&request, on_loopback, &info.addr, &info.names, Members::PROTOCOL) {
            return refusal.into_reply();
        }
        // A read is rejected if the node lacks memory for the response. A write is not, because it has already taken effect by then.
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        // hyper copies this future for each request, so it should be small. Only the route that reads a key is therefore not boxed.
        let reply = match request.uri().path().strip_prefix("/kv/") {
            Some(key) if is_read => keys::get(node, &request, key).await,
            Some(_) | None => Box::pin(route(node, request)).await,
        };
        let reply = reply.unwrap_or_else(Refusal::into_reply);
        if !is_read && !mutant!("refused_after_proposal") {
            return reply;
        }
        node.memory.try_reserve(reply).unwrap_or_else(|| Refusal::overloaded().into_reply())
    }
}

/// Handles every request except the read of a key.
async fn route(node: &Arc<RaftApi>, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let method = match request.method() {
        &Method::HEAD => Method::GET, // hyper omits the body
        method => method.clone(),
    };
    let uri = request.uri().clone();
    match (&method, uri.path()) {
        (&Method::POST, "/kv") => keys::set(node, request).await,
        (&Method::GET, "/kv") => keys::list(node, &request).await,
        (&Method::DELETE, path) if let Some(key) = path.strip_prefix("/kv/") => keys::delete(node, &request, key).await,
        (_, path) if members::handles_path(path) => members::route(node, &method, request).await,
        (&Method::POST, "/cut") if node.info.may_cut => {
            partition::cut(&node.memory, request, |peers| node.info.members.cut(peers)).await
        }
        (&Method::GET, "/snapshot") => backup::start(node, &request).await,
        (&Method::GET, "/watch") => watch::start(node, &request).await,
        (&Method::GET, "/events") => node.feed.start(&request),
        (&Method::POST, "/snapshot") => snapshot(node, &request).await,
        (&Method::GET, "/status") => status(node, false).await,
        (&Method::GET, "/debug") => status(node, true).await,
        (&Method::GET, "/health" | "/readyz") => health(node).await,
        // `/livez` succeeds even without a leader or with a stalled disk, because a restart would fix neither.
        (&Method::GET, "/livez") => Ok(json(StatusCode::OK, &serde_json::json!({ "status": HEALTHY }))),
        (&Method::GET, "/metrics") => metrics(node).await,
        (&Method::GET, upgrade::PATH) => {
            Ok(peers::accept(request, &node.info.members, &node.peer_streams, &node.machine.handle))
        }
        (_, "/kv") => {
            let usage = "POST /kv {\"key\",\"value\"} sets a key, GET /kv lists them, DELETE /kv/KEY deletes one";
            Err(Refusal::method("GET, HEAD, POST", usage))
        }
        (_, path) if path.starts_with("/kv/") => {
            let usage = "GET /kv/KEY reads it, DELETE /kv/KEY deletes it, POST /kv {\"key\",\"value\"} sets it";
            Err(Refusal::method("DELETE, GET, HEAD", usage))
        }
        (_, "/snapshot") => {
            let usage = "GET /snapshot returns a backup, POST /snapshot shortens the log of this node";
            Err(Refusal::method("GET, HEAD, POST", usage))
        }
        (_, "/cut") if node.info.may_cut => {
            Err(Refusal::method("POST", "POST /cut {\"peers\":[\"ID\"]} ignores peers"))
        }
        (
            _,
            path @ ("/watch"
            | "/events"
            | "/status"
            | "/debug"
            | "/health"
            | "/livez"
            | "/readyz"
            | "/metrics"
            | upgrade::PATH),
        ) => Err(Refusal::method("GET, HEAD", &format!("use GET {path}"))),
        _ => Err(Refusal::new(StatusCode::NOT_FOUND, "not found")),
    }
}

async fn snapshot(node: &RaftApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    node.request::<()>(Ask::Snapshot, parameters.timeout()?).await??;
    // The snapshot is saved, so the request has succeeded. If the node stops before it returns the snapshot's index, the index is null.
    let index = node.machine.inspect(|machine| machine.raft().snapshot().index.0).await.ok();
    Ok(json(StatusCode::OK, &serde_json::json!({ "snapshotIndex": index })))
}

async fn status(node: &RaftApi, with_store: bool) -> Result<Reply, Refusal> {
    let info = node.info.clone();
    let halted = node.machine.halted.get().cloned();
    let status = node.machine.inspect(move |machine| info.status(machine, halted.as_deref(), with_store)).await?;
    Ok(json(StatusCode::OK, &node.feed.with_times(status, Some(&node.info.disk))))
}

async fn health(node: &RaftApi) -> Result<Reply, Refusal> {
    let halted = node.machine.halted.get().cloned();
    let info = node.info.clone();
    let health = node.machine.inspect(move |machine| info.health(machine, halted.as_deref())).await?;
    let code = if health == HEALTHY { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok(json(code, &serde_json::json!({ "status": health })))
}

async fn metrics(node: &RaftApi) -> Result<Reply, Refusal> {
    let info = node.info.clone();
    let text = node.machine.inspect(move |machine| info.metrics(machine)).await?;
    Ok(open_metrics(text))
}
