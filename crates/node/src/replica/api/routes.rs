//! Routes HTTP requests to their handlers.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use netbelt_protocols::replica::{Ask, Command, Replica, RequestId, RoleName, Rule, Term};
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use netbelt_wire::quorum::majority;
use tokio::sync::Semaphore;

use super::node::ReplicaApi;
use super::status::NodeInfo;
use super::subscribers::Subscribers;
use super::{ReplicaProtocol, admin, batch, cors, dump, keys, pages};
use crate::http::access::origin;
use crate::http::connection::server::AsyncHandler;
use crate::http::exchange::machine::{Halted, Machine};
use crate::http::exchange::memory::Memory;
use crate::http::exchange::transfers::Transfers;
use crate::http::monitoring::openapi::{self, Document};
use crate::http::monitoring::{monitor, welcome};
use crate::http::{partition, replace};
use crate::net::driver::{Handle, Stopped};
use crate::peering::roster::RosterProtocol;
use crate::peering::{peers, upgrade};
use crate::reply::{Refusal, Reply};

/// How long the disk may take to store a change of the nodes.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which a stopping leader looks whether its peers have stopped too.
const LINK_POLL: Duration = Duration::from_millis(20);

/// The HTTP API of a replica node.
#[derive(Clone)]
pub struct Api(Arc<ReplicaApi>, Document);

impl Api {
    /// Creates the API of `node`. `first_request` must exceed every request id from earlier starts of this node.
    pub fn new(
        node: Handle<Replica>,
        info: NodeInfo,
        subscribers: Subscribers,
        first_request: u64,
        halted: Halted,
    ) -> Self {
        let next_id = Arc::new(first_request.into());
        let machine = Machine::new(node, Arc::clone(&subscribers.requests), next_id, halted, info.disk.clone());
        let memory = Memory::default();
        let dumps = Transfers::new("application/jsonl");
        let batches = Semaphore::new(batch::CONCURRENT_BATCHES);
        Self(Arc::new(ReplicaApi { machine, info, subscribers, memory, streams: Arc::default(), dumps, batches }), None)
    }

    pub(crate) fn with_openapi(self, document: Document) -> Self {
        Self(self.0, document)
    }

    /// Sends a round of heartbeats if this node leads with votes, and waits at most `timeout` for a majority to respond.
    pub(crate) async fn send_heartbeats(&self, timeout: Duration) {
        drop(self.0.confirm(timeout).await);
    }

    /// Transfers the leadership if this node is the leader. Waits at most `timeout`, and only while enough peers are connected.
    pub async fn hand_over(&self, timeout: Duration) {
        let machine = &self.0.machine;
        if machine.halted.get().is_some() {
            return; // a halted node is not a leader
        }
        let needed_peers = |machine: &Replica| {
            let config = machine.config();
            let voters = if config.rule == Rule::Vote { majority(config.nodes()) - 1 } else { 0 };
            (machine.role() == RoleName::Leader && machine.peers().any(|peer| peer.1)).then_some(voters.max(1))
        };
        let Ok(Some(needed)) = machine.handle.inspect(needed_peers).await else { return };
        let too_few = async {
            while self.0.info.roster.reports().values().filter(|peer| peer.is_connected).count() >= needed {
                tokio::time::sleep(LINK_POLL).await;
            }
        };
        tokio::select! {
            () = too_few => {}
            answer = self.0.request(Ask::StepDown { to: None }, timeout) => match answer {
                Ok(_) => tracing::info!("another node is the leader"),
                Err(_) => tracing::warn!("no other node took over in time: the other nodes choose a leader after the election timeout"),
            },
        }
    }

    /// Makes the machine rejoin after a change, and returns true once that is on the disk.
    pub(crate) async fn rejoin(&self, outranking: Option<Term>) -> bool {
        self.0.request(Ask::Rejoin { outranking }, CHANGE_TIMEOUT).await.is_ok()
    }

    /// Makes the node write a snapshot into its log. Returns false if that is currently impossible.
    ///
    /// # Errors
    /// Fails if the node has stopped or halted.
    pub async fn compact(&self) -> Result<bool, Stopped> {
        let command = |id| Command::Ask { id: RequestId(id), ask: Ask::Snapshot, timeout: REQUEST_TIMEOUT };
        self.0.machine.compact(command, Result::is_ok).await
    }
}

impl AsyncHandler for Api {
    async fn answer(&self, request: Request<Incoming>, on_loopback: bool) -> Reply {
        let Self(node, document) = self;
        let info = &node.info;
        let allows_cross_origin = cors::permits(&request, &info.allow_origin);
        let check = if allows_cross_origin { origin::check_host } else { origin::check };
        let checked = check(&request, on_loopback, &info.addr, &info.names, ReplicaProtocol::PROTOCOL);
        // If the response does not fit in the memory limit, a read is rejected. A write is not, because it has already taken effect.
        let may_refuse = matches!(*request.method(), Method::GET | Method::HEAD);
        // hyper copies this future for each request, so the routes are boxed. A write has its own box, which is much smaller.
        let reply = match checked {
            Ok(()) if request.method() == Method::PUT && request.uri().path().starts_with("/key/") => {
                match keys::put(node, request).map(Box::pin) {
                    Ok(putting) => putting.await.unwrap_or_else(Refusal::into_reply),
                    Err(refusal) => refusal.into_reply(),
                }
            }
            Ok(()) => Box::pin(route(node, *document, request)).await.unwrap_or_else(Refusal::into_reply),
            Err(refusal) => refusal.into_reply(),
        };
        let mut reply = if may_refuse {
            node.memory.try_reserve(reply).unwrap_or_else(|| Refusal::overloaded().into_reply())
        } else {
            reply
        };
        if allows_cross_origin {
            cors::add_headers(&mut reply);
        }
        reply
    }
}

/// Handles every request except the write of a key.
async fn route(node: &Arc<ReplicaApi>, document: Document, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let method = monitor::method_of(&request);
    let uri = request.uri().clone();
    match (&method, uri.path()) {
        (&Method::OPTIONS, path) => match methods(path, node.info.may_cut) {
            Some(methods) => cors::options(&request, methods),
            None => Err(Refusal::new(StatusCode::NOT_FOUND, "Not found")),
        },
        (&Method::GET, path) if let Some(key) = path.strip_prefix("/key/") => {
            node.memory.read(|| keys::get(node, &request, key)).await
        }
        (&Method::DELETE, path) if let Some(key) = path.strip_prefix("/key/") => {
            keys::delete(node, &request, key).await
        }
        (_, "/") => {
            let leader = node.machine.inspect(Replica::leader).await?.filter(|leader| *leader != node.info.id);
            let leader = leader.and_then(|leader| node.info.addr_of(leader));
            welcome::REPLICA.answer(&request, node.info.id, &node.info.addr, leader.as_deref())
        }
        (&Method::GET, openapi::PATH) => openapi::answer(&request, document),
        (&Method::GET, "/keys") => dump::start(node, &request).await,
        (&Method::POST, "/keys") => batch::write(node, request).await,
        (&Method::GET, "/leader") => admin::leader(node).await,
        (&Method::GET, "/replica") => admin::replica(node, &request).await,
        (&Method::POST, "/step-down") => admin::step_down(node, request).await,
        (&Method::POST, "/promote") => admin::promote(node, request).await,
        (&Method::POST, "/verify") => admin::verify(node, &request).await,
        (&Method::GET, "/rejected") => pages::list(node, &request).await,
        (&Method::GET, path) if monitor::handles_path(path) => {
            let source = (&node.machine.handle, &node.subscribers.feed);
            monitor::get(&request, source, &node.info, node.machine.halted.get().cloned()).await
        }
        (&Method::POST, "/replace") => {
            let is_alive = async |name: String| {
                let is_it =
                    move |machine: &Replica| machine.peers().any(|(peer, alive)| alive && peer.as_str() == name);
                node.machine.inspect(is_it).await
            };
            replace::replace(&node.memory, request, node.info.roster.known_peers(), is_alive).await
        }
        (&Method::POST, "/cut") if node.info.may_cut => {
            partition::cut(&node.memory, request, |peers| node.info.roster.cut(peers)).await
        }
        (&Method::GET, upgrade::PATH) => {
            Ok(peers::accept(request, &node.info.roster, &node.streams, &node.machine.handle))
        }
        (_, path) => match methods(path, node.info.may_cut) {
            Some(allowed) if path.starts_with("/key/") => {
                let usage =
                    "GET /key/KEY reads a value, PUT /key/KEY stores the JSON in the body, DELETE /key/KEY deletes it";
                Err(Refusal::method(allowed, usage))
            }
            Some(allowed) if path == "/keys" => {
                Err(Refusal::method(allowed, "GET /keys dumps the keys, POST /keys writes such lines"))
            }
            Some(allowed) => {
                let usage = if allowed == ACTION_METHODS { "POST" } else { "GET" };
                Err(Refusal::method(allowed, &format!("use {usage} {path}")))
            }
            None => Err(Refusal::new(StatusCode::NOT_FOUND, "Not found")),
        },
    }
}

/// The methods allowed on read-only paths.
const READ_METHODS: &str = "GET, HEAD, OPTIONS";
/// The methods allowed on paths that trigger an action.
const ACTION_METHODS: &str = "OPTIONS, POST";

/// Returns the methods allowed on `path`, or `None` if the path does not exist.
fn methods(path: &str, may_cut: bool) -> Option<&'static str> {
    match path {
        path if monitor::handles_path(path) => Some(READ_METHODS),
        "/keys" => Some("GET, HEAD, OPTIONS, POST"),
        "/" | "/leader" | "/replica" | "/rejected" | openapi::PATH | upgrade::PATH => Some(READ_METHODS),
        "/step-down" | "/promote" | "/verify" | "/replace" => Some(ACTION_METHODS),
        "/cut" if may_cut => Some(ACTION_METHODS),
        path if path.starts_with("/key/") => Some("DELETE, GET, HEAD, OPTIONS, PUT"),
        _ => None,
    }
}
