//! The log of a node that starts from a backup. `docs/design/identity.md` explains how such nodes become one cluster.
//!
//! | index | term | content |
//! |---|---|---|
//! | 1 | 1 | the snapshot of a [seed](kv::seed), or of an [exact one](ExactSeed) |
//! | 2 | 1 | the members |
//! | 3 to 5 | another on each member | the entries of the seed, uncommitted |

use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};
use netbelt_base::helpers::unix_time;
use netbelt_protocols::kv::exact_seed::ExactSeed;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::sizes::bytes_on_disk;
use netbelt_protocols::kv::staging::memory_of_key;
use netbelt_protocols::kv::{self, EncodedRequest};
use netbelt_protocols::raft::{
    Checkpoint, Configuration, Entry, HardState, Index, Payload, Position, Raft, Record, Term,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::versions::skip_target;

use crate::disk::Space;
use crate::limits::budget::{Budget, VOLUME_PER_BYTE, data_on_volume};
use crate::runtime::error::Error;

const SNAPSHOT: Position = Position { term: Term(1), index: Index(1) };
const MEMBERS: Position = Position { term: Term(1), index: Index(2) };
const LAST: Index = Index(5);

pub fn first_record(configuration: Configuration) -> Record {
    let hard_state = HardState { current_term: SNAPSHOT.term, voted_for: None };
    Record::SnapshotBegin(Checkpoint { hard_state, last: SNAPSHOT, configuration })
}

/// Like [`ExactSeed::write`], and returns a fingerprint of the chunks. It covers the version, so members with different bumps reject
/// each other.
pub fn write_exact<E>(
    seed: ExactSeed,
    items: impl Iterator<Item = Result<Item, E>>,
    mut take: impl FnMut(Bytes) -> Result<(), E>,
) -> Result<u64, E> {
    let mut hasher = blake3::Hasher::new();
    seed.write(items, |chunk| {
        hasher.update(&chunk);
        take(chunk)
    })?;
    Ok(hasher.finalize().as_bytes().as_slice().get_u64())
}

/// Returns the records that follow the chunks of a seed.
pub fn last_records(id: NodeId, members: Configuration, entries: [EncodedRequest; 3]) -> Vec<Record> {
    let commands = entries.map(EncodedRequest::into_bytes);
    [Record::SnapshotEnd].into_iter().chain(proposal(id, members, commands)).collect()
}

/// Returns true if the node has taken part in no election.
pub(super) fn is_untouched(raft: &Raft) -> bool {
    raft.log().base() == SNAPSHOT && raft.log().last().index == LAST && raft.hard_state().voted_for.is_none()
}

/// Returns true if the log ends before the records that every restore writes.
pub(super) fn is_cut(raft: &Raft) -> bool {
    raft.log().last().index < MEMBERS.index
}

/// Returns the records that give an [untouched](is_untouched) log other members. A skip moves to the present time.
pub(super) fn with_members(raft: &Raft, members: Configuration) -> [Record; 3] {
    let commands = raft.log().between(MEMBERS.index, LAST).into_iter().filter_map(|entry| {
        let Payload::Command(command) = entry.payload else { return None };
        let later = |version| EncodedRequest::skip_to(skip_target(version, unix_time()));
        Some(match kv::entry::Entry::decode(command.clone()) {
            Ok(kv::entry::Entry::Skip(version)) => later(version).into_bytes(),
            Ok(kv::entry::Entry::Signed(root, write)) if let kv::entry::Entry::Skip(version) = *write => {
                later(version).signed(&root).into_bytes()
            }
            _ => command,
        })
    });
    proposal(raft.config().id, members, commands)
}

/// The logs are as if each member had led for one term, and had replicated nothing. The first real leader overwrites the others' entries.
fn proposal(id: NodeId, members: Configuration, commands: impl IntoIterator<Item = Bytes>) -> [Record; 3] {
    let term = Term(MEMBERS.term.0 + members.voters().filter(|voter| *voter <= id).count() as u64);
    let current_term = Term(MEMBERS.term.0 + members.voters().count() as u64);
    let mut entries = vec![Entry { position: MEMBERS, payload: Payload::Configuration(members) }];
    for (index, command) in (MEMBERS.index.0 + 1..).zip(commands) {
        entries.push(Entry { position: Position { term, index: Index(index) }, payload: Payload::Command(command) });
    }
    [
        Record::HardState(HardState { current_term, voted_for: None }),
        Record::Append(entries),
        Record::Committed(MEMBERS.index),
    ]
}

/// Returns the mebibytes of memory with which a node accepts writes beside this much `data`.
pub const fn needed_mebibytes(data: u64) -> u64 {
    Budget::memory_for(data).div_ceil(1 << 20)
}

/// Returns true if `data` exceeds the default limit of a node with the memory of this process.
pub fn exceeds_default_limit(data: u64) -> bool {
    data > Budget::of_process().data()
}

/// Fails if the volume of `dir` is so small for `keys` of this `memory` that a node would fill it. Warns if the node would reject growth.
pub fn check_volume(dir: &Path, keys: u64, memory: u64) -> Result<(), Error> {
    let Some(volume) = Space::of(dir).map(|space| space.total_bytes) else { return Ok(()) };
    let on_disk = memory.saturating_sub(keys * (memory_of_key(0, 0, false) - bytes_on_disk(1, 0, 0)));
    let why = format!(
        "its data takes {on_disk} bytes on disk, which needs a volume of {} MiB. This one has {} MiB",
        (on_disk * VOLUME_PER_BYTE).div_ceil(1 << 20),
        volume >> 20
    );
    if on_disk / 2 > data_on_volume(volume) {
        return Err(Error::Io { doing: format!("restore into {}", dir.display()), source: io::Error::other(why) });
    } else if on_disk > data_on_volume(volume) {
        tracing::warn!("the node will reject new keys, because {why}");
    }
    Ok(())
}

/// Fails if a node with the memory of this process cannot load the `data` of the backup in `place`.
pub fn check_memory(place: &Path, data: u64) -> Result<(), Error> {
    if Budget::of_process().can_load(data) {
        return Ok(());
    }
    let why = format!(
        "its keys take {data} bytes, which exceeds the memory. Give the node more than {} MiB",
        needed_mebibytes(data)
    );
    Err(Error::Io {
        doing: format!("load {}", place.display()),
        source: io::Error::new(io::ErrorKind::OutOfMemory, why),
    })
}
