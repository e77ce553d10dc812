//! `GET /watch` streams changes as server-sent events (WHATWG HTML, "Server-sent events").
//!
//! ```text
//! GET /watch?prefix=user/&after=41
//!
//! id: 41
//!
//! id: 42
//! event: set
//! data: {"key":"user/7","value":"ada","version":42}
//!
//! id: 44
//! event: delete
//! data: {"key":"user/7","version":44}
//! ```
//!
//! Each change is sent once, in version order, when it is committed, applied and durable on this node. The stream starts after the version
//! in the header `Last-Event-ID`, or else in the parameter `after`. If both are missing, it starts after all writes that were acknowledged
//! before the request. Versions are the same on all nodes, so a client can resume on any node after the last id that it received. If only
//! keys outside `prefix` change, the node sends ids without an event, which advance the client's position.
//!
//! Only the last event of a version has an id, so a client never resumes in the middle of a transaction.
//!
//! A node keeps only the latest changes. If a client may have missed an older change of its prefix, the stream ends with `event: gone` and
//! `{"error","oldest"}`, followed by `id: gone`. The client must then read the keys again and start a new watch. A browser reconnects
//! automatically with the id `gone`, so the node responds with 204 to stop the browser. A client that falls behind in the middle of a large
//! event is disconnected, and gets the `gone` event when it reconnects.
//!
//! During an [outage](super::outage), a node ends its streams with `event: unavailable` and `{"error"}`, and rejects new watches with 503.
//! The client resumes at another node. A stream also ends so when its caller loses the permission, and the next request gets the reason.
//!
//! While writes keep arriving, sending changes takes at most an eighth of the node's time (`time_budget`). A watcher's memory is limited to
//! three pages of events plus the kernel's send buffer (`WATCH_SEND_BUFFER` in `http::connection::hangup`). A watcher counts against the
//! limit on watchers until its connection closes. The node notices immediately if the client closes or half-closes the connection.
//!
//! `watchers` registers a watcher, and `stream` sends the changes to it. `pages` encodes them, and `time_budget` limits
//! the time for that.

mod pages;
mod stream;
mod time_budget;
pub(super) mod watchers;

use hyper::Request;
use hyper::body::{Bytes, Incoming};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::roles::Access;
use netbelt_protocols::kv::txn::Span;

use super::outage::Kind;
use super::store::StoreApi;
use crate::http::exchange::events;
use crate::http::exchange::request::Parameters;
use crate::raft::api::watch::pages::Filter;
use crate::reply::{Refusal, Reply, no_content};

/// Handles `GET /watch`.
pub(super) async fn start(node: &StoreApi, caller: &Caller, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters =
        Parameters::parse_binary(request.uri().query(), &["prefix", "after", "previous", "timeout"], &["prefix"])?;
    let previous = parameters.get("previous").map_or(Ok(false), str::parse);
    let previous = previous.map_err(|_| Refusal::bad_request("previous is true or false"))?;
    let prefix = Bytes::copy_from_slice(parameters.bytes("prefix").unwrap_or_default());
    node.permit(caller, Need::Keys(Access::Read, &Span::prefix(prefix.clone()))).await?;
    let slot = node.watchers.reserve_slot()?;
    if events::is_reconnect_after_gone(request.headers()) {
        return Ok(no_content());
    }
    let after = events::resume_after(request.headers(), parameters.get("after"))?;
    if let Some(outage) = node.outage(Kind::Starting).await {
        return Err(Refusal::unavailable(&outage.why).retry_after(1));
    }
    node.check_local_data(parameters.timeout()?).await?;
    let hold = node.hold_history().await?;
    let after = match after {
        Some(version) => version,
        None => node.latest_version(parameters.timeout()?).await?,
    };
    // Reject a start version that does not exist yet, because the client would miss all changes up to that version. A client can have such
    // a version from another cluster, or from the time before this cluster was restored from a backup.
    if after > node.watchers.published_version() {
        let latest = node.latest_version(parameters.timeout()?).await?;
        if after > latest {
            let why =
                format!("version {after} does not exist yet; the latest is {latest}. List the keys, then watch again");
            return Err(Refusal::with_code(hyper::StatusCode::BAD_REQUEST, "future", &why));
        }
    }
    node.watchers.subscribe(Filter { prefix, previous }, node.pass(caller), after, hold, slot)
}
