//! Models the contents of a node's disk by replaying its records.

use std::collections::BTreeSet;

use netbelt_protocols::replica::{Base, Entry, Offset, Payload, Position, Promise, Record};
use netbelt_wire::node_id::NodeId;

/// The model of a node's disk: its vote and the positions of its log entries.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(super) promise: Promise,
    pub(super) log: LogPositions,
    /// The log that replaces `log` when the snapshot in progress is complete.
    pending_snapshot: Option<LogPositions>,
}

/// The positions of consecutive log entries that follow `base`.
#[derive(Clone, Debug, Default)]
pub(super) struct LogPositions {
    base: Position,
    after: Vec<Position>,
    /// All in-sync sets, oldest first, each with the offset of the entry that introduced it. The oldest set may come from a snapshot.
    in_sync: Vec<(Offset, BTreeSet<NodeId>)>,
}

impl Disk {
    /// Applies a record. For every appended entry, calls the closure `each` with the entry and the position of the previous entry.
    pub(super) fn push(
        &mut self,
        record: &Record,
        mut each: impl FnMut(&Entry, Position) -> Result<(), String>,
    ) -> Result<(), String> {
        match record {
            Record::Promise(promise) => self.promise = *promise,
            Record::Append(entries) => {
                self.pending_snapshot
                    .take_if(|snapshot_log| !snapshot_log.append(after(entries, snapshot_log.base.offset)));
                if self.log.append(entries) {
                    for entry in entries {
                        let before =
                            self.log.at(entry.position.offset.prev()).ok_or("durability: a log on a disk has a gap")?;
                        each(entry, before)?;
                    }
                }
            }
            Record::SnapshotBegin { promise, base } => {
                if promise.term >= self.promise.term {
                    self.promise = *promise;
                }
                self.pending_snapshot = Some(LogPositions::after(base));
            }
            Record::SnapshotTail(entries) => {
                drop(self.pending_snapshot.take_if(|snapshot_log| !snapshot_log.append(entries)));
            }
            Record::SnapshotEnd => {
                if let Some(snapshot_log) = self.pending_snapshot.take() {
                    self.log = snapshot_log;
                }
            }
            Record::SnapshotChunk(_) | Record::Committed(_) => {}
        }
        Ok(())
    }
}

/// Returns the entries whose offset is greater than `base`.
fn after(entries: &[Entry], base: Offset) -> &[Entry] {
    let before = entries.iter().take_while(|entry| entry.position.offset <= base).count();
    &entries[before..]
}

impl LogPositions {
    fn after(base: &Base) -> Self {
        Self { base: base.at, after: Vec::new(), in_sync: vec![(base.at.offset, base.in_sync.clone())] }
    }

    pub(super) fn last(&self) -> Position {
        self.after.last().copied().unwrap_or(self.base)
    }

    pub(super) fn at(&self, offset: Offset) -> Option<Position> {
        match offset.0.checked_sub(self.base.offset.0)? {
            0 => Some(self.base),
            place => self.after.get(place as usize - 1).copied(),
        }
    }

    /// Returns the latest in-sync set, or an empty set if the log has none.
    pub(super) fn in_sync(&self) -> BTreeSet<NodeId> {
        self.in_sync.last().map_or_default(|(_, nodes)| nodes.clone())
    }

    /// Truncates the log where the new `entries` start, and appends them. Returns false if they would leave a gap in the log.
    fn append(&mut self, entries: &[Entry]) -> bool {
        let Some(first) = entries.first() else { return true };
        let Some(place) = first.position.offset.0.checked_sub(self.base.offset.0 + 1) else { return false };
        if place as usize > self.after.len() {
            return false;
        }
        self.after.truncate(place as usize);
        self.in_sync.retain(|(at, _)| *at < first.position.offset);
        for entry in entries {
            self.after.push(entry.position);
            if let Payload::InSync(nodes) = &entry.payload {
                self.in_sync.push((entry.position.offset, nodes.clone()));
            }
        }
        true
    }
}
