//! The probes of a running store: over HTTP, and as the service `grpc.health.v1.Health`.

use std::time::Duration;

use hyper::Uri;

use super::context::{Context, invalid};
use super::messages::{HealthRequest, HealthResponse, ServingStatus};
use super::streams::{Receiver, Sender};
use crate::http::grpc::status::{Code, Status};
use crate::http::monitoring::checks::Faults;
use crate::raft::api::StoreApi;
use crate::raft::api::outage::Kind;
use crate::reply::{Refusal, Reply};

const WATCH_INTERVAL: Duration = Duration::from_millis(500);

pub(in crate::raft) async fn probe(node: &StoreApi, uri: &Uri) -> Result<Reply, Refusal> {
    // Clients use `/livez` to distinguish a busy node from a dead one, so it does not wait for the machine.
    if uri.path().starts_with("/livez") {
        return Ok(Faults::default().answer(uri));
    }
    let info = node.info.clone();
    let halted = node.machine.halted.get().cloned();
    Ok(node.machine.inspect(move |machine| info.faults(machine, halted)).await?.answer(uri))
}

pub(super) async fn check(context: &Context, request: HealthRequest) -> Result<HealthResponse, Status> {
    if !request.service.is_empty() {
        return Err(Status::new(Code::NotFound, "unknown service"));
    }
    Ok(HealthResponse { status: serving_status(&context.etcd.node).await })
}

pub(super) async fn watch(
    context: Context,
    mut requests: Receiver<HealthRequest>,
    responses: Sender<HealthResponse>,
) -> Result<(), Status> {
    let is_known = requests.next().await.ok_or_else(|| invalid("this method takes a request"))??.service.is_empty();
    drop(requests);
    let node = &context.etcd.node;
    let mut sent = None;
    loop {
        let status = if is_known { serving_status(node).await } else { ServingStatus::NoSuchService };
        if sent.replace(status) != Some(status) && responses.send(&HealthResponse { status }).await.is_err() {
            return Ok(());
        }
        // The connections of a removed member close only after their last stream.
        if let Some(removal) = node.outages.reported(Kind::Removed) {
            return Err(removal.into());
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// An election does not count: calls wait for its end, whereas a client's balancer would drop all endpoints at once.
async fn serving_status(node: &StoreApi) -> ServingStatus {
    let info = node.info.clone();
    let is_serving = !node.shutdown.is_cancelled()
        && node.machine.inspect(move |machine| info.disk_stall(machine.raft()).is_none()).await.unwrap_or(false)
        && node.outage(Kind::Starting).await.is_none()
        && node.info.logins.closure().is_none()
        && node.info.readiness.fault().is_none();
    if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}
