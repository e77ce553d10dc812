//! The Cluster service. A new member joins by itself, so the service only lists and removes members.

use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::txn::Txn;

use super::context::Context;
use super::messages::{Member, MemberListRequest, MemberListResponse, MemberRemoveRequest};
use super::shared::member_id;
use super::status::{Code, Status};
use crate::http::raft::{member_rows, remove_member};

pub(super) async fn list(context: &Context, request: MemberListRequest) -> Result<MemberListResponse, Status> {
    if request.linearizable {
        context.transact(Txn::default(), false).await?;
    }
    let (node, info) = (&context.etcd.node, context.etcd.node.info.clone());
    let scheme = if info.members.keyring.is_some() { "https" } else { "http" };
    let rows = node.machine.inspect(move |machine| member_rows(machine, &info.members, &info.addr)).await?;
    let stated_urls = |id: &str| node.info.members.client_urls(id.parse().ok()?);
    let members = rows.into_iter().map(|row| Member {
        id: member_id(&row.id),
        peer_urls: vec![format!("{scheme}://{}", row.addr)],
        client_urls: stated_urls(&row.id)
            .unwrap_or_else(|| vec![format!("{scheme}://{}", row.client_addr.unwrap_or(row.addr))]),
        is_learner: !row.voter,
        name: row.id,
    });
    Ok(MemberListResponse { header: context.local_header(), members: members.collect() })
}

pub(super) async fn remove(context: &Context, request: MemberRemoveRequest) -> Result<MemberListResponse, Status> {
    context.require_writer()?;
    let mut response = list(context, MemberListRequest { linearizable: true }).await?;
    let find = move |machine: &StoreNode| {
        machine.raft().configuration().members().keys().copied().find(|id| member_id(id.as_str()) == request.id)
    };
    let id = context.etcd.node.machine.inspect(find).await?;
    let id = id.ok_or_else(|| Status::new(Code::NotFound, "etcdserver: member not found"))?;
    remove_member(&context.etcd.node, id, context.timeout).await?;
    response.members.retain(|member| member.id != request.id);
    Ok(response)
}
