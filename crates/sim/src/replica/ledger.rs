//! Tracks which writes were acknowledged, read or rolled back, and finds the writes that are lost at the end of a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_protocols::replica::{Epoch, Offset, Position};
use netbelt_wire::time::Time;

use super::chains::Chains;

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    acknowledged: BTreeMap<(Epoch, Offset), Times>,
    /// Writes whose value a client has read.
    seen: BTreeSet<(Epoch, Offset)>,
    /// Writes that were rolled back and saved in a file.
    rejected: BTreeSet<(Epoch, Offset)>,
    /// Writes that were rolled back after they had been compacted into a snapshot. The node could not save these writes individually.
    compacted: BTreeSet<(Epoch, Offset)>,
}

#[derive(Clone, Copy, Debug)]
struct Times {
    requested: Time,
    acknowledged: Time,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Losses {
    pub(super) acknowledged: u64,
    pub(super) lost: u64,
    pub(super) lost_after_read: u64,
    pub(super) rejected: u64,
}

impl Ledger {
    pub(super) fn acknowledge(&mut self, write: Position, requested: Time, acknowledged: Time) {
        self.acknowledged.insert((write.epoch, write.offset), Times { requested, acknowledged });
    }

    /// Returns the offset of the latest write that was acknowledged before `time`.
    pub(super) fn acknowledged_before(&self, time: Time) -> Offset {
        let latest = self.acknowledged.iter().rev().find(|(_, times)| times.acknowledged < time);
        latest.map_or(Offset(0), |((_, offset), _)| *offset)
    }

    pub(super) fn record_read(&mut self, write: Position) {
        self.seen.insert((write.epoch, write.offset));
    }

    pub(super) fn reject(&mut self, write: Position) {
        self.rejected.insert((write.epoch, write.offset));
    }

    pub(super) fn record_compacted(&mut self, write: Position) {
        self.compacted.insert((write.epoch, write.offset));
    }

    /// Counts the writes that are missing from the log that ends at position `last`.
    pub(super) fn losses(&self, chains: &Chains, last: Position) -> Losses {
        Losses {
            acknowledged: self.acknowledged.len() as u64,
            lost: self.acknowledged.keys().filter(|write| is_lost(chains, last, write)).count() as u64,
            lost_after_read: self.seen.iter().filter(|write| is_lost(chains, last, write)).count() as u64,
            rejected: self.rejected.len() as u64,
        }
    }

    /// Checks that no acknowledged write has vanished. Each must be in the log that ends at `last`, or in a file of rolled-back writes. A
    /// write that was compacted into a snapshot before its rollback is exempt, because the node could not save it individually.
    pub(super) fn check_nothing_vanishes(&self, chains: &Chains, last: Position) -> Result<(), String> {
        let vanished = |write: &&(Epoch, Offset)| {
            is_lost(chains, last, write) && !self.rejected.contains(*write) && !self.compacted.contains(*write)
        };
        match self.acknowledged.keys().find(vanished) {
            Some((epoch, offset)) => Err(format!(
                "no write vanishes: offset {offset:?} of {epoch:?} is neither in the state nor in a file of rejected \
                 writes"
            )),
            None => Ok(()),
        }
    }

    /// Returns an acknowledged write that one log contains and another log lacks. The logs end at `has` and `has_not` respectively.
    pub(super) fn acknowledged_without(&self, chains: &Chains, has: Position, has_not: Position) -> Option<Position> {
        let all = self.acknowledged.keys().rev().map(|(epoch, offset)| Position { epoch: *epoch, offset: *offset });
        all.into_iter().find(|write| chains.holds(has, *write) && !chains.holds(has_not, *write))
    }

    /// Checks that the log contains every write that was acknowledged or read. The log ends at `last`.
    pub(super) fn check_nothing_is_lost(&self, chains: &Chains, last: Position) -> Result<(), String> {
        let both = [("acknowledged", &self.acknowledged.keys().copied().collect()), ("read", &self.seen)];
        for (how, writes) in both {
            if let Some((epoch, offset)) = writes.iter().find(|write| is_lost(chains, last, write)) {
                return Err(format!(
                    "no write is lost: offset {offset:?} of {epoch:?} was {how}, but is missing at the end"
                ));
            }
        }
        Ok(())
    }

    /// Checks that each leader's lost writes span less than `lag_timeout`. The span starts when the first lost write was acknowledged, and
    /// ends when the last lost write was requested.
    pub(super) fn check_lost_within(
        &self,
        lag_timeout: Duration,
        chains: &Chains,
        last: Position,
    ) -> Result<(), String> {
        let mut lost: BTreeMap<Epoch, (Time, Time)> = BTreeMap::new();
        for ((epoch, offset), times) in &self.acknowledged {
            if !chains.holds(last, Position { epoch: *epoch, offset: *offset }) {
                let (first, latest) = lost.entry(*epoch).or_insert((times.acknowledged, times.requested));
                *first = (*first).min(times.acknowledged);
                *latest = (*latest).max(times.requested);
            }
        }
        match lost.iter().find(|(_, (first, latest))| latest.since(*first) >= lag_timeout) {
            Some((epoch, (first, latest))) => Err(format!(
                "losses within the lag timeout: {epoch:?} lost writes from {first:?} to {latest:?}, more than {lag_timeout:?}"
            )),
            None => Ok(()),
        }
    }
}

fn is_lost(chains: &Chains, last: Position, &(epoch, offset): &(Epoch, Offset)) -> bool {
    !chains.holds(last, Position { epoch, offset })
}
