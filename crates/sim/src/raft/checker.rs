//! Checks Raft's safety properties throughout a simulation. Random scenarios and scripts both use this checker.

use std::collections::BTreeMap;

use netbelt_protocols::raft::{Entry, Index, Position, Raft, Record, RoleName, Term, invariants};
use netbelt_wire::node_id::NodeId;

/// Records all events of a simulation, and checks each new event against the earlier ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Checker {
    pub(super) leaders: BTreeMap<Term, NodeId>,
    /// Every entry that was ever durable on any node, with the position of its predecessor.
    entries: BTreeMap<Position, (Entry, Position)>,
    disks: BTreeMap<NodeId, Disk>,
    /// Every committed entry, with an upper bound on the term in which it was committed.
    pub(super) committed: BTreeMap<Index, (Entry, Term)>,
    /// For each node, the last log index that was compared with `committed`. Reset when the node restarts.
    compared: BTreeMap<NodeId, Index>,
}

/// The model of the log on a node's disk.
#[derive(Clone, Debug, Default)]
struct Disk {
    log: LogPositions,
    /// Set while a snapshot is being written. Holds the log that will replace `log` once the snapshot is complete.
    pending_snapshot: Option<LogPositions>,
}

/// The positions of consecutive log entries that follow `base`.
#[derive(Clone, Debug, Default)]
struct LogPositions {
    base: Position,
    after: Vec<Position>,
}

impl Checker {
    /// Checks that `node` is the only leader of `term`. If the node is still in that term, also checks that it has all committed entries.
    pub(super) fn on_leader(&mut self, node: NodeId, term: Term, raft: Option<&Raft>) -> Result<(), String> {
        let first = *self.leaders.entry(term).or_insert(node);
        if first != node {
            return Err(format!("election safety: {first} and {node} were both elected in {term:?}"));
        }
        let Some(raft) = raft.filter(|raft| raft.hard_state().current_term == term) else { return Ok(()) };
        // Check only the entries that were committed before `term`. This leader may lack entries that a newer leader has already committed.
        match self.committed.values().rev().find(|(_, by)| *by < term) {
            Some((entry, _)) if !has(raft, entry.position) => Err(format!(
                "leader completeness: {node} leads {term:?} without the committed entry {:?}",
                entry.position
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Applies durable records to the model of the node's disk. Checks Raft's log matching property, and the last entry of each snapshot.
    pub(super) fn on_durable(&mut self, node: NodeId, records: &[Record]) -> Result<(), String> {
        for record in records {
            let disk = self.disks.entry(node).or_default();
            match record {
                Record::HardState(_) | Record::SnapshotChunk(_) | Record::Committed(_) => {}
                Record::Append(entries) => {
                    disk.pending_snapshot.take_if(|snapshot_log| !snapshot_log.append(entries));
                    disk.log.append(entries);
                    self.check_log_matching(node, entries)?;
                }
                Record::SnapshotBegin(checkpoint) => {
                    disk.pending_snapshot = Some(LogPositions { base: checkpoint.last, after: Vec::new() });
                }
                Record::SnapshotTail(entries) => {
                    drop(disk.pending_snapshot.take_if(|snapshot_log| !snapshot_log.append(entries)));
                }
                Record::SnapshotEnd => {
                    let Some(snapshot_log) = disk.pending_snapshot.take() else { continue };
                    let last = snapshot_log.base;
                    disk.log = snapshot_log;
                    if let Some((known, _)) =
                        self.committed.get(&last.index).filter(|(known, _)| known.position != last)
                    {
                        let known = known.position;
                        return Err(format!(
                            "state-machine safety: the snapshot of {node} ends with {last:?}, but {known:?} was \
                             committed there"
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    fn check_log_matching(&mut self, node: NodeId, entries: &[Entry]) -> Result<(), String> {
        for entry in entries {
            let Some(before) = self.disks[&node].log.at(entry.position.index.prev()) else { continue };
            let (known, known_before) = self.entries.entry(entry.position).or_insert((entry.clone(), before));
            if known != entry || *known_before != before {
                return Err(format!(
                    "log matching: {node} has {entry:?} after {before:?}, but another node has {known:?} after \
                     {known_before:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks the entries that a node has committed since the last call. The node must have no pending disk writes.
    pub(super) fn on_commit(&mut self, node: NodeId, raft: &Raft) -> Result<(), String> {
        let base = raft.log().base();
        let through = raft.commit_index();
        let from = self.compared.insert(node, through).unwrap_or_default();
        if through < from {
            return Err(format!("commit never goes back: {node} had committed {from:?}, and now only {through:?}"));
        }
        if from < base.index
            && let Some((known, _)) = self.committed.get(&base.index).filter(|(known, _)| known.position != base)
        {
            let known = known.position;
            return Err(format!(
                "state-machine safety: the log of {node} starts after {base:?}, but {known:?} was committed there"
            ));
        }
        for entry in raft.log().between(from.max(base.index), through) {
            match self.committed.get(&entry.position.index) {
                Some((known, _)) if *known != entry => {
                    return Err(format!(
                        "state-machine safety: {node} committed {entry:?}, but another node committed {known:?}"
                    ));
                }
                Some(_) => {}
                None => {
                    self.check_durable(node, raft, entry.position)?;
                    self.committed.insert(entry.position.index, (entry, raft.hard_state().current_term));
                }
            }
        }
        Ok(())
    }

    /// Checks that a majority has stored an entry that the leader has committed (Raft, Figure 2). A leader counts by its latest
    /// configuration, and may have appended another since, so a majority of any configuration from the entry on is enough.
    fn check_durable(&self, node: NodeId, raft: &Raft, entry: Position) -> Result<(), String> {
        if raft.role() != RoleName::Leader {
            return Ok(());
        }
        let disks = self.disks.iter().filter(|(_, disk)| disk.log.has(entry)).map(|(id, _)| *id).collect();
        let log = raft.log();
        if (entry.index.0..=log.last().index.0).any(|index| log.configuration_at(Index(index)).is_majority(&disks)) {
            return Ok(());
        }
        Err(format!("durability: {node} has committed {entry:?}, but only the disks of {disks:?} have it"))
    }

    /// Returns the entries that any of the `nodes` has committed. `committed` lacks those that were compacted before they were compared.
    pub(super) fn committed_log(&self, nodes: &[&Raft]) -> Vec<Entry> {
        let commits = nodes.iter().filter_map(|raft| self.entries.get(&raft.log().position(raft.commit_index())?));
        let last = commits.max_by_key(|(entry, _)| entry.position.index);
        let mut log: Vec<_> = std::iter::successors(last, |(_, before)| self.entries.get(before))
            .map(|(entry, _)| entry.clone())
            .collect();
        log.reverse();
        log
    }

    /// Forgets the log and the commit index of a node that has lost its disk.
    pub(super) fn on_wiped(&mut self, node: NodeId) {
        self.disks.remove(&node);
        self.on_restart(node);
    }

    /// Forgets the commit index of a node that has crashed or restarted, because a restart may lower the index.
    pub(super) fn on_restart(&mut self, node: NodeId) {
        self.compared.remove(&node);
    }
}

/// Returns true if the log contains the entry, or if a snapshot covers its index.
fn has(raft: &Raft, position: Position) -> bool {
    position.index < raft.log().base().index || raft.log().contains(position)
}

/// Compares the complete logs of all pairs of nodes.
pub(super) fn check_pairs(nodes: &[&Raft]) -> Result<(), String> {
    for a in nodes {
        for b in nodes {
            invariants::log_matching(a, b)?;
            invariants::committed_agree(a, b)?;
            invariants::leader_completeness(a, b)?;
        }
    }
    Ok(())
}

impl LogPositions {
    fn at(&self, index: Index) -> Option<Position> {
        match index.0.checked_sub(self.base.index.0)? {
            0 => Some(self.base),
            place => self.after.get(place as usize - 1).copied(),
        }
    }

    /// Returns true if the log contains the entry, or if a snapshot covers its index.
    fn has(&self, position: Position) -> bool {
        position.index < self.base.index || self.at(position.index) == Some(position)
    }

    /// Truncates the log at the index of the first new entry, and appends `entries`. Returns false if this would leave a gap in the log.
    fn append(&mut self, entries: &[Entry]) -> bool {
        let Some(first) = entries.first() else { return true };
        let Some(place) = first.position.index.0.checked_sub(self.base.index.0 + 1) else { return false };
        if place as usize > self.after.len() {
            return false;
        }
        self.after.truncate(place as usize);
        self.after.extend(entries.iter().map(|entry| entry.position));
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netbelt_protocols::protocol::{Effect, Effects, Input, Protocol};
    use netbelt_protocols::raft::{Checkpoint, Config, Configuration, HardState, Payload};
    use netbelt_wire::time::Time;

    use super::*;

    fn n(number: usize) -> NodeId {
        NodeId::numbered(number)
    }

    fn at(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: Index(index) }
    }

    fn entry(term: u64, index: u64, text: &'static str) -> Entry {
        Entry { position: at(term, index), payload: Payload::Command(text.into()) }
    }

    /// Returns the leader of a single-node cluster that has committed its first entry, and the records that the leader wrote.
    fn single_node_leader() -> (Raft, Vec<Record>) {
        let mut raft = Raft::recover(Config::new(n(1), 0, [n(1)]), []).unwrap();
        let mut effects = Effects::new();
        raft.step(Time::after_epoch(Duration::from_secs(1)), Input::Started, &mut effects);
        let records =
            effects.drain().filter_map(|effect| if let Effect::Persist(record) = effect { Some(record) } else { None });
        (raft, records.collect())
    }

    #[track_caller]
    fn assert_violates(result: Result<(), String>, property: &str) {
        let what = result.expect_err(property);
        assert!(what.starts_with(property), "{what}");
    }

    #[test]
    fn checker_detects_two_leaders_in_one_term() {
        let mut checker = Checker::default();
        for (node, term) in [(1, 1), (2, 2), (1, 1), (1, 3)] {
            assert_eq!(checker.on_leader(n(node), Term(term), None), Ok(()));
        }
        assert_violates(checker.on_leader(n(3), Term(2), None), "election safety");
    }

    #[test]
    fn checker_detects_conflicting_log_entries() {
        let append = |entries: &[Entry]| [Record::Append(entries.to_vec())];
        let mut checker = Checker::default();
        assert_eq!(checker.on_durable(n(1), &append(&[entry(1, 1, "a"), entry(2, 2, "b")])), Ok(()));
        assert_eq!(checker.on_durable(n(2), &append(&[entry(1, 1, "a")])), Ok(()));
        assert_violates(checker.on_durable(n(3), &append(&[entry(1, 1, "c")])), "log matching");
        assert_violates(checker.on_durable(n(4), &append(&[entry(2, 1, "d"), entry(2, 2, "b")])), "log matching");
    }

    #[test]
    fn checker_detects_commit_without_majority() {
        let (raft, records) = single_node_leader();
        assert_violates(Checker::default().on_commit(n(1), &raft), "durability");
        let mut checker = Checker::default();
        assert_eq!(checker.on_durable(n(1), &records), Ok(()));
        assert_eq!(checker.on_commit(n(1), &raft), Ok(()));
    }

    #[test]
    fn commit_index_may_decrease_only_after_restart() {
        let (raft, records) = single_node_leader();
        let empty = Raft::recover(Config::new(n(1), 0, [n(1)]), []).unwrap();
        let mut checker = Checker::default();
        assert_eq!(checker.on_durable(n(1), &records), Ok(()));
        assert_eq!(checker.on_commit(n(1), &raft), Ok(()));
        assert_violates(checker.on_commit(n(1), &empty), "commit never goes back");
        checker.on_restart(n(1));
        assert_eq!(checker.on_commit(n(1), &empty), Ok(()));
    }

    #[test]
    fn checker_detects_snapshot_with_wrong_term() {
        let (raft, records) = single_node_leader();
        let mut checker = Checker::default();
        assert_eq!(checker.on_durable(n(1), &records), Ok(()));
        assert_eq!(checker.on_commit(n(1), &raft), Ok(()));
        let snapshot = |last| {
            let configuration = Configuration::of_voters([n(1)]);
            let checkpoint = Checkpoint { hard_state: HardState::default(), last, configuration };
            [Record::SnapshotBegin(checkpoint), Record::SnapshotEnd]
        };
        assert_eq!(checker.on_durable(n(2), &snapshot(at(1, 1))), Ok(()));
        assert_violates(checker.on_durable(n(3), &snapshot(at(7, 1))), "state-machine safety");
    }
}
