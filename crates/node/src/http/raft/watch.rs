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
//! A node keeps only the latest changes. If a client requests older changes or falls too far behind, the stream ends with `event: gone` and
//! `{"error","oldest"}`, followed by `id: gone`. The client must then read the keys again and start a new watch. A browser reconnects
//! automatically with the id `gone`, so the node responds with 204 to stop the browser. A client that falls behind in the middle of a large
//! event is disconnected, and gets the `gone` event when it reconnects.
//!
//! A node that has had no leader for three election timeouts ends its streams with `event: unavailable` and `{"error"}`, and rejects new
//! watches with 503. So does a node whose disk has stalled, if the cluster has other members. The client resumes at another node.
//!
//! Sending changes takes at most an eighth of the node's time (`http::kv::pace`). A watcher's memory is limited to three pages of
//! events plus the kernel's send buffer (`WATCH_SEND_BUFFER` in `http::hangup`). A watcher counts against the limit on watchers until its
//! connection closes. The node notices immediately if the client closes or half-closes the connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hyper::Request;
use hyper::body::{Bytes, Incoming};

use super::store::StoreApi;
use crate::http::events;
use crate::http::kv::pages::Filter;
use crate::http::monitor::HEALTHY;
use crate::http::reply::{Refusal, Reply, no_content};
use crate::http::request::Parameters;
use crate::net::driver::Stopped;

/// A node ends its watches after this many of its longest election timeouts without access to changes. An election needs one or two.
const CUT_OFF_TIMEOUTS: u32 = 3;
const CHECKS_PER_TIMEOUT: u32 = 2;

/// Ends the watches whenever this node has been cut off from the changes for longer than an election takes.
pub(super) async fn supervise(node: Arc<StoreApi>) {
    let timeout = node.machine.handle.inspect(|machine| *machine.raft().config().election_timeout.end());
    let Ok(timeout) = timeout.await else { return };
    // Count checks instead of time, so that a pause of the process does not count.
    let mut failed_checks = 0_u32;
    loop {
        tokio::time::sleep(timeout / CHECKS_PER_TIMEOUT).await;
        let Ok(why) = why_cut_off(&node).await else { return };
        failed_checks = if why.is_some() { failed_checks.saturating_add(1) } else { 0 };
        let why = why.filter(|_| failed_checks > CUT_OFF_TIMEOUTS * CHECKS_PER_TIMEOUT);
        node.is_cut_off.store(why.is_some(), Ordering::Relaxed);
        if let Some(why) = why {
            node.watchers.end_all(&why);
        }
    }
}

/// Returns the reason why this node can publish no changes, although other nodes may.
async fn why_cut_off(node: &StoreApi) -> Result<Option<String>, Stopped> {
    let (info, is_stalled) = (node.info.clone(), node.info.disk.stall_reason().is_some());
    let health = node.machine.handle.inspect(move |machine| {
        let raft = machine.raft();
        let is_cut_off = raft.leader().is_none_or(|leader| info.cannot_connect_to(leader))
            || is_stalled && raft.configuration().members().len() > 1;
        is_cut_off.then(|| info.health(machine, None))
    });
    Ok(health.await?.filter(|health| health != HEALTHY))
}

/// Handles `GET /watch`.
pub(super) async fn start(node: &StoreApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters =
        Parameters::parse_binary(request.uri().query(), &["prefix", "after", "previous", "timeout"], &["prefix"])?;
    let previous = parameters.get("previous").map_or(Ok(false), str::parse);
    let previous = previous.map_err(|_| Refusal::bad_request("previous is true or false"))?;
    let slot = node.watchers.reserve_slot()?;
    if events::is_reconnect_after_gone(request.headers()) {
        return Ok(no_content());
    }
    let after = events::resume_after(request.headers(), parameters.get("after"))?;
    // Check again, because a leader may have appeared since the last check.
    if node.is_cut_off.load(Ordering::Relaxed)
        && let Some(why) = why_cut_off(node).await?
    {
        return Err(Refusal::unavailable(&why).retry_after(1));
    }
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
    let prefix = Bytes::copy_from_slice(parameters.bytes("prefix").unwrap_or_default());
    node.watchers.subscribe(Filter { prefix, previous }, after, slot)
}
