//! Routes HTTP requests to their handlers.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use netbelt_protocols::bully::{Bully, Command, Id};
use serde::Deserialize;
use serde_json::json as object;

use super::protocol::BullyProtocol;
use super::status::NodeInfo;
use crate::http::access::origin;
use crate::http::connection::server::AsyncHandler;
use crate::http::exchange::machine::inspect_with_timeout;
use crate::http::exchange::memory::Memory;
use crate::http::exchange::request::from_json;
use crate::http::monitoring::feed::Feed;
use crate::http::monitoring::monitor::{self, health_status};
use crate::http::monitoring::openapi::{self, Document};
use crate::http::monitoring::welcome;
use crate::http::{partition, replace};
use crate::net::driver::Handle;
use crate::peering::peers::{self, Streams};
use crate::peering::roster::RosterProtocol;
use crate::peering::upgrade;
use crate::reply::{Refusal, Reply, json};

/// The HTTP API of a `bully-elect` node.
#[derive(Clone)]
pub struct Api(Arc<BullyApi>, Document);

struct BullyApi {
    handle: Handle<Bully>,
    info: NodeInfo,
    feed: Feed,
    memory: Memory,
    streams: Arc<Streams>,
}

impl Api {
    pub(crate) fn new(node: Handle<Bully>, info: NodeInfo, feed: Feed) -> Self {
        Self(Arc::new(BullyApi { handle: node, info, feed, memory: Memory::default(), streams: Arc::default() }), None)
    }

    pub(crate) fn with_openapi(self, document: Document) -> Self {
        Self(self.0, document)
    }
}

impl AsyncHandler for Api {
    async fn answer(&self, request: Request<Incoming>, on_loopback: bool) -> Reply {
        let info = &self.0.info;
        if let Err(refusal) = origin::check(&request, on_loopback, &info.addr, &info.names, BullyProtocol::PROTOCOL) {
            return refusal.into_reply();
        }
        route(&self.0, self.1, request).await.unwrap_or_else(Refusal::into_reply)
    }
}

async fn route(node: &BullyApi, document: Document, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let method = monitor::method_of(&request);
    let uri = request.uri().clone();
    match (&method, uri.path()) {
        (&Method::GET, path) if monitor::handles_path(path) => {
            monitor::get(&request, (&node.handle, &node.feed), &node.info, None).await
        }
        (&Method::GET, "/leader") => {
            let info = node.info.clone();
            let of = move |machine: &Bully| (info.is_leader(machine), machine.leader(), machine.term());
            let (is_leader, leader, term) = inspect_with_timeout(&node.handle, of).await?;
            Ok(json(health_status(is_leader), &object!({ "leaderId": leader.map(|leader| leader.0), "term": term.0 })))
        }
        (&Method::POST, "/replace") => {
            let is_alive = async |name: String| {
                let is_it =
                    move |machine: &Bully| machine.peers().any(|(peer, alive)| alive && peer.to_string() == name);
                inspect_with_timeout(&node.handle, is_it).await
            };
            replace::replace(&node.memory, request, node.info.roster.known_peers(), is_alive).await
        }
        (&Method::POST, "/move") => prefer(node, request).await,
        (&Method::POST, "/cut") if node.info.may_cut => {
            partition::cut(&node.memory, request, |peers| node.info.roster.cut(peers)).await
        }
        (&Method::GET, upgrade::PATH) => Ok(peers::accept(request, &node.info.roster, &node.streams, &node.handle)),
        (_, "/") => welcome::BULLY.answer(&request, node.info.id, &node.info.addr, None),
        (_, openapi::PATH) => openapi::answer(&request, document),
        (_, "/replace") => Err(Refusal::method("POST", "use POST /replace {\"id\":3}")),
        (_, "/move") => Err(Refusal::method("POST", "use POST /move {\"id\":3}")),
        (_, "/cut") if node.info.may_cut => Err(Refusal::method("POST", "use POST /cut {\"peers\":[\"ID\"]}")),
        (_, path) if monitor::handles_path(path) || matches!(path, "/leader" | upgrade::PATH) => {
            Err(Refusal::method("GET, HEAD", &format!("use GET {path}")))
        }
        _ => Err(Refusal::new(StatusCode::NOT_FOUND, "not found")),
    }
}

/// Handles `POST /move`, with which `bully-elect move` names the next leader to each node.
async fn prefer(node: &BullyApi, request: Request<Incoming>) -> Result<Reply, Refusal> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Move {
        id: u64,
    }
    let (body, _room) = node.memory.body(request.into_body()).await?;
    let Move { id } = from_json(&body)?;
    let successor = Id(id);
    let is_running = move |machine: &Bully| {
        machine.config().id == successor || machine.peers().any(|peer| peer == (successor, true))
    };
    if !inspect_with_timeout(&node.handle, is_running).await? {
        return Err(Refusal::new(StatusCode::CONFLICT, &format!("node {id} is no running peer of this node")));
    }
    let requested = node.handle.request(Command::Prefer { successor }).await;
    requested.map_err(|stopped| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, &stopped.to_string()))?;
    Ok(json(StatusCode::OK, &object!({ "id": id })))
}
