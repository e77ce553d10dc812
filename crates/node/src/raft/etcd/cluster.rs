//! The Cluster service. `MemberAdd` reserves a [`Seat`], which the node that joins at its address takes.

use netbelt_client::documents::RaftMember;
use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::raft::{self, Change, Seat};
use netbelt_protocols::replicated::Administration;
use netbelt_wire::node_id::NodeId;

use super::context::{Context, invalid};
use super::messages::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest,
};
use super::shared::member_id;
use crate::http::grpc::status::{Code, Status};
use crate::identity::random_id::MemberAddr;
use crate::net::peer_addrs::{is_addr, without_ipv4_brackets};
use crate::raft::api::{administer, member_rows, remove_member};

/// Limits the configuration, which each change copies into the log.
const MAX_VACANT_SEATS: usize = 16;

/// What this node knows of a member.
struct Known {
    name: NodeId,
    /// For a member without a seat, the one that it would get.
    seat: Seat,
    stored: MemberAddr,
    row: RaftMember,
}

async fn local_members(context: &Context) -> Result<Vec<Known>, Status> {
    let info = context.etcd.node.info.clone();
    let read = move |machine: &StoreNode| {
        let members = machine.raft().configuration();
        let known = |((name, member), mut row): ((&NodeId, &raft::Member), RaftMember)| {
            let seat = Seat::of(&member.addr);
            let stored = MemberAddr::of(&member.addr);
            if seat.is_some() {
                row.addr.clone_from(&stored.addr); // installers search for the URL that they have set
            }
            let seat = seat.unwrap_or_else(|| Seat { id: member_id(members, *name), is_vacant: false, is_held: false });
            Known { name: *name, seat, stored, row }
        };
        members.members().iter().zip(member_rows(machine, &info.members, &info.settings.addr)).map(known).collect()
    };
    Ok(context.etcd.node.machine.inspect(read).await?)
}

/// Waits until the latest configuration is committed and `is_wanted`. Returns false after half of the call's time.
async fn settle(context: &Context, is_wanted: impl Fn(&raft::Configuration) -> bool + Send + 'static) -> bool {
    let settled = context.etcd.node.machine.handle.until(move |machine: &StoreNode| {
        let raft = machine.raft();
        (raft.log().configuration_position().index <= raft.commit_index() && is_wanted(raft.configuration()))
            .then_some(())
    });
    matches!(tokio::time::timeout(context.timeout / 2, settled).await, Ok(Ok(())))
}

/// Returns the members on which a change can build.
async fn prepare(context: &Context) -> Result<Vec<Known>, Status> {
    context.catch_up().await?;
    context.permit(Need::Administer).await?;
    settle(context, |_| true).await; // otherwise the leader rejects the change
    local_members(context).await
}

async fn commit(context: &Context, name: NodeId, seat: Seat, addr: &MemberAddr) -> Result<(), Status> {
    let change = Change::Add { node: name, addr: seat.attach(&addr.to_string()) };
    Ok(administer(&context.etcd.node, Administration::Change(change), context.timeout).await?)
}

pub(super) async fn list(context: &Context, request: MemberListRequest) -> Result<MemberListResponse, Status> {
    if request.linearizable {
        context.catch_up().await?;
    }
    Ok(response(context, &local_members(context).await?))
}

pub(super) async fn add(context: &Context, request: MemberAddRequest) -> Result<MemberAddResponse, Status> {
    let all = prepare(context).await?;
    let id = getrandom::u64().map_err(|error| Status::new(Code::Internal, error.to_string()))?.max(1);
    let addr = free_addr(context, &request.peer_urls, &all, id)?;
    require_voters(&all, id)?;
    if all.iter().filter(|known| known.seat.is_vacant).count() >= MAX_VACANT_SEATS {
        return Err(Status::new(Code::FailedPrecondition, "etcdserver: too many learner members in cluster"));
    }
    let seat = Seat { id, is_vacant: true, is_held: request.is_learner };
    let member = unstarted(context, seat, &addr);
    let name = format!("unstarted-{id:x}").parse().expect("the name is short and printable");
    commit(context, name, seat, &MemberAddr { addr, incarnation: None }).await?;
    let MemberListResponse { header, mut members } = response(context, &all);
    members.push(member.clone());
    Ok(MemberAddResponse { header, member: Some(member), members })
}

/// Lets the leader promote a learner once it has caught up, and waits for that. Promoting a voter succeeds.
pub(super) async fn promote(context: &Context, request: MemberPromoteRequest) -> Result<MemberListResponse, Status> {
    let behind = || {
        Status::new(
            Code::FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        )
    };
    let mut all = prepare(context).await?;
    let Known { name, seat, ref stored, ref row } = *find(&mut all, request.id)?;
    if !row.voter && row.connected == Some(false) {
        return Err(behind());
    } else if seat.is_held {
        commit(context, name, Seat { is_held: false, ..seat }, stored).await?;
    }
    if !settle(context, move |members| members.is_voter(name)).await {
        return Err(behind());
    }
    Ok(response(context, &local_members(context).await?))
}

pub(super) async fn update(context: &Context, request: MemberUpdateRequest) -> Result<MemberListResponse, Status> {
    let mut all = prepare(context).await?;
    let addr = free_addr(context, &request.peer_urls, &all, request.id);
    let supported = require_voters(&all, request.id);
    let known = find(&mut all, request.id)?;
    let addr = addr?;
    if addr != known.stored.addr || addr != known.row.addr {
        supported?;
        known.stored.addr = addr.clone();
        known.row.addr = addr;
        commit(context, known.name, known.seat, &known.stored).await?;
        tracing::info!("the peer address of {} is {}", known.name, known.stored.addr);
    }
    Ok(response(context, &all))
}

pub(super) async fn remove(context: &Context, request: MemberRemoveRequest) -> Result<MemberListResponse, Status> {
    let mut all = prepare(context).await?;
    let name = find(&mut all, request.id)?.name;
    remove_member(&context.etcd.node, &context.caller, name, context.timeout).await?;
    all.retain(|known| known.name != name);
    Ok(response(context, &all))
}

fn find(all: &mut [Known], id: u64) -> Result<&mut Known, Status> {
    all.iter_mut()
        .find(|known| known.seat.id == id)
        .ok_or_else(|| Status::new(Code::NotFound, "etcdserver: member not found"))
}

/// Returns the address of the first URL, unless a member other than `id` has it.
fn free_addr(context: &Context, urls: &[String], all: &[Known], id: u64) -> Result<String, Status> {
    let first = urls.first().and_then(|url| url.split_once("://"));
    let Some((wanted @ ("http" | "https"), addr)) =
        first.filter(|(_, addr)| is_addr(addr) && !addr.contains(['/', '@', '?', ',']))
    else {
        return Err(invalid("etcdserver: given member URLs are invalid"));
    };
    let addr = without_ipv4_brackets(addr);
    if wanted == "https" && scheme(context) != wanted {
        return Err(invalid("the peer URL has https, but the peers of this cluster have no TLS. Write http"));
    } else if all.iter().any(|known| known.seat.id != id && (known.stored.addr == addr || known.row.addr == addr)) {
        return Err(Status::new(Code::FailedPrecondition, "etcdserver: Peer URLs already exists"));
    }
    if urls.len() > 1 {
        tracing::warn!("a member has only one peer URL, so those after {addr} are ignored");
    }
    Ok(addr)
}

/// Fails if a voter other than `id` has not been heard from.
fn require_voters(all: &[Known], id: u64) -> Result<(), Status> {
    if all.iter().any(|Known { seat, row, .. }| row.netbelt.is_none() && row.voter && seat.id != id) {
        return Err(Status::unavailable("etcdserver: unhealthy cluster"));
    }
    Ok(())
}

fn scheme(context: &Context) -> &'static str {
    if context.etcd.node.info.settings.keyring.is_some() { "https" } else { "http" }
}

fn urls(context: &Context, addr: &str) -> Vec<String> {
    vec![format!("{}://{addr}", scheme(context))]
}

fn unstarted(context: &Context, seat: Seat, addr: &str) -> Member {
    Member { id: seat.id, peer_urls: urls(context, addr), is_learner: seat.is_held, ..Member::default() }
}

fn response(context: &Context, all: &[Known]) -> MemberListResponse {
    let member = |Known { name, seat, row, .. }: &Known| {
        let member = unstarted(context, *seat, &row.addr);
        if seat.is_vacant {
            return member;
        }
        let info = &context.etcd.node.info;
        let stated = info.members.client_urls(*name, info.settings.has_client_ports);
        let client_urls = stated.unwrap_or_else(|| urls(context, row.client_addr.as_ref().unwrap_or(&row.addr)));
        Member { name: name.to_string(), client_urls, is_learner: !row.voter, ..member }
    };
    MemberListResponse { header: context.local_header(), members: all.iter().map(member).collect() }
}
