//! Restores a node from its data directory.

use std::collections::BTreeMap;
use std::path::Path;

use super::args::{Args, NAME, peers_option_name};
use crate::command::Failure;
use crate::http::replica::rejected::RejectedFiles;
use crate::kv::command::SessionRequest;
use crate::net::disk::{Log, Options};
use crate::net::identity::boot_history::BootHistory;
use crate::net::identity::cluster::Cluster;
use crate::net::identity::data_dir::{Claim, DataDir};
use crate::net::identity::known_peers::{KnownPeers, Membership};
use crate::net::identity::peer_names::PeerNames;
use crate::net::identity::random_id::RandomId;
use crate::replica::{PROTOCOL, Payload, Promise, Record, Recovery, Replica, Rule, StartError};
use crate::tools::entropy;
use crate::tools::node::{data_dir_failure, disk_failure, newer_version_failure, open_data_dir, replay};

pub(super) struct RecoveredNode {
    pub(super) dir: DataDir,
    pub(super) log: Log,
    pub(super) machine: Replica,
    /// The IDs of the peers' data directories, used to detect a peer that was wiped and has forgotten its votes. Only with `--rule vote`.
    pub(super) known: Option<KnownPeers>,
    pub(super) cluster: Cluster,
    pub(super) names: PeerNames,
    /// True if the node has already taken part in the cluster. It may then have votes or writes that must not be lost.
    pub(super) has_begun: bool,
    pub(super) rejected: RejectedFiles,
}

impl Args {
    /// Restores the node from its data directory. `own` is the address at which clients reach the node.
    pub(super) fn recover(&self, own: &str) -> Result<RecoveredNode, Failure> {
        let (named, unnamed) = (self.named(), self.unnamed());
        // A peer's address serves as its name until the peer reports the real name.
        let members: BTreeMap<String, String> = named
            .iter()
            .map(|(id, addr)| (id.to_string(), addr.clone()))
            .chain(unnamed.iter().map(|addr| (addr.clone(), addr.clone())))
            .chain([(self.id.to_string(), own.to_owned())])
            .collect();
        let claim = Claim {
            tool: NAME,
            protocol: PROTOCOL,
            id: self.id.as_str(),
            incarnation: RandomId(entropy()?),
            members: &members,
            moved: self.moved,
        };
        let dir = open_data_dir(&self.data_dir(), &claim)?;
        let path = dir.log();
        let mut log = Log::open(&path, Options::new(entropy()?)).map_err(|error| disk_failure(&error))?;
        let mut recovery = Recovery::default();
        let mut has_writes = false;
        replay(&path, log.by_ref(), |record: Record| {
            has_writes |= check_writes(&record, &path)?;
            recovery.push(record);
            Ok(())
        })?;
        let (log, _) = log.finish().map_err(|error| disk_failure(&error))?;
        let machine = Replica::recovered(self.config(unnamed.len(), entropy()?), recovery);
        let machine = machine.map_err(|error| recovery_failure(&path, &error))?;
        let machine = if self.peers_have_no_data { machine } else { machine.without_memory() };
        let rejected = RejectedFiles::of(dir.path());
        rejected.settle(|position| machine.log().had(position)).map_err(|error| {
            Failure::local(format!("cannot recover the files of rejected writes in {}: {error}", dir.path().display()))
        })?;
        let names = PeerNames::open(dir.path()).map_err(|error| data_dir_failure(&error))?;
        let has_data = has_writes || !machine.store().is_empty();
        let cluster = Cluster::open(dir.path(), has_data).map_err(|error| data_dir_failure(&error))?;
        let is_untouched = machine.promise() == Promise::default() && machine.log().last().offset.0 == 0;
        let mut found =
            RecoveredNode { dir, log, machine, known: None, cluster, names, has_begun: !is_untouched, rejected };
        if self.rule == Rule::Vote {
            found.load_known_peers(self)?;
        } else if self.peers_have_no_data {
            tracing::info!("--peers-have-no-data has no effect without --rule vote");
        }
        Ok(found)
    }
}

impl RecoveredNode {
    /// Loads the IDs of the peers' data directories, which `--rule vote` needs. If this node is new, also records which peers it must wait
    /// for before it takes part in the cluster.
    fn load_known_peers(&mut self, args: &Args) -> Result<(), Failure> {
        let (dir, id) = (&self.dir, args.id.as_str());
        let known = BootHistory::begin(dir.path(), RandomId(entropy()?))
            .and_then(|starts| KnownPeers::open(dir.path(), id, dir.incarnation(), starts))
            .map_err(|error| data_dir_failure(&error))?
            .with_membership(Membership::Replicated);
        self.has_begun |= known.has_waited();
        let is_new = !self.has_begun && (!args.named().is_empty() || !args.unnamed().is_empty());
        if args.peers_have_no_data && !is_new {
            tracing::info!(
                "--peers-have-no-data has no effect: it applies only to the first start of a node that has peers"
            );
        }
        self.known = Some(if is_new {
            let named = args.named().keys().map(ToString::to_string).collect();
            known.waiting_for(named, args.peers_have_no_data).waiting_for_unnamed(args.unnamed())
        } else {
            known
        });
        Ok(())
    }
}

/// Replaces the stored member list with `members`. With `--rule vote`, fails if the list has changed and the node has already taken part in
/// the cluster. A majority of the old members might not overlap with a majority of the new members.
pub(super) fn check_members(
    dir: &mut DataDir,
    members: &BTreeMap<String, String>,
    rule: Rule,
    has_begun: bool,
) -> Result<(), Failure> {
    if dir.first_members().keys().eq(members.keys()) {
        return Ok(());
    }
    if rule != Rule::Vote || !has_begun {
        return match dir.begin_with(members) {
            Err(error) if rule != Rule::Vote => {
                tracing::warn!("{error}"); // only --rule vote depends on the stored members
                Ok(())
            }
            result => result.map_err(|error| data_dir_failure(&error)),
        };
    }
    let names = |members: &BTreeMap<String, String>| members.keys().cloned().collect::<Vec<_>>().join(", ");
    Err(Failure::local(format!(
        "{} belongs to the nodes {}, but {} and --id name {}. With --rule vote the nodes must stay the same: name the nodes of the \
         directory, or start every node with a new, empty directory",
        dir.path().display(),
        names(dir.first_members()),
        peers_option_name(),
        names(members),
    )))
}

/// Returns true if `record` contains writes. Decodes each write, so that a write from a newer netbelt version fails at start-up.
fn check_writes(record: &Record, dir: &Path) -> Result<bool, Failure> {
    let (Record::Append(entries) | Record::SnapshotTail(entries)) = record else { return Ok(false) };
    let mut has_writes = false;
    for entry in entries {
        if let Payload::Write(request) = &entry.payload {
            has_writes = true;
            let known = SessionRequest::decode(request.clone());
            known.map_err(|error| newer_version_failure(dir, &format!("entry {}", entry.position.offset.0), &error))?;
        }
    }
    Ok(has_writes)
}

fn recovery_failure(dir: &Path, error: &StartError) -> Failure {
    match error {
        StartError::Config(error) => Failure::usage(error.to_string()),
        StartError::Records(error) => Failure::local(format!(
            "cannot start from the log in {}: {error}. Restore the whole data directory from a copy, or, without --rule vote, start \
             with an empty directory: the node then gets a full copy from its leader",
            dir.display()
        )),
    }
}
