//! The services Lock and Election, on the queues of `kv::lock`. etcd gives all their own errors the code `Unknown`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::changes::Step;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::request::Rejection;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::roles::Access;
use netbelt_protocols::kv::txn::{Compare, Delete, Get, Lifetime, Op, Put, Relation, Span, Target, Txn};
use netbelt_protocols::kv::{StoreNode, lock};
use netbelt_protocols::replicated::Application;

use super::context::{Context, invalid, results_lost};
use super::convert::{key_value, revision};
use super::messages::{
    CampaignRequest, CampaignResponse, Done, KeyValue, LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest,
    LockRequest, LockResponse, ProclaimRequest, ResignRequest, UnlockRequest,
};
use super::streams::{Receiver, Sender};
use super::{lease, operations};
use crate::http::grpc::status::{Code, Status};
use crate::raft::api::locks::{Acquired, acquire, contenders, stop_waiting, too_many_waiters};
use crate::raft::api::outage::Kind;
use crate::reply::Refusal;

/// The time of the lease that a contender without a lease gets, as in etcd.
const DEFAULT_TTL_SECONDS: i64 = 60;
/// All observers search the history in the same step of the node, so none may read the whole of a large delete.
const MAX_SEARCHED_STEPS: usize = 4096;

fn failed(message: &'static str) -> Status {
    Status::new(Code::Unknown, message)
}

fn no_room() -> Status {
    Status::new(Code::ResourceExhausted, format!("{}. Try again later, or at another member", too_many_waiters()))
}

pub(super) async fn lock(context: &Context, request: LockRequest) -> Result<LockResponse, Status> {
    let (item, version) = contend(context, &request.name, request.lease, None).await?;
    Ok(LockResponse { header: context.header(version), key: item.key })
}

pub(super) async fn unlock(context: &Context, request: UnlockRequest) -> Result<Done, Status> {
    let key = operations::key(&request.key).map_err(|status| Status { code: Code::Unknown, ..status })?;
    Ok(Done { header: context.header(context.transact(delete(key).into(), false).await?.version) })
}

pub(super) async fn campaign(context: &Context, request: CampaignRequest) -> Result<CampaignResponse, Status> {
    let (item, version) = contend(context, &request.name, request.lease, Some(request.value)).await?;
    Ok(CampaignResponse { header: context.header(version), leader: Some(leader_key(request.name, &item)) })
}

pub(super) async fn proclaim(context: &Context, request: ProclaimRequest) -> Result<Done, Status> {
    let leader = required(request.leader)?;
    let lifetime = LeaseId::new(leader.lease).map_or(Lifetime::Unlimited, Lifetime::Lease);
    let put = Op::Put(Put { lifetime, ..Put::new(leader.key.clone(), request.value) });
    let executed = context.transact(if_in_queue(&leader, put), false).await?;
    executed.succeeded.then(|| Done { header: context.header(executed.version) }).ok_or(failed("election: not leader"))
}

pub(super) async fn resign(context: &Context, request: ResignRequest) -> Result<Done, Status> {
    let leader = required(request.leader)?;
    let executed = context.transact(if_in_queue(&leader, delete(leader.key.clone())), false).await?;
    Ok(Done { header: context.header(executed.version) })
}

pub(super) async fn leader(context: &Context, request: LeaderRequest) -> Result<LeaderResponse, Status> {
    let (version, kv) = holder(context, &request.name, None).await?;
    Ok(LeaderResponse { header: context.header(version), kv: Some(kv.ok_or(failed("election: no leader"))?) })
}

/// Sends the leader, and then each new leader or value. It skips ahead only if it falls behind the history.
pub(super) async fn observe(
    context: Context,
    mut requests: Receiver<LeaderRequest>,
    responses: Sender<LeaderResponse>,
) -> Result<(), Status> {
    let Some(request) = requests.next().await else { return Err(invalid("this method takes exactly one request")) };
    let name = request?.name;
    let node = &context.etcd.node;
    let _slot = context.etcd.observers.try_acquire().map_err(|_| Status::overloaded())?;
    let mut at = None;
    let mut sent = None;
    loop {
        let (version, kv) = match holder(&context, &name, at).await {
            Err(status) if status == Rejection::Compacted.into() => holder(&context, &name, None).await?,
            found => found?,
        };
        if let Some(kv) = kv.filter(|kv| sent.replace((kv.key.clone(), kv.mod_revision)) != sent)
            && responses.send(&LeaderResponse { header: context.header(version), kv: Some(kv) }).await.is_err()
        {
            return Ok(());
        }
        at = tokio::select! {
            changed = node.machine.handle.until(next_change(name.clone(), version)) => changed.map_err(Refusal::from)?,
            status = context.etcd.until_unavailable(Kind::Starting) => return Err(status),
            () = responses.closed() => return Ok(()),
        };
    }
}

/// Finds the first version after `seen` that may change the queue of `name`. The version is `None` if the history has lost it.
fn next_change(name: Bytes, mut seen: u64) -> impl FnMut(&StoreNode) -> Option<Option<u64>> {
    move |machine| {
        if machine.application().is_busy() {
            return None; // the latest version is incomplete
        }
        let Ok(steps) = machine.changes().steps_after(seen) else { return Some(None) };
        seen = seen.max(machine.changes().latest());
        first_to_read(&name, steps).map(Some)
    }
}

/// Returns the first version that changes the queue of `name`, or the one at which the search gives up.
fn first_to_read<'a>(name: &[u8], steps: impl Iterator<Item = Step<'a>>) -> Option<u64> {
    let is_in_queue = |key: &[u8]| key.starts_with(name) && lock::name_of(key) == Some(name);
    let (_, step) = steps.enumerate().find(|(count, step)| *count == MAX_SEARCHED_STEPS || is_in_queue(step.key()))?;
    Some(step.version())
}

/// Returns the version that was read, and the first key of the queue.
async fn holder(context: &Context, name: &[u8], at: Option<u64>) -> Result<(u64, Option<KeyValue>), Status> {
    // Waits until this node is current.
    context.transact(Op::Get(Get::new(Span::Key([name, b"/"].concat().into()))).into(), false).await?;
    let (version, queue) = contenders(&context.etcd.node, &context.caller, name, at).await?;
    let first = queue.ok_or(Rejection::Compacted)?.into_iter().next();
    Ok((version, first.map(|Item { key, record }| key_value(key, &record))))
}

/// Waits until `lease` holds the lock. A candidate has a `value`, which replaces the value of its earlier campaign.
async fn contend(context: &Context, name: &Bytes, lease: i64, value: Option<Bytes>) -> Result<(Item, u64), Status> {
    context.permit(Need::Keys(Access::ReadWrite, &lock::span(name))).await?;
    if name.len() > lock::MAX_NAME_BYTES {
        return Err(Rejection::KeySize.into());
    }
    context.wait_for_leader().await?;
    let lease = match lease {
        0 => lease::grant(context, LeaseGrantRequest { ttl: DEFAULT_TTL_SECONDS, id: 0 }).await?.id,
        given => given,
    };
    let lease = LeaseId::new(lease).ok_or_else(results_lost)?;
    let acquire =
        |wait| acquire(&context.etcd.node, &context.caller, name, lease, value.clone().unwrap_or_default(), wait);
    let mut waiter = Waiter { context, name, lease: Some(lease) };
    let (item, held_at) = match acquire(Some(Duration::ZERO)).await? {
        Acquired::Held { item, version } => (item, Some(version)),
        Acquired::Waiting { item, .. } => (item, None),
        Acquired::LeaseEnded => return Err(Status { code: Code::Unknown, ..Rejection::NoLease.into() }),
        Acquired::TooManyWaiters => return Err(no_room()),
    };
    if let Some(value) = value.clone().filter(|value| *value != item.record.current.value) {
        proclaim(context, ProclaimRequest { leader: Some(leader_key(name.clone(), &item)), value }).await?;
    }
    if let Some(version) = held_at {
        waiter.lease = None;
        return Ok((item, version));
    }
    match acquire(context.deadline).await? {
        Acquired::Held { item, version } => {
            waiter.lease = None;
            Ok((item, version))
        }
        Acquired::Waiting { .. } => Err(Status::new(Code::DeadlineExceeded, "context deadline exceeded")),
        Acquired::LeaseEnded => Err(failed("mutex: session is expired")),
        Acquired::TooManyWaiters => Err(no_room()),
    }
}

/// Takes a contender out of the queue if its call fails or is cancelled.
struct Waiter<'a> {
    context: &'a Context,
    name: &'a Bytes,
    /// `None` once the contender holds the lock.
    lease: Option<LeaseId>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(lease) = self.lease {
            let node = Arc::clone(&self.context.etcd.node);
            let name = self.name.clone();
            let caller = self.context.caller.clone();
            tokio::spawn(async move { drop(stop_waiting(&node, &caller, &name, lease).await) }); // after a failure, the lease ends the key
        }
    }
}

fn leader_key(name: Bytes, Item { key, record }: &Item) -> LeaderKey {
    LeaderKey { name, key: key.clone(), rev: revision(record.created), lease: record.lease.map_or(0, LeaseId::get) }
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.filter(|leader| !leader.key.is_empty()).ok_or(failed("\"leader\" field must be provided"))
}

/// Runs `op` if the key still has the place that `leader` names.
fn if_in_queue(leader: &LeaderKey, op: Op) -> Txn {
    let target = Target::Created(if leader.rev > 1 { leader.rev - 1 } else { -1 });
    Txn {
        compares: vec![Compare { span: Span::Key(leader.key.clone()), relation: Relation::Equal, target }],
        ..op.into()
    }
}

const fn delete(key: Bytes) -> Op {
    Op::Delete(Delete { span: Span::Key(key), previous: false })
}

#[cfg(test)]
mod tests {
    use netbelt_protocols::kv::changes::Changes;

    use super::*;

    #[test]
    fn observer_reads_the_queue_instead_of_a_large_version() {
        let mut changes = Changes::default();
        for (version, key, count) in [(1, "other", 2 * MAX_SEARCHED_STEPS), (2, "other", 1), (3, "a/1f", 1)] {
            for _ in 0..count {
                changes.push_step(version, key.as_bytes(), None, None, 0);
            }
        }
        let found = [0, 1, 3].map(|seen| first_to_read(b"a", changes.steps_after(seen).unwrap()));
        assert_eq!(found, [Some(1), Some(3), None]);
    }
}
