//! Restores a node from its data directory, and reads or rewrites the directory of a stopped node.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use netbelt_protocols::kv::{SnapshotError, State, StoreNode};
use netbelt_protocols::raft::{self, Checkpoint, Configuration, HardState, Index, Member, Payload, Raft, Record};
use netbelt_protocols::replicated::{Application, RecoverError, Replay, Replicated};
use netbelt_wire::Wire;
use netbelt_wire::node_id::NodeId;

use super::config::Config;
use super::restored;
use crate::disk::{self, Batch, Log};
use crate::identity::data_dir::{DataDir, DataDirError, Named, Remains};
use crate::identity::known_peers::{KnownPeers, addrs_in};
use crate::identity::random_id::MemberAddr;
use crate::net::member_addrs::Start;
use crate::net::setting_names::SettingNames;
use crate::raft::membership::AddressBook;
use crate::runtime::error::{Error, entropy};
use crate::runtime::site::Site;
use crate::runtime::storage::{open_log, replay};
use crate::runtime::term_clock::cold_term;

/// Restores the Raft log, the state machine and the list of known peers. If the node has never taken part in a cluster, the configured
/// members replace the stored ones.
pub(super) fn recover<A: Application>(
    site: &Site,
    config: &Config,
    dir: &mut DataDir,
) -> Result<(Log, Replicated<A>, KnownPeers), Error> {
    let mut known = site.known_peers(dir)?;
    if let Some(backup) = dir.backup()
        && known.cluster().is_none()
    {
        restored::check_memory(dir.path(), backup.memory)?;
    }
    let (mut log, mut machine) = load::<A>(config, dir)?;
    if dir.backup().is_some() && restored::is_cut(machine.raft()) {
        let why = "it lacks the end of the restored backup, as after an interrupted copy".to_owned();
        return Err(DataDirError::Damaged { path: dir.log(), why }.into());
    }
    dir.mark_log();
    // A partial copy can lack peers.json.
    let has_other_voter = machine.raft().configuration().voters().any(|voter| voter != site.id);
    if known.is_lone_copy() && has_other_voter && !is_untouched(dir, machine.raft()) {
        return Err(DataDirError::Copied { path: dir.path().to_owned(), id: site.id.to_string() }.into());
    }
    if is_untouched(dir, machine.raft()) && !known.has_waited() {
        let members = config.first_members();
        if dir.backup().is_some() {
            if set_restored_members(site, config, dir, &mut log, machine.raft())? {
                drop((log, machine));
                (log, machine) = load(config, dir)?;
            }
        } else if (config.join.is_some() || !config.peers.is_empty()) && *dir.first_members() != members {
            drop((log, machine));
            dir.begin_with(&members)?;
            (log, machine) = load(config, dir)?;
        }
        if dir.is_founding() {
            let peers = dir.first_members().keys().filter(|id| *id != site.id.as_str()).cloned().collect();
            known = known.waiting_for(peers, site.peers_have_no_data);
            if dir.backup().is_some() {
                known.set_restored();
            }
        }
    } else if site.peers_have_no_data {
        tracing::info!("{} has no effect, because {} has been started before", site.names.peers_have_no_data, site.id);
    }
    check_members(&config.peers, site, dir, machine.raft().configuration())?;
    Ok((log, machine, known))
}

/// Combines the stored addresses with those of this start.
pub(super) fn open_addrs(
    site: &Site,
    config: &Config,
    dir: &DataDir,
    known: &KnownPeers,
    configuration: &Configuration,
) -> AddressBook {
    let stored = known.addrs();
    let own = config.advertised().unwrap_or_default();
    let mut given = config.peers.clone();
    // A directory that has only changed its disk is no clone, and its options may be stale.
    let is_at_same_addr = !own.is_empty()
        && match stored.get(site.id.as_str()).and_then(|own| own.reported.as_ref()) {
            Some(last) => *last == own,
            None => {
                let logged = configuration.members().get(&site.id).map(|own| MemberAddr::of(&own.addr).addr);
                logged.iter().chain(dir.first_members().get(site.id.as_str())).all(|addr| *addr == own)
            }
        };
    let start = Start { is_hint: site.is_etcd, moved: site.moved, is_at_same_addr, ..Start::default() };
    given.extend((site.moved && !is_at_same_addr).then_some((site.id, own)));
    AddressBook::open(stored, &given, dir.first_members(), configuration, start)
}

/// Returns true if the node is a first member, and has taken part in no election.
pub(super) fn is_untouched(dir: &DataDir, raft: &Raft) -> bool {
    if dir.backup().is_some() {
        return restored::is_untouched(raft);
    }
    let is_first = dir.is_founding() || dir.first_members().len() == 1;
    is_first && raft.hard_state() == HardState::default() && raft.log().last().index == Index(0)
}

/// Makes the configured peers the members of a restored node. Returns true if that has changed the log.
fn set_restored_members(
    site: &Site,
    config: &Config,
    dir: &mut DataDir,
    log: &mut Log,
    raft: &Raft,
) -> Result<bool, Error> {
    let place = dir.path().display().to_string();
    let is_other = |at: &String| *at != site.addr.to_string() && Some(at) != config.advertised().as_ref();
    if site.is_etcd && dir.backup().is_some_and(|backup| backup.named == Named::Members) {
        tracing::info!("the members are those that the restore of {place} has named");
    } else if !config.peers.is_empty() {
        dir.begin_with(&config.listed_members())?;
    } else if !dir.is_founding() && config.join.as_ref().is_some_and(is_other) {
        // The node would serve alone, beside the cluster that it was meant to join.
        let SettingNames { join, peers, .. } = site.names;
        return Err(Error::config(format!(
            "{place} was restored from a backup, so it cannot join a cluster. Use an empty directory with {join}, or name the other \
             restored members in {peers}"
        )));
    }
    let members = voters(dir.first_members(), &place, |_| None)?;
    if (!dir.is_founding() && raft.configuration().contains(site.id)) || members == *raft.configuration() {
        return Ok(false);
    }
    let mut batch = Batch::new();
    for record in restored::with_members(raft, members) {
        batch.push_with(|out| record.encode(out));
    }
    log.append(&mut batch)?;
    Ok(true)
}

/// Warns if one of the `peers` is no member. Fails instead if the membership has never changed, because that node was probably left out
/// when the cluster was created. For etcd, the list is only a hint.
fn check_members(
    peers: &BTreeMap<NodeId, String>,
    site: &Site,
    dir: &DataDir,
    configuration: &Configuration,
) -> Result<(), Error> {
    let name = site.names.peers;
    for (id, given) in peers {
        let stored = configuration.members().get(id).map(|member| MemberAddr::of(&member.addr).addr);
        if let Some(stored) =
            stored.filter(|stored| (!site.is_etcd || site.moved) && !stored.is_empty() && stored != given)
        {
            tracing::warn!(
                "{name} gives {given} as the address of {id}, and the cluster gives {stored}. Preferring {given}"
            );
        }
    }
    let given: Vec<_> = peers.keys().filter(|id| !configuration.contains(**id)).map(NodeId::to_string).collect();
    let stored: Vec<_> = configuration.members().keys().map(NodeId::to_string).collect();
    if given.is_empty() || stored.is_empty() {
        return Ok(());
    }
    let awaits_joiners = dir.backup().is_some() && !dir.is_founding();
    if !site.is_etcd && !awaits_joiners && stored.iter().eq(dir.first_members().keys()) {
        return Err(Error::OtherMembers { dir: dir.path().to_owned(), stored, given, term: 0 });
    }
    let unknown = given.join(", ");
    let members = stored.join(", ");
    let join = site.names.join;
    tracing::warn!(
        "{name} names {unknown}, but the members of this cluster are {members}. Ignoring {unknown}; a new member needs {join}"
    );
    Ok(())
}

/// Returns the first members as voters. `addr_of` can replace a stored address. `place` names the directory in errors.
pub(super) fn voters(
    members: &BTreeMap<String, String>,
    place: &str,
    addr_of: impl Fn(NodeId) -> Option<String>,
) -> Result<Configuration, Error> {
    let voter = |(id, addr): (&String, &String)| {
        let id = id.parse().map_err(|source| Error::Members { place: place.to_owned(), source })?;
        Ok((id, Member { voter: true, addr: addr_of(id).unwrap_or_else(|| addr.clone()) }))
    };
    members.iter().map(voter).collect()
}

/// Opens the Raft log and rebuilds the state machine from its records. Holds only one log segment in memory at a time.
fn load<A: Application>(config: &Config, dir: &DataDir) -> Result<(Log, Replicated<A>), Error> {
    let own = |id| (id == config.raft.id).then(|| config.advertised().unwrap_or_default());
    let addr_of = |id| config.peers.get(&id).cloned().or_else(|| own(id));
    let initial = voters(dir.first_members(), &dir.path().display().to_string(), addr_of)?;
    let raft = raft::Config { boot_nonce: entropy()?, cold_term: cold_term(), initial, ..config.raft.clone() };
    let dir = &dir.log();
    let (records, machine) = replay_log(raft, config.snapshot_every, dir, || open_log(dir), |_| {})?;
    Ok((records.finish()?.0, machine))
}

/// The result of reading a log without modifying it.
#[derive(Debug)]
pub struct LogContents {
    /// The Raft state machine that was rebuilt from the log. It is only for reading, and must not be started.
    pub machine: StoreNode,
    /// Index of the last entry that is known to be committed.
    pub committed: Index,
}

/// Reads the log in the data directory of a stopped node of the store.
pub fn read(remains: &Remains) -> Result<LogContents, Error> {
    remains.check_log()?;
    let id: NodeId =
        remains.id().parse().map_err(|source| Error::Members { place: remains.id().to_owned(), source })?;
    let initial = voters(remains.first_members(), remains.id(), |_| None)?;
    let config = raft::Config { initial, ..raft::Config::new(id, 0, []) };
    let dir = &remains.log();
    let mut applied = Index(0);
    // A snapshot covers only committed entries, so even an incomplete snapshot proves that its last entry is committed.
    let on_record = |record: &Record| {
        if let Record::SnapshotBegin(checkpoint) = record {
            applied = applied.max(checkpoint.last.index);
        }
    };
    let (_, machine): (_, StoreNode) = replay_log(config, u64::MAX, dir, || Ok(Log::read(dir)?), on_record)?;
    let raft = machine.raft();
    let is_alone = raft.configuration().voters().eq([id]);
    let committed = if is_alone { raft.log().last().index } else { raft.commit_index().max(applied) };
    Ok(LogContents { machine, committed })
}

/// Returns the addresses at which the stopped node would look for each member, and those that it was last started with.
pub fn member_addrs(
    remains: &Remains,
    configuration: &Configuration,
    given: &BTreeMap<NodeId, String>,
) -> BTreeMap<NodeId, Vec<String>> {
    let stored = addrs_in(remains.path());
    let book = AddressBook::open(stored.clone(), given, remains.first_members(), configuration, Start::default());
    let addrs = |(id, member): (&NodeId, &Member)| {
        let mut addrs = book.ordered(*id, Some(&MemberAddr::of(&member.addr).addr));
        let last = stored.get(id.as_str()).and_then(|stored| stored.given.clone());
        addrs.extend(last.filter(|last| !given.contains_key(id) && !addrs.contains(last)));
        (*id, addrs)
    };
    configuration.members().iter().map(addrs).collect()
}

/// Writes a new log that contains only a snapshot of `state`.
pub fn write_snapshot(dir: &Path, mut state: State, checkpoint: Checkpoint) -> Result<(), Error> {
    let view = state.open_view();
    let chunks = std::iter::from_fn(|| state.next_chunk(view)).map(Record::SnapshotChunk);
    write_log(dir, [Record::SnapshotBegin(checkpoint)].into_iter().chain(chunks).chain([Record::SnapshotEnd]))
}

/// Writes a new log.
pub fn write_log(dir: &Path, records: impl Iterator<Item = Record>) -> Result<(), Error> {
    let (mut log, _) = open_log(dir)?.finish()?;
    log.begin_bulk_load();
    let mut batch = Batch::new();
    for record in records {
        batch.push_with(|out| record.encode(out));
        // Each append flushes. The rest of a segment has room for the largest chunk.
        if batch.bytes() >= log.max_batch_bytes() / 8 {
            log.append(&mut batch)?;
        }
    }
    log.append(&mut batch)?;
    Ok(log.end_bulk_load()?)
}

fn replay_log<A: Application, R: Iterator<Item = Result<Bytes, disk::Error>>>(
    config: raft::Config,
    snapshot_every: u64,
    dir: &Path,
    open: impl Fn() -> Result<R, Error>,
    mut on_record: impl FnMut(&Record),
) -> Result<(R, Replicated<A>), Error> {
    let failed = |error| match error {
        RecoverError::Snapshot(error @ SnapshotError::Format(_)) => {
            Error::undecodable(dir, "the snapshot".to_owned(), error)
        }
        error => Error::Inconsistent { doing: "read", dir: dir.to_owned(), source: error.into() },
    };
    let mut recovery = Replay::<A>::new(config.initial.clone());
    loop {
        let mut records = open()?;
        replay(dir, records.by_ref(), |record| {
            on_record(&record);
            check_commands::<A>(&record, dir)?;
            recovery.push(record).map_err(|error| failed(error.into()))
        })?;
        match recovery.lacks() {
            None => return Ok((records, recovery.finish(config, snapshot_every).map_err(failed)?)),
            Some(snapshot) => recovery = Replay::keeping(config.initial.clone(), snapshot),
        }
    }
}

/// Fails if an entry contains a command from a newer version. Without this check, the error would appear only at commit time.
fn check_commands<A: Application>(record: &Record, dir: &Path) -> Result<(), Error> {
    let (Record::Append(entries) | Record::SnapshotTail(entries)) = record else { return Ok(()) };
    for entry in entries {
        if let Payload::Command(command) = &entry.payload {
            A::decode(command.clone())
                .map_err(|error| Error::undecodable(dir, format!("entry {}", entry.position.index.0), error))?;
        }
    }
    Ok(())
}
