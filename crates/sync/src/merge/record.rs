//! The data that the tree stores for each event, and the ranking that selects the winner of a conflict.

use std::ops::{Index, IndexMut};

use netbelt_wire::mutant;

use super::entry::{Entry, Node};
use super::event::Event;
use super::id::{ContentId, EventId, WallTime};
use super::path::RelPath;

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
    pub(super) moved_from: Option<Box<RelPath>>,
    pub(super) status: EventStatus,
}

impl Record {
    pub(super) fn new(Event { id, author, time, change, .. }: Event, status: EventStatus) -> Self {
        let node = change.entry.map(|entry| Node { entry, copy_of: None });
        let device = u32::from_be_bytes(*author.device.0.first_chunk().expect("it has 32 bytes"));
        Self { id, path: change.path, node, time, device, moved_from: change.moved_from.map(Box::new), status }
    }

    pub(super) fn content(&self) -> Option<ContentId> {
        self.node.as_ref()?.entry.content()
    }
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
pub(super) struct Records {
    /// `None` for an event that is unloaded.
    records: Vec<Option<Box<Record>>>,
    loaded: usize,
    /// The events that each event replaces, in one list, and where the part of each event ends.
    replaced: Vec<u32>,
    ends: Vec<u32>,
}

impl Records {
    /// Adds an unloaded event, and returns its number.
    pub(super) fn push(&mut self, replaces: &[u32]) -> u32 {
        let short = |len: usize| u32::try_from(len).expect("memory ends before four billion events");
        self.replaced.extend(replaces);
        self.ends.push(short(self.replaced.len()));
        self.records.push(None);
        short(self.records.len() - 1)
    }

    pub(super) fn load(&mut self, number: u32, record: Record) {
        self.loaded += usize::from(self.records[number as usize].replace(Box::new(record)).is_none());
    }

    pub(super) fn unload(&mut self, number: u32) -> Option<Box<Record>> {
        self.records[number as usize].take().inspect(|_| self.loaded -= 1)
    }

    pub(super) fn get(&self, number: u32) -> Option<&Record> {
        self.records[number as usize].as_deref()
    }

    pub(super) fn replaces(&self, number: u32) -> &[u32] {
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before as usize]);
        &self.replaced[start as usize..self.ends[number as usize] as usize]
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) const fn loaded(&self) -> usize {
        self.loaded
    }

    /// Returns the loaded events with their numbers.
    pub(super) fn numbered(&self) -> impl Iterator<Item = (u32, &Record)> {
        (0..).zip(&self.records).filter_map(|(number, record)| Some((number, record.as_deref()?)))
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.iter().filter_map(Option::as_deref)
    }

    pub(super) fn latest_first(&self) -> impl Iterator<Item = &Record> {
        self.iter().rev()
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
        self.get(number).expect("an event is loaded before it is used")
    }
}

impl IndexMut<u32> for Records {
    fn index_mut(&mut self, number: u32) -> &mut Record {
        self.records[number as usize].as_mut().expect("an event is loaded before it is used")
    }
}
