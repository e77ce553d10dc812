//! Checks the safety properties of replicas throughout a simulation. Random scenarios and scripts both use this checker.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netbelt_protocols::replica::{
    Config, Epoch, Event, Offset, Position, Promise, Record, Replica, Replication, RoleName, Rule, Term,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::chains::{Chains, Write};
use super::disks::Disk;

/// The guarantees that follow from the election rule and the replication mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Guarantees {
    /// True if leaders are elected by votes, so that each term has at most one leader.
    pub(super) votes: bool,
    /// True if the cluster never loses a write once it has acknowledged the write or returned it to a reader.
    pub(super) is_lossless: bool,
}

impl Guarantees {
    /// Returns the guarantees of `config`. They match the text that `Config::guarantee` shows to operators.
    pub(super) fn of(config: &Config) -> Self {
        Self { votes: config.rule == Rule::Vote, is_lossless: config.is_lossless() }
    }
}

/// Records all events of a simulation, and checks each new event against the earlier ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Checker {
    /// A script sets these after its nodes have started, because only then is their configuration known.
    pub(super) guarantees: Guarantees,
    pub(super) chains: Chains,
    disks: BTreeMap<NodeId, Disk>,
    /// For each node and epoch (period of leadership), the highest offset that the node has ever stored. Truncation does not lower it.
    reached: BTreeMap<(NodeId, Epoch), Offset>,
    leaders: BTreeMap<Term, NodeId>,
    /// Number of times that a node became the leader.
    pub(super) leaderships: usize,
    /// The candidate that each node voted for in each term.
    votes: BTreeMap<(NodeId, Term), NodeId>,
    /// The committed entries in order, each with an upper bound on the term in which it was committed. Used only if the configuration
    /// guarantees that no write is lost.
    committed: Vec<(Position, Term)>,
    last_checks: BTreeMap<NodeId, LastCheck>,
}

/// A node's commit offset and applied offset at the previous check. Cleared when the node restarts.
#[derive(Clone, Copy, Debug, Default)]
struct LastCheck {
    commit: Offset,
    applied: Offset,
    /// Time at which the node's applied offset decreased. Cleared when the node reports a rollback or snapshot that explains the decrease.
    decreased_at: Option<Time>,
}

impl Checker {
    pub(super) fn new(guarantees: Guarantees) -> Self {
        Self { guarantees, ..Self::default() }
    }

    /// Forgets the commit and applied offsets of a crashed node, because a restart may lower them.
    pub(super) fn on_crashed(&mut self, node: NodeId) {
        self.last_checks.remove(&node);
    }

    /// Forgets the log and the votes of a node that has lost its disk.
    pub(super) fn on_wiped(&mut self, node: NodeId) {
        self.on_crashed(node);
        self.disks.remove(&node);
        self.votes.retain(|(of, _), _| *of != node);
    }

    /// Returns the position of the last entry on the node's disk.
    pub(super) fn last(&self, node: NodeId) -> Position {
        self.disks.get(&node).map_or(Position::ORIGIN, |disk| disk.log.last())
    }

    /// Returns the position of the entry at `offset` on the node's disk.
    pub(super) fn at(&self, node: NodeId, offset: Offset) -> Option<Position> {
        self.disks.get(&node).map_or((offset == Offset(0)).then_some(Position::ORIGIN), |disk| disk.log.at(offset))
    }

    /// Returns the nodes that have `entry` on their disks. In modes that may lose writes, includes the nodes that had the entry earlier.
    pub(super) fn holders(&self, entry: Position) -> BTreeSet<NodeId> {
        let has = |disk: &Disk| self.chains.holds(disk.log.last(), entry);
        let had = |id: &NodeId| self.reached.get(&(*id, entry.epoch)).is_some_and(|last| entry.offset <= *last);
        // Former copies count because, without voting, a second leader may overwrite an entry before its acknowledgement arrives.
        let counts = |(id, disk): &(&NodeId, &Disk)| has(disk) || (!self.guarantees.is_lossless && had(id));
        self.disks.iter().filter(counts).map(|(id, _)| *id).collect()
    }

    /// Applies durable records to the model of the node's disk. Checks log matching and that the node votes once per term.
    pub(super) fn on_durable(&mut self, node: NodeId, records: &[Record]) -> Result<(), String> {
        let Self { chains, disks, .. } = self;
        let disk = disks.entry(node).or_default();
        for record in records {
            let know = |entry: &_, before| chains.record(entry, before).map_err(|what| format!("{what} ({node})"));
            disk.push(record, know)?;
            let last = disk.log.last();
            let reached = self.reached.entry((node, last.epoch)).or_default();
            *reached = last.offset.max(*reached);
            if let Record::Promise(Promise { term, to: Some(to) }) = record {
                let first = *self.votes.entry((node, *term)).or_insert(*to);
                if self.guarantees.votes && first != *to {
                    return Err(format!("one promise per term: {node} has promised {term:?} to {first} and to {to}"));
                }
            }
        }
        Ok(())
    }

    /// Checks that the vote and the log of a restarted node match the contents of its disk.
    pub(super) fn on_start(&mut self, node: NodeId, machine: Option<&Replica>) -> Result<(), String> {
        self.last_checks.remove(&node);
        let Some(machine) = machine else { return Ok(()) };
        let disk = self.disks.entry(node).or_default();
        // A node may start with a higher term than its disk holds, because a node without peers elects itself as soon as it starts.
        let now = machine.promise();
        let before = disk.promise;
        if now.term < before.term || (now.term == before.term && now.to != before.to) {
            return Err(format!(
                "durability: {node} has the promise {before:?} on its disk, but restarts with {now:?}"
            ));
        }
        // Such a node may also free its first entry at once, and a compacted log does not know the origin.
        if disk.log.last() != Position::ORIGIN && !machine.log().had(disk.log.last()) {
            return Err(format!(
                "durability: the log of {node} ends with {:?} on its disk, but with {:?} after the restart",
                disk.log.last(),
                machine.log().last()
            ));
        }
        Ok(())
    }

    /// Checks that `node` is the only leader of `term`, and that it has all committed entries. Each check runs only if the configuration
    /// guarantees that property. `machine` is the node's current state, which may already be in a later term.
    pub(super) fn on_leader(&mut self, node: NodeId, term: Term, machine: Option<&Replica>) -> Result<(), String> {
        self.leaderships += 1;
        let first = *self.leaders.entry(term).or_insert(node);
        if self.guarantees.votes && first != node {
            return Err(format!("one leader per term: {first} and {node} both lead {term:?}"));
        }
        let Some(term_start) = machine.and_then(|machine| position_before_term(machine, term)) else { return Ok(()) };
        let before = self.committed.iter().rev().find(|(_, by)| *by < term);
        match before {
            Some((entry, _)) if !self.chains.holds(term_start, *entry) => Err(format!(
                "leader completeness: {node} leads {term:?} from {term_start:?} on, without the acknowledged {entry:?}"
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks the vote, the applied offset and the commit offset of a node that has no pending disk writes.
    pub(super) fn on_settled(&mut self, now: Time, node: NodeId, machine: &Replica) -> Result<(), String> {
        let used = machine.promise();
        let stored = self.disks.entry(node).or_default().promise;
        if used != stored {
            return Err(format!("durability: {node} works with the promise {used:?}, but its disk has {stored:?}"));
        }
        let before = self.last_checks.entry(node).or_default();
        let commit = machine.commit();
        let applied = machine.applied();
        if before.decreased_at.is_some_and(|since| since < now) {
            return Err(format!(
                "state never goes back: {node} went back to offset {applied:?} without a rollback or a full copy"
            ));
        }
        if applied < before.applied {
            before.decreased_at = Some(now);
        }
        let from = before.commit;
        before.commit = commit;
        before.applied = applied;
        if !self.guarantees.is_lossless || commit == from {
            return Ok(());
        }
        if commit < from {
            return Err(format!(
                "commit never goes back: {node} had committed up to offset {from:?}, and now only up to {commit:?}"
            ));
        }
        let Some(position) = machine.log().position(commit) else { return Ok(()) };
        if machine.role() == RoleName::Leader {
            self.check_copies(node, machine, position)?;
        }
        self.commit(node, position, machine.term())
    }

    /// Records the entries up to `through` as committed, and checks that they agree with all earlier commits. Used only if the
    /// configuration guarantees that no write is lost.
    fn commit(&mut self, node: NodeId, through: Position, by: Term) -> Result<(), String> {
        let known = self.committed.len() as u64;
        if let Some((position, _)) =
            through.offset.0.checked_sub(1).and_then(|place| self.committed.get(place as usize))
        {
            return match *position == through {
                true => Ok(()),
                false => Err(format!("one history: {node} has committed {through:?}, but another node {position:?}")),
            };
        }
        if let Some((last, _)) = self.committed.last()
            && !self.chains.holds(through, *last)
        {
            return Err(format!("one history: {node} has committed {through:?}, which does not follow {last:?}"));
        }
        for offset in known + 1..=through.offset.0 {
            let Some(position) = self.chains.at(through, Offset(offset)) else {
                return Err(format!("durability: {node} has committed {through:?}, but no disk has it"));
            };
            self.committed.push((position, by));
        }
        Ok(())
    }

    /// Checks an entry that the leader acknowledges. The entry must be on as many disks as the replication mode requires.
    pub(super) fn check_copies(&self, node: NodeId, machine: &Replica, entry: Position) -> Result<(), String> {
        let config = machine.config();
        let holders = self.holders(entry);
        let needed = match config.replication {
            Replication::Async => 1,
            Replication::SemiSync => config.followers_per_write() + 1,
            Replication::Sync => config.min_in_sync(),
        };
        if holders.len() < needed || !holders.contains(&node) {
            return Err(format!(
                "copies: {node} acknowledges {entry:?} with copies on {holders:?}, but needs {needed} copies, its \
                 own included"
            ));
        }
        let in_sync = self.disks.get(&node).map_or_default(|disk| disk.log.in_sync());
        if config.replication == Replication::Sync && !in_sync.is_subset(&holders) {
            return Err(format!(
                "in-sync set: {node} acknowledges {entry:?}, but only {holders:?} have it, and not all of {in_sync:?}"
            ));
        }
        Ok(())
    }

    /// Checks the acknowledgement of a client's write and returns the position of its entry.
    pub(super) fn on_acknowledged(
        &mut self,
        node: NodeId,
        machine: Option<&Replica>,
        (term, offset): (Term, Offset),
        acks: usize,
        write: &Write,
    ) -> Result<Position, String> {
        let candidates = self.chains.of_write(term, offset, write);
        let own = self.at(node, offset).filter(|own| candidates.contains(own));
        let Some(entry) = own.or(candidates.first().copied()) else {
            return Err(format!(
                "durability: {node} acknowledges offset {offset:?} of {term:?}, but no disk has {write:?} there"
            ));
        };
        let holders = self.holders(entry);
        if holders.len() < acks {
            return Err(format!("copies: {node} reports {acks} copies of {entry:?}, but only {holders:?} have it"));
        }
        if let Some(machine) = machine.filter(|machine| machine.role() == RoleName::Leader && machine.term() == term) {
            self.check_copies(node, machine, entry)?;
        }
        if self.guarantees.is_lossless {
            self.commit(node, entry, term)?;
        }
        Ok(entry)
    }

    /// Checks that the `value` that a read returned is the value of `key` at log `offset`. Skips the check if `node` lacks that entry.
    pub(super) fn on_read(
        &self,
        node: NodeId,
        key: &Bytes,
        value: Option<&Bytes>,
        offset: Offset,
    ) -> Result<(), String> {
        let Some(last) = self.at(node, offset) else { return Ok(()) };
        let expected = self.chains.value(last, key);
        if expected.as_ref() == value {
            return Ok(());
        }
        Err(format!("reads: at {last:?}, {node} has {key:?} = {expected:?}, but answers {value:?}"))
    }

    /// Fails if `event` reports a hash mismatch. If it reports a rollback or a received snapshot, allows the applied offset to decrease.
    pub(super) fn on_event(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        match event {
            Event::Cut { .. } | Event::Resync { done: true, .. } => {
                let seen = self.last_checks.entry(node).or_default();
                seen.applied = Offset(0);
                seen.decreased_at = None;
                Ok(())
            }
            Event::Differs { at, own, leader } => Err(format!(
                "equal states: at {at:?}, the state of {node} has the hash {own}, but that of its leader has {leader}"
            )),
            Event::InSync { .. }
            | Event::Answered { .. }
            | Event::RoleChanged { .. }
            | Event::Rejected(_)
            | Event::Resync { done: false, .. }
            | Event::PeerDown { .. }
            | Event::PeerUp { .. } => Ok(()),
        }
    }

    /// Checks that a node's store equals the result of applying its log from the start.
    pub(super) fn check_state(&self, node: NodeId, machine: &Replica) -> Result<(), String> {
        let Some(last) = machine.log().position(machine.applied()) else { return Ok(()) };
        let expected = self.chains.store(last);
        let items = machine.store().list(b"", None, usize::MAX).items;
        let found: BTreeMap<_, _> = items.into_iter().map(|(key, versioned)| (key, versioned.value)).collect();
        if expected == found {
            return Ok(());
        }
        Err(format!("equal states: at {last:?}, the state of {node} is {found:?}, but its log gives {expected:?}"))
    }
}

/// Returns the position before the leader's first entry of `term`, or `None` if `machine` is not the leader of that term.
pub(super) fn position_before_term(machine: &Replica, term: Term) -> Option<Position> {
    if machine.role() != RoleName::Leader || machine.term() != term {
        return None;
    }
    let (_, first) = machine.log().histories().last().filter(|(epoch, _)| epoch.term == term)?;
    machine.log().position(first.prev())
}
