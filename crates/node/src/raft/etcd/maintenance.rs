//! The Maintenance service.

use bytes::{Bytes, BytesMut};
use netbelt_protocols::kv::Key;
use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::record::Record;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::txn::{Get, Span};
use netbelt_wire::backup::etcd_padding;
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use ring::digest::{self, SHA256};

use super::context::Context;
use super::convert::{key_value, revision};
use super::messages::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Done, Empty, HashKvRequest, HashKvResponse,
    HashResponse, KeyValue, MoveLeaderRequest, SnapshotResponse, StatusResponse,
};
use super::operations;
use super::scan::{Visitor, scan};
use super::shared::{member_id, member_with};
use super::streams::{Receiver, Sender};
use super::wire::Message;
use crate::http::grpc::status::{Code, Status};
use crate::http::monitoring::monitor::Monitored;
use crate::raft::api::outage::Kind;
use crate::raft::api::{backup, transfer};

/// The release of etcd whose behaviour we match. kube-apiserver chooses its features by it, and kubeadm 1.34 demands this one.
pub const ETCD_VERSION: &str = "3.5.24";
/// The size of the data is reported in whole pages, because some clients take 0 for a failure.
const PAGE_BYTES: u64 = 4096;

pub(super) async fn status(context: &Context, _: Empty) -> Result<StatusResponse, Status> {
    let node = &context.etcd.node;
    let info = node.info.clone();
    let halted = node.machine.halted.get().cloned();
    let status = node.machine.inspect(move |machine: &StoreNode| {
        let raft = machine.raft();
        let size = machine.state().store().memory().max(1).next_multiple_of(PAGE_BYTES);
        let health = info.health_of(machine, halted.as_deref());
        let alarms = machine.store().alarms().iter().map(|member| format!("memberID:{member} alarm:NOSPACE"));
        StatusResponse {
            header: None,
            version: ETCD_VERSION.to_owned(),
            db_size: size.cast_signed(),
            leader: match raft.leader() {
                Some(leader) if halted.is_none() => member_id(raft.configuration(), leader),
                _ => 0,
            },
            raft_index: raft.commit_index().0,
            raft_term: raft.hard_state().current_term.0,
            raft_applied_index: raft.last_applied().0,
            errors: alarms.chain(health.into_fault()).collect(),
            db_size_in_use: size.cast_signed(),
            is_learner: raft.configuration().members().get(&info.id).is_some_and(|member| !member.voter),
        }
    });
    let status = status.await?;
    Ok(StatusResponse { header: context.local_header(), ..status })
}

/// Only a client raises an alarm. A full store just rejects the writes that do not fit.
pub(super) async fn alarm(context: &Context, request: AlarmRequest) -> Result<AlarmResponse, Status> {
    let node = &context.etcd.node;
    let member = request.member_id;
    if request.action != AlarmAction::Get {
        context.permit(Need::Administer).await?;
    }
    let version = node.latest_version(context.wait_for_leader().await?).await?;
    let read = move |machine: &StoreNode| {
        let is_member = member_with(machine.raft().configuration(), member).is_some();
        (machine.store().alarms().clone(), is_member)
    };
    let (active, is_member) = node.machine.inspect(read).await?;
    let set = async |is_active| context.complete(Request::Alarm { member, is_active }).await.map(|_| vec![member]);
    let members = match (request.action, request.alarm) {
        (AlarmAction::Get, AlarmType::None | AlarmType::NoSpace) => Vec::from_iter(active),
        (AlarmAction::Activate, AlarmType::NoSpace) if member == 0 || is_member => set(true).await?,
        (AlarmAction::Activate, AlarmType::NoSpace) => {
            return Err(Status::new(Code::NotFound, "etcdserver: member not found"));
        }
        (AlarmAction::Deactivate, AlarmType::NoSpace) if active.contains(&member) => set(false).await?,
        (AlarmAction::Get | AlarmAction::Deactivate, _) | (AlarmAction::Activate, AlarmType::None) => Vec::new(),
        (AlarmAction::Activate | AlarmAction::Unknown, _) => {
            return Err(Status::new(Code::Unimplemented, "raft-node can raise only the alarm NOSPACE"));
        }
    };
    let alarms = members.into_iter().map(|member_id| AlarmMember { member_id, alarm: AlarmType::NoSpace }).collect();
    Ok(AlarmResponse { header: context.header(version), alarms })
}

/// The store never needs it.
pub(super) async fn defragment(_: &Context, _: Empty) -> Result<Done, Status> {
    Ok(Done::default())
}

pub(super) async fn hash(context: &Context, _: Empty) -> Result<HashResponse, Status> {
    let HashKvResponse { header, hash, .. } = hash_kv(context, HashKvRequest::default()).await?;
    Ok(HashResponse { header, hash })
}

/// Hashes this node's keys at one revision. Unlike etcd's hash, it does not cover the history.
pub(super) async fn hash_kv(context: &Context, request: HashKvRequest) -> Result<HashKvResponse, Status> {
    let at = operations::version(request.revision);
    let all = Get { at, ..Get::new(Span::From(Bytes::new())) };
    let (Checksum(hash, _), version) = scan(context, all, true, Checksum(u32::MAX, BytesMut::new())).await?;
    let compacted = context.etcd.node.machine.inspect(|machine| machine.state().store().compacted()).await?;
    Ok(HashKvResponse {
        header: context.header(version),
        hash,
        compact_revision: compacted.map_or(-1, revision),
        hash_revision: revision(at.unwrap_or(version)),
    })
}

/// A CRC-32C, and a buffer.
struct Checksum(u32, BytesMut);

impl Visitor for Checksum {
    fn visit(&mut self, key: &Key, record: &Record) -> usize {
        let Self(checksum, buffer) = self;
        let kv = key_value(key.to_bytes(), record);
        buffer.clear();
        KeyValue::encode(&kv, buffer);
        *checksum = crc32c::crc32c_append(*checksum, buffer);
        8 + buffer.len() / 64
    }
}

pub(super) async fn move_leader(context: &Context, request: MoveLeaderRequest) -> Result<Done, Status> {
    let node = &context.etcd.node;
    let find = move |machine: &StoreNode| {
        let members = machine.raft().configuration();
        let target = member_with(members, request.target_id).filter(|id| members.is_voter(*id));
        target.map(|target| (target, machine.raft().leader() == Some(target)))
    };
    match node.machine.inspect(find).await? {
        None => Err(Status::new(Code::FailedPrecondition, "etcdserver: bad leader transferee")),
        Some((_, true)) => Ok(Done::default()),
        Some((target, false)) => {
            transfer(node, &context.caller, Some(target), context.wait_for_leader().await?).await?;
            Ok(Done { header: context.local_header() })
        }
    }
}

/// Streams a backup, with the padding and the SHA-256 that etcd's clients check. Its size is unknown, so `remaining_bytes` is only a lower
/// bound.
pub(super) async fn snapshot(
    context: Context,
    _: Receiver<Empty>,
    responses: Sender<SnapshotResponse>,
) -> Result<(), Status> {
    let node = &context.etcd.node;
    // A nightly job must not upload data that the cluster never has.
    node.check_local_data(REQUEST_TIMEOUT).await?;
    // etcd's clients cannot ask for a stale backup, and an operator needs one most when the majority is lost.
    let is_stale = !has_majority(&context).await?;
    if is_stale {
        tracing::warn!("sending a backup without a leader, so it may lack acknowledged writes");
    }
    let format = if node.info.settings.is_etcd { backup::Format::Etcd } else { backup::Format::Own };
    let backup::Opened { header, mut parts, .. } =
        backup::open(node, &context.caller, is_stale, REQUEST_TIMEOUT, format).await?;
    let mut digest = digest::Context::new(&SHA256);
    let mut size = 0;
    let response =
        |blob, remaining_bytes| SnapshotResponse { header: context.header(header.version), remaining_bytes, blob };
    while let Some(part) = parts.recv().await {
        let part = part.map_err(|error| Status::new(Code::Unavailable, error.to_string()))?;
        digest.update(&part);
        size += part.len() as u64;
        if responses.send(&response(part, SHA256.output_len() as u64)).await.is_err() {
            return Ok(());
        }
    }
    let mut end = vec![0; etcd_padding(size)];
    digest.update(&end);
    end.extend(digest.finish().as_ref());
    let _ = responses.send(&response(end.into(), 0)).await; // fails if the client has left
    Ok(())
}

/// Waits for the end of an election, and until this node is current.
async fn has_majority(context: &Context) -> Result<bool, Status> {
    let node = &context.etcd.node;
    if node.machine.halted.get().is_some() {
        return Ok(false);
    }
    let Ok(timeout) = context.wait_for_leader().await else { return Ok(false) };
    tokio::select! {
        current = node.latest_version(timeout) => match current {
            Err(refusal) if node.machine.inspect(|machine| machine.raft().leader().is_some()).await? => Err(refusal.into()),
            current => Ok(current.is_ok()),
        },
        _ = node.outages.next(Kind::CutOff) => Ok(false),
    }
}
