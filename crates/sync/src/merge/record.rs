//! The data that the tree stores for each event, and the ranking that selects the winner of a conflict.

use std::ops::{Index, IndexMut};

use super::entry::{Entry, Node};
use super::event_numbers::EventNumbers;
use super::id::{EventId, WallTime};
use super::path::RelPath;
use netbelt_protocols::mutant;

/// The fields of an event that are needed to compute the file tree.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) id: EventId,
    pub(super) path: RelPath,
    /// `None` for a tombstone (a delete event).
    pub(super) node: Option<Node>,
    pub(super) time: WallTime,
    /// The first 32 bits of the device id of the author.
    pub(super) device: u32,
    pub(super) replaces: EventNumbers,
    pub(super) status: EventStatus,
}

/// Records whether an event has been replaced by other events. A status changes only to a variant that is listed further down. The final
/// status therefore does not depend on the order in which events arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EventStatus {
    /// No other event replaces this event.
    Head,
    /// This event lost a conflict, and its version remains as a conflict copy. A user has since changed or deleted the winning version.
    ConflictCopy,
    /// A user had this version on the disk, and changed or deleted it.
    Replaced,
}

/// All events, numbered in the order of their arrival. The resulting file tree does not depend on this order.
#[derive(Clone, Debug, Default)]
pub(super) struct Records(Vec<Record>);

impl Records {
    pub(super) fn push(&mut self, record: Record) -> u32 {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(64 + self.0.len() / 8); // doubling the capacity would waste up to half of the memory
        }
        self.0.push(record);
        u32::try_from(self.0.len() - 1).expect("memory ends before four billion events")
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Record> {
        self.0.iter()
    }

    pub(super) fn latest_first(&self) -> impl Iterator<Item = &Record> {
        self.0.iter().rev()
    }

    /// Returns the sort key that decides conflicts: the event with the greatest key wins the path. A directory wins over a file or link,
    /// and a file or link wins over a tombstone. If that leaves a tie, the later time wins. For a file, this time is the earlier of the
    /// file's mtime and the event's time.
    ///
    /// The times are never compared with the local clock, because peers would then compute different trees. A peer whose clock is ahead may
    /// win a conflict unfairly, but the losing version is kept as a conflict copy.
    pub(super) fn rank(&self, number: u32) -> (u8, WallTime, EventId) {
        let Record { id, time, node, .. } = &self[number];
        let (kind, time) = match node.as_ref().map(|node| &node.entry) {
            None => (if mutant!("merge_delete_beats_edit") { 3 } else { 0 }, *time),
            Some(Entry::File { mtime, .. }) => (1, *time.min(mtime)),
            Some(Entry::Symlink { .. }) => (1, *time),
            Some(Entry::Directory { .. }) => (2, *time),
        };
        let time = if mutant!("merge_winner_by_arrival") { WallTime(number.into()) } else { time };
        (kind, time, *id)
    }

    /// Returns true if neither event is a deletion, and their entries are equal apart from permissions and modification times.
    pub(super) fn are_alike(&self, a: u32, b: u32) -> bool {
        self[a].node.as_ref().zip(self[b].node.as_ref()).is_some_and(|(a, b)| a.entry.is_alike(&b.entry))
    }
}

impl Index<u32> for Records {
    type Output = Record;

    fn index(&self, number: u32) -> &Record {
        &self.0[number as usize]
    }
}

impl IndexMut<u32> for Records {
    fn index_mut(&mut self, number: u32) -> &mut Record {
        &mut self.0[number as usize]
    }
}
