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
//! A node keeps only the latest changes. If a client requests older changes or falls too far behind, the stream ends with `event: gone` and
//! `{"error","oldest"}`, followed by `id: gone`. The client must then read the keys again and start a new watch. A browser reconnects
//! automatically with the id `gone`, so the node responds with 204 to stop the browser. A client that falls behind in the middle of a large
//! event is disconnected, and gets the `gone` event when it reconnects.
//!
//! Sending changes takes at most an eighth of the node's time (`http::kv::dispatcher`). A watcher's memory is limited to three pages of
//! events plus the kernel's send buffer (`WATCH_SEND_BUFFER` in `http::hangup`). A watcher counts against the limit on watchers until its
//! connection closes. The node notices immediately if the client closes or half-closes the connection.

use hyper::Request;
use hyper::body::{Bytes, Incoming};

use super::store::StoreApi;
use crate::http::events;
use crate::http::reply::{Refusal, Reply, no_content};
use crate::http::request::Parameters;
use netbelt_protocols::replicated::Query;

/// Handles `GET /watch`.
pub(super) async fn start(node: &StoreApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["prefix", "after", "timeout"])?;
    let slot = node.watchers.reserve_slot()?;
    if events::is_reconnect_after_gone(request.headers()) {
        return Ok(no_content());
    }
    let after = match events::resume_after(request.headers(), parameters.get("after"))? {
        Some(version) => version,
        None => node.read(Query::Version, &parameters).await??,
    };
    // Reject a start version that does not exist yet, because the client would miss all changes up to that version. A client can have such
    // a version from another cluster, or from the time before this cluster was restored from a backup.
    if after > node.watchers.published_version() {
        let latest: u64 = node.read(Query::Version, &parameters).await??;
        if after > latest {
            return Err(Refusal::bad_request(&format!(
                "version {after} does not exist yet; the latest is {latest}. List the keys, then watch again"
            )));
        }
    }
    let prefix = Bytes::from(parameters.get("prefix").unwrap_or_default().to_owned());
    node.watchers.subscribe(prefix, after, slot).await
}
