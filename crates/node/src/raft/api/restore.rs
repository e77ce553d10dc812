//! `POST /restore` takes one request of a [staged restore](netbelt_protocols::kv::staging), in its binary encoding. `GET /restore`
//! shows how much room the disk has for one.

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use netbelt_base::threads;
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::request::{Reply as StoreReply, Request as StoreRequest};
use netbelt_protocols::kv::room::ceiling;
use netbelt_protocols::kv::staging::{Restore, Summary};
use serde_json::json;

use super::answers::Accepted;
use super::store::{Call, StoreApi};
use super::switch;
use crate::disk::room::DiskRoom;
use crate::http::exchange::request::Parameters;
use crate::reply;
use crate::reply::{Refusal, Reply};

pub(super) async fn room(node: &StoreApi) -> Result<Reply, Refusal> {
    let info = node.info.clone();
    let (snapshot_bytes, usage) =
        node.machine.inspect(move |machine| (machine.state().snapshot_bytes(), info.usage(machine))).await?;
    let quota = node.info.quota.clone();
    let reserve_bytes = node.info.reserve.bytes();
    let limit = usage.map(|usage| usage.limits.data_on_disk).filter(|limit| *limit < u64::MAX);
    let measure = move || {
        quota.map_or(Ok(None), |quota| DiskRoom::measure(quota.data_dir(), reserve_bytes, snapshot_bytes, limit))
    };
    let _turn = node.memory.turn_to_copy().await?; // limits the threads that wait for a stalled disk
    match threads::blocking("disk-room", measure).await {
        Ok(room) => Ok(reply::json(StatusCode::OK, &room)),
        Err(error) => Err(Refusal::unavailable(&format!("cannot measure the free disk space: {error}"))),
    }
}

pub(super) async fn step(node: &StoreApi, caller: &Caller, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let call = Call::of(caller, &Parameters::parse(head.uri.query(), &["timeout"])?, &head.headers)?;
    let (body, _reservation) = node.memory.body(body).await?;
    let mut restore = Restore::decode(body).map_err(|error| {
        Refusal::bad_request(&format!("the body is no part of a restore: {error}. Use raft-ctl restore"))
    })?;
    switch::wait(node, 4, call.timeout).await?;
    if let Restore::Begin { plan, .. } = &mut restore {
        plan.skip_to.get_or_insert(0); // each restore ends the history
        node.latest_version(call.timeout).await?; // this node may not have applied an alarm yet
        let info = node.info.clone();
        let usage = node.machine.inspect(move |machine| info.usage(machine)).await?;
        // The plan has no size on disk, so the client compares that with `room`.
        if let Some(usage) = usage.filter(|usage| plan.memory > ceiling(usage.limits.data) || usage.limits.data == 0) {
            return Err(usage.refusal());
        }
    }
    let body = match node.execute(StoreRequest::Restore(restore), call).await?.accepted()? {
        StoreReply::Restored { version, summary: Summary { written, deleted, kept } } => {
            json!({ "version": version, "written": written, "deleted": deleted, "kept": kept })
        }
        reply => json!({ "version": reply.version() }),
    };
    Ok(reply::json(StatusCode::OK, &body))
}
