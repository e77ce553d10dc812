//! Restores a node from its data directory.

use std::path::Path;

use netbelt_protocols::kv::command::SessionRequest;
use netbelt_protocols::replica::change::Past;
use netbelt_protocols::replica::{self, PROTOCOL, Payload, Promise, Record, Recovery, Replica, Rule, StartError};

use super::change::Change;
use super::config::Config;
use crate::disk::Log;
use crate::identity::cluster::Cluster;
use crate::identity::data_dir::DataDir;
use crate::identity::known_peers::{KnownPeers, Membership};
use crate::identity::peer_names::PeerNames;
use crate::replica::api::rejected::RejectedFiles;
use crate::runtime::error::{Error, entropy};
use crate::runtime::site::Site;
use crate::runtime::storage::{open_log, replay};

pub(super) struct RecoveredNode {
    pub(super) dir: DataDir,
    pub(super) log: Log,
    pub(super) machine: Replica,
    /// The ids of the peers' data directories, which reveal a peer that was wiped and has forgotten its votes. Only with [`Rule::Vote`].
    pub(super) known: Option<KnownPeers>,
    pub(super) cluster: Cluster,
    pub(super) stored_names: PeerNames,
    /// With votes, the past of a node that has taken part in a cluster.
    pub(super) past: Option<Past>,
    pub(super) change: Option<Change>,
    pub(super) rejected: RejectedFiles,
}

/// `own` is the address at which clients reach the node.
pub(super) fn recover(site: &Site, config: &Config, own: &str) -> Result<RecoveredNode, Error> {
    // A peer's address serves as its name until the peer reports the real name.
    let named = config.named.iter().map(|(id, addr)| (id.to_string(), addr.clone()));
    let unnamed = config.unnamed.iter().map(|addr| (addr.clone(), addr.clone()));
    let members = named.chain(unnamed).chain([(site.id.to_string(), own.to_owned())]).collect();
    let dir = site.open_data_dir(PROTOCOL, &members)?;
    let path = dir.log();
    let mut log = open_log(&path)?;
    let mut recovery = Recovery::default();
    let mut has_writes = false;
    replay(&path, log.by_ref(), |record: Record| {
        has_writes |= check_writes(&record, &path)?;
        recovery.push(record);
        Ok(())
    })?;
    let (log, _) = log.finish()?;
    let machine = Replica::recovered(replica::Config { seed: entropy()?, ..config.machine.clone() }, recovery);
    let machine = machine.map_err(|error| match error {
        StartError::Config(error) => Error::config(error),
        StartError::Records(error) => Error::Inconsistent { doing: "start from", dir: path, source: error.into() },
    })?;
    let mut machine = machine.with_scaling(config.scaling);
    if config.has_fixed_timeout {
        machine.fix_timeouts();
    }
    let is_founder = site.peers_have_no_data && machine.promise() == Promise::default();
    let mut machine = if is_founder { machine } else { machine.without_memory() };
    let rejected = RejectedFiles::of(dir.path());
    let doing = format!("recover the files of rejected writes in {}", dir.path().display());
    rejected.settle(|position| machine.log().had(position)).map_err(|source| Error::Io { doing, source })?;
    let stored_names = PeerNames::open(dir.path())?;
    let cluster = Cluster::open(dir.path(), has_writes || !machine.store().is_empty())?;
    let mut known = None;
    let mut past = None;
    let change = Change::read(dir.path(), &machine)?;
    if change.as_ref().is_some_and(|change| change.past.is_complete) {
        machine.trust_data();
    }
    if config.machine.rule == Rule::Vote {
        let peers = site.known_peers(&dir)?.with_membership(Membership::Replicated);
        if machine.promise() != Promise::default() || machine.log().last().offset.0 > 0 || peers.has_waited() {
            past = Some(machine.past(
                dir.first_members().keys().cloned().collect(),
                peers.has_voted(),
                peers.was_lossless(),
            ));
        }
        known = Some(if past.is_some() || members.len() == 1 {
            site.log_needless_founding();
            peers
        } else {
            let named = config.named.keys().map(ToString::to_string).collect();
            peers.waiting_for(named, site.peers_have_no_data).waiting_for_unnamed(config.unnamed.clone())
        });
    } else if site.peers_have_no_data {
        tracing::info!("{} has no effect without {}", site.names.peers_have_no_data, site.names.vote);
    }
    Ok(RecoveredNode { dir, log, machine, known, cluster, stored_names, past, change, rejected })
}

/// Returns true if `record` contains writes. Decodes each write, so that a write from a newer netbelt version fails at start-up.
fn check_writes(record: &Record, dir: &Path) -> Result<bool, Error> {
    let (Record::Append(entries) | Record::SnapshotTail(entries)) = record else { return Ok(false) };
    let mut has_writes = false;
    for entry in entries {
        if let Payload::Write(request) = &entry.payload {
            has_writes = true;
            let known = SessionRequest::decode(request.clone());
            known.map_err(|error| Error::undecodable(dir, format!("entry {}", entry.position.offset.0), error))?;
        }
    }
    Ok(has_writes)
}
