//! Explains which events and which conflict rule determine the entry at a path.

use super::id::EventId;
use super::path::RelPath;
use super::record::EventStatus;
use super::tree::{Occupant, Tree};

/// Explains why a path has its current state after all events are merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Why {
    /// No event decides the state of this path.
    Unknown,
    /// The path has no conflict. The field lists the latest events of the path, which all describe the same state.
    Agreed(Vec<EventId>),
    /// Concurrent changes of the path conflict with each other.
    Won {
        /// The event that won the conflict.
        winner: EventId,
        /// The rule that selected the winner.
        rule: Rule,
        /// The events that lost the conflict. Their files and links are kept as conflict copies.
        others: Vec<EventId>,
    },
    /// The path stays a directory because it has children. The field lists the latest events of the path, which describe a file, a link or
    /// a deletion.
    HoldsSomething(Vec<EventId>),
    /// The path is a conflict copy of another path.
    Copy {
        of: RelPath,
        /// The events that produced the content of the copy.
        events: Vec<EventId>,
    },
}

/// The rules that decide a conflict between two events. The first rule that distinguishes the events applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A change wins over a deletion.
    ExistsOverDelete,
    /// A directory wins over a file or link, which becomes a conflict copy.
    DirectoryFirst,
    /// The newer content wins.
    Newer,
    /// If both contents are equally new, the event with the larger id wins.
    LargerId,
}

impl Tree {
    pub fn why(&self, path: &RelPath) -> Why {
        if let Some(of) = self.at(path).and_then(|node| node.copy_of.clone()) {
            return Why::Copy { of, events: self.heads(path) };
        }
        let Some(place) = self.path_states.get(path) else { return Why::Unknown };
        let ids = |numbers: &[u32]| numbers.iter().map(|number| self.records[*number].id).collect();
        let mut heads: Vec<_> =
            place.live_events.iter().copied().filter(|own| self.records[*own].status == EventStatus::Head).collect();
        heads.sort_unstable_by_key(|head| self.records.rank(*head));
        let winner = match (place.occupant, heads.last()) {
            (Occupant::ImplicitDirectory, _) => return Why::HoldsSomething(ids(&heads)),
            (Occupant::Nothing, None) => return Why::Unknown,
            (Occupant::Nothing, Some(_)) => return Why::Agreed(ids(&heads)),
            (Occupant::Event(winner), _) => winner,
        };
        let (same, others): (Vec<u32>, Vec<u32>) =
            heads.iter().partition(|head| self.records.are_alike(winner, **head));
        let Some(second) = others.last() else { return Why::Agreed(ids(&same)) };
        let a = self.records.rank(winner);
        let b = self.records.rank(*second);
        let rule = match () {
            () if self.records[*second].node.is_none() => Rule::ExistsOverDelete,
            () if a.0 != b.0 => Rule::DirectoryFirst,
            () if a.1 != b.1 => Rule::Newer,
            () => Rule::LargerId,
        };
        Why::Won { winner: self.records[winner].id, rule, others: ids(&others) }
    }
}
