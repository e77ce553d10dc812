//! Restores a node from its data directory.

use std::collections::BTreeMap;
use std::path::Path;

use hyper::body::Bytes;

use super::args::{Args, peers_option_name};
use super::peer::Peer;
use crate::command::Failure;
use crate::defaults::SNAPSHOT_EVERY;
use crate::kv::{RaftKv, SessionRequest, SnapshotError};
use crate::net::disk::{self, Log, Options};
use crate::net::identity::boot_history::BootHistory;
use crate::net::identity::data_dir::{DataDir, DataDirError, Remains};
use crate::net::identity::known_peers::KnownPeers;
use crate::net::identity::random_id::{MemberAddr, RandomId};
use crate::node_id::{InvalidNodeId, NodeId};
use crate::raft::{Config, Configuration, HardState, Index, Member, Payload, Record};
use crate::raft_kv::{RecoverError, Recovery};
use crate::tools::entropy;
use crate::tools::node::{data_dir_failure, disk_failure, newer_version_failure, replay};

impl Args {
    /// Restores the Raft log, the state machine and the list of known peers. If the node has never taken part in a cluster, the initial
    /// members on the command line replace the stored ones.
    pub(super) fn recover(
        &self,
        data_dir: &mut DataDir,
        advertised: Option<&str>,
    ) -> Result<(Log, RaftKv, KnownPeers), Failure> {
        let local = |error: DataDirError| data_dir_failure(&error);
        let recover = |data_dir: &DataDir| {
            let config = self.config(data_dir, advertised)?;
            recover(config, self.snapshot_every.unwrap_or(SNAPSHOT_EVERY), &data_dir.log())
        };
        let (mut log, mut machine) = recover(data_dir)?;
        let mut known = BootHistory::begin(data_dir.path(), RandomId(entropy()?))
            .and_then(|starts| KnownPeers::open(data_dir.path(), self.id.as_str(), data_dir.incarnation(), starts))
            .map_err(local)?;
        if data_dir.is_founding() && is_untouched(&machine) && !known.has_waited() {
            let members = self.first_members(advertised);
            if self.names_members() && *data_dir.first_members() != members {
                drop((log, machine));
                data_dir.begin_with(&members).map_err(local)?;
                (log, machine) = recover(data_dir)?;
            }
            if data_dir.is_founding() {
                let peers = data_dir.first_members().keys().filter(|id| *id != self.id.as_str()).cloned().collect();
                known = known.waiting_for(peers, self.peers_have_no_data);
            }
        } else if self.peers_have_no_data {
            tracing::info!("--peers-have-no-data has no effect, because {} has been started before", self.id);
        }
        self.check_members(data_dir, machine.raft().configuration())?;
        Ok((log, machine, known))
    }

    /// Checks that each `--peer` node is a cluster member. If a node is not, and the membership has never changed, the check fails: the
    /// node was probably left out when the cluster was created. If the membership has changed, the check only logs a warning.
    fn check_members(&self, data_dir: &DataDir, configuration: &Configuration) -> Result<(), Failure> {
        for Peer { id, addr: given, .. } in self.others() {
            let stored = configuration.members().get(id).map(|member| MemberAddr::of(&member.addr).addr);
            if let Some(stored) = stored.filter(|stored| !stored.is_empty() && stored != given) {
                tracing::warn!(
                    "{} gives {given} as the address of {id}, and the cluster gives {stored}. Using {given}",
                    peers_option_name()
                );
            }
        }
        let unknown = self.others().map(|peer| peer.id).filter(|id| !configuration.contains(*id));
        let unknown: Vec<_> = unknown.map(|id| id.to_string()).collect();
        if unknown.is_empty() || configuration.members().is_empty() {
            return Ok(());
        }
        let names: Vec<_> = configuration.members().keys().map(NodeId::as_str).collect();
        let (unknown, members) = (unknown.join(", "), names.join(", "));
        let first: Vec<_> = data_dir.first_members().keys().map(String::as_str).collect();
        if names != first {
            tracing::warn!(
                "{} names {unknown}, but the members of this cluster are {members}. Ignoring {unknown}",
                peers_option_name()
            );
            return Ok(());
        }
        Err(Failure::local(format!(
            "{} belongs to a cluster of {members}, and {} names {unknown}. Choose another --data-dir, or leave {unknown} out and \
             let it join later (raft-node --id {unknown} --join HOST:PORT)",
            data_dir.path().display(),
            peers_option_name(),
        )))
    }

    fn config(&self, data_dir: &DataDir, advertised: Option<&str>) -> Result<Config, Failure> {
        let given: BTreeMap<_, _> = self.others().map(|peer| (peer.id.as_str(), peer.addr.as_str())).collect();
        let mut initial = Vec::new();
        for (id, first_addr) in data_dir.first_members() {
            let addr = match given.get(id.as_str()) {
                Some(addr) => addr,
                None if id == self.id.as_str() => advertised.unwrap_or_default(),
                None => first_addr,
            };
            let damaged = |error: InvalidNodeId| {
                Failure::local(format!("the members in {} are damaged: {error}", data_dir.path().display()))
            };
            initial.push((id.parse().map_err(damaged)?, Member { voter: true, addr: addr.to_owned() }));
        }
        Ok(Config { boot_nonce: entropy()?, initial: initial.into_iter().collect(), ..self.timing() })
    }
}

/// Returns true if the node has no term, no vote and no log entries.
fn is_untouched(machine: &RaftKv) -> bool {
    let raft = machine.raft();
    raft.hard_state() == HardState::default() && raft.log().last().index == Index(0)
}

/// Opens the Raft log and rebuilds the state machine from its records. Holds only one log segment in memory at a time.
fn recover(config: Config, snapshot_every: u64, dir: &Path) -> Result<(Log, RaftKv), Failure> {
    let open = || Log::open(dir, Options::new(entropy()?)).map_err(|error| disk_failure(&error));
    let (records, recovery) = replay_log(&config.initial, dir, open, |_| {})?;
    let machine = recovery.finish(config, snapshot_every).map_err(|error| recovery_failure(dir, &error))?;
    let (log, _) = records.finish().map_err(|error| disk_failure(&error))?;
    Ok((log, machine))
}

/// The result of reading a log without modifying it.
#[derive(Debug)]
pub(super) struct LogContents {
    /// The Raft state machine that was rebuilt from the log. It is only for reading, and must not be started.
    pub(super) machine: RaftKv,
    /// Index of the last entry that is known to be committed.
    pub(super) committed: Index,
}

/// Reads the log in the data directory of a stopped node.
pub(super) fn read(remains: &Remains) -> Result<LogContents, Failure> {
    let damaged =
        |error: InvalidNodeId| Failure::local(format!("the members in {} are damaged: {error}", remains.id()));
    let id: NodeId = remains.id().parse().map_err(damaged)?;
    let mut initial = Vec::new();
    for (id, addr) in remains.first_members() {
        initial.push((id.parse().map_err(damaged)?, Member { voter: true, addr: addr.clone() }));
    }
    let config = Config { initial: initial.into_iter().collect(), ..Config::new(id, 0, []) };
    let dir = &remains.log();
    let mut applied = Index(0);
    // A snapshot covers only committed entries, so even an incomplete snapshot proves that its last entry is committed.
    let on_record = |record: &Record| {
        if let Record::SnapshotBegin(checkpoint) = record {
            applied = applied.max(checkpoint.last.index);
        }
    };
    let open = || Log::read(dir).map_err(|error| disk_failure(&error));
    let (_, recovery) = replay_log(&config.initial, dir, open, on_record)?;
    let machine = recovery.finish(config, u64::MAX).map_err(|error| recovery_failure(dir, &error))?;
    let raft = machine.raft();
    let is_alone = raft.configuration().voters().eq([id]);
    let committed = if is_alone { raft.log().last().index } else { raft.commit_index().max(applied) };
    Ok(LogContents { machine, committed })
}

fn replay_log<R>(
    initial: &Configuration,
    dir: &Path,
    open: impl Fn() -> Result<R, Failure>,
    mut on_record: impl FnMut(&Record),
) -> Result<(R, Recovery), Failure>
where
    R: Iterator<Item = Result<Bytes, disk::Error>>,
{
    let mut read = |mut recovery: Recovery| {
        let mut records = open()?;
        replay(dir, records.by_ref(), |record| {
            on_record(&record);
            check_commands(&record, dir)?;
            recovery.push(record).map_err(|error| recovery_failure(dir, &RecoverError::Snapshot(error)))
        })?;
        Ok((records, recovery))
    };
    let (records, recovery) = read(Recovery::new(initial.clone()))?;
    match recovery.lacks() {
        None => Ok((records, recovery)),
        Some(snapshot) => {
            drop((records, recovery));
            read(Recovery::keeping(initial.clone(), snapshot))
        }
    }
}

/// Fails if an entry contains a command from a newer netbelt version. Without this check, the error would appear only at commit time.
fn check_commands(record: &Record, dir: &Path) -> Result<(), Failure> {
    let (Record::Append(entries) | Record::SnapshotTail(entries)) = record else { return Ok(()) };
    for entry in entries {
        if let Payload::Command(command) = &entry.payload {
            let known = SessionRequest::decode(command.clone());
            known.map_err(|error| newer_version_failure(dir, &format!("entry {}", entry.position.index.0), &error))?;
        }
    }
    Ok(())
}

fn recovery_failure(dir: &Path, error: &RecoverError) -> Failure {
    if let RecoverError::Snapshot(error @ SnapshotError::Format(_)) = error {
        return newer_version_failure(dir, "the snapshot", error);
    }
    Failure::local(format!(
        "cannot read the log in {}: {error}. Remove this member, and let it join again with an empty directory; see \
         docs/operation.md, 'A lost data directory'",
        dir.display()
    ))
}
