//! `raft-node`: one member of a Raft key-value cluster.

use std::sync::Arc;

use crate::command::{Common, Failure, Output, Tool, ready, signals};
use crate::http::machine::Halted;
use crate::http::raft::{Api, Dialler, Members, NodeInfo, Subscribers};
use crate::net::advertise::ServerAddress;
use crate::net::disk::{self, Reserve};
use crate::net::driver::Driver;
use crate::net::full_disk;
use crate::net::identity::data_dir::Claim;
use crate::net::identity::random_id::RandomId;
use crate::net::links::Links;
use crate::net::node;
use crate::net::writer::RecordKind;
use crate::raft::Record;
use crate::raft_kv::{Event, PROTOCOL};
use crate::tools::entropy;
use crate::tools::node::{first_request, guess_advertised_addr, open_data_dir, start_writer, warn_if_unreachable};

mod addresses;
mod args;
mod dump;
mod force_new_cluster;
mod invocation;
mod membership;
mod peer;
mod recovery;

pub use args::Args;
use force_new_cluster::Survivor;
pub use invocation::Invocation;

impl Tool for Args {
    const NAME: &'static str = "raft-node";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let stop = signals::stop_token()?;
        self.check()?;
        if self.force_new_cluster {
            self.security.keys.install()?;
            return force_new_cluster::run(Survivor::of(&self), output).await;
        }
        let (listener, addr) = self.bind().await?;
        let place = self.server_address(addr).await;
        let advertised = match &place {
            ServerAddress::Said(at) => Some(at.clone()),
            ServerAddress::Listening(addr) => (!addr.ip().is_unspecified()).then(|| addr.to_string()),
        };
        self.security.install(self.id, addr, self.listen.iter().chain(&advertised).map(String::as_str))?;
        let data_dir = self.data_dir();
        let is_new = std::fs::read_dir(&data_dir).map_or(true, |mut entries| entries.next().is_none());
        if is_new {
            self.check_join(addr, &place).await?; // a node with existing data does not need to join again
        }
        let claim = Claim {
            tool: Self::NAME,
            protocol: PROTOCOL,
            id: self.id.as_str(),
            incarnation: RandomId(entropy()?),
            members: &self.first_members(advertised.as_deref()),
            moved: self.moved,
        };
        let mut data_dir = open_data_dir(&data_dir, &claim)?;
        let (mut log, machine, known) = self.recover(&mut data_dir, advertised.as_deref())?;
        let (configuration, known) = (machine.raft().configuration().clone(), Arc::new(known));

        let reserve = Reserve::default();
        reserve.set_snapshot_bytes(machine.state().snapshot_bytes());
        log.keep(reserve.clone());
        let (writer, disk_metrics) = start_writer(log, Some(&known), RECORDS)?;
        let links = Links::default();
        let given = self.others().map(|peer| (peer.id, peer.addr.clone())).collect();
        let members = Members::new(self.id, configuration, given, known, links.clone());
        let members = Arc::new(members.map_err(|error| Failure::local(error.to_string()))?);
        let (subscribers, halted) = (Subscribers::default(), Halted::default());
        let on_event = {
            let (subscribers, output, members) = (subscribers.clone(), output.clone(), members.clone());
            move |event| {
                report_role(&output, &event);
                if let Event::MembersChanged(configuration) = &event {
                    membership::on_members_changed(&members, configuration);
                }
                subscribers.on_event(event);
            }
        };
        let (driver, handle) = Driver::new(machine, entropy()?, self.busy_poll, writer, links, on_event);

        let info = NodeInfo {
            id: self.id,
            names: self.names(advertised.as_deref()),
            addr: advertised.unwrap_or_else(|| guess_advertised_addr(addr).to_string()),
            members: members.clone(),
            may_cut: self.cut,
            disk: disk_metrics.clone(),
            stale_reads: Default::default(),
            reserve: reserve.clone(),
        };
        tokio::spawn(warn_if_unreachable(place.clone(), self.others().map(|peer| peer.addr.clone()).collect()));
        let dialler = Dialler { id: self.id, place, members };
        tokio::spawn(membership::begin(handle.clone(), dialler.members.clone()));
        tokio::spawn(membership::learn_cluster(handle.clone(), dialler.members.clone()));
        tokio::spawn(membership::follow(dialler.clone()));
        let api = Api::new(handle.clone(), info, subscribers.clone(), first_request()?, halted.clone());
        let (size_handle, compaction_api) = (handle.clone(), api.clone());
        tokio::spawn(full_disk::compact(
            reserve,
            async move || size_handle.inspect(|machine| machine.state().snapshot_bytes()).await,
            async move || compaction_api.compact().await,
        ));
        let server = api.clone().serve(listener, stop.clone());

        ready::announce(output, Self::NAME, Some(self.id.as_str()), addr, self.ready_file.as_deref())?;
        if let Some(at) = self.join {
            tokio::spawn(membership::join(at, handle, dialler, output.clone()));
        }

        let (watchers, transfer_timeout) = (subscribers.clone(), *self.election_timeout.end());
        let on_stop = async move {
            ready::stopping();
            watchers.dismiss_watchers();
            api.transfer_leadership(transfer_timeout).await;
            if let Some(why) = disk_metrics.stall_reason() {
                tracing::warn!("{why}. Stopping without waiting for the disk");
                watchers.give_up();
            }
        };
        let halt = |error: &disk::Error| {
            tracing::error!("{error}. Rejecting all requests until the node has stopped"); // the other nodes continue without this node
            drop(halted.set(error.to_string()));
            subscribers.give_up();
        };
        let result = node::run(driver, server, stop, on_stop, halt).await;
        result.map_err(|error| Failure::local(error.to_string()))
    }
}

/// Lets the disk writer recognise the start and the end of a snapshot. A complete snapshot makes all earlier log records obsolete.
const RECORDS: RecordKind<Record> = RecordKind {
    entries: Record::entries,
    begins: |record| matches!(record, Record::SnapshotBegin(_)),
    completes: |record| matches!(record, Record::SnapshotEnd),
};

/// With `--json`, prints each change of role or leader to stdout. Without `--json`, these changes are only logged to stderr.
fn report_role(output: &Output, event: &Event) {
    if let (true, Event::RoleChanged { role, term, leader }) = (output.is_json(), event) {
        let leader = leader.map(|leader| leader.as_str().to_owned());
        let event = serde_json::json!({ "event": "role", "state": role.as_str(), "term": term.0, "leader": leader });
        let _ = output.line(&event.to_string()); // an output error must not stop the server
    }
}
