//! `GET /snapshot` streams a point-in-time [backup](netbelt_protocols::kv::backup) of the whole state. The backup contains every write that
//! was acknowledged before the request. With `?consistency=stale` it contains this node's local state and needs no leader. The response
//! headers show how current the backup is.
//!
//! The backup is read from a frozen copy of the store (a view), so the node keeps serving writes. Each chunk is read only after the client
//! has consumed the previous chunk. The view is closed when the transfer (`http::exchange::transfers`) ends.

use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use netbelt_client::http::{LAST, THROUGH};
use netbelt_protocols::kv::backup::Writer;
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::request::Reply as StoreReply;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::view::ViewId;
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::raft::Index;
use netbelt_protocols::replicated::{Answer, Application, Ask, OpenedView, RequestError};
use netbelt_wire::backup::Header;
use netbelt_wire::defaults::{CHUNK_BYTES, REQUEST_TIMEOUT};
use tokio::sync::{mpsc, oneshot};

use super::etcd_backup::Plan;
use super::node::is_stale;
use super::store::{StoreApi, no_data_error};
use crate::http::exchange::request::Parameters;
use crate::http::exchange::transfers::{PART_BYTES, Part, Slot};
use crate::reply::{BrokenOff, Refusal, Reply};

/// Handles `GET /snapshot`.
pub(super) async fn start(
    node: &Arc<StoreApi>,
    caller: &Caller,
    request: &Request<Incoming>,
) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["consistency", "timeout", "resume", "offset"])?;
    if let Some(rest) = node.backups.resume(&parameters).await? {
        return Ok(rest);
    }
    let open_timeout = parameters.timeout()?;
    let Opened { header, through, last, parts, slot } =
        open(node, caller, is_stale(&parameters)?, open_timeout, Format::Own).await?;
    let mut reply = node.backups.start(slot, parts)?;
    let name = format!("attachment; filename=\"netbelt-{}.backup\"", header.version);
    reply.headers_mut().insert(THROUGH, HeaderValue::from(through.0));
    reply.headers_mut().insert(LAST, HeaderValue::from(last.0));
    reply.headers_mut().insert(CONTENT_DISPOSITION, HeaderValue::try_from(name).expect("a number is a header"));
    Ok(reply)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) enum Format {
    Own,
    /// Without the final hash. Falls back to `Own`.
    Etcd,
}

/// A backup that has begun. It keeps its view until `parts` is read or dropped.
pub(in crate::raft) struct Opened {
    pub(in crate::raft) header: Header,
    through: Index,
    last: Index,
    pub(in crate::raft) parts: mpsc::Receiver<Part>,
    slot: Slot,
}

pub(in crate::raft) async fn open(
    node: &Arc<StoreApi>,
    caller: &Caller,
    stale: bool,
    open_timeout: Duration,
    format: Format,
) -> Result<Opened, Refusal> {
    let ask = if stale { Ask::OpenStaleView } else { Ask::OpenView };
    let slot = node.backups.slot().await.ok_or_else(|| Refusal::unavailable("too many backups").retry_after(5))?;
    let slot_of_view = Arc::clone(&slot);
    let (opened, open_result) = oneshot::channel();
    let (parts, body) = mpsc::channel(1);
    let logins = Arc::clone(&node.info.logins);
    let node = Arc::clone(node);
    // The backup reads from a frozen copy of the store. A separate task ensures that this copy is released even if the client disconnects.
    tokio::spawn(async move {
        let _slot = slot_of_view;
        let was_halted = node.machine.halted.get().is_some();
        match request(&node, ask, open_timeout).await {
            Ok(Answer::View(OpenedView { id, cluster: None, version: 0, .. })) => {
                drop(request(&node, Ask::CloseView(id), REQUEST_TIMEOUT).await);
                drop(opened.send(Err(no_data_error())));
            }
            Ok(Answer::View(OpenedView { id, version, cluster, through, last })) => {
                let header = Header { cluster, version };
                drop(opened.send(Ok((header, through, last))));
                let sent = if format == Format::Etcd
                    && let Some(plan) = Plan::of(&node, id).await
                {
                    plan.send(&node, id, header, &parts).await
                } else {
                    send(&node, id, header, was_halted, &parts).await
                };
                drop(request(&node, Ask::CloseView(id), REQUEST_TIMEOUT).await);
                if sent.is_none() {
                    drop(parts.send(Err(BrokenOff)).await);
                }
            }
            Ok(_) => unreachable!("each kind of request has its kind of answer"),
            Err(refusal) => drop(opened.send(Err(refusal))),
        }
    });
    let (header, through, last) = open_result.await.unwrap_or_else(|_| Err(RequestError::NoLeader.into()))?;
    logins.permit(caller, Need::Inspect)?; // the users are now at least as new as the view
    Ok(Opened { header, through, last, parts: body, slot })
}

/// Passes a request for a view to the machine, even if the node has halted.
async fn request(node: &StoreApi, ask: Ask<KeyValue>, timeout: Duration) -> Result<Answer<StoreReply>, Refusal> {
    let Some(why) = node.machine.halted.get() else { return Ok(node.request(ask, timeout).await??) };
    let answer = node.machine.handle.configure(move |machine| answer_while_halted(machine, &ask)).await?;
    answer.ok_or_else(|| Refusal::unavailable(&format!("{why}. raft-ctl snapshot --stale saves the data of this node")))
}

/// A halted machine takes no input, but its state has every write that it has applied.
fn answer_while_halted(machine: &mut StoreNode, ask: &Ask<KeyValue>) -> Option<Answer<StoreReply>> {
    machine.finish_applying();
    let raft = machine.raft();
    let through = raft.last_applied();
    let last = raft.log().last().index;
    let is_alone = raft.configuration().voters().eq([raft.config().id]);
    let is_current = is_alone
        && raft.leader().is_some()
        && raft.log().position(through).is_some_and(|at| at.term == raft.hard_state().current_term);
    let state = machine.application_mut();
    match *ask {
        Ask::OpenView if !is_current => None,
        Ask::OpenView | Ask::OpenStaleView => {
            let version = state.version();
            let cluster = state.cluster();
            let id = if is_current { state.open_backup() } else { state.open_stale_backup() }?;
            Some(Answer::View(OpenedView { id, version, cluster, through, last }))
        }
        Ask::NextChunk(view) => Some(Answer::Chunk(state.next_chunk(view))),
        Ask::CloseView(view) => {
            state.close_view(view);
            Some(Answer::Done)
        }
        Ask::Write(_)
        | Ask::Administer(_)
        | Ask::Read(_)
        | Ask::ReadStale(_)
        | Ask::Version
        | Ask::Probe
        | Ask::Snapshot => None,
    }
}

/// Sends the whole backup. Returns `None` if the transfer has ended, or if the data can no longer be read.
async fn send(node: &StoreApi, id: ViewId, header: Header, was_halted: bool, parts: &mpsc::Sender<Part>) -> Option<()> {
    let (mut writer, begin) = Writer::begin(header);
    let mut unsent = vec![begin];
    loop {
        // A halted node cannot tell the end of a view from a view that was closed before it halted.
        if node.machine.halted.get().is_some() != was_halted {
            return None;
        }
        let Ok(Answer::Chunk(chunk)) = request(node, Ask::NextChunk(id), REQUEST_TIMEOUT).await else { return None };
        let Some(chunk) = chunk else { break };
        let is_full = chunk.len() >= CHUNK_BYTES;
        unsent.extend((!chunk.is_empty()).then(|| writer.chunk(&chunk)));
        let starts = (0..chunk.len()).step_by(PART_BYTES);
        unsent.extend(starts.map(|start| chunk.slice(start..chunk.len().min(start + PART_BYTES))));
        // The machine keeps an idle view longer after a larger chunk. Only after a full one does the view outlast a parked transfer.
        if is_full {
            for part in unsent.drain(..) {
                parts.send(Ok(part)).await.ok()?;
            }
        }
    }
    for part in unsent.into_iter().chain([writer.end()]) {
        parts.send(Ok(part)).await.ok()?;
    }
    Some(())
}
