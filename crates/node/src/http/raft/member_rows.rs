//! Builds the member list for `/status` and `/members`.

use serde::Serialize;

use super::figures::Served;
use super::members_table::Members;
use crate::http::monitor::{Transfer, fractional_ms};
use crate::http::upgrade::Version;
use crate::net::identity::data_dir::FORMAT;
use crate::net::identity::random_id::MemberAddr;
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft;
use netbelt_protocols::replicated::Replicated;

/// One member in the response to `/status` or `/members`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::http) struct Member {
    pub(in crate::http) id: String,
    pub(in crate::http) addr: String,
    /// The address that the member advertises to clients, if that is not `addr` and the member has connected since this node started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::http) client_addr: Option<String>,
    pub(in crate::http) voter: bool,
    /// Whether this node is connected to the member. `None` for this node itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) connected: Option<bool>,
    /// Highest index known to be replicated on the member. Only the leader reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    match_index: Option<u64>,
    /// The latest measured round trip to the member, while it is connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    round_trip_ms: Option<f64>,
    /// The progress of a snapshot to the member. The leader reports it, and so does the member itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    transfer: Option<Transfer>,
    /// The member's netbelt version, if known. This node does not remember it across restarts.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    version: Option<Version>,
}

impl Member {
    pub(super) fn is_disconnected(&self) -> bool {
        self.connected == Some(false)
    }
}

pub(super) fn data_format(machine: &Replicated<impl Served>) -> u32 {
    machine.application().figures().format.unwrap_or(FORMAT)
}

/// Returns one row for each member of the cluster. `own_addr` is this node's listening address.
pub(in crate::http) fn rows(machine: &Replicated<impl Served>, members: &Members, own_addr: &str) -> Vec<Member> {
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
        let round_trip = raft.patience().round_trip(*id).filter(|_| link.is_some_and(|link| link.is_up));
        Member {
            round_trip_ms: round_trip.map(fractional_ms),
            transfer,
            id: id.as_str().to_owned(),
            client_addr: members.client_addr(*id).filter(|client_addr| *client_addr != addr),
            addr,
            voter: member.voter,
            connected: (*id != members.id()).then(|| link.is_some_and(|link| link.is_up)),
            match_index: raft.progress().and_then(|progress| progress.get(id)).map(|progress| progress.match_index.0),
            version: version.map(|version| Version {
                data_format: if format > FORMAT { format } else { version.data_format },
                ..version
            }),
        }
    };
    raft.configuration().members().iter().map(row).collect()
}
