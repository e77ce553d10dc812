//! Builds the member list for `/status` and `/members`.

use netbelt_client::documents::{RaftMember, Transfer};
use netbelt_protocols::raft;
use netbelt_protocols::replicated::Replicated;
use netbelt_wire::node_id::NodeId;

use crate::http::monitoring::monitor::fractional_ms;
use crate::identity::data_dir::FORMAT;
use crate::identity::random_id::MemberAddr;
use crate::peering::upgrade::Version;
use crate::raft::membership::Members;
use crate::raft::store::figures::Served;

pub(super) fn data_format(machine: &Replicated<impl Served>) -> u32 {
    machine.application().figures().format.unwrap_or(FORMAT)
}

/// Returns one row for each member of the cluster. `own_addr` is this node's listening address.
pub(in crate::raft) fn rows(machine: &Replicated<impl Served>, members: &Members, own_addr: &str) -> Vec<RaftMember> {
    let raft = machine.raft();
    let links = members.links().states();
    let format = data_format(machine);
    let mut versions = members.versions();
    let row = |(id, member): (&NodeId, &raft::Member)| {
        let link = links.get(id);
        let addr = match link {
            Some(link) => link.addr.clone(),
            None if *id == members.id() => members.own_addr(own_addr),
            None => MemberAddr::of(&member.addr).addr,
        };
        let version = if *id == members.id() { Some(Version::own()) } else { versions.remove(id) };
        let transfer = if *id == members.id() {
            machine.received_snapshot().map(|bytes| Transfer { bytes, total_bytes: None })
        } else {
            machine.sent_snapshot(*id).map(|(bytes, total)| Transfer { bytes, total_bytes: Some(total) })
        };
        let round_trip = if link.is_some_and(|link| link.is_up) { raft.patience().round_trip(*id) } else { None };
        RaftMember {
            round_trip_ms: round_trip.map(fractional_ms),
            transfer,
            id: id.as_str().to_owned(),
            client_addr: members.client_addrs(*id).addr.filter(|client_addr| *client_addr != addr),
            addr,
            voter: member.voter,
            connected: (*id != members.id()).then(|| link.is_some_and(|link| link.is_up)),
            match_index: raft.progress().and_then(|progress| progress.get(id)).map(|progress| progress.match_index.0),
            data_format: version.as_ref().map(|version| if format > FORMAT { format } else { version.data_format }),
            netbelt: version.map(|version| version.netbelt),
        }
    };
    raft.configuration().members().iter().map(row).collect()
}
