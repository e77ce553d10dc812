//! The Lease service.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::request::{LeaseInfo, MAX_REPLY_ITEMS, Rejection, Reply, Request};

use super::context::{Context, results_lost};
use super::messages::{
    Done, Empty, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesResponse, LeaseResponse, LeaseRevokeRequest,
    LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::streams::{Receiver, Sender};
use crate::http::grpc::status::{Code, Status};

/// etcd raises a shorter time to this one, with its default election timeout.
const MIN_TTL_SECONDS: i64 = 2;
const MAX_TTL_SECONDS: i64 = 9_000_000_000;
/// Maximum number of leases in one request to the store.
const BATCH: usize = 4096;

async fn execute(context: &Context, request: Request) -> Result<(u64, Vec<LeaseInfo>), Status> {
    let Reply::Leases { version, leases } = context.execute(request, false).await? else { return Err(results_lost()) };
    Ok((version, leases))
}

/// A lease from our own API can have a fraction of a second, and 0 would mean that it has ended.
fn seconds(ttl: Duration) -> i64 {
    ttl.as_secs().cast_signed().max(1)
}

pub(super) async fn grant(context: &Context, request: LeaseGrantRequest) -> Result<LeaseResponse, Status> {
    if request.ttl > MAX_TTL_SECONDS {
        return Err(Rejection::TtlRange.into());
    }
    let ttl = request.ttl.max(MIN_TTL_SECONDS);
    let grant = Request::Grant { id: LeaseId::new(request.id), ttl: Duration::from_secs(ttl.cast_unsigned()) };
    let (version, leases) = execute(context, grant).await?;
    Ok(LeaseResponse { header: context.header(version), id: leases.first().ok_or_else(results_lost)?.id.get(), ttl })
}

pub(super) async fn revoke(context: &Context, request: LeaseRevokeRequest) -> Result<Done, Status> {
    let id = LeaseId::new(request.id).ok_or(Rejection::NoLease)?;
    Ok(Done { header: context.header(context.complete(Request::Revoke(id)).await?) })
}

/// All requests that have arrived share one log entry.
pub(super) async fn keep_alive(
    context: Context,
    mut requests: Receiver<LeaseKeepAliveRequest>,
    responses: Sender<LeaseResponse>,
) -> Result<(), Status> {
    loop {
        let first = tokio::select! {
            first = requests.next() => first,
            status = context.etcd.until_unavailable(context.fatal_outage) => return Err(status),
        };
        let Some(first) = first else { break };
        let mut ids = vec![first?.id];
        while ids.len() < BATCH
            && let Some(Some(request)) = requests.next().now_or_never()
        {
            ids.push(request?.id);
        }
        let renewal = Request::KeepAlive(ids.iter().copied().filter_map(LeaseId::new).collect());
        let (version, leases) = execute(&context, renewal).await?;
        let ttls: BTreeMap<_, _> = leases.iter().map(|lease| (lease.id.get(), seconds(lease.ttl))).collect();
        let response = |id| LeaseResponse { header: context.header(version), id, ttl: *ttls.get(&id).unwrap_or(&0) };
        if responses.send_all(&ids.into_iter().map(response).collect::<Vec<_>>()).await.is_err() {
            break;
        }
    }
    Ok(())
}

pub(super) async fn time_to_live(
    context: &Context,
    LeaseTimeToLiveRequest { id, keys }: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    let nothing = Request::Leases { after: None, limit: 0 };
    let read = LeaseId::new(id).map_or(nothing, |id| Request::Lease { id, with_keys: keys });
    let (version, mut leases) = execute(context, read).await?;
    let unknown = LeaseTimeToLiveResponse { header: context.header(version), id, ttl: -1, ..Default::default() };
    let Some(LeaseInfo { ttl, remaining, keys, .. }) = leases.pop() else { return Ok(unknown) };
    if keys.len() as u64 >= MAX_REPLY_ITEMS {
        return Err(Status::new(Code::ResourceExhausted, format!("the lease has {MAX_REPLY_ITEMS} keys or more")));
    }
    // The store's clock advances in steps, so `remaining` can be the whole time. In etcd, some time has always passed.
    let remaining = remaining.min(ttl - Duration::from_millis(1)).as_secs().cast_signed();
    Ok(LeaseTimeToLiveResponse { ttl: remaining, granted_ttl: seconds(ttl), keys, ..unknown })
}

/// As in etcd, the lease that ends first comes first. The clock advances in steps, so the order of the grants breaks ties.
pub(super) async fn list(context: &Context, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let (version, leases) = execute(context, Request::Leases { after, limit: BATCH as u64 }).await?;
        all.extend(leases.iter().map(|lease| (lease.remaining, lease.id)));
        if leases.len() < BATCH {
            let header = context.etcd.header(version);
            all.sort_unstable_by_key(|&(remaining, id)| (remaining, id.serial(header.cluster_id)));
            let leases = all.into_iter().map(|(_, id)| LeaseStatus { id: id.get() }).collect();
            return Ok(LeaseLeasesResponse { header: Some(header), leases });
        }
        after = leases.last().map(|lease| lease.id);
    }
}
